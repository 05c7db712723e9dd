package dev.triumvir.spring;

import dev.triumvir.xa.Status;
import dev.triumvir.xa.Triumvir;
import java.util.LinkedHashMap;
import java.util.Map;
import org.springframework.beans.factory.BeanFactory;
import org.springframework.beans.factory.support.BeanDefinitionRegistry;
import org.springframework.beans.factory.support.RootBeanDefinition;
import org.springframework.context.annotation.ImportBeanDefinitionRegistrar;
import org.springframework.core.env.Environment;
import org.springframework.core.type.AnnotationMetadata;

/** What the health indicator {@code triumvir} shows. */
record HealthReport(boolean isUp, Map<String, Object> details) {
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
    static final class Registrar implements ImportBeanDefinitionRegistrar {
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
            BootVersions.healthIndicatorType().ifPresent(type -> {
                RootBeanDefinition definition = new RootBeanDefinition(type);
                definition.setInstanceSupplier(() -> {
                    Triumvir triumvir = beans.getBean(Triumvir.class);
                    return BootVersions.healthIndicator(type, () -> of(triumvir.status()));
                });
                registry.registerBeanDefinition(BEAN, definition);
            });
        }
    }
}
