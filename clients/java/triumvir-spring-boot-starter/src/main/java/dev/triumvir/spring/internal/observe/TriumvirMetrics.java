package dev.triumvir.spring.internal.observe;

import dev.triumvir.xa.Listener;
import dev.triumvir.xa.Outcome;
import dev.triumvir.xa.Status;
import io.micrometer.core.instrument.Counter;
import io.micrometer.core.instrument.Gauge;
import io.micrometer.core.instrument.MeterRegistry;
import io.micrometer.core.instrument.Timer;
import io.micrometer.core.instrument.binder.MeterBinder;
import java.time.Duration;
import java.util.EnumMap;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.function.Supplier;
import java.util.function.ToIntFunction;

/** The meters {@code triumvir.xa.*}. A registry comes later, because its other binders need the data sources. */
public final class TriumvirMetrics implements Listener, MeterBinder {
    private record Meters(MeterRegistry registry, Map<Outcome, Timer> onePhase, Map<Outcome, Timer> twoPhases) {}

    private final List<Meters> bound = new CopyOnWriteArrayList<>();
    private final Supplier<Status> status;

    public TriumvirMetrics(Supplier<Status> status) {
        this.status = status;
    }

    @Override
    public void bindTo(MeterRegistry registry) {
        bound.add(new Meters(registry, timers(registry, "1"), timers(registry, "2")));
        gauge(registry, "healthy", "1 if the cluster and all resources answer", now -> now.isHealthy() ? 1 : 0);
        gauge(registry, "unconfirmed", "Confirmations that wait to be sent to the cluster", Status::unconfirmed);
        gauge(registry, "prepared", "Prepared branches that the last scans have left", sum(Status.Resource::prepared));
        gauge(registry, "stuck", "Branches that need an operator", sum(resource -> resource.stuck().size()));
    }

    @Override
    public void completed(Outcome outcome, boolean twoPhase, Duration duration) {
        for (Meters meters : bound) {
            (twoPhase ? meters.twoPhases() : meters.onePhase()).get(outcome).record(duration);
        }
    }

    @Override
    public void recovered(String resource, Outcome outcome) {
        increment(Counter.builder("triumvir.xa.recovered")
                .description("Branches that recovery has finished")
                .tags("resource", resource, "outcome", tag(outcome)));
    }

    @Override
    public void heuristic(String resource, String transactionId) {
        increment(Counter.builder("triumvir.xa.heuristic")
                .description("Branches that a resource has ended against the decision")
                .tag("resource", resource));
    }

    /** The count of heuristic outcomes stays, because it needs an operator. */
    @Override
    public void removed(String resource) {
        for (Meters meters : bound) {
            meters.registry()
                    .find("triumvir.xa.recovered")
                    .tag("resource", resource)
                    .meters()
                    .forEach(meters.registry()::remove);
        }
    }

    private void increment(Counter.Builder counter) {
        bound.forEach(meters -> counter.register(meters.registry()).increment());
    }

    private void gauge(MeterRegistry registry, String name, String description, ToIntFunction<Status> value) {
        Gauge.builder("triumvir.xa." + name, () -> value.applyAsInt(status.get()))
                .description(description)
                .register(registry);
    }

    private static Map<Outcome, Timer> timers(MeterRegistry registry, String phases) {
        Map<Outcome, Timer> timers = new EnumMap<>(Outcome.class);
        for (Outcome outcome : Outcome.values()) {
            Timer.Builder timer = Timer.builder("triumvir.xa.completions")
                    .description("Commits and rollbacks")
                    .tags("outcome", tag(outcome), "phases", phases);
            timers.put(outcome, timer.register(registry));
        }
        return timers;
    }

    private static ToIntFunction<Status> sum(ToIntFunction<Status.Resource> value) {
        return now -> now.resources().stream().mapToInt(value).sum();
    }

    private static String tag(Outcome outcome) {
        return outcome.name().toLowerCase(Locale.ROOT);
    }
}
