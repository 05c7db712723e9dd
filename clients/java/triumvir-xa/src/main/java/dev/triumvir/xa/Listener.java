package dev.triumvir.xa;

import java.time.Duration;

/** Receives events for metrics. Its methods are called from many threads, and must not block. */
public interface Listener {
    /**
     * A transaction of this instance has ended.
     *
     * @param twoPhase whether anything was prepared, or the cluster was asked
     * @param duration how long the commit or the rollback took
     */
    default void completed(Outcome outcome, boolean twoPhase, Duration duration) {}

    /** Recovery has committed or rolled back a branch at the resource with this name. */
    default void recovered(String resource, Outcome outcome) {}

    /** The resource with this name has ended a branch against the decision. */
    default void heuristic(String resource, String transactionId) {}

    /** {@link Triumvir#remove} has taken out the resource with this name. */
    default void removed(String resource) {}
}
