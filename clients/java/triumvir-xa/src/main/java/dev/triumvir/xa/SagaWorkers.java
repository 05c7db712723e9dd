package dev.triumvir.xa;

import dev.triumvir.xa.internal.cluster.SagaCalls;
import dev.triumvir.xa.internal.commit.Coordinator;
import dev.triumvir.xa.internal.saga.Crew;
import java.time.Duration;
import java.util.concurrent.Semaphore;
import java.util.concurrent.atomic.AtomicReference;

/**
 * The threads that claim and run the attempts of one kind of saga. They survive outages and exceptions, and keep the
 * JVM alive until they or their {@link Triumvir} are closed.
 */
public final class SagaWorkers implements AutoCloseable {
    private final Coordinator coordinator;
    private final SagaBuilder.Plan plan;
    private final Crew crew;
    private final Semaphore closed = new Semaphore(0);
    /** Until when a close waits. Null before the stop. */
    private final AtomicReference<Long> deadline = new AtomicReference<>();

    SagaWorkers(Coordinator coordinator, SagaBuilder.Plan plan, AttemptRunner runner) {
        this.coordinator = coordinator;
        this.plan = plan;
        crew = new Crew(coordinator, plan.kind(), plan.claim(), plan.threads(), plan.lease(), runner);
    }

    void start() {
        if (plan.threads() > 0) {
            crew.start();
            // The workers themselves are daemons, so that a step that hangs does not prevent the exit.
            var keepAlive = new Thread(closed::acquireUninterruptibly, "triumvir-saga-" + plan.kind());
            keepAlive.setDaemon(false);
            keepAlive.start();
        }
    }

    /** Sends no more claims, lets heartbeats throw, and returns at once. Call {@link #close} afterwards. */
    public void stop() {
        Duration grace = coordinator.settings.commitTimeout().plusMillis(SagaCalls.POLL_MILLIS);
        deadline.compareAndSet(null, System.nanoTime() + grace.toNanos());
        crew.stop();
    }

    /**
     * Stops, and waits for the running attempts that are not {@linkplain Attempt#isAbandoned abandoned}, at most a
     * second longer than the commit timeout. For a call that sends heartbeats, it waits up to that call's timeout. It
     * interrupts no thread. Close the pools afterwards.
     */
    @Override
    public void close() {
        stop();
        crew.close(deadline.get());
        coordinator.sagaWorkers.remove(this);
        closed.release();
    }
}
