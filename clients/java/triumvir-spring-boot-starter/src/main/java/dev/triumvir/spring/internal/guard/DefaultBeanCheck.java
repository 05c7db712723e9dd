package dev.triumvir.spring.internal.guard;

import dev.triumvir.spring.OutboxAutoConfiguration;
import dev.triumvir.spring.internal.support.SetupException;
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
import javax.sql.DataSource;
import org.springframework.beans.factory.NoSuchBeanDefinitionException;
import org.springframework.beans.factory.config.ConfigurableListableBeanFactory;
import org.springframework.beans.factory.config.NamedBeanHolder;
import org.springframework.beans.factory.support.RootBeanDefinition;
import org.springframework.core.ResolvableType;
import org.springframework.core.annotation.MergedAnnotations;
import org.springframework.util.ClassUtils;
import org.springframework.util.ReflectionUtils;

/**
 * Finds beans that get a listed source in place of one with XA, without naming it. Boot creates no XA data source,
 * connection factory or template if the application has a bean of that type. One that takes the place stops the start.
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
    /** Boot's templates over a source that has taken that place. Code can look them up, even if no bean gets them. */
    private final Set<String> templates = new TreeSet<>();

    DefaultBeanCheck(ConfigurableListableBeanFactory beans, Sources sources) {
        this.beans = beans;
        this.sources = sources;
    }

    static boolean isShared(Object bean) {
        return SHARED.stream().anyMatch(type -> type.isInstance(bean));
    }

    void run() {
        for (Class<?> type : SHARED) {
            defaultBean(type).ifPresent(bean -> listedSource(bean.getBeanInstance())
                    .ifPresent(source -> check(type, bean, source)));
        }
        // Boot's persistence unit is used without an injection of these types.
        sources.kinds().stream()
                .flatMap(kind -> Stream.of(beans.getBeanNamesForType(kind.type(), false, true)))
                .filter(name -> isOfBoot(name) && !sources.isListed(name) && sources.neverEnlists(beans.getBean(name)))
                .filter(name -> sources.kinds().stream()
                        .anyMatch(kind -> kind.type() == DataSource.class && isDisplaced(kind)))
                .forEach(victims::add);
        if (victims.isEmpty()) {
            victims.addAll(templates);
        }
        if (!victims.isEmpty()) {
            String cause = causes.isEmpty() ? "a bean without XA" : String.join(", ", causes);
            throw new SetupException(
                    "These beans would work outside the distributed transaction: " + String.join(", ", victims)
                            + ". Without naming it, they get " + cause + ", directly or through Boot's templates.",
                    "Declare " + cause + " with @Bean(defaultCandidate = false) and without @Primary, and inject it "
                            + "with @Qualifier where you mean it. Boot then creates its own beans with XA, from "
                            + "spring.datasource and the broker's settings.");
        }
    }

    private void check(Class<?> type, NamedBeanHolder<?> bean, Object source) {
        String name = bean.getBeanName();
        if (isOfBoot(name) && sources.isListed(name)) {
            return;
        }
        Sources.Kind kind = sources.kindOf(source).orElseThrow();
        List<String> users = usersByType(type, isOfBoot(name) ? null : name);
        boolean hasDefaultWithXa =
                defaultBean(kind.type()).filter(it -> listedSource(it.getBeanInstance()).isEmpty()).isPresent();
        if (isDisplaced(kind)) {
            victims.addAll(users);
            (isOfBoot(name) ? templates : causes).add(name);
        } else if (hasDefaultWithXa && !users.isEmpty()) {
            victims.addAll(users);
            causes.add(name);
        }
    }

    /** Whether the default source has no XA, while the main one with XA is missing, or no bean gets any with XA. */
    private boolean isDisplaced(Sources.Kind kind) {
        if (defaultBean(kind.type()).flatMap(it -> listedSource(it.getBeanInstance())).isEmpty()) {
            return false;
        }
        List<String> withXa = Stream.of(beans.getSingletonNames())
                .filter(name -> isShared(beans.getSingleton(name)))
                .filter(name -> nearestSource(beans.getSingleton(name)).filter(kind::enlists).isPresent())
                .toList();
        return kind.hasSettings()
                || (!withXa.isEmpty()
                        && withXa.stream()
                                .flatMap(name -> Stream.of(beans.getDependentBeans(name)))
                                .filter(user -> !withXa.contains(user))
                                .allMatch(user -> beans.containsBean(user) && isOfBoot(user)));
    }

    boolean isOfBoot(String name) {
        Method method = factoryMethod(name);
        Class<?> origin = method == null ? beans.getType(name, false) : method.getDeclaringClass();
        return origin != null && origin.getName().startsWith("org.springframework.boot.");
    }

    /** Each application has this bean, used or not. It refuses by itself to write outside the transaction. */
    private boolean isOutbox(String name) {
        Method method = factoryMethod(name);
        return method != null && method.getDeclaringClass() == OutboxAutoConfiguration.class;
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

    /** The source of a template, or the source itself, if that is listed and never enlists. */
    private Optional<Object> listedSource(Object bean) {
        return nearestSource(bean)
                .filter(source -> sources.neverEnlists(source) && sources.outsiders(source).isEmpty());
    }

    private Optional<Object> nearestSource(Object bean) {
        return sources.kindOf(bean).isPresent()
                ? Optional.of(bean)
                : Holdings.find(bean, it -> sources.kindOf(it).isPresent(), any -> false).stream().findFirst();
    }

    /** {@code ownName} is the name under which the default bean may be injected, or null. */
    private List<String> usersByType(Class<?> type, String ownName) {
        return Stream.of(beans.getBeanDefinitionNames())
                .filter(name -> !sources.isListed(name) && !isOfBoot(name) && !isOutbox(name))
                .filter(name -> points(name).stream()
                        .anyMatch(it -> it.takes(type) && !it.isQualified() && !it.name().equals(ownName)))
                .toList();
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
}
