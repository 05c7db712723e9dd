package dev.triumvir.xa;

import dev.triumvir.xa.internal.cluster.Json;
import java.time.Instant;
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
        /** It is at a wait or a timer, or it is a child that {@linkplain SagaStatus#isFinished has finished}. */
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

    /** The state of a child, as its parent knows it. */
    public enum ChildState {
        /** It has neither finished nor ended. */
        RUNNING,
        /** All its steps are done, but its parent can still undo it. */
        FINISHED,
        /** All its steps are done for good. */
        DONE,
        /** All its compensations are done. */
        UNDONE,
        /** An operator has ended it. */
        TERMINATED,
        /** A state of a later version of the cluster. */
        UNKNOWN
    }

    /** What has become of a cancel. */
    public enum Cancel {
        /** The saga is undone, or will be. */
        ACCEPTED,
        /** A step has begun that cannot be compensated. If it is the pivot or the last, and succeeds, it is too late. */
        UNCERTAIN,
        /** The cancel does not undo the saga. */
        TOO_LATE,
        /** An answer of a later version of the cluster. */
        UNKNOWN
    }

    /**
     * A child of the saga.
     *
     * @param name its {@code KIND/KEY}
     * @param step the step that has started it
     * @param visit the visit of that step
     * @param state how far it is
     */
    public record Child(String name, String step, long visit, ChildState state) {}

    /**
     * A signal that no wait has taken.
     *
     * @param name its name
     * @param value its value, which may be null
     */
    public record Queued(String name, Object value) {}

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
        return stateOf(saga, State.UNKNOWN);
    }

    /** Whether it is done, undone or terminated. */
    public boolean hasEnded() {
        return state() == State.DONE || state() == State.UNDONE || state() == State.TERMINATED;
    }

    /** When it was started. */
    public Optional<Instant> started() {
        return saga.positive("started_millis").map(Instant::ofEpochMilli);
    }

    /** What has become of the last cancel. Empty if there was none. */
    public Optional<Cancel> cancel() {
        return saga.constant("cancel", Cancel.UNKNOWN);
    }

    /** The current step. */
    public Optional<String> step() {
        return text("step");
    }

    /** How often the saga has come to the current step, from 1. */
    public long visit() {
        return Math.max(1, saga.number("visit"));
    }

    /** What a heartbeat or a {@link LaterException} has left for the current visit, or null. */
    public Object progress() {
        return saga.fields().get("progress");
    }

    /** If the saga is a child, its parent's {@code KIND/KEY}. */
    public Optional<String> parent() {
        return text("parent");
    }

    /** Whether it is a child that has done all its steps, and waits to learn whether its parent undoes it. */
    public boolean isFinished() {
        return saga.is("finished", true);
    }

    /** Its children, in the order of their starts. */
    public List<Child> children() {
        return saga.objects("children").stream()
                .map(one -> new Child(
                        one.text("name"), one.text("step"), one.number("visit"), stateOf(one, ChildState.UNKNOWN)))
                .toList();
    }

    /** The signals in its queue, the oldest first. */
    public List<Queued> queued() {
        return saga.objects("queued").stream()
                .map(one -> new Queued(one.text("name"), one.fields().get("value")))
                .toList();
    }

    /** The saga's input. */
    public Object input() {
        return saga.fields().get("input");
    }

    /** The latest result of each step, by its name. */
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

    /** Whether it is stuck at a step that has taken effect, because the cluster has refused the step's result. */
    public boolean tookEffect() {
        return saga.is("took_effect", true);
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
        return saga.objects("failed").stream().map(FailedAttempt::new).toList();
    }

    @Override
    public String toString() {
        return name() + " is " + saga.text("state")
                + step().map(step -> " at " + step).orElse("")
                + error().or(this::cause).map(why -> ": " + why).orElse("");
    }

    private static <E extends Enum<E>> E stateOf(Json described, E unknown) {
        return described.constant("state", unknown).orElse(unknown);
    }

    private Optional<String> text(String field) {
        return saga.optionalText(field);
    }
}
