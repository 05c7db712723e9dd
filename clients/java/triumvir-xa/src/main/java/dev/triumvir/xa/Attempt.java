package dev.triumvir.xa;

import dev.triumvir.xa.internal.cluster.Json;
import dev.triumvir.xa.internal.cluster.Parts;
import dev.triumvir.xa.internal.saga.Run;
import java.time.Duration;
import java.time.Instant;
import java.util.Collections;
import java.util.LinkedHashMap;
import java.util.Map;
import java.util.Objects;
import java.util.Optional;
import java.util.stream.Stream;

/**
 * One attempt at a step, a call or a compensation. {@link Saga} describes the types of its values.
 *
 * <p>{@link #goTo}, {@link #end}, {@link #wakeAfter}, {@link #wakeAt} and {@code startChild} take effect only if the
 * attempt commits. They throw {@code IllegalArgumentException} for a wrong value, which makes the saga stuck, and
 * {@code IllegalStateException} in a compensation. The attempt then fails, even if you catch the exception.
 */
public final class Attempt {
    /** For the input of a saga and the results of its steps together. */
    private static final int DATA_BYTES_MAX = SagaValues.BYTES_MAX;

    private final Run run;
    private final Json claimed;
    private final SagaBuilder.Plan plan;
    private final boolean isCall;
    private final boolean isLocal;
    private final Choice choice;
    private final Instant now;
    private volatile Object result;

    Attempt(Run run, SagaBuilder.Code code, SagaBuilder.Plan plan) {
        this.run = run;
        this.plan = plan;
        isCall = code.isCall();
        isLocal = code.isLocal();
        claimed = run.claimed;
        choice = new Choice(run, plan.steps(), isCall);
        now = Instant.ofEpochMilli(claimed.number("now_millis"));
    }

    /** The business key with which the saga was started. */
    public String sagaKey() {
        String name = claimed.text("saga");
        return name.substring(name.indexOf('/') + 1);
    }

    /** If the saga is a child, its parent's {@code KIND/KEY}. */
    public Optional<String> parent() {
        return claimed.optionalText("parent");
    }

    /** The W3C trace context with which the saga, or the one that has caused it, was started, if it was sampled. */
    public Optional<String> traceparent() {
        return claimed.optionalText("traceparent");
    }

    /** How often the saga has come to this step, from 1. In a compensation, the visit that it undoes. */
    public long visit() {
        return claimed.number("visit");
    }

    /** The cluster's time at the beginning of this attempt. */
    public Instant now() {
        return now;
    }

    /** A UUID that is the same for all attempts at this visit of the step, and another for its compensation. */
    public String idempotencyKey() {
        return claimed.text("key");
    }

    /**
     * In a compensation, the {@link #idempotencyKey} that its step had.
     *
     * @throws IllegalStateException outside a compensation
     */
    public String stepKey() {
        return claimed.optionalText("step_key")
                .orElseThrow(() -> new IllegalStateException("only a compensation has a stepKey: use idempotencyKey"));
    }

    /**
     * In a compensation, whether its call was given up. That call has no result, and may or may not have had its effect
     * under {@link #stepKey}.
     */
    public boolean isGivenUp() {
        return claimed.is("given_up", true);
    }

    /**
     * Whether this attempt's time has run out, or the cluster has taken it back. Its thread is not interrupted, so code
     * that works for long can ask this, and throw an exception.
     */
    public boolean isAbandoned() {
        return run.isAbandoned();
    }

    /** The saga's input. */
    public Object input() {
        return claimed.fields().get("input");
    }

    /** The saga's input, as {@link SagaJson#read} converts it. */
    public <T> T input(Class<T> type) {
        return SagaJson.read(input(), type);
    }

    /**
     * A field of the saga's input.
     *
     * @throws IllegalArgumentException if the input has no such field
     */
    public Object input(String field) {
        return required("input", field, "the input has no field ");
    }

    /**
     * The result of the latest visit of a step or a call, the signal of a wait, or the list of a join.
     *
     * @throws IllegalArgumentException if the saga has not done that step, or has {@linkplain #isGivenUp given it up}
     */
    public Object resultOf(String step) {
        if (isGivenUp() && claimed.text("step").equals(step)) {
            throw new IllegalArgumentException("the call '" + step + "' was given up, so it has no result, and may or"
                    + " may not have had its effect: ask isGivenUp, and undo what was done under stepKey");
        }
        return required("results", step, "the saga has not done a step ");
    }

    /** The same, as {@link SagaJson#read} converts it. */
    public <T> T resultOf(String step, Class<T> type) {
        return SagaJson.read(resultOf(step), type);
    }

    /** Whether {@link #resultOf} has a result for that step, which may be null. A branch can leave a step out. */
    public boolean hasResult(String step) {
        return claimed.object("results").has(step) && !(isGivenUp() && claimed.is("step", step));
    }

    /** What an earlier attempt at this visit has left with a heartbeat or a {@link LaterException}, or null. */
    public Object progress() {
        return claimed.fields().get("progress");
    }

    /** How many attempts have failed before this one. */
    public int failures() {
        return (int) claimed.number("failures");
    }

    /** Copies a value, which becomes the step's result if this attempt commits. That of a compensation is dropped. */
    public void setResult(Object value) {
        try {
            result = Parts.value(value);
        } catch (IllegalArgumentException e) {
            throw new AttemptFailure.BadResult("the result is no JSON value: " + e.getMessage(), isCall);
        }
    }

    /** Makes any step of the plan the next one. The last call of this method or of {@link #end} wins. */
    public void goTo(String step) {
        choice.goTo(step);
    }

    /** Makes this step the last one. It cannot also set a timer. */
    public void end() {
        choice.end();
    }

    /**
     * Gives the next step a time, up to 100 years after the commit. A wait runs out then, and any other step
     * begins then. The last call of this method or of {@link #wakeAt} wins.
     */
    public void wakeAfter(Duration delay) {
        choice.wakeAfter(delay);
    }

    /** Like {@link #wakeAfter}. A time in the past is due at once. */
    public void wakeAt(Instant time) {
        choice.wakeAt(time, now);
    }

    /** Starts a child saga, whose key must be new. A step can start 1,000 of them, with 1 MiB of inputs. */
    public void startChild(Saga kind, String key, Object input) {
        startChild(kind.kind(), key, input);
    }

    /** The same with the name of the kind, which may be the saga's own. */
    public void startChild(String kind, String key, Object input) {
        choice.startChild(kind, key, input);
    }

    /**
     * Gives a call its whole timeout again. At most one heartbeat is sent in a second, or in a quarter of the timeout
     * if that is shorter. One that does not reach the cluster is no error.
     *
     * @throws AttemptStoppedException if the attempt was taken back, the saga is to be undone, or the worker is stopping
     * @throws IllegalStateException outside a call and its compensation
     */
    public void heartbeat() {
        beat(Map.of());
    }

    /**
     * Like {@link #heartbeat()}, with a value of 16 KiB at most for the {@link #progress} of the next attempt. If this
     * heartbeat is dropped, a call that fails first sends its last value.
     */
    public void heartbeat(Object progress) {
        beat(Collections.singletonMap("progress", SagaValues.progress(progress)));
    }

    private void beat(Map<String, Object> fields) {
        if (!isCall) {
            throw new IllegalStateException("only a call can send a heartbeat, because a transaction holds locks");
        }
        run.heartbeats.beat(fields);
    }

    /** The object {@code step} of the commit, without {@code next}. */
    Map<String, Object> report() {
        var step = new LinkedHashMap<String, Object>();
        step.put("result", checkedResult());
        step.putAll(choice.fields());
        return step;
    }

    /** The cluster has the last word, because an attempt does not show all that it counts. */
    private Object checkedResult() {
        Object value = result;
        if (value == null || claimed.is("undo", true)) {
            return null;
        }
        var others = new LinkedHashMap<Object, Object>(claimed.object("results").fields());
        others.remove(claimed.text("step"));
        // A step that this worker lacks may be a wait. A local step counts it, because it commits before it asks.
        others.keySet().removeIf(step -> !plan.code().containsKey(step) && (!isLocal || plan.isWait(step)));
        int taken = Stream.concat(Stream.of(input()), others.values().stream())
                .filter(Objects::nonNull)
                .mapToInt(Json::leastBytes)
                .sum();
        int bytes = Json.write(value).length;
        if (taken + bytes > DATA_BYTES_MAX) {
            throw new AttemptFailure.BadResult("the result has " + bytes + " bytes, and the saga has room for "
                    + Math.max(0, DATA_BYTES_MAX - taken) + ": store it elsewhere, and return its id", isCall);
        }
        return value;
    }

    @Override
    public String toString() {
        return run.toString();
    }

    private Object required(String object, String name, String missing) {
        if (!claimed.object(object).has(name)) {
            throw new IllegalArgumentException(missing + "'" + name + "'");
        }
        return claimed.object(object).fields().get(name);
    }
}
