package dev.triumvir.spring.internal.support;

import java.lang.reflect.Method;
import java.util.Optional;
import java.util.stream.Stream;
import org.springframework.beans.factory.BeanFactory;
import org.springframework.beans.factory.ListableBeanFactory;
import org.springframework.transaction.TransactionManager;
import org.springframework.util.ClassUtils;
import org.springframework.util.ReflectionUtils;

/** Reaches the classes that have different packages in Boot 3.5 and Boot 4, so that one jar serves both. */
public final class BootVersions {
    private BootVersions() {}

    /** Applies {@code spring.transaction.*} and the application's customizers. */
    public static void customize(TransactionManager manager, BeanFactory beans) {
        find("transaction.autoconfigure", "autoconfigure.transaction", "TransactionManagerCustomizers")
                .ifPresent(type -> beans.getBeanProvider(type)
                        .ifAvailable(customizers -> call(customizers, "customize", TransactionManager.class, manager)));
    }

    /** Whether Testcontainers or Docker Compose supply Boot's data source. */
    public static boolean hasJdbcConnectionDetails(ListableBeanFactory beans) {
        return find("jdbc.autoconfigure", "autoconfigure.jdbc", "JdbcConnectionDetails")
                .filter(type -> beans.getBeanNamesForType(type, true, false).length > 0)
                .isPresent();
    }

    public static void call(Object target, String name, Class<?> parameter, Object argument) {
        Method method = ClassUtils.getMethod(target.getClass(), name, parameter);
        ReflectionUtils.invokeMethod(method, target, argument);
    }

    public static Optional<Class<?>> find(String inBoot4, String inBoot3, String simpleName) {
        ClassLoader loader = BootVersions.class.getClassLoader();
        return Stream.of(inBoot4, inBoot3)
                .map(place -> "org.springframework.boot." + place + "." + simpleName)
                .filter(name -> ClassUtils.isPresent(name, loader))
                .findFirst()
                .map(name -> ClassUtils.resolveClassName(name, loader));
    }
}
