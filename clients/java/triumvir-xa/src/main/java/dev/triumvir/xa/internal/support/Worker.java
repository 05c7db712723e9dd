package dev.triumvir.xa.internal.support;

import java.time.Duration;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.Semaphore;
import java.util.concurrent.TimeUnit;
import java.util.function.Supplier;

/** A daemon thread that repeats a step. It is never interrupted: some drivers close their files then. */
public final class Worker {
    private static final Duration PAUSE_AFTER_ERROR = Duration.ofSeconds(1);

    private final Thread thread;
    private final Semaphore wakeUps = new Semaphore(0);
    private final CountDownLatch ended = new CountDownLatch(1);
    private volatile boolean isStopped;

    /** The step returns the pause before the next one. {@code last} runs after the stop. */
    public Worker(String name, Supplier<Duration> step, Runnable last) {
        thread = new Thread(() -> run(step, last), "triumvir-" + name);
        thread.setDaemon(true);
    }

    // If the thread ended, for example when memory is short for a moment, prepared branches would stay for ever.
    private void run(Supplier<Duration> step, Runnable last) {
        while (!isStopped) {
            Duration pause = PAUSE_AFTER_ERROR;
            try {
                pause = step.get();
            } catch (RuntimeException | Error e) {
                Log.error(thread.getName() + " has failed, and goes on: "
                        + e.getClass().getName() + ": " + Log.describe(e));
            }
            try {
                if (wakeUps.tryAcquire(pause.toNanos(), TimeUnit.NANOSECONDS)) {
                    wakeUps.drainPermits();
                }
            } catch (InterruptedException e) {
                // Only stop() ends this thread.
            }
        }
        Log.quietly(last::run);
        ended.countDown();
    }

    public void start() {
        thread.start();
    }

    /** Ends the current pause, or the next one. */
    public void wake() {
        wakeUps.release();
    }

    public void stop() {
        isStopped = true;
        wake();
    }

    public boolean isStopped() {
        return isStopped;
    }

    public void awaitEnd(long deadline) {
        await(ended, deadline);
    }

    /** Waits until a time of {@link System#nanoTime}. An interrupt does not end the wait, and is kept. */
    public static void await(CountDownLatch latch, long deadline) {
        boolean wasInterrupted = false;
        while (latch.getCount() > 0 && deadline - System.nanoTime() > 0) {
            try {
                var _ = latch.await(deadline - System.nanoTime(), TimeUnit.NANOSECONDS);
            } catch (InterruptedException e) {
                wasInterrupted = true;
            }
        }
        if (wasInterrupted) {
            Thread.currentThread().interrupt();
        }
    }

    /** Runs one task in a new daemon thread. */
    public static void spawn(String name, Runnable task) {
        var thread = new Thread(task, "triumvir-" + name);
        thread.setDaemon(true);
        thread.start();
    }

    public static void sleep(long millis) {
        await(new CountDownLatch(1), System.nanoTime() + TimeUnit.MILLISECONDS.toNanos(millis));
    }
}
