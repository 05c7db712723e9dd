package dev.triumvir.xa;

import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;
import static org.assertj.core.api.Assertions.catchThrowable;

import dev.triumvir.junit.internal.Await;
import dev.triumvir.xa.SagaStatus.State;
import java.io.IOException;
import java.time.Duration;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.Semaphore;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.logging.LogRecord;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;

/** Heartbeats, and steps that ask for a later attempt. */
class SagaProgressTest extends SagaScenario {
    /** A starved machine may lose attempts. One of them must outlast the time that it had at first. */
    @Test
    void heartbeatsOutlastTheTimeoutAndLeaveTheirProgress() throws Exception {
        Gateway gateway = gateway();
        var hasOutlasted = new AtomicBoolean();
        Saga saga = work(declare(gateway)
                .call("encode", attempt -> {
                    if (hasOutlasted.get()) {
                        attempt.setResult(attempt.progress());
                        return;
                    }
                    long millis = 1500L << Math.min(attempt.failures(), 3);
                    long end = System.nanoTime() + Duration.ofMillis(millis).toNanos();
                    while (System.nanoTime() - end < 0) {
                        attempt.heartbeat("half");
                        Thread.sleep(10);
                    }
                    attempt.heartbeat();
                    hasOutlasted.set(true);
                    throw new IOException("the disk is full");
                })
                .timeout(Duration.ofSeconds(1)));
        long start = System.nanoTime();

        SagaStatus end = run(saga, "1");
        assertThat(end.results()).containsEntry("encode", "half");
        int quarters = (int) (Duration.ofNanos(System.nanoTime() - start).toMillis() / 250);
        assertThat(gateway.requests("heartbeat")).hasSizeBetween(2, 2 * quarters);
    }

    @Test
    void aDelayedHeartbeatDoesNotBringItsProgressBack() throws Exception {
        Gateway gateway = gateway();
        var delayed = new CompletableFuture<Gateway.Request>();
        gateway.on("heartbeat", request -> delayed.complete(request) ? Gateway.BAD_GATEWAY : gateway.forward(request));
        gateway.on("abort", request -> {
            gateway.forward(delayed.get());
            return gateway.forward(request);
        });
        Saga saga = work(declare(gateway)
                .call("encode", attempt -> {
                    if (attempt.failures() == 0) {
                        attempt.heartbeat("early");
                        attempt.heartbeat("late");
                        throw new IOException("the disk is full");
                    }
                    attempt.setResult(attempt.progress());
                })
                .timeout(LONG));

        assertThat(run(saga, "1").results()).containsEntry("encode", "late");
    }

    @Test
    void theProgressOfADroppedHeartbeatSurvives() throws Exception {
        List<String> seen = new CopyOnWriteArrayList<>();
        Saga saga = work(declare()
                .call("encode", attempt -> {
                    seen.add(String.valueOf(attempt.progress()));
                    for (int part = 1; part <= 5; part++) {
                        attempt.heartbeat(seen.size() + "." + part);
                    }
                    attempt.heartbeat();
                    switch (seen.size()) {
                        case 1 -> throw new IOException("the disk is full");
                        case 2 -> throw new LaterException(Duration.ZERO);
                        case 3 -> throw new LaterException(Duration.ZERO, "own");
                        default -> attempt.setResult("encoded");
                    }
                })
                .timeout(LONG));

        assertThat(run(saga, "1").state()).isEqualTo(State.DONE);
        assertThat(seen).containsExactly("null", "1.5", "2.5", "own");
    }

    @ParameterizedTest
    @ValueSource(booleans = {false, true})
    void aHeartbeatTellsOfACancelAndTheCallIsCompensated(boolean refuses) throws Exception {
        var stopped = new CompletableFuture<AttemptStoppedException>();
        var isGivenUp = new CompletableFuture<Boolean>();
        Saga saga = work(declare()
                .call("encode", attempt -> {
                    stopped.complete(beatUntilStopped(attempt));
                    throw refuses ? new StepRefusedException("no") : new IOException("a framework", stopped.get());
                })
                .timeout(LONG)
                .undo(attempt -> isGivenUp.complete(attempt.isGivenUp()))
                .waitFor("published"));
        saga.start("1", null);
        Await.until("the progress", () -> "begun".equals(saga.find("1").orElseThrow().progress()));
        saga.cancel("1");

        assertThat(saga.await("1", LONG).state()).isEqualTo(State.UNDONE);
        assertThat(stopped.getNow(null).isCancelled()).isTrue();
        assertThat(isGivenUp).isCompletedWithValue(true);
    }

    @Test
    void workersThatStopHandACallWithHeartbeatsBack() throws Exception {
        List<Exception> ends = List.of(
                new IOException("a framework"), new StepRefusedException("no"), new LaterException(INSTANT, "own"));
        List<String> seen = new CopyOnWriteArrayList<>();
        var begun = new Semaphore(0);
        var stopped = new Semaphore(0);
        Saga saga = declare()
                .threads(1)
                .call("encode", attempt -> {
                    seen.add(String.valueOf(attempt.progress()));
                    if (seen.size() <= ends.size()) {
                        attempt.heartbeat("begun");
                        begun.release();
                        stopped.acquire();
                        assertThatThrownBy(() -> attempt.heartbeat("last " + seen.size()))
                                .isInstanceOfSatisfying(
                                        AttemptStoppedException.class, e -> assertThat(e.isCancelled()).isFalse());
                        throw ends.get(seen.size() - 1);
                    }
                })
                .attempts(1)
                .timeout(LONG)
                .build();
        saga.start("1", null);
        for (int stops = 0; stops < ends.size(); stops++) {
            try (SagaWorkers workers = saga.work(SagaScenario::transactStep)) {
                Await.until("the first heartbeat", begun::tryAcquire);
                workers.stop();
                stopped.release();
            }
            assertThat(saga.find("1").orElseThrow().failed()).isEmpty();
        }
        saga.work(SagaScenario::transactStep);

        assertThat(saga.await("1", LONG).state()).isEqualTo(State.DONE);
        assertThat(seen).containsExactly("null", "last 1", "last 2", "own");
    }

    @Test
    void aCloseWaitsForTheNextHeartbeat() throws Exception {
        var hasBegun = new AtomicBoolean();
        Saga saga = start(owner().commitTimeout(Duration.ofSeconds(2)))
                .saga(kind())
                .lease(LONG)
                .threads(1)
                .call("encode", attempt -> {
                    attempt.heartbeat("begun");
                    hasBegun.set(true);
                    Thread.sleep(5000);
                    attempt.heartbeat("half");
                })
                .timeout(LONG)
                .build();
        Saga watched = declare().build();
        watched.start("1", null);
        SagaWorkers workers = saga.work(SagaScenario::transactStep);
        Await.until("the first heartbeat", hasBegun::get);
        workers.close();

        assertThat(watched.find("1").orElseThrow().progress()).isEqualTo("half");
    }

    @Test
    void aHeartbeatTellsThatTheAttemptIsLost() throws Exception {
        Gateway gateway = gateway();
        gateway.on("renew", request -> new Gateway.Answer(200, "{\"lost\": []}"));
        gateway.on("heartbeat", request -> {
            triumvir.abort(body(request).text("attempt"));
            return gateway.forward(request);
        });
        var stopped = new CompletableFuture<AttemptStoppedException>();
        Saga saga = work(declare(gateway)
                .call("only", attempt -> {
                    if (attempt.failures() == 0) {
                        stopped.complete(beatUntilStopped(attempt));
                        throw stopped.get();
                    }
                })
                .timeout(LONG));

        assertThat(run(saga, "1").state()).isEqualTo(State.DONE);
        Await.until("the first attempt", stopped::isDone);
        assertThat(stopped.get().isCancelled()).isFalse();
    }

    @Test
    void aHeartbeatThatDoesNotArriveIsNoError() throws Exception {
        Gateway gateway = gateway();
        gateway.on("heartbeat", request -> Gateway.BAD_GATEWAY);
        var error = new CompletableFuture<Throwable>();
        Saga saga = work(declare(gateway)
                .lease(Duration.ofSeconds(1))
                .call("only", attempt -> {
                    Throwable thrown = catchThrowable(attempt::heartbeat);
                    if (!attempt.isAbandoned()) {
                        error.complete(thrown);
                    }
                })
                .timeout(LONG));

        assertThat(run(saga, "1").state()).isEqualTo(State.DONE);
        assertThat(error).isCompletedWithValue(null);
    }

    @ParameterizedTest
    @ValueSource(strings = {"step", "local"})
    void laterRollsBackAndIsNoFailure(String stepKind) throws Exception {
        Store stock = stock();
        Pool pool = closing(new Pool(wrap(triumvir, stock)));
        awaitHealthy(triumvir);
        List<LogRecord> log = logged();
        List<Object> seen = new CopyOnWriteArrayList<>();
        Saga.Action poll = attempt -> {
            seen.add(attempt.progress());
            pool.update(stock.insert("row" + seen.size()));
            if (seen.size() < 3) {
                throw seen.size() == 1 ? new LaterException(SOON, "job 7") : new LaterException(Duration.ZERO);
            }
        };
        SagaBuilder plan = stepKind.equals("step")
                ? declare().step("poll", poll)
                : declare().local("poll", pool.source, poll);

        SagaStatus end = run(work(plan.attempts(1).timeout(LONG)), "1");
        assertThat(end.state()).isEqualTo(State.DONE);
        assertThat(end.failed()).isEmpty();
        assertThat(seen).containsExactly(null, "job 7", "job 7");
        assertThat(stock.items()).containsExactly("row3");
        assertThat(log).isEmpty();
    }

    @Test
    void aWrongDelayOrProgressFailsAtOnce() {
        assertThatThrownBy(() -> new LaterException(Duration.ofDays(40_000))).hasMessageContaining("up to 100 years");
        assertThatThrownBy(() -> new LaterException(SOON, "x".repeat(20_000))).hasMessageContaining("may have 16384");
    }

    private static AttemptStoppedException beatUntilStopped(Attempt attempt) throws InterruptedException {
        while (true) {
            try {
                attempt.heartbeat("begun");
            } catch (AttemptStoppedException e) {
                return e;
            }
            Thread.sleep(10);
        }
    }
}
