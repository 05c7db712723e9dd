package dev.triumvir.xa;

import dev.triumvir.xa.internal.cluster.Json;
import java.util.Arrays;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.OptionalLong;

/** Where a saga was when the cluster answered. Of one that ended long ago, only name and state are known. */
public final class SagaStatus {
    /** The state of a saga. */
    public enum State {
        /** The transaction that starts it has not ended. */
        STARTING,
        /** It is at a step or a call. */
        RUNNING,
        /** It is at a wait. */
        WAITING,
        /** It is at a compensation. */
        UNDOING,
        /** It needs an operator. */
        STUCK,
        /** All steps are done. */
        DONE,
        /** All compensations are done. */
        UNDONE,
        /** A state of a later version of the cluster. */
        UNKNOWN,
        /** An operator has ended it where it was. It is neither done nor undone. */
        TERMINATED
    }

    private final Json saga;

    SagaStatus(Json saga) {
        this.saga = saga;
    }

    /** {@code KIND/KEY}, as the console and the command line show it. */
    public String name() {
        return saga.text("name");
    }

    /** The saga's state. */
    public State state() {
        return Arrays.stream(State.values())
                .filter(state -> state.name().equalsIgnoreCase(saga.text("state")))
                .findAny()
                .orElse(State.UNKNOWN);
    }

    /** Whether it is done, undone or terminated. */
    public boolean hasEnded() {
        return state() == State.DONE || state() == State.UNDONE || state() == State.TERMINATED;
    }

    /** The current step. */
    public Optional<String> step() {
        return text("step");
    }

    /** The saga's input. */
    public Object input() {
        return saga.fields().get("input");
    }

    /** The results so far, by the name of their step. */
    public Map<String, Object> results() {
        var results = new LinkedHashMap<String, Object>();
        saga.object("results").fields().forEach((step, value) -> results.put((String) step, value));
        return results;
    }

    /** Why it is undone, or will be. */
    public Optional<String> cause() {
        return text("cause");
    }

    /** Why it is stuck, or else why the last attempt at the current step has failed. */
    public Optional<String> error() {
        return text("stuck").or(() -> text("error"));
    }

    /** The version of its plan, if that has one. */
    public OptionalLong version() {
        return saga.number("version") > 0 ? OptionalLong.of(saga.number("version")) : OptionalLong.empty();
    }

    /** The worker that has the current attempt. */
    public Optional<String> worker() {
        return text("worker");
    }

    /** The failed attempts that the cluster keeps. */
    public List<FailedAttempt> failed() {
        return saga.list("failed").stream()
                .map(one -> new FailedAttempt(one instanceof Map<?, ?> fields ? new Json(fields) : Json.EMPTY))
                .toList();
    }

    @Override
    public String toString() {
        return name() + " is " + saga.text("state")
                + step().map(step -> " at " + step).orElse("")
                + error().or(this::cause).map(why -> ": " + why).orElse("");
    }

    private Optional<String> text(String field) {
        return saga.optionalText(field);
    }
}
