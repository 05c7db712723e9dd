package dev.triumvir.spring.internal.guard;

import dev.triumvir.spring.internal.pools.ResourceNames;
import dev.triumvir.spring.internal.pools.Shutdown;
import dev.triumvir.spring.internal.pools.Wrapped;
import java.lang.reflect.Field;
import java.lang.reflect.Modifier;
import java.lang.reflect.Proxy;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.Collection;
import java.util.Collections;
import java.util.HashMap;
import java.util.IdentityHashMap;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.Optional;
import java.util.Set;
import java.util.concurrent.atomic.AtomicReference;
import java.util.function.Predicate;
import java.util.stream.Stream;
import org.apache.commons.logging.Log;
import org.apache.commons.logging.LogFactory;
import org.springframework.aop.framework.AopProxyUtils;
import org.springframework.beans.factory.BeanFactory;

/** Searches the fields of an object, and those of the objects in them. */
public final class Holdings {
    private static final Log LOG = LogFactory.getLog(Holdings.class);
    private static final int OBJECTS_MAX = 5000;
    private static final int ELEMENTS_MAX = 1000;

    /** These hold nothing for the application's transactions. Migrations and brokers have connections of their own. */
    private static final List<String> CLOSED = List.of(
            "java.",
            "javax.",
            "jdk.",
            "sun.",
            "ch.qos.logback.",
            "com.arjuna.",
            "dev.triumvir.xa.",
            "io.agroal.",
            "io.micrometer.",
            "io.netty.",
            "liquibase.",
            "org.apache.activemq.",
            "org.apache.catalina.",
            "org.apache.logging.",
            "org.flywaydb.",
            "org.hibernate.",
            "org.quartz.",
            "org.springframework.beans.",
            "org.springframework.boot.",
            "org.springframework.core.",
            "org.springframework.jdbc.datasource.init.");

    /** These know all beans, or keep the starter's own books. */
    private static final List<Class<?>> SEALED = List.of(
            BeanFactory.class,
            ClassLoader.class,
            Guard.Mark.class,
            ResourceNames.class,
            Shutdown.class,
            Sources.class,
            Wrapped.class);

    private static final ClassValue<List<Field>> FIELDS = new ClassValue<>() {
        @Override
        protected List<Field> computeValue(Class<?> type) {
            return fields(type);
        }
    };

    private Holdings() {}

    /** The wanted objects that {@code root} holds, the nearest first. The search does not go into a {@code border}. */
    public static List<Object> find(Object root, Predicate<Object> isWanted, Predicate<Object> isBorder) {
        List<Object> found = new ArrayList<>();
        List<Object> queue = new ArrayList<>(List.of(root));
        Set<Object> seen = identitySet();
        seen.add(root);
        for (int next = 0; next < queue.size(); next++) {
            for (Object held : contents(queue.get(next), next == 0)) {
                if (!seen.add(held)) {
                    continue;
                }
                if (isWanted.test(held)) {
                    found.add(held);
                } else if (queue.size() < OBJECTS_MAX && !isBorder.test(held)) {
                    queue.add(held);
                }
            }
        }
        return found;
    }

    /** The object behind Spring's proxies, or the object itself. */
    public static Object target(Object bean) {
        Object target = AopProxyUtils.getSingletonTarget(bean);
        return target == null ? bean : target(target);
    }

    static Set<Object> identitySet() {
        return Collections.newSetFromMap(new IdentityHashMap<>());
    }

    private static List<?> contents(Object object, boolean withStatics) {
        try {
            return stream(object, withStatics)
                    .filter(Objects::nonNull)
                    .filter(held -> !(held instanceof String || held instanceof Number))
                    .toList();
        } catch (RuntimeException e) {
            // Another thread can change a collection meanwhile.
            LOG.debug("Cannot look into a " + object.getClass().getName(), e);
            return List.of();
        }
    }

    private static Stream<?> stream(Object object, boolean withStatics) {
        if (SEALED.stream().anyMatch(type -> type.isInstance(object))) {
            return Stream.empty();
        }
        if (object instanceof Object[] array) {
            return Arrays.stream(array).limit(ELEMENTS_MAX);
        }
        if (Proxy.isProxyClass(object.getClass())) {
            return Stream.of(Proxy.getInvocationHandler(object));
        }
        Stream<Object> fields = FIELDS.get(object.getClass()).stream()
                .filter(field -> withStatics || !Modifier.isStatic(field.getModifiers()))
                .map(field -> read(field, object));
        return isPlainContainer(object) ? Stream.concat(fields, elements(object).limit(ELEMENTS_MAX)) : fields;
    }

    /** Other collections may load their elements when they are asked. */
    private static boolean isPlainContainer(Object object) {
        return object instanceof HashMap || object.getClass().getName().startsWith("java.util.");
    }

    private static Stream<?> elements(Object object) {
        if (object instanceof Map<?, ?> map) {
            return map.values().stream();
        }
        if (object instanceof Collection<?> collection) {
            return collection.stream();
        }
        if (object instanceof AtomicReference<?> reference) {
            return Stream.ofNullable(reference.get());
        }
        return object instanceof Optional<?> optional ? optional.stream() : Stream.empty();
    }

    private static Object read(Field field, Object object) {
        try {
            return field.get(object);
        } catch (IllegalAccessException e) {
            return null;
        }
    }

    private static List<Field> fields(Class<?> type) {
        if (type == null || CLOSED.stream().anyMatch(type.getName()::startsWith)) {
            return List.of();
        }
        try {
            Stream<Field> own = Stream.of(type.getDeclaredFields())
                    .filter(field -> !field.getType().isPrimitive() && field.trySetAccessible());
            return Stream.concat(own, fields(type.getSuperclass()).stream()).toList();
        } catch (LinkageError e) {
            LOG.debug("Cannot look into " + type.getName() + ": a field needs a library that is missing", e);
            return List.of();
        }
    }
}
