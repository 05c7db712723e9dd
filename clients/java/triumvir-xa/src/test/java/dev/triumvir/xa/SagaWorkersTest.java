package dev.triumvir.xa;

import static org.assertj.core.api.Assertions.assertThat;

import dev.triumvir.junit.internal.Await;
import dev.triumvir.xa.SagaStatus.State;
import java.io.IOException;
import java.sql.SQLException;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.Executors;
import java.util.concurrent.Future;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.logging.Level;
import java.util.logging.LogRecord;
import org.junit.jupiter.api.Test;

/** Claims, leases, code that hangs, and the reports of failures. */
class SagaWorkersTest extends SagaScenario {
    /** Longer than any test waits. */
    private static final Duration LONGEST = Duration.ofMinutes(5);

    private final Saga client = declare().build();

    @Test
    void aCommitClaimsTheNextStep() throws Exception {
        Gateway gateway = gateway();
        var isClaimed = new AtomicBoolean();
        gateway.on(kind(), request -> {
            Gateway.Answer answer = isClaimed.get() ? Gateway.FORBIDDEN : gateway.forward(request);
            isClaimed.compareAndSet(false, answer.body().contains("\"id\""));
            return answer;
        });
        gateway.loseFirstCommitAnswer(gateway::forward);
        work(declare(gateway)
                .threads(1)
                .call("a", NOTHING)
                .timeout(LONG)
                .call("b", NOTHING)
                .timeout(LONG)
                .step("c", NOTHING)
                .timeout(LONG));

        SagaStatus end = run(client, "1");
        assertThat(end.state()).isEqualTo(State.DONE);
        assertThat(end.failed()).isEmpty();
    }

    @Test
    void aWorkerThatStopsClaimsNoNextStepAndKeepsItsLease() throws Exception {
        Gateway gateway = gateway();
        var begun = new CompletableFuture<Void>();
        SagaBuilder plan = declare(gateway).threads(1);
        CountDownLatch gate = gate();
        SagaWorkers workers = plan.call("a", attempt -> {
                    begun.complete(null);
                    gate.await();
                })
                .timeout(LONGEST)
                .call("b", NOTHING)
                .build()
                .work(SagaScenario::transactStep);
        client.start("1", null);
        Await.until("the call", begun::isDone);
        workers.stop();
        int before = gateway.requests("renew").size();
        Await.until("two more renewals", () -> gateway.requests("renew").size() >= before + 2);
        gate.countDown();
        workers.close();

        assertThat(client.find("1").orElseThrow().step()).contains("b");
        assertThat(gateway.requests("commit")).singleElement().matches(one -> !one.body().contains("next"));
    }

    @Test
    void aClaimWhoseAnswerIsLostIsRepeated() throws Exception {
        Gateway gateway = gateway();
        var isLost = new AtomicBoolean();
        gateway.on(kind(), request -> {
            Gateway.Answer answer = gateway.forward(request);
            return answer.body().contains("\"id\"") && !isLost.getAndSet(true) ? Gateway.FORBIDDEN : answer;
        });
        work(declare(gateway).lease(LONGEST).threads(1).call("only", NOTHING).timeout(LONGEST));

        assertThat(run(client, "1").failed()).isEmpty();
        assertThat(run(client, "2").failed()).isEmpty();
        assertThat(gateway.requests(kind()).stream().map(one -> body(one).text("claim")).distinct())
                .hasSizeGreaterThan(1);
    }

    @Test
    void aLostStepGoesOnElsewhereLongBeforeItsTimeoutAndFreesItsLocks() throws Exception {
        Store orders = orders();
        Gateway gateway = gateway();
        gateway.on("renew", request -> Gateway.BAD_GATEWAY);
        Triumvir behind = start(owner(gateway.address()).instanceName("é".repeat(100)));
        Pool frozen = closing(new Pool(wrap(behind, orders)));
        var first = new CompletableFuture<Attempt>();
        CountDownLatch gate = gate();
        SagaWorkers workers = behind.saga(kind())
                .threads(1)
                .step("only", attempt -> {
                    frozen.update(orders.insert("row"));
                    first.complete(attempt);
                    gate.await();
                })
                .timeout(LONGEST)
                .build()
                .work(SagaScenario::transactStep);
        client.start("1", null);
        Await.until("the first attempt", first::isDone);
        workers.stop();
        Pool pool = closing(new Pool(wrap(triumvir, orders)));
        var successor = new CompletableFuture<Void>();
        work(declare()
                .step("only", attempt -> {
                    successor.complete(null);
                    pool.update(orders.insert("row"));
                })
                .timeout(LONGEST));
        Await.until("the second attempt", successor::isDone);
        assertThat(first.get().isAbandoned()).isFalse();
        gateway.on("renew", gateway::forward);

        SagaStatus end = client.await("1", LONG);
        assertThat(end.state()).isEqualTo(State.DONE);
        assertThat(end.failed().get(0).worker()).contains("é".repeat(64));
        assertThat(first.get().isAbandoned()).isTrue();
        assertThat(orders.items()).containsExactly("row");
    }

    @Test
    void aSilentReplicaDoesNotStopTheRenewals() throws Exception {
        Gateway silent = gateway();
        Gateway other = gateway();
        CountDownLatch gate = gate();
        silent.on("renew", request -> {
            gate.await();
            return Gateway.BAD_GATEWAY;
        });
        work(start(owner(silent.address() + "," + other.address()))
                .saga(kind())
                .lease(LONGEST)
                .call("only", attempt -> Await.until("a renewal", () -> !other.requests("renew").isEmpty()))
                .timeout(LONGEST));

        assertThat(run(client, "1").failed()).isEmpty();
        assertThat(other.requests("commit")).isEmpty();
    }

    @Test
    void callsThatHangDoNotUseUpTheWorker() throws Exception {
        List<LogRecord> log = logged();
        List<String> hanging = new CopyOnWriteArrayList<>();
        CountDownLatch gate = gate();
        Saga saga = declare()
                .threads(1)
                .call("only", attempt -> {
                    if (attempt.sagaKey().equals("hang")) {
                        hanging.add(attempt.sagaKey());
                        gate.await();
                    }
                })
                .timeout(Duration.ofMillis(250))
                .build();
        SagaWorkers workers = saga.work(SagaScenario::transactStep);
        saga.start("hang", null);
        awaitError(saga, "hang", "3 earlier attempts still hang");
        assertThat(run(saga, "other").state()).isEqualTo(State.DONE);
        assertThat(hanging).hasSizeLessThanOrEqualTo(3);
        assertThat(log).anySatisfy(one -> {
            assertThat(one.getMessage()).contains("step only of " + kind() + "/hang still runs");
            assertThat(one.getThrown()).hasStackTraceContaining("CountDownLatch.await");
        });
        Future<?> closed = Shared.background(Executors.callable(workers::close));
        Await.until("a close that leaves the abandoned runs behind", closed::isDone);
    }

    @Test
    void threadsAreReplacedUpToABound() throws Exception {
        List<LogRecord> log = logged();
        CountDownLatch gate = gate();
        work(declare().threads(1).call("only", attempt -> gate.await()).timeout(SOON).attempts(1));
        for (int key = 0; key < 30; key++) {
            client.start("key" + key, null);
        }

        Await.until("the bound", () -> log.stream().anyMatch(one -> one.getLevel().equals(Level.SEVERE)));
        assertThat(threads()).isGreaterThanOrEqualTo(9).isLessThan(12);
        gate.countDown();
        Await.until("the end of the spare threads", () -> threads() == 1);
    }

    private long threads() {
        return Thread.getAllStackTraces().keySet().stream()
                .filter(thread -> thread.getName().startsWith("triumvir-saga-" + kind() + "-"))
                .count();
    }

    @Test
    void whatNoRetryCanHelpIsFatal() throws Exception {
        Store orders = orders();
        Pool pool = closing(new Pool(wrap(triumvir, orders)));
        Map<String, Saga.Action> mistakes = Map.of(
                "no JSON value", attempt -> attempt.setResult(new Object()),
                "has room for", attempt -> attempt.setResult("x".repeat(10_000)),
                "duplicate key", attempt -> {
                    try {
                        pool.update(orders.insert("twice"));
                    } catch (SQLException e) {
                        throw new IllegalStateException("a framework", e);
                    }
                });
        pool.update(orders.insert("twice"));
        Saga saga = work(declare()
                .call("only", attempt -> mistakes.get(attempt.sagaKey()).run(attempt))
                .timeout(LONG));
        mistakes.keySet().forEach(key -> saga.start(key, "y".repeat(10_000)));

        for (String key : mistakes.keySet()) {
            SagaStatus stuck = awaitStuck(saga, key);
            assertThat(stuck.error().orElseThrow()).contains(key);
            assertThat(stuck.failed()).hasSize(key.equals("duplicate key") ? 3 : 1);
        }
    }

    @Test
    void aFailureHasItsTraceback() throws Exception {
        Saga saga = work(declare()
                .call("only", attempt -> {
                    if (attempt.failures() == 0) {
                        throw new IOException("outer \ud83d", new SQLException("jdbc:x://db?password=hunter2"));
                    }
                })
                .timeout(LONG));

        assertThat(run(saga, "1").failed()).singleElement().satisfies(failed -> {
            assertThat(failed.toString()).startsWith("attempt 1 at only: IOException: outer");
            assertThat(failed.worker().orElseThrow()).endsWith(":" + ProcessHandle.current().pid());
            assertThat(failed.began().orElseThrow()).isBeforeOrEqualTo(failed.ended());
            assertThat(triumvir.abort(failed.transactionId())).isEqualTo(Outcome.ROLLED_BACK);
            assertThat(failed.traceback().orElseThrow())
                    .contains("SagaWorkersTest.java:", "Caused by: java.sql.SQLException")
                    .doesNotContain("hunter2");
        });
    }
}
