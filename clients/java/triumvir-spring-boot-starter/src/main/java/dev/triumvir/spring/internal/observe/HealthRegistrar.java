package dev.triumvir.spring.internal.observe;

import dev.triumvir.spring.internal.support.BootVersions;
import dev.triumvir.xa.Triumvir;
import dev.triumvir.xa.internal.support.Proxies;
import java.lang.reflect.InvocationHandler;
import java.util.Map;
import java.util.Optional;
import java.util.function.Supplier;
import org.springframework.beans.factory.BeanFactory;
import org.springframework.beans.factory.support.BeanDefinitionRegistry;
import org.springframework.beans.factory.support.RootBeanDefinition;
import org.springframework.context.annotation.ImportBeanDefinitionRegistrar;
import org.springframework.core.env.Environment;
import org.springframework.core.type.AnnotationMetadata;

/** Registers the indicator if Boot's health classes are present. */
public final class HealthRegistrar implements ImportBeanDefinitionRegistrar {
    private static final String BEAN = "triumvirHealthIndicator";

    private final Environment environment;
    private final BeanFactory beans;

    HealthRegistrar(Environment environment, BeanFactory beans) {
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
                return healthIndicator(type, () -> HealthReport.of(triumvir.status()));
            });
            registry.registerBeanDefinition(BEAN, definition);
        });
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
            return health(method.getReturnType(), reports.get());
        };
        return Proxies.create(type.getClassLoader(), "Triumvir's health indicator", handler, type);
    }

    private static Object health(Class<?> type, HealthReport report) throws ReflectiveOperationException {
        Object builder = type.getMethod(report.isUp() ? "up" : "down").invoke(null);
        BootVersions.call(builder, "withDetails", Map.class, report.details());
        return builder.getClass().getMethod("build").invoke(builder);
    }
}
