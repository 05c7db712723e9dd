package dev.triumvir.xa;

import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;

import dev.triumvir.junit.internal.Await;
import dev.triumvir.xa.SagaStatus.Child;
import dev.triumvir.xa.SagaStatus.ChildState;
import dev.triumvir.xa.SagaStatus.State;
import java.io.IOException;
import java.time.Duration;
import java.time.Instant;
import java.util.List;
import java.util.Map;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.stream.IntStream;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;

/** Steps that choose the next one, set timers and start children. */
class SagaPathsTest extends SagaScenario {
    private static final Saga.Action REFUSE = attempt -> {
        throw new StepRefusedException("no road");
    };

    private final List<String> done = new CopyOnWriteArrayList<>();

    @ParameterizedTest
    @ValueSource(strings = {"step", "local", "call"})
    void aLoopIsUndoneInReverseWithTheResultAndKeyOfEachVisit(String stepKind) throws Exception {
        Map<Long, String> keys = new ConcurrentHashMap<>();
        Saga.Action take = attempt -> {
            keys.put(attempt.visit(), attempt.idempotencyKey());
            attempt.setResult((attempt.hasResult("take") ? attempt.resultOf("take") : "") + "x");
            attempt.end();
            attempt.goTo(attempt.visit() < 3 ? "take" : "ship");
        };
        SagaBuilder plan = switch (stepKind) {
            case "step" -> declare().step("take", take);
            case "local" -> declare().local("take", closing(new Pool(wrap(triumvir, stock()))).source, take);
            default -> declare().call("take", take);
        };
        Saga saga = work(plan.timeout(LONG)
                .undo(attempt -> done.add(attempt.visit() + " " + attempt.resultOf("take") + " " + attempt.stepKey()))
                .call("skipped", attempt -> done.add("skipped"))
                .undo(attempt -> done.add("never"))
                .call("ship", REFUSE));

        assertThat(run(saga, "1").state()).isEqualTo(State.UNDONE);
        assertThat(keys.values()).doesNotHaveDuplicates();
        assertThat(done).containsExactly("3 xxx " + keys.get(3L), "2 xx " + keys.get(2L), "1 x " + keys.get(1L));
    }

    @Test
    void aLoopBehindAPivotReplacesItsLargeResultAndEnds() throws Exception {
        Saga saga = work(declare()
                .call("again", attempt -> {
                    attempt.setResult("x".repeat(10_000) + attempt.visit());
                    attempt.goTo("again");
                    if (attempt.visit() == 3) {
                        attempt.end();
                    }
                })
                .pivot()
                .waitFor("never"));

        assertThat((String) run(saga, "1").results().get("again")).endsWith("x3");
    }

    @ParameterizedTest
    @ValueSource(strings = {"postgres", "mariadb"})
    void aLocalStepReportsTheChoiceInItsMarker(String server) throws Exception {
        Store store = server.equals("postgres") ? stock() : mariaDb();
        Gateway gateway = gateway();
        var commits = new AtomicInteger();
        gateway.on("commit", request -> commits.getAndIncrement() == 0 ? Gateway.FORBIDDEN : gateway.forward(request));
        Triumvir behind = start(owner(gateway.address()));
        Saga saga = work(behind.saga(kind())
                .lease(LONG)
                .local("choose", closing(new Pool(wrap(behind, store))).source, attempt -> {
                    attempt.setResult(7);
                    attempt.goTo(attempt.failures() == 0 ? "first" : "second");
                })
                .timeout(LONG)
                .call("second", Attempt::end)
                .call("first", NOTHING));

        SagaStatus end = run(saga, "1");
        assertThat(end.failed()).isNotEmpty();
        assertThat(end.results()).containsOnlyKeys("choose", "first").containsEntry("choose", 7);
        assertThat(store.server().query("stock", "select value from triumvir_step where kind = '" + kind() + "'"))
                .containsExactly(">{\"result\":7,\"goto\":\"first\"}");
    }

    @Test
    void aTimerEndsAWaitOrDelaysAStep() throws Exception {
        Saga saga = work(declare()
                .call("plan", attempt -> {
                    attempt.wakeAfter(NEVER.negated());
                    attempt.wakeAfter(NEVER);
                    attempt.wakeAt(Instant.MIN);
                })
                .waitFor("answer")
                .otherwise("silence")
                .call("nap", attempt -> {
                    attempt.setResult(attempt.now().plus(SOON).toEpochMilli());
                    attempt.wakeAt(attempt.now().plus(SOON));
                })
                .step("sleep", attempt -> {
                    attempt.setResult(attempt.now().toEpochMilli());
                    attempt.wakeAfter(NEVER);
                })
                .call("never", NOTHING));
        saga.start("1", null);
        awaitStep(saga, "1", "never");

        SagaStatus asleep = saga.find("1").orElseThrow();
        assertThat(asleep.state()).isEqualTo(State.WAITING);
        assertThat(asleep.results()).containsEntry("answer", "silence");
        assertThat((Long) asleep.results().get("sleep")).isGreaterThanOrEqualTo((Long) asleep.results().get("nap"));
        saga.cancel("1");
        assertThat(saga.await("1", LONG).state()).isEqualTo(State.UNDONE);
    }

    @Test
    void childrenAreJoinedAndUndoneWithTheirParent() throws Exception {
        Saga parcel = work(triumvir.saga("parcel" + number)
                .lease(LONG)
                .call("send", attempt -> {
                    if (attempt.input() == null) {
                        throw new StepRefusedException("no address");
                    }
                    attempt.setResult(attempt.input() + " for " + attempt.parent().orElseThrow());
                })
                .timeout(LONG)
                .undo(attempt -> done.add("recall")));
        Saga saga = work(declare()
                .step("split", attempt -> {
                    attempt.startChild(parcel, attempt.failures() == 0 ? "failed" : "a", "book");
                    attempt.startChild(parcel.kind(), "b", null);
                    if (attempt.failures() == 0) {
                        throw new IOException("not yet");
                    }
                })
                .undo(attempt -> done.add("merge"))
                .join("sent", LONG)
                .otherwise("lost")
                .waitFor("paid"));
        saga.start("1", null);
        awaitStep(saga, "1", "paid");

        SagaStatus joined = saga.find("1").orElseThrow();
        assertThat(joined.results()).containsEntry("sent", List.of("book for " + kind() + "/1", "lost"));
        assertThat(joined.children()).contains(new Child(parcel.kind() + "/a", "split", 1, ChildState.FINISHED));
        assertThat(parcel.find("a").orElseThrow().isFinished()).isTrue();
        assertThat(parcel.find("a").orElseThrow().parent()).contains(joined.name());
        assertThat(parcel.find("failed")).isEmpty();
        saga.cancel("1");
        assertThat(saga.await("1", LONG).state()).isEqualTo(State.UNDONE);
        assertThat(parcel.await("a", LONG).state()).isEqualTo(State.UNDONE);
        assertThat(done).containsExactly("recall", "merge");
    }

    @Test
    void aWrongChoiceIsFatalBeforeAnythingCommits() throws Exception {
        Store stock = stock();
        Pool pool = closing(new Pool(wrap(triumvir, stock)));
        Map<String, Saga.Action> mistakes = Map.of(
                "no step 'shpi'. Its steps are only, old, ship", attempt -> attempt.goTo("shpi"),
                "no step 'caught'", attempt -> assertThatThrownBy(() -> attempt.goTo("caught")),
                "up to 100 years", attempt -> attempt.wakeAfter(Duration.ofDays(40_000)),
                "within the next 100 years", attempt -> attempt.wakeAt(Instant.MAX),
                "cannot set a timer", attempt -> {
                    attempt.wakeAfter(SOON);
                    attempt.end();
                },
                "not the key of a saga", attempt -> attempt.startChild("child", "..", null),
                "may have 16384", attempt -> attempt.startChild("child", "1", "x".repeat(20_000)),
                "two children", attempt -> List.of(1, 2).forEach(input -> attempt.startChild("child", "1", input)),
                "1000 children", attempt -> startChildren(attempt, 1001, null),
                "1 MiB", attempt -> startChildren(attempt, 100, "x".repeat(11_000)));
        Saga saga = work(declare()
                .version(1)
                .local("only", pool.source, attempt -> {
                    pool.update(stock.insert("row"));
                    mistakes.get(attempt.sagaKey()).run(attempt);
                })
                .timeout(LONG)
                .call("old", NOTHING)
                .retired()
                .elsewhere("ship"));
        mistakes.keySet().forEach(key -> saga.start(key, null));

        for (String key : mistakes.keySet()) {
            assertThat(awaitStuck(saga, key).failed()).singleElement().matches(one -> one.error().contains(key), key);
        }
        assertThat(stock.items()).isEmpty();
    }

    @Test
    void aStepThatOnlyTheWorkerHasMakesTheSagaStuck() throws Exception {
        Store orders = orders();
        Pool pool = closing(new Pool(wrap(triumvir, orders)));
        Saga saga = work(declare()
                .step("only", attempt -> {
                    pool.update(orders.insert("row"));
                    attempt.goTo("old");
                })
                .timeout(LONG)
                .call("old", NOTHING)
                .retired());
        saga.start("1", null);

        assertThat(awaitStuck(saga, "1").error().orElseThrow()).contains("old");
        Await.until("the rollback", () -> orders.prepared().isEmpty());
        assertThat(orders.items()).isEmpty();
    }

    @Test
    void aCompensationCannotChooseAndAStepSendsNoHeartbeat() throws Exception {
        Saga saga = work(declare()
                .step("take", attempt -> assertThatThrownBy(attempt::heartbeat).hasMessageContaining("only a call"))
                .undo(attempt -> {
                    if (attempt.failures() == 0) {
                        attempt.goTo("take");
                    }
                })
                .call("ship", REFUSE));

        assertThat(run(saga, "1").failed()).anyMatch(one -> one.error().contains("a compensation cannot call goTo"));
    }

    private static void startChildren(Attempt attempt, int count, Object input) {
        IntStream.range(0, count).forEach(key -> attempt.startChild("child", "key" + key, input));
    }
}
