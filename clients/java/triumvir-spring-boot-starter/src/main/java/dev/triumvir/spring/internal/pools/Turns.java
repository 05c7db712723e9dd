package dev.triumvir.spring.internal.pools;

import java.time.Duration;
import java.util.function.Supplier;

/**
 * Keeps the retries after a deadlock from colliding again. The application retries, so the transactions that a thread
 * begins soon after a conflict count as its retries, until one commits. Each waits for a turn from the cluster.
 */
public final class Turns {
    private static final Duration RETRY_WITHIN = Duration.ofMinutes(1);
    private static final ThreadLocal<Conflict> CONFLICT = new ThreadLocal<>();
    private static final ThreadLocal<Running> OUTERMOST = new ThreadLocal<>();

    private record Conflict(long nanos, Supplier<Runnable> awaitTurn) {}

    private record Running(Object transaction, Runnable endTurn) {}

    private Turns() {}

    static void need(Supplier<Runnable> awaitTurn) {
        CONFLICT.set(new Conflict(System.nanoTime(), awaitTurn));
    }

    /** This thread's next transaction is no retry. */
    public static void forgetConflict() {
        CONFLICT.remove();
    }

    /** An inner transaction does not wait, because the suspended one holds locks. */
    public static void beforeBegin(Object transaction) {
        if (OUTERMOST.get() == null) {
            Conflict last = CONFLICT.get();
            boolean isRetry = last != null && System.nanoTime() - last.nanos() < RETRY_WITHIN.toNanos();
            OUTERMOST.set(new Running(transaction, isRetry ? last.awaitTurn().get() : () -> {}));
        }
    }

    public static void afterEnd(Object transaction, boolean isCommitted) {
        Running running = OUTERMOST.get();
        if (running != null && running.transaction() == transaction) {
            OUTERMOST.remove();
            running.endTurn().run();
            if (isCommitted) {
                forgetConflict();
            }
        }
    }
}
