package dev.triumvir.xa;

import dev.triumvir.xa.internal.cluster.Json;
import java.time.Instant;
import java.util.Optional;

/** An attempt that has failed, from {@link SagaStatus#failed}. */
public final class FailedAttempt {
    private final Json failed;

    FailedAttempt(Json failed) {
        this.failed = failed;
    }

    /** The name of its step. */
    public String step() {
        return failed.text("step");
    }

    /** Whether it was an attempt at that step's compensation. */
    public boolean isUndo() {
        return failed.is("undo", true);
    }

    /** Its number among the attempts at that step. The first is 1. */
    public int number() {
        return (int) failed.number("number");
    }

    /** The worker that had it, if that has told its name. */
    public Optional<String> worker() {
        return failed.optionalText("worker");
    }

    /** Its id, as the command line shows it. */
    public String transactionId() {
        return failed.text("transaction");
    }

    /** When it began by the cluster's clock, if that is known. */
    public Optional<Instant> began() {
        return Optional.of(failed.number("began_millis")).filter(millis -> millis > 0).map(Instant::ofEpochMilli);
    }

    /** When it ended, by the cluster's clock. */
    public Instant ended() {
        return Instant.ofEpochMilli(failed.number("ended_millis"));
    }

    /** Why it has failed. */
    public String error() {
        return failed.text("error");
    }

    /** The stack trace, if its worker has sent one. The middle of a long one is left out. */
    public Optional<String> traceback() {
        return failed.optionalText("traceback");
    }

    @Override
    public String toString() {
        return "attempt " + number() + " at " + (isUndo() ? "the compensation of " : "") + step() + ": " + error();
    }
}
