package dev.triumvir.xa;

import dev.triumvir.xa.internal.cluster.Json;
import dev.triumvir.xa.internal.cluster.Parts;
import dev.triumvir.xa.internal.cluster.SagaCalls;
import dev.triumvir.xa.internal.jdbc.Markers;
import java.time.Duration;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.HashMap;
import java.util.IdentityHashMap;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.Set;
import javax.sql.DataSource;

/**
 * Declares the steps of a saga, in their order. {@link #undo}, {@link #timeout}, {@link #attempts}, {@link #deadline},
 * {@link #pause}, {@link #pauseMax}, {@link #atOnce}, {@link #perSecond}, {@link #signals}, {@link #otherwise},
 * {@link #pivot} and {@link #retired} describe the step before them. An application that runs no steps declares none.
 *
 * <p>A wrong value throws {@code IllegalArgumentException}, and a misplaced call {@code IllegalStateException}.
 */
public final class SagaBuilder {
    private static final String ELSEWHERE = "elsewhere";
    private static final int STEPS_MAX = 32;
    private static final int SIGNALS_MAX = 32;
    private static final int LIMIT_MAX = 100_000;
    private static final int THREADS_MAX = 1000;
    private static final int OTHERWISE_BYTES_MAX = 256;
    private static final int ATTEMPTS_MAX = 1_000_000;
    private static final Duration PAUSE_MAX = Duration.ofDays(1);
    private static final Duration LEASE_MIN = Duration.ofMillis(500);
    private static final Duration TIMEOUT_MAX = Duration.ofMinutes(5);
    private static final Duration WITHIN_MAX = SagaValues.TIME_MAX;

    /** The code of a step or a call. {@code undo} may be null, and only a local step has markers. */
    record Code(boolean isCall, Markers markers, Saga.Action action, Saga.Action undo) {
        boolean isLocal() {
            return markers != null;
        }
    }

    /** What was declared. {@code claim} is what a claim says about it. */
    record Plan(
            String kind, Map<?, ?> claim, List<String> steps, Map<String, Code> code, int threads, Duration lease) {
        /** Whether it declares this step as a wait or a join. */
        boolean isWait(Object name) {
            return new Json(claim).objects("steps").stream().anyMatch(one -> one.is("name", name) && one.is("kind", "wait"));
        }
    }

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

    /** Adds a wait for all children that no earlier join has waited for. Its result is the list of their results. */
    public SagaBuilder join(String name) {
        return waitFor(name).set("children", true);
    }

    /** Adds a join that runs out. That is a refusal, unless it has {@link #otherwise}. */
    public SagaBuilder join(String name, Duration within) {
        return waitFor(name, within).set("children", true);
    }

    /**
     * The wait ends at the first of these 1 to 32 signals, and not at one with its own name. They queue, and each visit
     * takes the oldest. The wait's result is a map with the keys {@code signal} and {@code value}.
     */
    public SagaBuilder signals(String... names) {
        if (!isPlainWait(last("signals"))) {
            throw new IllegalStateException("signals must follow waitFor, once");
        }
        List<String> checked = Arrays.stream(names).map(name -> SagaCalls.word("a signal", name)).toList();
        if (checked.isEmpty() || checked.size() > SIGNALS_MAX || Set.copyOf(checked).size() < checked.size()) {
            throw new IllegalArgumentException("signals: a wait has 1 to " + SIGNALS_MAX + " different ones");
        }
        return set("signals", checked);
    }

    /**
     * The result of the wait if it runs out, with 256 bytes of JSON at most. In a join, it is the result of each child
     * that is undone.
     */
    public SagaBuilder otherwise(Object result) {
        if (!last("otherwise").get("kind").equals("wait")) {
            throw new IllegalStateException("otherwise must follow a wait or a join");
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

    /** How many attempts at this step and its compensation may be out, over all workers. Default: no limit. */
    public SagaBuilder atOnce(int attempts) {
        lastCode("atOnce");
        return set("at_once", limit("atOnce", attempts));
    }

    /** How many attempts at this step and its compensation may begin in a second, over all workers. */
    public SagaBuilder perSecond(int attempts) {
        lastCode("perSecond");
        return set("per_second", limit("perSecond", attempts));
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

    /** Like {@link #atOnce}, for all steps of this kind together. */
    public SagaBuilder totalAtOnce(int attempts) {
        claim.put("at_once", limit("totalAtOnce", attempts));
        return this;
    }

    /** Like {@link #perSecond}, for all steps of this kind together. */
    public SagaBuilder totalPerSecond(int attempts) {
        claim.put("per_second", limit("totalPerSecond", attempts));
        return this;
    }

    /** The end of each saga starts one of that other kind, whose input describes it. Default: none. */
    public SagaBuilder history(String otherKind) {
        if (kind.equals(otherKind)) {
            throw new IllegalArgumentException("history: " + kind + " cannot be its own history");
        }
        claim.put("history", SagaCalls.word("a saga", otherKind));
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
        checkSignals();
        var declared = Parts.copy(claim);
        List<String> names = steps.stream().map(step -> (String) step.get("name")).toList();
        var plan = new Plan(kind, declared, names, Map.copyOf(code), steps.isEmpty() ? 0 : threads, lease);
        return new Saga(triumvir, plan);
    }

    private void checkSignals() {
        List<Object> queued = steps.stream()
                .<Object>flatMap(step -> new Json(step).list("signals").stream())
                .toList();
        for (Map<String, Object> step : steps) {
            if (isPlainWait(step) && queued.contains(step.get("name"))) {
                throw new IllegalArgumentException(step.get("name") + " is both a plain wait and a signal that queues");
            }
        }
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

    private static boolean isPlainWait(Map<String, Object> step) {
        return step.get("kind").equals("wait") && !step.containsKey("signals") && !step.containsKey("children");
    }

    private Code lastCode(String setting) {
        if (!code.containsKey(lastName)) {
            throw new IllegalStateException(setting + " must follow a step or a call");
        }
        return code.get(lastName);
    }

    private static int limit(String setting, int value) {
        if (value < 1 || value > LIMIT_MAX) {
            throw new IllegalArgumentException(setting + ": " + value + " is not between 1 and " + LIMIT_MAX);
        }
        return value;
    }

    private static long millis(String setting, Duration value, Duration max, String maxText) {
        if (value == null || value.compareTo(Duration.ofMillis(1)) < 0 || value.compareTo(max) > 0) {
            throw new IllegalArgumentException(setting + ": " + value + " is not between a millisecond and " + maxText);
        }
        return value.toMillis();
    }
}
