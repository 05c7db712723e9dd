package dev.triumvir.quarkus.internal;

import dev.triumvir.xa.Status;
import dev.triumvir.xa.Triumvir;
import jakarta.inject.Singleton;
import org.eclipse.microprofile.health.HealthCheck;
import org.eclipse.microprofile.health.HealthCheckResponse;
import org.eclipse.microprofile.health.HealthCheckResponseBuilder;
import org.eclipse.microprofile.health.Readiness;

/** Is down while the cluster does not answer, or while recovery cannot scan a resource. */
@Readiness
@Singleton
public final class ReadinessCheck implements HealthCheck {
    private final Triumvir triumvir;

    ReadinessCheck(Triumvir triumvir) {
        this.triumvir = triumvir;
    }

    @Override
    public HealthCheckResponse call() {
        Status status = triumvir.status();
        HealthCheckResponseBuilder response = HealthCheckResponse.named("triumvir")
                .status(status.isHealthy())
                .withData("cluster", status.clusterError().orElse("answers"));
        for (Status.Resource resource : status.resources()) {
            String prefix = resource.name() + ".";
            resource.outsideName().ifPresent(name -> response.withData(prefix + "name", name));
            resource.lastScan().ifPresent(time -> response.withData(prefix + "lastScan", time.toString()));
            resource.error().ifPresent(error -> response.withData(prefix + "error", error));
            response.withData(prefix + "prepared", resource.prepared());
            response.withData(prefix + "stuck", String.join(",", resource.stuck()));
        }
        return response.build();
    }
}
