package dev.triumvir.xa;

import dev.triumvir.xa.internal.cluster.Json;
import dev.triumvir.xa.internal.cluster.Parts;
import dev.triumvir.xa.internal.saga.Run;
import java.util.Objects;
import java.util.stream.Stream;

/** One attempt at a step, a call or a compensation. {@link Saga} describes the types of its values. */
public final class Attempt {
    /** For the input, the results and the signals of a saga together. */
    private static final int DATA_BYTES_MAX = 16 << 10;

    private final Run run;
    private final Json claimed;
    private volatile Object result;

    Attempt(Run run) {
        this.run = run;
        claimed = run.claimed;
    }

    /** The business key with which the saga was started. */
    public String sagaKey() {
        String name = claimed.text("saga");
        return name.substring(name.indexOf('/') + 1);
    }

    /** A UUID that is the same for all attempts at this step, and another for its compensation. */
    public String idempotencyKey() {
        return claimed.text("key");
    }

    /**
     * In a compensation, the {@link #idempotencyKey} that its step had.
     *
     * @throws IllegalStateException outside a compensation, or if the cluster is too old to tell it
     */
    public String stepKey() {
        return claimed.optionalText("step_key")
                .orElseThrow(() -> new IllegalStateException(claimed.is("undo", true)
                        ? "the cluster is too old to tell the key of the step"
                        : "only a compensation has a stepKey: use idempotencyKey"));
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

    /**
     * A field of the saga's input.
     *
     * @throws IllegalArgumentException if the input has no such field
     */
    public Object input(String field) {
        return required("input", field, "the input has no field ");
    }

    /**
     * The result of a step or a call, or the signal of a wait.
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

    /** How many attempts have failed before this one. */
    public int failures() {
        return (int) claimed.number("failures");
    }

    /** Copies a value, which becomes the step's result if this attempt commits. That of a compensation is dropped. */
    public void setResult(Object value) {
        try {
            result = Parts.value(value);
        } catch (IllegalArgumentException e) {
            throw new AttemptFailure.BadResult("the result is no JSON value: " + e.getMessage());
        }
    }

    /** The cluster has the last word, because it also counts the signals that have come early. */
    Object checkedResult() {
        Object value = result;
        if (value == null || claimed.is("undo", true)) {
            return null;
        }
        int taken = Stream.concat(Stream.of(input()), claimed.object("results").fields().values().stream())
                .filter(Objects::nonNull)
                .mapToInt(Json::leastBytes)
                .sum();
        int bytes = Json.write(value).length;
        if (taken + bytes > DATA_BYTES_MAX) {
            throw new AttemptFailure.BadResult("the result has " + bytes + " bytes, and the saga has room for "
                    + Math.max(0, DATA_BYTES_MAX - taken) + ": store it elsewhere, and return its id");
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
