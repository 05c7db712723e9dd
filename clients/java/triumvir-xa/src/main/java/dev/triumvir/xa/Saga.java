package dev.triumvir.xa;

import dev.triumvir.xa.internal.cluster.Json;
import dev.triumvir.xa.internal.cluster.Parts;
import dev.triumvir.xa.internal.cluster.SagaCalls;
import dev.triumvir.xa.internal.commit.Transaction;
import dev.triumvir.xa.internal.support.Log;
import java.time.Duration;
import java.time.Instant;
import java.time.ZoneId;
import java.time.ZoneOffset;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.Optional;
import java.util.UUID;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.TimeoutException;

/**
 * One kind of saga, from {@link Triumvir#saga}. Each saga of the kind has a business key of 1 to 200 bytes. All threads
 * can share this object. With the Spring Boot starter, a bean of this type runs its workers.
 *
 * <p>Inputs, results and signals are the values of {@link SagaJson}. They come back as {@code Map}, {@code List},
 * {@code String}, {@code Boolean}, {@code Number} or null. A fraction is a {@code BigDecimal}.
 *
 * <p>Calls to the cluster are idempotent. They throw {@link SagaException} if it refuses or does not answer.
 */
public final class Saga {
    private static final long DENIED_PAUSE_NANOS = TimeUnit.MILLISECONDS.toNanos(500);

    /** The code of a step, a call or a compensation. */
    @FunctionalInterface
    public interface Action {
        /** Does the work. A {@link StepRefusedException} undoes the saga. After other exceptions, it is retried. */
        void run(Attempt attempt) throws Exception;
    }

    private final Triumvir triumvir;
    private final SagaCalls calls;
    private final SagaBuilder.Plan plan;

    Saga(Triumvir triumvir, SagaBuilder.Plan plan) {
        this.triumvir = triumvir;
        this.plan = plan;
        calls = triumvir.coordinator().sagaCalls;
    }

    /** The name of this kind. */
    public String kind() {
        return plan.kind();
    }

    /**
     * Starts a saga, or finds the one with this key and input. If the thread has a transaction, the saga starts only if
     * that commits. If this method throws, the transaction can only roll back.
     *
     * @throws IllegalStateException without the setting {@link Triumvir.Builder#enlister}
     */
    public SagaStatus start(String key, Object input) {
        Transaction transaction = triumvir.findCurrent().orElse(null);
        try {
            String path = path(key);
            var body = new HashMap<String, Object>();
            body.put("input", Parts.value(input));
            if (transaction == null) {
                return new SagaStatus(calls.change("PUT", path, body));
            }
            String id = transaction.beginSagaChange("start");
            body.put("transaction", id);
            Json saga = calls.change("PUT", path, body);
            transaction.endSagaChange(saga.is("transaction", id));
            return new SagaStatus(saga);
        } catch (RuntimeException | Error e) {
            if (transaction != null) {
                transaction.doom("the start of a saga has failed: " + Log.describe(e));
            }
            throw e;
        }
    }

    /**
     * Gives a wait its result, even early. For a plain wait, the first signal wins. Those that a wait lists in
     * {@link SagaBuilder#signals} queue. It is not part of the thread's transaction.
     */
    public SagaStatus signal(String key, String wait, Object value) {
        return signal(key, Signal.of(wait, value));
    }

    /** Starts a saga unless it exists, whatever its input is, and signals it. It is not part of a transaction. */
    public SagaStatus signalOrStart(String key, String wait, Object value, Object input) {
        return signal(key, Signal.of(wait, value).orStart(input));
    }

    /**
     * Sends a signal with options. If it is {@linkplain Signal#inTransaction part of the transaction}, and this method
     * throws, that can only roll back. But a step can still commit if the saga does not take a signal without
     * {@link Signal#orStart}: the exception then has the code TV0063, TV0064 or TV0065.
     *
     * @throws IllegalStateException if it is to be part of a transaction, and the thread has none
     */
    public SagaStatus signal(String key, Signal signal) {
        Map<String, Object> body = signal.fields();
        body.putIfAbsent("id", UUID.randomUUID().toString());
        if (signal.isTransactional()) {
            return signalIn(triumvir.current(), key, body);
        }
        return new SagaStatus(calls.change("POST", path(key) + "/signals", body));
    }

    private SagaStatus signalIn(Transaction transaction, String key, Map<String, Object> body) {
        try {
            String path = path(key) + "/signals";
            body.put("transaction", transaction.beginSagaChange("signal"));
            Json saga = calls.change("POST", path, body);
            transaction.endSagaChange(true);
            return new SagaStatus(saga);
        } catch (RuntimeException | Error e) {
            if (!transaction.isStep() || body.containsKey("start") || !SagaCalls.isNotTaken(e)) {
                transaction.doom("a signal has failed: " + Log.describe(e));
            }
            throw e;
        }
    }

    /**
     * Undoes a saga. {@link SagaStatus#cancel} says whether a step can still prevent that. It is not part of the
     * thread's transaction. Its own retries cannot reach the saga's successor, but a second call can.
     *
     * @throws SagaException with the code TV0064 if it comes too late
     */
    public SagaStatus cancel(String key) {
        return new SagaStatus(calls.change("POST", path(key) + "/cancel?id=" + UUID.randomUUID(), Map.of()));
    }

    /** Reads a saga. Empty if it was never started, or is forgotten. */
    public Optional<SagaStatus> find(String key) {
        try {
            return Optional.of(new SagaStatus(calls.describe(path(key), 0, () -> false)));
        } catch (SagaException e) {
            if (e.code().equals(Optional.of(SagaCalls.UNKNOWN_SAGA))) {
                return Optional.empty();
            }
            throw e;
        }
    }

    /**
     * Finds the sagas whose keys begin with a prefix, which may be empty. The newest is the first, and those that have
     * ended are included.
     *
     * @param limit how many it returns at most, from 1 to 1,000
     */
    public List<SagaStatus> search(String prefix, int limit) {
        return search(prefix, limit, null);
    }

    /** The next page of a search: {@code after} is the last saga of the page before, or null for the first page. */
    public List<SagaStatus> search(String prefix, int limit, SagaStatus after) {
        String query = "kind=" + kind() + "&prefix=" + SagaCalls.encode(prefix) + "&newest=true&ended=true&limit=" + limit;
        if (after != null) {
            long millis = after.started().orElse(Instant.EPOCH).toEpochMilli();
            query += "&after=" + SagaCalls.encode(after.name()) + "&after_millis=" + millis;
        }
        return calls.list(query).stream().map(SagaStatus::new).toList();
    }

    /**
     * Waits until a saga is done, undone or terminated, also through an outage of the cluster. Once the cluster has
     * answered, the wait also outlasts an expired token or a revocation.
     *
     * @throws TimeoutException if no end was seen in time. The saga goes on
     * @throws IllegalStateException inside the transaction that starts the saga
     */
    public SagaStatus await(String key, Duration timeout) throws InterruptedException, TimeoutException {
        String path = path(key);
        long deadline = System.nanoTime() + Math.max(0, TimeUnit.NANOSECONDS.convert(timeout));
        String last;
        boolean wasAccepted = false;
        do {
            try {
                Json saga = calls.describe(
                        path,
                        TimeUnit.NANOSECONDS.toMillis(deadline - System.nanoTime()),
                        () -> Thread.currentThread().isInterrupted() || System.nanoTime() - deadline >= 0);
                var status = new SagaStatus(saga);
                if (status.hasEnded()) {
                    return status;
                }
                if (status.state() == SagaStatus.State.STARTING && triumvir.isCurrent(saga.text("transaction"))) {
                    throw new IllegalStateException(status + ": commit its transaction before you wait for it");
                }
                last = status.toString();
                wasAccepted = true;
            } catch (SagaException e) {
                if (wasAccepted && SagaCalls.isDenied(e)) {
                    // The thread that reads the cluster's clock logs the reason.
                    TimeUnit.NANOSECONDS.sleep(Math.min(DENIED_PAUSE_NANOS, deadline - System.nanoTime()));
                } else if (e.code().isPresent()) {
                    throw e;
                }
                last = "the saga's state is unknown: " + e.getMessage();
            }
            if (Thread.interrupted()) {
                throw new InterruptedException(last);
            }
        } while (System.nanoTime() - deadline < 0);
        throw new TimeoutException(last);
    }

    /** Declares a schedule in UTC, whose sagas have no input. */
    public void schedule(String name, String cron) {
        schedule(name, cron, ZoneOffset.UTC, null);
    }

    /**
     * Lets the cluster start one saga for each time of a cron expression, until {@link #unschedule}. To declare the
     * same schedule again changes nothing. It is not part of the thread's transaction.
     *
     * @param cron five fields, or six with the second first
     * @param zone a region such as {@code Europe/Berlin}, or UTC
     */
    public void schedule(String name, String cron, ZoneId zone, Object input) {
        schedule(name, cron, ScheduleOptions.in(zone).withInput(input));
    }

    /** The same with options, such as a policy for overlap and a limit on catching up. */
    public void schedule(String name, String cron, ScheduleOptions options) {
        Map<String, Object> body = options.fields();
        body.put("cron", Objects.requireNonNull(cron, "cron"));
        calls.schedules("PUT", scheduleName(name), body);
    }

    /** Lets a schedule start no sagas until {@link #resumeSchedule}, even if it is declared again. */
    public void pauseSchedule(String name) {
        calls.schedules("POST", scheduleName(name) + "/pause", Map.of());
    }

    /** Ends the pause of a schedule. The times within the pause get no sagas. */
    public void resumeSchedule(String name) {
        calls.schedules("POST", scheduleName(name) + "/resume", Map.of());
    }

    /** Removes a schedule if it exists. The sagas that it has started go on. */
    public void unschedule(String name) {
        calls.schedules("DELETE", scheduleName(name), null);
    }

    /** The schedules of this kind. */
    public List<Schedule> schedules() {
        return calls.schedules("GET", kind(), null).stream().map(Schedule::new).toList();
    }

    /**
     * Starts the workers, unless the saga has no steps or no threads. The Spring Boot starter does this for you.
     *
     * @throws IllegalStateException without the setting {@link Triumvir.Builder#enlister}, or if Triumvir is closed
     */
    public SagaWorkers work(Transactor transactor) {
        triumvir.checkEnlister();
        var runner = new AttemptRunner(triumvir, plan, Objects.requireNonNull(transactor, "transactor"));
        var workers = new SagaWorkers(triumvir.coordinator(), plan, runner);
        triumvir.coordinator().start(workers, workers::start);
        return workers;
    }

    private String scheduleName(String name) {
        return kind() + "/" + SagaCalls.word("a schedule", name);
    }

    private String path(String key) {
        return SagaCalls.path(plan.kind(), key);
    }
}
