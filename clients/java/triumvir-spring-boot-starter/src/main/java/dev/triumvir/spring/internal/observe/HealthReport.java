package dev.triumvir.spring.internal.observe;

import dev.triumvir.spring.internal.support.BootVersions;
import dev.triumvir.xa.Status;
import dev.triumvir.xa.Triumvir;
import java.lang.reflect.InvocationHandler;
import java.lang.reflect.Proxy;
import java.util.LinkedHashMap;
import java.util.Map;
import java.util.Optional;
import java.util.function.Supplier;
import org.springframework.beans.factory.BeanFactory;
import org.springframework.beans.factory.support.BeanDefinitionRegistry;
import org.springframework.beans.factory.support.RootBeanDefinition;
import org.springframework.context.annotation.ImportBeanDefinitionRegistrar;
import org.springframework.core.env.Environment;
import org.springframework.core.type.AnnotationMetadata;

/** What the health indicator {@code triumvir} shows. */
public record HealthReport(boolean isUp, Map<String, Object> details) {
    static HealthReport of(Status status) {
        Map<String, Object> resources = new LinkedHashMap<>();
        status.resources().forEach(resource -> resources.put(resource.name(), details(resource)));
        Map<String, Object> details = new LinkedHashMap<>();
        details.put("cluster", status.clusterError().orElse("answers"));
        details.put("resources", resources);
        return new HealthReport(status.isHealthy(), details);
    }

    private static Map<String, Object> details(Status.Resource resource) {
        Map<String, Object> details = new LinkedHashMap<>();
        resource.outsideName().ifPresent(name -> details.put("name", name));
        resource.lastScan().ifPresent(time -> details.put("lastScan", time.toString()));
        resource.error().ifPresent(error -> details.put("error", error));
        details.put("prepared", resource.prepared());
        details.put("stuck", resource.stuck());
        return details;
    }

    /** Registers the indicator if Boot's health classes are present. */
    public static final class Registrar implements ImportBeanDefinitionRegistrar {
        private static final String BEAN = "triumvirHealthIndicator";

        private final Environment environment;
        private final BeanFactory beans;

        Registrar(Environment environment, BeanFactory beans) {
            this.environment = environment;
            this.beans = beans;
        }

        @Override
        public void registerBeanDefinitions(AnnotationMetadata metadata, BeanDefinitionRegistry registry) {
            boolean byDefault = environment.getProperty("management.health.defaults.enabled", Boolean.class, true);
            if (!environment.getProperty("management.health.triumvir.enabled", Boolean.class, byDefault)
                    || registry.containsBeanDefinition(BEAN)) {
                return;
            }
            healthIndicatorType().ifPresent(type -> {
                RootBeanDefinition definition = new RootBeanDefinition(type);
                definition.setInstanceSupplier(() -> {
                    Triumvir triumvir = beans.getBean(Triumvir.class);
                    return healthIndicator(type, () -> of(triumvir.status()));
                });
                registry.registerBeanDefinition(BEAN, definition);
            });
        }
    }

    private static Optional<Class<?>> healthIndicatorType() {
        return BootVersions.find("health.contributor", "actuate.health", "HealthIndicator");
    }

    /** Implements the interface from {@link #healthIndicatorType}. */
    private static Object healthIndicator(Class<?> type, Supplier<HealthReport> reports) {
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
        BootVersions.call(builder, "withDetails", Map.class, report.details());
        return builder.getClass().getMethod("build").invoke(builder);
    }
}
