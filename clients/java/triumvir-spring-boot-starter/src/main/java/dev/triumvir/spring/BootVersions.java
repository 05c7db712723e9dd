package dev.triumvir.spring;

import java.lang.reflect.InvocationHandler;
import java.lang.reflect.Method;
import java.lang.reflect.Proxy;
import java.util.Map;
import java.util.Optional;
import java.util.function.Supplier;
import java.util.stream.Stream;
import org.springframework.beans.factory.BeanFactory;
import org.springframework.beans.factory.ListableBeanFactory;
import org.springframework.transaction.TransactionManager;
import org.springframework.util.ClassUtils;
import org.springframework.util.ReflectionUtils;

/** Reaches the classes that have different packages in Boot 3.5 and Boot 4, so that one jar serves both. */
final class BootVersions {
    private BootVersions() {}

    /** Applies {@code spring.transaction.*} and the application's customizers. */
    static void customize(TransactionManager manager, BeanFactory beans) {
        find("transaction.autoconfigure", "autoconfigure.transaction", "TransactionManagerCustomizers")
                .ifPresent(type -> beans.getBeanProvider(type)
                        .ifAvailable(customizers -> call(customizers, "customize", TransactionManager.class, manager)));
    }

    /** Whether Testcontainers or Docker Compose supply Boot's data source. */
    static boolean hasJdbcConnectionDetails(ListableBeanFactory beans) {
        return find("jdbc.autoconfigure", "autoconfigure.jdbc", "JdbcConnectionDetails")
                .filter(type -> beans.getBeanNamesForType(type, true, false).length > 0)
                .isPresent();
    }

    static Optional<Class<?>> healthIndicatorType() {
        return find("health.contributor", "actuate.health", "HealthIndicator");
    }

    /** Implements the interface from {@link #healthIndicatorType}. */
    static Object healthIndicator(Class<?> type, Supplier<HealthReport> reports) {
        InvocationHandler handler = (proxy, method, arguments) -> {
            if (method.isDefault()) {
                return InvocationHandler.invokeDefault(proxy, method, arguments);
            }
            return switch (method.getName()) {
                case "equals" -> proxy == arguments[0];
                case "hashCode" -> System.identityHashCode(proxy);
                case "toString" -> "Triumvir's health indicator";
                default -> health(method.getReturnType(), reports.get());
            };
        };
        return Proxy.newProxyInstance(type.getClassLoader(), new Class<?>[] {type}, handler);
    }

    private static Object health(Class<?> type, HealthReport report) throws ReflectiveOperationException {
        Object builder = type.getMethod(report.isUp() ? "up" : "down").invoke(null);
        call(builder, "withDetails", Map.class, report.details());
        return builder.getClass().getMethod("build").invoke(builder);
    }

    private static void call(Object target, String name, Class<?> parameter, Object argument) {
        Method method = ClassUtils.getMethod(target.getClass(), name, parameter);
        ReflectionUtils.invokeMethod(method, target, argument);
    }

    private static Optional<Class<?>> find(String inBoot4, String inBoot3, String simpleName) {
        ClassLoader loader = BootVersions.class.getClassLoader();
        return Stream.of(inBoot4, inBoot3)
                .map(place -> "org.springframework.boot." + place + "." + simpleName)
                .filter(name -> ClassUtils.isPresent(name, loader))
                .findFirst()
                .map(name -> ClassUtils.resolveClassName(name, loader));
    }
}
