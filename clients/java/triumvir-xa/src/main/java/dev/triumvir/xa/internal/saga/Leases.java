package dev.triumvir.xa.internal.saga;

import dev.triumvir.xa.SagaException;
import dev.triumvir.xa.internal.cluster.Json;
import dev.triumvir.xa.internal.cluster.SagaCalls;
import dev.triumvir.xa.internal.support.Log;
import dev.triumvir.xa.internal.support.Worker;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.concurrent.ConcurrentHashMap;
import java.util.function.Consumer;

/** Renews the leases of the running attempts of one kind of saga, in a thread and on connections of its own. */
final class Leases {
    private static final long INTERVAL_MILLIS_MAX = 500;
    private static final long TIMEOUT_MILLIS_MAX = 10_000;
    private static final long LAST_HEARTBEAT_MILLIS_MAX = 2000;

    final Worker worker;

    private final SagaCalls calls;
    private final String kind;
    private final Duration interval;
    /** For all replicas together. */
    private final Duration timeout;

    private final Consumer<Run> whenLost;
    private final Map<String, Run> held = new ConcurrentHashMap<>();
    private boolean isFailing;

    Leases(SagaCalls shared, String kind, Duration lease, Consumer<Run> whenLost) {
        this.kind = kind;
        this.whenLost = whenLost;
        calls = shared.apart();
        interval = Duration.ofMillis(Math.min(lease.toMillis() / 4, INTERVAL_MILLIS_MAX));
        timeout = Duration.ofMillis(Math.min(lease.toMillis(), TIMEOUT_MILLIS_MAX));
        worker = new Worker("leases-" + kind, this::round, calls::close);
    }

    void hold(Run run) {
        held.put(run.id, run);
    }

    void drop(Run run) {
        held.remove(run.id, run);
    }

    /** Sends a heartbeat in the caller's thread. It waits no longer than a renewal does. */
    Json heartbeat(Run run, Map<String, Object> body) {
        Json answer = calls.heartbeat(kind, body, timeout, run::isAbandoned);
        if (answer.is("lost", true)) {
            whenLost.accept(run);
        } else {
            run.extend(answer.number("timeout_millis"));
        }
        return answer;
    }

    /** The abort follows, so it waits only briefly, and ignores the answer. */
    void lastHeartbeat(Map<String, Object> body) {
        var brief = Duration.ofMillis(Math.min(timeout.toMillis(), LAST_HEARTBEAT_MILLIS_MAX));
        try {
            calls.heartbeat(kind, body, brief, () -> false);
        } catch (SagaException ignored) {
            // The next attempt gets an earlier progress.
        }
    }

    private Duration round() {
        long start = System.nanoTime();
        // Most attempts end sooner, and cost no request.
        long age = interval.toNanos() * 4 / 5;
        if (held.values().stream().anyMatch(run -> start - run.began >= age)) {
            renew();
        }
        return interval.minusNanos(System.nanoTime() - start);
    }

    private void renew() {
        try {
            for (Object id : calls.renew(kind, List.copyOf(held.keySet()), timeout, worker::isStopped)) {
                Optional.ofNullable(held.get(String.valueOf(id))).ifPresent(whenLost);
            }
            isFailing = false;
        } catch (SagaException e) {
            if (!isFailing && !worker.isStopped()) {
                Log.warn("the workers of " + kind + " cannot renew their leases, and keep trying: " + e.getMessage());
            }
            isFailing = true;
        }
    }
}
