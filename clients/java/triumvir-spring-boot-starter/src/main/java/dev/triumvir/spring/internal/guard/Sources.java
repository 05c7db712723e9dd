package dev.triumvir.spring.internal.guard;

import dev.triumvir.spring.TriumvirDataSources;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.Set;
import java.util.function.BooleanSupplier;
import java.util.function.Predicate;
import java.util.regex.Pattern;
import java.util.stream.Stream;
import org.springframework.aop.scope.ScopedProxyUtils;
import org.springframework.beans.factory.config.ConfigurableListableBeanFactory;
import org.springframework.util.ConcurrentReferenceHashMap;
import org.springframework.util.ConcurrentReferenceHashMap.ReferenceType;

/**
 * Tells whether the work at a <em>source</em> is part of the transaction. A source is a data source, a connection
 * factory or a persistence unit. An <em>outsider</em> is a source that neither enlists nor is listed as meant so.
 */
public final class Sources {
    /** Boot creates it beside the XA factory, for those who ask for it by name. */
    private static final String NON_XA_FACTORY_OF_BOOT = "nonXaJmsConnectionFactory";

    /** Drivers, and the pools and caches that know no JTA. These enlist nothing, whatever they get connections from. */
    private static final Pattern PLAIN = Pattern.compile("(com\\.(zaxxer|mchange|alibaba\\.druid|mysql|microsoft|ibm)"
            + "|oracle\\.jdbc|org\\.(postgresql|mariadb|h2|apache\\.(derby|activemq|tomcat\\.jdbc)))\\..*"
            + "|.*\\.(BasicDataSource|PoolDataSourceImpl|JmsPoolConnectionFactory|(Single|Caching)ConnectionFactory"
            + "|(SimpleDriver|DriverManager|SingleConnection)DataSource)");

    /** What is special about one type of source. */
    public interface Kind {
        Class<?> type();

        /** What to do about an outsider. */
        String advice();

        /** Whether the starter has made it, or the only source that it can ever use. */
        default boolean enlists(Object source) {
            return false;
        }

        /** Whether it is a driver's object that the starter has wrapped. Used directly, it enlists nothing. */
        default boolean isWrapped(Object source) {
            return false;
        }

        /** Where to search for the sources that it passes its work to. */
        default List<Object> contents(Object source) {
            return List.of(source);
        }

        /** Whether it passes its work on, although no other source is found in it. */
        default boolean passesOn(Object source) {
            return false;
        }

        /** Whether a bean of this kind may start, whatever else it holds, since its usual way leads to XA. */
        boolean leadsToXa(Object source);

        /** Whether it takes its connections only after Spring has bound it to the thread. */
        default boolean connectsLater() {
            return false;
        }

        /** Puts guards into the source itself, if it can. */
        default boolean guardWithin(Object source, BooleanSupplier isOutsider) {
            return false;
        }

        /** Called when Spring looks for what it has bound to the thread, which may be null. */
        void bindEarly(Object source, Object holder, BooleanSupplier isOutsider);

        /** Called when Spring binds a holder. Returns whether that now enlists, or has the guard that it needs. */
        boolean guardBinding(Object source, Object holder, BooleanSupplier isOutsider);

        /** Whether the application has the settings for Boot to create a source of this kind with XA. */
        default boolean hasSettings() {
            return false;
        }
    }

    private final ConfigurableListableBeanFactory beans;
    private final List<Kind> kinds;
    private final List<String> listedNames;
    private volatile Set<Object> singletons = Set.of();
    /** The listed beans, and the outsiders that they hold. */
    private volatile Set<Object> listed = Set.of();
    /** The outsiders that were no listed beans when they were first used. */
    private final Map<Object, Boolean> unlisted = new ConcurrentReferenceHashMap<>(16, ReferenceType.WEAK);

    public Sources(ConfigurableListableBeanFactory beans, List<Kind> kinds, List<String> listedNames) {
        this.beans = beans;
        this.kinds = kinds;
        this.listedNames = listedNames;
    }

    List<Kind> kinds() {
        return kinds;
    }

    Optional<Kind> kindOf(Object object) {
        for (Kind kind : kinds) {
            if (kind.type().isInstance(object)) {
                return Optional.of(kind);
            }
        }
        return Optional.empty();
    }

    boolean isUnit(Object object) {
        return kindOf(object).filter(Kind::connectsLater).isPresent();
    }

    void guardUnit(Object unit) {
        kindOf(unit).orElseThrow().guardWithin(unit, () -> outsider(unit).isPresent());
    }

    boolean isListed(String bean) {
        String name = ScopedProxyUtils.isScopedTarget(bean) ? ScopedProxyUtils.getOriginalBeanName(bean) : bean;
        return name.equals(NON_XA_FACTORY_OF_BOOT) || listedNames.contains(name);
    }

    boolean isBean(Object object) {
        return singletons.contains(object);
    }

    /** Takes note of the beans that exist now. */
    void refresh() {
        Set<Object> all = Holdings.identitySet();
        Set<Object> roots = Holdings.identitySet();
        for (String name : beans.getSingletonNames()) {
            Object singleton = beans.getSingleton(name);
            if (singleton != null) {
                boolean isSource = kinds.stream().anyMatch(kind -> beans.isTypeMatch(name, kind.type()));
                Object product = isSource && !beans.isCurrentlyInCreation(name) ? beans.getBean(name) : singleton;
                List<Object> forms = List.of(singleton, product, Holdings.target(product));
                all.addAll(forms);
                if (isListed(name)) {
                    roots.addAll(forms);
                }
            }
        }
        singletons = all;
        Set<Object> meant = Holdings.identitySet();
        for (Object root : roots) {
            meant.add(root);
            Stream.concat(held(root).stream(), ends(root, any -> false).stream())
                    .filter(source -> !isBean(source))
                    .forEach(meant::add);
        }
        listed = meant;
    }

    /** The outsiders that do the work for a source, or for the sources that another object holds. */
    public List<Object> outsiders(Object object) {
        return outsiders(object, listed::contains);
    }

    /** An outsider that does the work for a source while the application runs. */
    Optional<Object> outsider(Object source) {
        List<Object> outsiders = outsiders(source);
        if (outsiders.isEmpty() || hasListedType(source)) {
            return Optional.empty();
        }
        if (!outsiders.stream().allMatch(unlisted::containsKey)) {
            // A listed bean can be lazy, or can have created the source after the start.
            refresh();
            outsiders = outsiders(source);
            outsiders.forEach(outsider -> unlisted.put(outsider, true));
        }
        return outsiders.stream().findFirst();
    }

    /** Whether it enlists, is listed, or has its guard. */
    boolean needsNoGuard(Object object) {
        return enlists(object) || listed.contains(object);
    }

    /** The outsiders of a bean. A source that is another bean counts as an outsider, and is not looked into. */
    @SuppressWarnings("ReferenceEquality") // An object that only equals the bean is not the bean.
    List<Object> ownOutsiders(Object bean) {
        Object target = Holdings.target(bean);
        return outsiders(bean, it -> listed.contains(it) || (it != target && isBean(it)));
    }

    /** Whether it passes work to a listed source. */
    boolean usesListed(Object source) {
        return ends(source, listed::contains).stream().anyMatch(end -> !enlists(end) && listed.contains(end));
    }

    /** Whether none of its work can be part of a transaction. A listed router may well enlist its writes. */
    boolean neverEnlists(Object source) {
        List<Object> ends = ends(source, any -> false);
        return !ends.isEmpty() && ends.stream().allMatch(Sources::isPlain);
    }

    /** Whether it may be an instance of a listed bean that is no singleton. */
    private boolean hasListedType(Object source) {
        return listedNames.stream()
                .filter(name -> beans.containsBean(name) && !beans.isSingleton(name))
                .map(beans::getType)
                .anyMatch(type -> type != null && type.isInstance(source));
    }

    private List<Object> outsiders(Object object, Predicate<Object> stop) {
        return ends(object, stop).stream()
                .filter(end -> !enlists(end) && !listed.contains(end))
                .toList();
    }

    /** Also true behind a guard: no write stays outside the transaction there. */
    private boolean enlists(Object source) {
        return source instanceof TriumvirDataSources
                || source instanceof Guard.Mark
                || kindOf(source).filter(kind -> kind.enlists(source)).isPresent();
    }

    /** The sources in an object's fields. Other beans answer for their own. */
    private List<Object> held(Object object) {
        Object target = Holdings.target(object);
        Predicate<Object> isSource = it -> it instanceof TriumvirDataSources || kindOf(it).isPresent();
        return kindOf(target).map(kind -> kind.contents(target)).orElse(List.of(target)).stream()
                .flatMap(root -> Holdings.find(root, isSource, this::isBean).stream())
                .toList();
    }

    /** Follows proxies and routers to the sources that have the connections, or that {@code stop} accepts. */
    private List<Object> ends(Object object, Predicate<Object> stop) {
        List<Object> ends = new ArrayList<>();
        List<Object> queue = new ArrayList<>(List.of(object));
        Set<Object> seen = Holdings.identitySet();
        for (int next = 0; next < queue.size(); next++) {
            Object it = Holdings.target(queue.get(next));
            if (!seen.add(it)) {
                continue;
            }
            if (stop.test(it) || enlists(it)) {
                ends.add(it);
                continue;
            }
            List<Object> held = held(it);
            boolean isEnd = held.isEmpty()
                    ? kindOf(it).filter(kind -> !kind.passesOn(it)).isPresent()
                    : kindOf(it).isPresent() && isPlain(it) && !held.stream().allMatch(stop);
            if (isEnd) {
                ends.add(it);
            } else {
                queue.addAll(held);
            }
        }
        return ends;
    }

    private static boolean isPlain(Object source) {
        return PLAIN.matcher(source.getClass().getName()).matches();
    }
}
