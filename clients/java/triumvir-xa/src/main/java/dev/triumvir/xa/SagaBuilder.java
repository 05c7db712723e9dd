package dev.triumvir.xa;

import dev.triumvir.xa.internal.cluster.Json;
import dev.triumvir.xa.internal.cluster.Parts;
import dev.triumvir.xa.internal.cluster.SagaCalls;
import java.time.Duration;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Objects;

/**
 * Declares the steps of a saga, in their order. {@link #undo}, {@link #timeout}, {@link #otherwise}, {@link #pivot} and
 * {@link #retired} describe the step before them. An application that runs no steps declares none.
 *
 * <p>A wrong value throws {@code IllegalArgumentException}, and a misplaced call {@code IllegalStateException}.
 */
public final class SagaBuilder {
    private static final int STEPS_MAX = 32;
    private static final int THREADS_MAX = 1000;
    private static final int OTHERWISE_BYTES_MAX = 256;
    private static final Duration TIMEOUT_MAX = Duration.ofMinutes(5);
    private static final Duration WITHIN_MAX = Duration.ofDays(100 * 365);

    /** The code of a step or a call. {@code undo} may be null. */
    record Code(boolean isCall, Saga.Action action, Saga.Action undo) {}

    /** What was declared. {@code claim} is the body of a claim. */
    record Plan(String kind, Object claim, Map<String, Code> code, int threads) {}

    private final Triumvir triumvir;
    private final String kind;
    private final List<Map<String, Object>> steps = new ArrayList<>();
    private final Map<String, Object> claim = new HashMap<>(Map.of("steps", steps));
    private final Map<String, Code> code = new HashMap<>();
    private String lastName;
    private int threads = 4;

    SagaBuilder(Triumvir triumvir, String kind) {
        this.triumvir = triumvir;
        this.kind = SagaCalls.word("a saga", kind);
    }

    /** Adds a step. It runs in a JTA transaction, and commits exactly once. */
    public SagaBuilder step(String name, Saga.Action action) {
        return add(name, new Code(false, Objects.requireNonNull(action, "action"), null));
    }

    /** Adds a call. It runs at least once, without a transaction: send {@link Attempt#idempotencyKey} to its API. */
    public SagaBuilder call(String name, Saga.Action action) {
        return add(name, new Code(true, Objects.requireNonNull(action, "action"), null));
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

    /** The compensation. That of a step is a step, and that of a call is a call. */
    public SagaBuilder undo(Saga.Action action) {
        Code last = lastCode("undo");
        if (last.undo() != null) {
            throw new IllegalStateException(lastName + " has a compensation already");
        }
        code.put(lastName, new Code(last.isCall(), last.action(), Objects.requireNonNull(action, "action")));
        return set("undo", true);
    }

    /** How long a first attempt may take, 5 minutes at most. Default: 10 seconds. */
    public SagaBuilder timeout(Duration timeout) {
        lastCode("timeout");
        return set("timeout_millis", millis("timeout", timeout, TIMEOUT_MAX, "5 minutes"));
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
        return new Saga(triumvir, new Plan(kind, Parts.value(claim), Map.copyOf(code), steps.isEmpty() ? 0 : threads));
    }

    private SagaBuilder add(String name, Code added) {
        add(name, added.isCall() ? "call" : "step");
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
        return steps.get(steps.size() - 1);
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
