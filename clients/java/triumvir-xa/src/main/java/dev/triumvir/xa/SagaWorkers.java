package dev.triumvir.xa;

import dev.triumvir.xa.internal.cluster.Json;
import dev.triumvir.xa.internal.cluster.SagaCalls;
import dev.triumvir.xa.internal.commit.Coordinator;
import dev.triumvir.xa.internal.support.Log;
import dev.triumvir.xa.internal.support.Worker;
import java.time.Duration;
import java.util.List;
import java.util.concurrent.Semaphore;
import java.util.concurrent.atomic.AtomicReference;
import java.util.stream.IntStream;

/**
 * The threads that claim and run the attempts of one kind of saga. They survive outages and exceptions, and keep the
 * JVM alive until they or their {@link Triumvir} are closed.
 */
public final class SagaWorkers implements AutoCloseable {
    private static final Duration PAUSE_WHILE_SILENT = Duration.ofMillis(100);
    private static final Duration PAUSE_AFTER_FAILURE = Duration.ofSeconds(1);

    private final Coordinator coordinator;
    private final SagaBuilder.Plan plan;
    private final AttemptRunner runner;
    private final List<Worker> workers;
    private final Semaphore closed = new Semaphore(0);
    /** The code with which claims fail, so that it is logged once. */
    private final AtomicReference<String> failure = new AtomicReference<>();
    /** Until when a close waits. Null before the stop. */
    private final AtomicReference<Long> deadline = new AtomicReference<>();

    SagaWorkers(Coordinator coordinator, SagaBuilder.Plan plan, AttemptRunner runner) {
        this.coordinator = coordinator;
        this.plan = plan;
        this.runner = runner;
        workers = IntStream.rangeClosed(1, plan.threads())
                .mapToObj(number -> new Worker("saga-" + plan.kind() + "-" + number, this::claimAndRun, () -> {}))
                .toList();
    }

    void start() {
        workers.forEach(Worker::start);
        if (!workers.isEmpty()) {
            // The workers themselves are daemons, so that a step that hangs does not prevent the exit.
            var keepAlive = new Thread(closed::acquireUninterruptibly, "triumvir-saga-" + plan.kind());
            keepAlive.setDaemon(false);
            keepAlive.start();
        }
    }

    /** Sends no more claims, and returns at once. Call {@link #close} afterwards. */
    public void stop() {
        Duration grace = coordinator.settings.commitTimeout().plusMillis(SagaCalls.POLL_MILLIS);
        deadline.compareAndSet(null, System.nanoTime() + grace.toNanos());
        workers.forEach(Worker::stop);
    }

    /**
     * Stops, and waits for the running attempts, at most a second longer than the commit timeout. It interrupts none.
     * Close the pools afterwards.
     */
    @Override
    public void close() {
        stop();
        workers.forEach(worker -> worker.awaitEnd(deadline.get()));
        coordinator.sagaWorkers.remove(this);
        closed.release();
    }

    private boolean isStopped() {
        return deadline.get() != null;
    }

    private Duration claimAndRun() {
        // No step could be prepared, and each failure would lengthen its saga's backoff.
        if (coordinator.ids.trouble().isPresent()) {
            return PAUSE_WHILE_SILENT;
        }
        Json claimed;
        try {
            claimed = coordinator.sagaCalls.claim(plan.kind(), plan.claim(), this::isStopped);
        } catch (SagaException e) {
            String code = e.code().orElse("");
            if (!code.equals(failure.getAndSet(code)) && !isStopped()) {
                Log.warn("the workers of " + plan.kind() + " cannot claim, and keep trying: " + e.getMessage());
            }
            return PAUSE_AFTER_FAILURE;
        }
        if (failure.getAndSet(null) != null) {
            Log.info("the workers of " + plan.kind() + " can claim again");
        }
        if (claimed.has("id")) {
            runner.run(claimed);
        }
        return Duration.ZERO;
    }
}
