package dev.triumvir.spring.internal.observe;

import io.agroal.api.AgroalDataSource;
import io.agroal.api.configuration.AgroalConnectionPoolConfiguration;
import io.micrometer.core.instrument.Gauge;
import io.micrometer.core.instrument.MeterRegistry;
import java.util.Map;
import java.util.function.Supplier;

/** The meters {@code jdbc.connections.*} for a pool that is no bean. Boot registers those of the beans. */
public record PoolMetrics(MeterRegistry registry) {
    /** Returns what removes the meters again. */
    public Runnable added(String name, AgroalDataSource pool) {
        AgroalConnectionPoolConfiguration settings = pool.getConfiguration().connectionPoolConfiguration();
        Map<String, Supplier<Number>> values = Map.of(
                "active", () -> pool.getMetrics().activeCount(),
                "idle", () -> pool.getMetrics().availableCount(),
                "max", settings::maxSize,
                "min", settings::minSize);
        var gauges = values.entrySet().stream()
                .map(value -> Gauge.builder("jdbc.connections." + value.getKey(), value.getValue())
                        .tag("name", name)
                        .register(registry))
                .toList();
        return () -> gauges.forEach(registry::remove);
    }
}
