package dev.triumvir.xa;

import dev.triumvir.xa.internal.cluster.Json;
import dev.triumvir.xa.internal.cluster.Parts;

/** One attempt at a step, a call or a compensation. {@link Saga} describes the types of its values. */
public final class Attempt {
    private final Json claimed;
    private volatile Object result;

    Attempt(Json claimed) {
        this.claimed = claimed;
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
     * @throws IllegalArgumentException if the saga has not done that step
     */
    public Object resultOf(String step) {
        return required("results", step, "the saga has not done a step ");
    }

    /** How many attempts have failed before this one. */
    public int failures() {
        return (int) claimed.number("failures");
    }

    /** Copies a value, which becomes the step's result if this attempt commits. That of a compensation is dropped. */
    public void setResult(Object value) {
        result = Parts.value(value);
    }

    Object result() {
        return result;
    }

    @Override
    public String toString() {
        return (claimed.is("undo", true) ? "the compensation of " : "step ") + claimed.text("step") + " of "
                + claimed.text("saga");
    }

    private Object required(String object, String name, String missing) {
        if (!claimed.object(object).has(name)) {
            throw new IllegalArgumentException(missing + "'" + name + "'");
        }
        return claimed.object(object).fields().get(name);
    }
}
