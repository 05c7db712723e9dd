package dev.triumvir.xa;

import dev.triumvir.xa.internal.cluster.Json;
import dev.triumvir.xa.internal.cluster.Parts;
import dev.triumvir.xa.internal.cluster.SagaCalls;
import dev.triumvir.xa.internal.jdbc.Markers;
import java.time.Duration;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.IdentityHashMap;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import javax.sql.DataSource;

/**
 * Declares the steps of a saga, in their order. {@link #undo}, {@link #timeout}, {@link #attempts}, {@link #deadline},
 * {@link #pause}, {@link #pauseMax}, {@link #otherwise}, {@link #pivot} and {@link #retired} describe the step before
 * them. An application that runs no steps declares none.
 *
 * <p>A wrong value throws {@code IllegalArgumentException}, and a misplaced call {@code IllegalStateException}.
 */
public final class SagaBuilder {
    private static final String ELSEWHERE = "elsewhere";
    private static final int STEPS_MAX = 32;
    private static final int THREADS_MAX = 1000;
    private static final int OTHERWISE_BYTES_MAX = 256;
    private static final int ATTEMPTS_MAX = 1_000_000;
    private static final Duration PAUSE_MAX = Duration.ofDays(1);
    private static final Duration LEASE_MIN = Duration.ofMillis(500);
    private static final Duration TIMEOUT_MAX = Duration.ofMinutes(5);
    private static final Duration WITHIN_MAX = Duration.ofDays(100 * 365);

    /** The code of a step or a call. {@code undo} may be null, and only a local step has markers. */
    record Code(boolean isCall, Markers markers, Saga.Action action, Saga.Action undo) {
        boolean isLocal() {
            return markers != null;
        }
    }

    /** What was declared. {@code claim} is what a claim says about it. */
    record Plan(String kind, Map<?, ?> claim, Map<String, Code> code, int threads, Duration lease) {}

    private final Triumvir triumvir;
    private final String kind;
    private final List<Map<String, Object>> steps = new ArrayList<>();
    private final Map<String, Object> claim = new HashMap<>(Map.of("steps", steps));
    private final Map<String, Code> code = new HashMap<>();
    private final IdentityHashMap<DataSource, Markers> markers = new IdentityHashMap<>();
    private String lastName;
    private int threads = 4;
    private Duration lease = Duration.ofSeconds(2);

    SagaBuilder(Triumvir triumvir, String kind) {
        this.triumvir = triumvir;
        this.kind = SagaCalls.word("a saga", kind);
    }

    /** Adds a step. It runs in a JTA transaction, and commits exactly once. */
    public SagaBuilder step(String name, Saga.Action action) {
        return add(name, new Code(false, null, Objects.requireNonNull(action, "action"), null));
    }

    /**
     * Adds a step that uses only one database: PostgreSQL, MariaDB or MySQL. It runs in a JTA transaction that admits
     * nothing else, and commits exactly once, without a prepare. It keeps a marker in the table {@code triumvir_step}.
     *
     * @param database a data source of the Spring Boot starter, or a JTA pool over the result of {@link Triumvir#wrap}
     */
    public SagaBuilder local(String name, DataSource database, Saga.Action action) {
        Markers table =
                markers.computeIfAbsent(Objects.requireNonNull(database, "database"), pool -> new Markers(pool, kind));
        return add(name, new Code(false, table, Objects.requireNonNull(action, "action"), null));
    }

    /** Adds a call. It runs at least once, without a transaction: send {@link Attempt#idempotencyKey} to its API. */
    public SagaBuilder call(String name, Saga.Action action) {
        return add(name, new Code(true, null, Objects.requireNonNull(action, "action"), null));
    }

    /** Adds a step that another service declares and runs. The plan then needs a {@link #version}. */
    public SagaBuilder elsewhere(String name) {
        return add(name, ELSEWHERE);
    }

    /** Adds a wait for the signal with this name. */
    public SagaBuilder waitFor(String name) {
        return add(name, "wait");
    }

    /** Adds a wait that runs out. That is a refusal, unless it has {@link #otherwise}. */
    public SagaBuilder waitFor(String name, Duration within) {
        long millis = millis("a wait", within, WITHIN_MAX, "100 years");
        return waitFor(name).set("within_millis", millis);
    }

    /** The result of the wait if it runs out, with 256 bytes of JSON at most. */
    public SagaBuilder otherwise(Object result) {
        if (!last("otherwise").containsKey("within_millis")) {
            throw new IllegalStateException("otherwise must follow a wait with a duration");
        }
        Object value = Parts.value(result);
        if (Json.write(value).length > OTHERWISE_BYTES_MAX) {
            throw new IllegalArgumentException("otherwise has " + OTHERWISE_BYTES_MAX + " bytes of JSON at most");
        }
        return set("otherwise", value);
    }

    /** The compensation. It is of the same kind as its step, and a local one has the same database. */
    public SagaBuilder undo(Saga.Action action) {
        Code last = lastCode("undo");
        if (last.undo() != null) {
            throw new IllegalStateException(lastName + " has a compensation already");
        }
        Objects.requireNonNull(action, "action");
        code.put(lastName, new Code(last.isCall(), last.markers(), last.action(), action));
        return set("undo", true);
    }

    /** How long a first attempt may take, 5 minutes at most. Default: 10 seconds. */
    public SagaBuilder timeout(Duration timeout) {
        lastCode("timeout");
        return set("timeout_millis", millis("timeout", timeout, TIMEOUT_MAX, "5 minutes"));
    }

    /** The step is given up when so many attempts have failed, a million at most. Default: no limit. */
    public SagaBuilder attempts(int attempts) {
        lastCode("attempts");
        if (attempts < 1 || attempts > ATTEMPTS_MAX) {
            throw new IllegalArgumentException("attempts: " + attempts + " is not between 1 and " + ATTEMPTS_MAX);
        }
        return set("attempts", attempts);
    }

    /** The step is given up if its next attempt would be due later than this after its first. Default: no limit. */
    public SagaBuilder deadline(Duration deadline) {
        lastCode("deadline");
        return set("deadline_millis", millis("deadline", deadline, WITHIN_MAX, "100 years"));
    }

    /** The pause after the first failure. It doubles with each further one. Default: 0.1 seconds. */
    public SagaBuilder pause(Duration pause) {
        lastCode("pause");
        return set("pause_millis", millis("pause", pause, PAUSE_MAX, "a day"));
    }

    /** The longest pause between two attempts. Default: 5 minutes, or the first pause if that is longer. */
    public SagaBuilder pauseMax(Duration pause) {
        lastCode("pauseMax");
        return set("pause_max_millis", millis("pauseMax", pause, PAUSE_MAX, "a day"));
    }

    /** Once this step is done, the saga is never undone. */
    public SagaBuilder pivot() {
        return set("pivot", true);
    }

    /** Only sagas that have this step already run it. */
    public SagaBuilder retired() {
        return set("retired", true);
    }

    /** A saga is undone if it has not passed its pivot so long after its start. Default: no limit. */
    public SagaBuilder timeLimit(Duration limit) {
        claim.put("within_millis", millis("timeLimit", limit, WITHIN_MAX, "100 years"));
        return this;
    }

    /** The version of this list of steps, from 1. New sagas get the plan with the highest version. Default: none. */
    public SagaBuilder version(int version) {
        if (version < 1) {
            throw new IllegalArgumentException("version: " + version + " is below 1");
        }
        claim.put("version", version);
        return this;
    }

    /**
     * If this instance dies or freezes, the cluster hands its attempts to another one after so long. Choose more than
     * the longest pause of the garbage collector, from half a second to 5 minutes. Default: 2 seconds.
     */
    public SagaBuilder lease(Duration lease) {
        if (lease == null || lease.compareTo(LEASE_MIN) < 0 || lease.compareTo(TIMEOUT_MAX) > 0) {
            throw new IllegalArgumentException("lease: " + lease + " is not between half a second and 5 minutes");
        }
        this.lease = lease;
        return this;
    }

    /** How many attempts this instance runs at once. With 0, it runs none. Default: 4. */
    public SagaBuilder threads(int threads) {
        if (threads < 0 || threads > THREADS_MAX) {
            throw new IllegalArgumentException("threads: " + threads + " is not between 0 and " + THREADS_MAX);
        }
        this.threads = threads;
        return this;
    }

    /** Ends the declaration. It does no I/O. */
    public Saga build() {
        long retired = steps.stream().filter(step -> step.containsKey("retired")).count();
        if (Math.max(retired, steps.size() - retired) > STEPS_MAX) {
            throw new IllegalArgumentException(kind + " has more than " + STEPS_MAX + " steps");
        }
        if (!claim.containsKey("version") && steps.stream().anyMatch(SagaBuilder::isElsewhere)) {
            throw new IllegalStateException(kind + " has a step elsewhere, so it needs a version");
        }
        var declared = (Map<?, ?>) Parts.value(claim);
        return new Saga(triumvir, new Plan(kind, declared, Map.copyOf(code), steps.isEmpty() ? 0 : threads, lease));
    }

    private SagaBuilder add(String name, Code added) {
        add(name, added.isCall() ? "call" : added.isLocal() ? "local" : "step");
        code.put(name, added);
        return this;
    }

    private SagaBuilder add(String name, String stepKind) {
        if (steps.stream().anyMatch(step -> step.get("name").equals(name))) {
            throw new IllegalArgumentException("two steps are named " + name);
        }
        lastName = SagaCalls.word("a step", name);
        steps.add(new HashMap<>(Map.of("name", name, "kind", stepKind)));
        return this;
    }

    private SagaBuilder set(String field, Object value) {
        last(field).put(field, value);
        return this;
    }

    private Map<String, Object> last(String setting) {
        if (steps.isEmpty()) {
            throw new IllegalStateException(setting + " must follow the step that it describes");
        }
        Map<String, Object> last = steps.get(steps.size() - 1);
        if (isElsewhere(last)) {
            throw new IllegalStateException(lastName + " is elsewhere: the service that runs it sets " + setting);
        }
        return last;
    }

    private static boolean isElsewhere(Map<String, Object> step) {
        return step.get("kind").equals(ELSEWHERE);
    }

    private Code lastCode(String setting) {
        if (!code.containsKey(lastName)) {
            throw new IllegalStateException(setting + " must follow a step or a call");
        }
        return code.get(lastName);
    }

    private static long millis(String setting, Duration value, Duration max, String maxText) {
        if (value == null || value.compareTo(Duration.ofMillis(1)) < 0 || value.compareTo(max) > 0) {
            throw new IllegalArgumentException(setting + ": " + value + " is not between a millisecond and " + maxText);
        }
        return value.toMillis();
    }
}
