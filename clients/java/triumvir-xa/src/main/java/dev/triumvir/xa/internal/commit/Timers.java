package dev.triumvir.xa.internal.commit;

import static java.util.concurrent.TimeUnit.SECONDS;

import dev.triumvir.xa.internal.support.Worker;
import java.time.Duration;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.Executor;
import java.util.concurrent.SynchronousQueue;
import java.util.concurrent.ThreadPoolExecutor;

/**
 * The timers of transactions, and the threads that call a resource when another one hangs. Each transaction sets
 * several timers, and hardly any fires. So they are not sorted, share no lock, and wake no thread.
 */
public final class Timers {
    /** A timer fires up to so much too late. */
    private static final Duration TICK = Duration.ofMillis(100);

    private final Set<Timer> pending = ConcurrentHashMap.newKeySet();
    private final Worker clock = new Worker("timer", this::fire, pending::clear);
    private final Executor threads =
            new ThreadPoolExecutor(0, Integer.MAX_VALUE, 1, SECONDS, new SynchronousQueue<>(), task -> {
                var thread = new Thread(task, "triumvir-branch");
                thread.setDaemon(true);
                return thread;
            });

    /** A task that waits for its time. */
    public final class Timer {
        private final long time;
        private final Runnable task;

        private Timer(long time, Runnable task) {
            this.time = time;
            this.task = task;
        }

        public void cancel() {
            pending.remove(this);
        }
    }

    Timers() {
        clock.start();
    }

    /** Runs a task that does not block, at a time of {@link System#nanoTime}. */
    public Timer at(long time, Runnable task) {
        var timer = new Timer(time, task);
        pending.add(timer);
        return timer;
    }

    private Duration fire() {
        long now = System.nanoTime();
        for (Timer due : pending.stream().filter(one -> now - one.time >= 0).toList()) {
            if (pending.remove(due)) {
                due.task.run();
            }
        }
        return TICK;
    }

    /** Runs a task that may block, in a thread of its own. */
    public void spawn(Runnable task) {
        threads.execute(task);
    }

    void close() {
        clock.stop();
    }
}
