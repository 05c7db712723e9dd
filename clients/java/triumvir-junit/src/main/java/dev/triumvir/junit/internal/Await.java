package dev.triumvir.junit.internal;

import java.time.Duration;
import java.util.concurrent.Callable;

/** Waits for a condition, with a deadline that suits an overloaded machine. */
public final class Await {
    private static final Duration DEADLINE = Duration.ofMinutes(3);
    private static final long PAUSE_MAX_MILLIS = 100;

    private Await() {}

    /**
     * Returns when the condition holds. An exception counts as "not yet", but an error ends the wait.
     *
     * @throws AssertionError after three minutes, with the last exception as its cause
     */
    public static void until(String what, Callable<Boolean> condition) {
        long start = System.nanoTime();
        for (long pause = 5; ; pause = Math.min(2 * pause, PAUSE_MAX_MILLIS)) {
            Exception last = null;
            try {
                if (condition.call()) {
                    return;
                }
            } catch (InterruptedException e) {
                Thread.currentThread().interrupt();
            } catch (Exception e) {
                last = e;
            }
            if (System.nanoTime() - start > DEADLINE.toNanos()) {
                throw new AssertionError("timed out waiting for " + what, last);
            }
            try {
                Thread.sleep(pause);
            } catch (InterruptedException e) {
                Thread.currentThread().interrupt();
                throw new AssertionError("interrupted while waiting for " + what, e);
            }
        }
    }
}
