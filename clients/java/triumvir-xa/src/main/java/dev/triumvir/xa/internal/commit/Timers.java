package dev.triumvir.xa.internal.commit;

import static java.util.concurrent.TimeUnit.MILLISECONDS;
import static java.util.concurrent.TimeUnit.NANOSECONDS;
import static java.util.concurrent.TimeUnit.SECONDS;

import java.util.concurrent.Executor;
import java.util.concurrent.Future;
import java.util.concurrent.ScheduledThreadPoolExecutor;
import java.util.concurrent.SynchronousQueue;
import java.util.concurrent.ThreadFactory;
import java.util.concurrent.ThreadPoolExecutor;

/** The timers of transactions, and the threads that call a resource when another one hangs. */
final class Timers {
    private static final long TICK_MILLIS = 500;

    private final ScheduledThreadPoolExecutor clock =
            new ScheduledThreadPoolExecutor(1, daemons("timer"), new ThreadPoolExecutor.DiscardPolicy());
    private final Executor threads =
            new ThreadPoolExecutor(0, Integer.MAX_VALUE, 1, SECONDS, new SynchronousQueue<>(), daemons("branch"));

    Timers() {
        clock.setRemoveOnCancelPolicy(true);
        // A new timer wakes the thread only if it is the earliest. With this one, no commit pays for that.
        var unused = clock.scheduleWithFixedDelay(() -> {}, TICK_MILLIS, TICK_MILLIS, MILLISECONDS);
    }

    private static ThreadFactory daemons(String name) {
        return task -> {
            var thread = new Thread(task, "triumvir-" + name);
            thread.setDaemon(true);
            return thread;
        };
    }

    /** Runs a task that does not block, at a time of {@link System#nanoTime}. */
    Future<?> at(long time, Runnable task) {
        return clock.schedule(task, time - System.nanoTime(), NANOSECONDS);
    }

    /** Runs a task that may block, in a thread of its own. */
    void spawn(Runnable task) {
        threads.execute(task);
    }

    void close() {
        clock.shutdownNow();
    }
}
