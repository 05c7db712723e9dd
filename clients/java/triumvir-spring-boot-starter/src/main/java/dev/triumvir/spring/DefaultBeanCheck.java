package dev.triumvir.spring;

import java.lang.reflect.AnnotatedElement;
import java.lang.reflect.Constructor;
import java.lang.reflect.Executable;
import java.lang.reflect.Method;
import java.lang.reflect.Type;
import java.util.ArrayList;
import java.util.List;
import java.util.Optional;
import java.util.Set;
import java.util.TreeSet;
import java.util.stream.Stream;
import org.springframework.beans.BeanWrapper;
import org.springframework.beans.BeanWrapperImpl;
import org.springframework.beans.factory.NoSuchBeanDefinitionException;
import org.springframework.beans.factory.config.ConfigurableListableBeanFactory;
import org.springframework.beans.factory.config.NamedBeanHolder;
import org.springframework.beans.factory.support.RootBeanDefinition;
import org.springframework.core.ResolvableType;
import org.springframework.core.annotation.MergedAnnotations;
import org.springframework.util.ClassUtils;
import org.springframework.util.ReflectionUtils;

/**
 * Stops the start if a bean gets a listed source without naming it. Boot creates no XA data source, connection factory
 * or template if the application has a bean of that type, so the listed one silently takes its place.
 */
final class DefaultBeanCheck {
    /** The types that an application injects without a qualifier, and then expects to participate. */
    private static final List<Class<?>> SHARED = Stream.of(
                    "javax.sql.DataSource",
                    "jakarta.jms.ConnectionFactory",
                    "org.apache.ibatis.session.SqlSession",
                    "org.apache.ibatis.session.SqlSessionFactory",
                    "org.jooq.DSLContext",
                    "org.mybatis.spring.SqlSessionTemplate",
                    "org.springframework.jdbc.core.JdbcOperations",
                    "org.springframework.jdbc.core.JdbcTemplate",
                    "org.springframework.jdbc.core.namedparam.NamedParameterJdbcOperations",
                    "org.springframework.jdbc.core.namedparam.NamedParameterJdbcTemplate",
                    "org.springframework.jdbc.core.simple.JdbcClient",
                    "org.springframework.jms.core.JmsClient",
                    "org.springframework.jms.core.JmsMessageOperations",
                    "org.springframework.jms.core.JmsMessagingTemplate",
                    "org.springframework.jms.core.JmsOperations",
                    "org.springframework.jms.core.JmsTemplate")
            .filter(name -> ClassUtils.isPresent(name, null))
            .<Class<?>>map(name -> ClassUtils.resolveClassName(name, null))
            .toList();

    private static final List<String> INJECTS = List.of(
            "org.springframework.beans.factory.annotation.Autowired",
            "jakarta.inject.Inject",
            "jakarta.annotation.Resource");
    private static final List<String> QUALIFIES =
            List.of("org.springframework.beans.factory.annotation.Qualifier", "jakarta.inject.Qualifier");

    /** A field or a parameter that Spring fills. */
    private record Point(Type type, String name, boolean isQualified) {
        /** Also as {@code ObjectProvider} or {@code Optional}. A collection of all beans has no default. */
        boolean takes(Class<?> wanted) {
            ResolvableType declared = ResolvableType.forType(type);
            boolean isOne = declared.toClass().getName().matches(".*(Optional|Provider|ObjectFactory)");
            return (isOne ? declared.getGeneric() : declared).toClass() == wanted;
        }
    }

    private final ConfigurableListableBeanFactory beans;
    private final Sources sources;
    private final Set<String> victims = new TreeSet<>();
    private final Set<String> causes = new TreeSet<>();

    DefaultBeanCheck(ConfigurableListableBeanFactory beans, Sources sources) {
        this.beans = beans;
        this.sources = sources;
    }

    static boolean isShared(Object bean) {
        return SHARED.stream().anyMatch(type -> type.isInstance(bean));
    }

    void run() {
        Set<Object> templates = Holdings.identitySet();
        for (Class<?> type : SHARED) {
            defaultBean(type).filter(bean -> displacesXa(bean.getBeanInstance())).ifPresent(bean -> {
                String name = bean.getBeanName();
                if (!isOfBoot(name)) {
                    causes.add(name);
                    findVictims(type, name);
                } else if (!sources.isListed(name)) {
                    templates.add(bean.getBeanInstance());
                    findVictims(type, null);
                }
            });
        }
        // Boot's persistence unit is used without an injection of these types.
        sources.kinds().stream()
                .flatMap(kind -> Stream.of(beans.getBeanNamesForType(kind.type(), false, true)))
                .filter(name -> isOfBoot(name) && !sources.isListed(name))
                .filter(name -> sources.neverEnlists(beans.getBean(name)))
                .forEach(victims::add);
        if (!victims.isEmpty()) {
            String cause = causes.isEmpty() ? "a bean without XA" : String.join(", ", causes);
            throw new SetupException(
                    "These beans would work outside the distributed transaction: " + String.join(", ", victims)
                            + ". Without naming it, they get " + cause + ", directly or through Boot's templates.",
                    "Declare " + cause + " with @Bean(defaultCandidate = false) and without @Primary, and inject it "
                            + "with @Qualifier where you mean it. Boot then creates its own beans with XA, from "
                            + "spring.datasource and the broker's settings.");
        }
        templates.forEach(DefaultBeanCheck::refuseInTransactions);
    }

    boolean isOfBoot(String name) {
        Method method = factoryMethod(name);
        Class<?> origin = method == null ? beans.getType(name, false) : method.getDeclaringClass();
        return origin != null && origin.getName().startsWith("org.springframework.boot.");
    }

    private Optional<NamedBeanHolder<?>> defaultBean(Class<?> type) {
        try {
            NamedBeanHolder<?> bean = beans.resolveNamedBean(type);
            RootBeanDefinition definition = definition(bean.getBeanName());
            return definition == null || definition.isDefaultCandidate() ? Optional.of(bean) : Optional.empty();
        } catch (NoSuchBeanDefinitionException e) {
            return Optional.empty();
        }
    }

    /** A source that is not listed is left to the check at run time. */
    private boolean displacesXa(Object bean) {
        Stream<Object> nearest = sources.kindOf(bean).isPresent()
                ? Stream.of(bean)
                : Holdings.find(bean, it -> sources.kindOf(it).isPresent(), any -> false).stream();
        return nearest.limit(1)
                .anyMatch(source -> sources.kindOf(source).orElseThrow().isXaMeant()
                        && sources.neverEnlists(source)
                        && sources.outsiders(source).isEmpty());
    }

    /** {@code ownName} is the name under which the default bean may be injected, or null. */
    private void findVictims(Class<?> type, String ownName) {
        for (String name : beans.getBeanDefinitionNames()) {
            if (!sources.isListed(name)
                    && !isOfBoot(name)
                    && points(name).stream()
                            .anyMatch(it -> it.takes(type) && !it.isQualified() && !it.name().equals(ownName))) {
                victims.add(name);
            }
        }
    }

    private List<Point> points(String name) {
        List<Point> points = new ArrayList<>();
        Class<?> found = beans.getType(name, false);
        Class<?> type = found == null ? Object.class : ClassUtils.getUserClass(found);
        Method method = factoryMethod(name);
        try {
            if (method != null) {
                addParameters(method, points);
            } else if (definition(name).getInstanceSupplier() == null) {
                Constructor<?>[] constructors = type.getDeclaredConstructors();
                Stream.of(constructors)
                        .filter(it -> constructors.length == 1 || has(it, INJECTS))
                        .forEach(it -> addParameters(it, points));
            }
            ReflectionUtils.doWithMethods(type, it -> addParameters(it, points), it -> has(it, INJECTS));
            ReflectionUtils.doWithFields(
                    type,
                    it -> points.add(new Point(it.getGenericType(), it.getName(), isQualified(it))),
                    it -> has(it, INJECTS));
        } catch (IllegalStateException | LinkageError e) {
            // Spring cannot inject into a class whose members need a missing library, either.
        }
        return points;
    }

    private static void addParameters(Executable code, List<Point> points) {
        boolean isSetter = code.getParameterCount() == 1 && has(code, INJECTS);
        Stream.of(code.getParameters())
                .forEach(it -> points.add(new Point(
                        it.getParameterizedType(), it.getName(), isQualified(it) || (isSetter && isQualified(code)))));
    }

    private static boolean isQualified(AnnotatedElement element) {
        return has(element, QUALIFIES)
                || MergedAnnotations.from(element)
                        .get("jakarta.annotation.Resource")
                        .getValue("name", String.class)
                        .filter(name -> !name.isEmpty())
                        .isPresent();
    }

    private static boolean has(AnnotatedElement element, List<String> annotations) {
        return annotations.stream().anyMatch(MergedAnnotations.from(element)::isPresent);
    }

    private Method factoryMethod(String name) {
        // This resolves the method.
        beans.getType(name, false);
        RootBeanDefinition definition = definition(name);
        return definition == null ? null : definition.getResolvedFactoryMethod();
    }

    private RootBeanDefinition definition(String name) {
        return beans.containsBeanDefinition(name) ? (RootBeanDefinition) beans.getMergedBeanDefinition(name) : null;
    }

    /** Nobody injects this template of Boot, but code can still look it up. */
    private static void refuseInTransactions(Object template) {
        BeanWrapper properties = new BeanWrapperImpl(template);
        Stream.of("dataSource", "connectionFactory").filter(properties::isWritableProperty).forEach(property -> {
            Object source = properties.getPropertyValue(property);
            Object guard = Proxies.of(
                    source,
                    (self, method, arguments) -> {
                        if (Narayana.isActive() && method.getName().endsWith("Connection")) {
                            throw BindingCheck.refusal(source);
                        }
                        return Proxies.forward(source, method, arguments);
                    },
                    properties.getPropertyType(property));
            properties.setPropertyValue(property, guard);
        });
    }
}
