package dev.triumvir.spring.internal.observe;

import dev.triumvir.xa.Status;
import java.util.LinkedHashMap;
import java.util.Map;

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
}
