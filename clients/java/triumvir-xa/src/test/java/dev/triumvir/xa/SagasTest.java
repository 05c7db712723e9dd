package dev.triumvir.xa;

import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatIllegalArgumentException;
import static org.assertj.core.api.Assertions.assertThatThrownBy;

import dev.triumvir.junit.internal.Await;
import dev.triumvir.xa.SagaStatus.State;
import java.io.IOException;
import java.math.BigDecimal;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.TimeoutException;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.stream.IntStream;
import javax.sql.XADataSource;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;

/** Sagas over PostgreSQL. No step is idempotent: each run inserts a new row. */
class SagasTest extends SagaScenario {
    private final AtomicInteger rows = new AtomicInteger(1000);
    private final Store orders = orders();
    private XADataSource source;

    @BeforeEach
    void wrapOrders() throws Exception {
        source = wrap(triumvir, orders);
        awaitHealthy(triumvir);
    }

    @Test
    void runsStepsCallsAndWaits() throws Exception {
        Store stock = stock();
        XADataSource second = wrap(triumvir, stock);
        Set<String> keys = ConcurrentHashMap.newKeySet();
        var price = new BigDecimal("12345678901234567890.01");
        Saga saga = work(declare()
                .step("reserve", attempt -> {
                    insert("reserve");
                    connect(stock, second).put("taken");
                    attempt.setResult(attempt.input("price"));
                })
                .step("old", attempt -> insert("old"))
                .retired()
                .call("charge", attempt -> {
                    assertThat(MANAGER.getTransaction()).isNull();
                    keys.add(attempt.idempotencyKey());
                    if (attempt.failures() == 0) {
                        throw new IOException("the answer is lost");
                    }
                })
                .waitFor("nap", INSTANT)
                .otherwise("awake")
                .step("empty", attempt -> attempt.setResult(attempt.resultOf("charge")))
                .pivot()
                .waitFor("approved")
                .step("ship", attempt -> insert("ship for " + attempt.resultOf("approved"))));
        saga.start("1", Map.of("price", price));
        awaitStep(saga, "1", "approved");
        assertThatThrownBy(() -> saga.await("1", INSTANT))
                .isInstanceOf(TimeoutException.class)
                .hasMessageContaining("is waiting at approved");
        assertThatThrownBy(() -> saga.cancel("1")).hasMessageContaining("TV0064");
        saga.signal("1", "approved", "ann");

        SagaStatus end = saga.await("1", LONG);
        assertThat(end.state()).isEqualTo(State.DONE);
        assertThat(end.results()).containsEntry("reserve", price).containsEntry("nap", "awake");
        assertThat(committed()).containsExactly("reserve", "ship for ann");
        assertThat(stock.items()).containsExactly("taken");
        assertThat(keys).hasSize(1);
    }

    /** The step has one connection, so a commit in one phase would succeed. */
    @Test
    void aLateWorkerCommitsNothing() throws Exception {
        var isFirst = new AtomicBoolean(true);
        var thaw = new CountDownLatch(1);
        Saga saga = declare()
                .step("reserve", attempt -> {
                    boolean isLate = isFirst.getAndSet(false);
                    insert(isLate ? "late" : "successor");
                    if (isLate) {
                        thaw.await();
                    }
                })
                .timeout(Duration.ofSeconds(1))
                .build();
        // As in a paused JVM, the local timeout does not come first.
        var running = new AtomicInteger();
        saga.work((seconds, step) -> {
            running.incrementAndGet();
            try {
                transactStep(600, step);
            } finally {
                running.decrementAndGet();
            }
        });
        saga.start("1", null);
        assertThat(saga.await("1", LONG).state()).isEqualTo(State.DONE);
        thaw.countDown();
        Await.until("the end of the late attempt", () -> running.get() == 0);

        assertThat(committed()).containsExactly("successor");
        assertThat(orders.prepared()).isEmpty();
    }

    @Test
    void aRefusalRollsBackItsStepAndUndoesTheOthers() throws Exception {
        Saga child = triumvir.saga("child" + number).build();
        var refunded = new CompletableFuture<Object>();
        Saga saga = work(declare()
                .step("reserve", attempt -> insert("reserve"))
                .undo(attempt -> insert("release"))
                .call("charge", attempt -> attempt.setResult("charge 7"))
                .undo(attempt -> refunded.complete(attempt.resultOf("charge")))
                .step("ship", attempt -> {
                    insert("ship");
                    child.start("1", null);
                    throw new StepRefusedException("no \"road\" \ud83d");
                }));
        saga.start("1", null);

        SagaStatus end = saga.await("1", LONG);
        assertThat(end.state()).isEqualTo(State.UNDONE);
        assertThat(end.cause().orElseThrow()).contains("no \"road\"");
        assertThat(committed()).containsExactly("reserve", "release");
        assertThat(refunded).isCompletedWithValue("charge 7");
        assertThat(child.find("1")).isEmpty();
    }

    @Test
    void partsJoinTheStep() throws Exception {
        Saga saga = work(declare().step("take", attempt -> {
            insert(attempt.sagaKey());
            var add = Map.of("add", Map.of("key", "saga" + number, "delta", attempt.input(), "min", 0));
            triumvir.add("store", Map.of("operations", List.of(add)));
        }));
        saga.start("give", 1);
        assertThat(saga.await("give", LONG).state()).isEqualTo(State.DONE);
        saga.start("overdraw", -2);
        assertThat(saga.await("overdraw", LONG).state()).isEqualTo(State.UNDONE);
        assertThat(committed()).containsExactly("give");
    }

    @Test
    void aCancelAndTheTimeLimitUndo() throws Exception {
        Saga saga = work(declare().waitFor("approved").step("ship", NOTHING));
        saga.start("1", null);
        awaitStep(saga, "1", "approved");
        saga.cancel("1");
        Saga limited = work(triumvir.saga("limited" + number).timeLimit(INSTANT).waitFor("approved"));
        limited.start("1", null);

        assertThat(saga.await("1", LONG).state()).isEqualTo(State.UNDONE);
        assertThat(limited.await("1", LONG).state()).isEqualTo(State.UNDONE);
    }

    @Test
    void everythingElseIsAnErrorAndIsRetried() throws Exception {
        Map<String, Work> mistakes = Map.of(
                "StackOverflowError", () -> {
                    Thread.currentThread().interrupt();
                    throw new StackOverflowError();
                },
                "IOException: wrapped", () -> {
                    throw new IOException("wrapped", new StepRefusedException("no"));
                },
                "must not commit", () -> {
                    try {
                        MANAGER.commit();
                    } catch (Exception e) {
                        throw TriumvirException.find(e).orElseThrow();
                    }
                },
                "has ended it", () -> {
                    MANAGER.rollback();
                    MANAGER.begin();
                    insert("in another transaction");
                },
                "cannot join", MANAGER::setRollbackOnly);
        Saga reader = declare().build();
        Saga saga = work(declare()
                .threads(1)
                .step("only", attempt -> {
                    insert(attempt.sagaKey());
                    if (attempt.failures() == 0) {
                        mistakes.get(attempt.sagaKey()).run();
                    }
                    attempt.setResult(reader.find(attempt.sagaKey()).orElseThrow().error().orElse(""));
                })
                .timeout(LONG));
        mistakes.keySet().forEach(key -> saga.start(key, null));

        for (String key : mistakes.keySet()) {
            assertThat((String) saga.await(key, LONG).results().get("only")).contains(key);
        }
        assertThat(committed()).containsExactlyInAnyOrderElementsOf(mistakes.keySet());
    }

    @Test
    void aStartCommitsWithItsTransaction() throws Exception {
        Saga saga = work(declare().step("only", attempt -> insert("step " + attempt.sagaKey())));
        // The second round finds the sagas.
        for (int round = 0; round < 2; round++) {
            Told alone = transact(() -> saga.start("alone", null));
            assertThat(alone).isEqualTo(new Told(Outcome.COMMITTED, null));
            saga.await("alone", LONG);
            Told withRow = transact(() -> {
                insert("row");
                saga.start("with row", null);
            });
            assertThat(withRow).isEqualTo(alone);
            saga.await("with row", LONG);
        }
        assertThat(committed()).containsExactly("step alone", "row", "step with row", "row");
    }

    @Test
    void aStartRollsBackWithItsTransaction() throws Exception {
        Saga saga = declare().build();
        transact(() -> {
            assertThat(saga.start("1", null).state()).isEqualTo(State.STARTING);
            assertThatThrownBy(() -> saga.await("1", INSTANT)).hasMessageContaining("commit its transaction");
            MANAGER.setRollbackOnly();
            assertThatThrownBy(() -> saga.start("2", null)).isInstanceOf(IllegalStateException.class);
        });
        Await.until("the abort", () -> saga.find("1").isEmpty());
        assertThat(saga.find("2")).isEmpty();
    }

    @Test
    void aStartThatFailsOrIsOvertakenDoomsItsTransaction() throws Exception {
        Saga saga = declare().build();
        saga.start("old", 1);
        List<Work> starts = List.of(
                () -> assertThatThrownBy(() -> saga.start("old", 2)).isInstanceOfSatisfying(SagaException.class, e -> {
                    assertThat(e.code()).contains("TV0064");
                    assertThat(e.isInDoubt()).isFalse();
                }),
                () -> assertThatIllegalArgumentException().isThrownBy(() -> saga.start("new", new Object())),
                () -> {
                    saga.start("overtaken", 1);
                    Shared.background(() -> saga.start("overtaken", 2)).get();
                });
        for (Work start : starts) {
            Told told = transact(() -> {
                insert("row");
                start.run();
            });
            assertThat(told.outcome()).isEqualTo(Outcome.ROLLED_BACK);
        }
        assertThat(committed()).isEmpty();
    }

    @Test
    void keysStayText() throws Exception {
        Saga saga = work(declare().waitFor("go").call("echo", attempt -> attempt.setResult(attempt.sagaKey())));
        for (String key : List.of("a b", "a+b", "a%20b", "../x/cancel", "/", "?wait=1s#", "'\"\\*", "é😀".repeat(33))) {
            saga.start(key, key);
            saga.signal(key, "go", null);
            assertThat(saga.await(key, LONG).results()).containsEntry("echo", key);
        }
        for (String key : new String[] {null, "", "..", "a\r\nb", "\ud83d", "é".repeat(101)}) {
            assertThatIllegalArgumentException().isThrownBy(() -> saga.start(key, null));
        }
        assertThatIllegalArgumentException().isThrownBy(() -> saga.signal("/", "../cancel", null));
        assertThatThrownBy(() -> saga.await("nobody", LONG)).hasMessageContaining("TV0063");
    }

    @Test
    void aWrongDeclarationFailsAtOnce() {
        assertThatThrownBy(() -> triumvir.saga("a/b")).hasMessageContaining("not the name of a saga");
        assertThatThrownBy(() -> declare().waitFor("a").step("a", NOTHING)).hasMessageContaining("two steps");
        assertThatThrownBy(() -> declare().pivot()).hasMessageContaining("must follow");
        assertThatThrownBy(() -> declare().waitFor("a").undo(NOTHING)).hasMessageContaining("must follow");
        assertThatThrownBy(() -> declare().call("a", NOTHING).otherwise(1)).hasMessageContaining("must follow");
        assertThatThrownBy(() -> declare().step("a", NOTHING).timeout(NEVER)).hasMessageContaining("5 minutes");
        SagaBuilder many = declare();
        IntStream.range(0, 33).forEach(step -> many.waitFor("w" + step));
        assertThatThrownBy(many::build).hasMessageContaining("more than 32");
    }

    @Test
    void workersSurviveFailedClaimsAndALostAnswer() throws Exception {
        Gateway gateway = gateway();
        List<Gateway.Answer> failures =
                new CopyOnWriteArrayList<>(List.of(Gateway.BAD_GATEWAY, Gateway.NO_LEADER, Gateway.FORBIDDEN));
        gateway.on(kind(), request -> failures.isEmpty() ? gateway.forward(request) : failures.remove(0));
        gateway.loseFirstCommitAnswer(gateway::forward);
        Triumvir behind = start(owner(gateway.address()));
        source = wrap(behind, orders);
        work(behind.saga(kind()).threads(1).step("only", attempt -> insert("once")));

        Saga saga = declare().build();
        saga.start("1", null);
        assertThat(saga.await("1", LONG).state()).isEqualTo(State.DONE);
        assertThat(committed()).containsExactly("once");
    }

    @Test
    void anUnansweredClaimIsNoSilence() throws Exception {
        Gateway gateway = gateway();
        gateway.on(kind(), request -> Gateway.NO_LEADER);
        Triumvir behind = start(owner(gateway.address()));
        awaitHealthy(behind);
        assertThatThrownBy(() -> behind.coordinator().sagaCalls.claim(kind(), Map.of(), () -> true))
                .hasMessageContaining("no replica could answer");
        assertThat(behind.status().isHealthy()).isTrue();
    }

    private void insert(String text) throws Exception {
        connect(orders, source).put(rows.incrementAndGet() + text);
    }

    /** In the order of their inserts. */
    private List<String> committed() throws Exception {
        return orders.items().stream().map(item -> item.substring(4)).toList();
    }
}
