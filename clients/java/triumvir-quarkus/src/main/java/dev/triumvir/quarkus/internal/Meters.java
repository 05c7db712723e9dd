package dev.triumvir.quarkus.internal;

import dev.triumvir.xa.Listener;
import dev.triumvir.xa.Outcome;
import dev.triumvir.xa.Status;
import dev.triumvir.xa.Triumvir;
import io.quarkus.runtime.metrics.MetricsFactory;
import io.quarkus.runtime.metrics.MetricsFactory.MetricBuilder;
import io.quarkus.runtime.metrics.MetricsFactory.TimeRecorder;
import java.time.Duration;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.atomic.LongAdder;
import java.util.function.Supplier;
import java.util.function.ToIntFunction;

/** The meters {@code triumvir.xa.*}. They do nothing unless an extension for metrics binds them. */
public final class Meters implements Listener {
    private final Map<List<Object>, TimeRecorder> timers = new ConcurrentHashMap<>();
    private final Map<List<Object>, LongAdder> counters = new ConcurrentHashMap<>();
    private volatile MetricsFactory factory;

    Meters() {}

    void bind(MetricsFactory factory, Triumvir triumvir) {
        this.factory = factory;
        gauge(triumvir, "healthy", "1 if the cluster and all resources answer", now -> now.isHealthy() ? 1 : 0);
        gauge(triumvir, "unconfirmed", "Confirmations that wait to be sent to the cluster", Status::unconfirmed);
        gauge(triumvir, "prepared", "Prepared branches that the last scans have left", sum(Status.Resource::prepared));
        gauge(triumvir, "stuck", "Branches that need an operator", sum(resource -> resource.stuck().size()));
    }

    @Override
    public void completed(Outcome outcome, boolean twoPhase, Duration duration) {
        if (factory != null) {
            timers.computeIfAbsent(List.of(outcome, twoPhase), key -> meter("completions", "Commits and rollbacks")
                            .tag("outcome", tag(outcome))
                            .tag("phases", twoPhase ? "2" : "1")
                            .buildTimer())
                    .update(duration);
        }
    }

    @Override
    public void recovered(String resource, Outcome outcome) {
        count(List.of(resource, outcome), () -> meter("recovered", "Branches that recovery has finished")
                .tag("resource", resource)
                .tag("outcome", tag(outcome)));
    }

    @Override
    public void heuristic(String resource, String transactionId) {
        count(List.of(resource), () -> meter("heuristic", "Branches that a resource has ended against the decision")
                .tag("resource", resource));
    }

    private void count(List<Object> key, Supplier<MetricBuilder> meter) {
        if (factory != null) {
            counters.computeIfAbsent(key, absent -> {
                        var counter = new LongAdder();
                        meter.get().buildCounter(counter, LongAdder::sum);
                        return counter;
                    })
                    .increment();
        }
    }

    private void gauge(Triumvir triumvir, String name, String description, ToIntFunction<Status> value) {
        meter(name, description).buildGauge(triumvir, source -> value.applyAsInt(source.status()));
    }

    private MetricBuilder meter(String name, String description) {
        return factory.builder("triumvir.xa." + name).description(description);
    }

    private static ToIntFunction<Status> sum(ToIntFunction<Status.Resource> value) {
        return now -> now.resources().stream().mapToInt(value).sum();
    }

    private static String tag(Outcome outcome) {
        return outcome.name().toLowerCase(Locale.ROOT);
    }
}
