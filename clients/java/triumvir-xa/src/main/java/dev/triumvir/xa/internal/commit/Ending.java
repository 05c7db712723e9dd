package dev.triumvir.xa.internal.commit;

import java.time.Duration;
import java.util.List;
import java.util.function.Consumer;

/**
 * Ends the branches of a transaction in one way, so that a resource that hangs does not delay the others.
 *
 * @param how commits, rolls back or abandons a branch. It runs once for each, in any thread
 */
record Ending(Coordinator coordinator, List<Branch> branches, Consumer<Branch> how) {
    /** How long a resource may keep the others waiting. */
    static final Duration PATIENCE = Duration.ofSeconds(1);

    /** Uses the caller's thread, which is cheapest. Branches that still wait after a second get their own threads. */
    void inTurn() {
        Timers.Timer timer = coordinator.timers.at(System.nanoTime() + PATIENCE.toNanos(), this::begin);
        await(() -> branches.forEach(branch -> branch.finish(how)));
        timer.cancel();
    }

    void atOnce() {
        await(this::begin);
    }

    /** Gives each branch a thread, and does not wait. */
    void begin() {
        branches.forEach(branch -> coordinator.timers.spawn(() -> branch.finish(how)));
    }

    /** After the commit timeout, it closes the connections that have not answered. That also frees the caller. */
    private void await(Runnable start) {
        long deadline = System.nanoTime()
                + PATIENCE.plus(coordinator.settings.commitTimeout()).toNanos();
        Timers.Timer timer = coordinator.timers.at(deadline, () -> branches.forEach(Branch::closeUnlessOver));
        start.run();
        branches.forEach(branch -> branch.awaitEnd(deadline));
        timer.cancel();
        branches.forEach(Branch::closeUnlessOver);
    }
}
