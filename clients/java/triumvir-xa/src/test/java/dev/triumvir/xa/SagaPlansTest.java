package dev.triumvir.xa;

import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;
import static org.assertj.core.api.Assertions.catchThrowable;

import dev.triumvir.junit.internal.Await;
import dev.triumvir.xa.SagaStatus.State;
import dev.triumvir.xa.internal.cluster.Json;
import java.io.IOException;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.logging.LogRecord;
import org.junit.jupiter.api.Test;

/** Versions, steps in other services, and retry policies. */
class SagaPlansTest extends SagaScenario {
    private final List<String> done = new CopyOnWriteArrayList<>();

    @Test
    void twoServicesRunOneSaga() throws Exception {
        Saga orders = work(declare()
                .version(3)
                .call("reserve", note("reserve"))
                .undo(note("release"))
                .elsewhere("charge")
                .step("ship", attempt -> {
                    throw new StepRefusedException("no road for " + attempt.resultOf("charge"));
                }));
        orders.start("1", null);
        awaitStep(orders, "1", "charge");
        work(declare()
                .version(3)
                .elsewhere("reserve")
                .call("charge", attempt -> attempt.setResult("receipt"))
                .undo(note("refund"))
                .elsewhere("ship"));

        SagaStatus end = orders.await("1", LONG);
        assertThat(end.state()).isEqualTo(State.UNDONE);
        assertThat(end.cause().orElseThrow()).contains("no road for receipt");
        assertThat(end.version()).hasValue(3);
        assertThat(done).containsExactly("reserve", "refund", "release");
    }

    @Test
    void noNewSagaSkipsAStepThatARollingDeployAdds() throws Exception {
        List<LogRecord> log = logged();
        Saga old = work(declare().version(1).call("reserve", NOTHING).call("ship", NOTHING));
        assertThat(run(old, "before").results()).containsOnlyKeys("reserve", "ship");
        work(declare()
                .version(2)
                .threads(1)
                .call("reserve", NOTHING)
                .call("check", NOTHING)
                .call("ship", NOTHING));
        Await.until("the notice", () -> log.stream().anyMatch(one -> one.getMessage().startsWith("the plan of")));

        for (int key = 0; key < 8; key++) {
            assertThat(run(old, "after" + key).results()).containsOnlyKeys("reserve", "check", "ship");
        }
    }

    @Test
    void aCompensationThatIsDeployedLaterRuns() throws Exception {
        Saga saga = declare().call("reserve", NOTHING).waitFor("go").build();
        SagaWorkers old = saga.work(SagaScenario::transactStep);
        saga.start("1", null);
        awaitStep(saga, "1", "go");
        old.close();
        work(declare().call("reserve", NOTHING).undo(note("release")).waitFor("go"));
        // Now the cluster knows the new workers.
        saga.start("2", null);
        awaitStep(saga, "2", "go");
        saga.cancel("1");

        assertThat(saga.await("1", LONG).state()).isEqualTo(State.UNDONE);
        assertThat(done).containsExactly("release");
    }

    @Test
    void aCallThatIsGivenUpIsCompensatedWithItsKey() throws Exception {
        var compensation = new CompletableFuture<Attempt>();
        Saga saga = work(declare()
                .call("charge", attempt -> {
                    done.add(attempt.idempotencyKey());
                    throw new IOException("no answer");
                })
                .attempts(3)
                .pause(INSTANT)
                .undo(compensation::complete)
                .call("ship", NOTHING));

        assertThat(run(saga, "1").state()).isEqualTo(State.UNDONE);
        Attempt refund = compensation.getNow(null);
        assertThat(refund.isGivenUp()).isTrue();
        assertThat(done).hasSize(3).containsOnly(refund.stepKey()).doesNotContain(refund.idempotencyKey());
        assertThat(catchThrowable(() -> refund.resultOf("charge"))).hasMessageContaining("was given up");
    }

    @Test
    void aStepIsGivenUpIfItsPauseWouldPassTheDeadline() throws Exception {
        Saga saga = work(declare()
                .step("only", attempt -> attempt.stepKey())
                .deadline(Duration.ofHours(1))
                .pause(Duration.ofHours(2))
                .pauseMax(Duration.ofHours(3)));

        SagaStatus end = run(saga, "1");
        assertThat(end.state()).isEqualTo(State.UNDONE);
        assertThat(end.failed()).singleElement().matches(one -> one.error().contains("only a compensation"));
    }

    @Test
    void aTerminatedSagaHasEnded() throws Exception {
        Saga saga = work(declare().call("reserve", NOTHING).undo(note("release")).waitFor("go"));
        saga.start("1", null);
        awaitStep(saga, "1", "go");
        Shared.cluster().run("saga", "terminate", kind() + "/1", "--because", "a test");

        assertThat(saga.await("1", LONG).state()).isEqualTo(State.TERMINATED);
        assertThat(done).isEmpty();
        var later = new SagaStatus(new Json(Map.of("state", "hibernating", "failed", List.of(1))));
        assertThat(later.state()).isEqualTo(State.UNKNOWN);
        assertThat(later.failed().get(0).began()).isEmpty();
    }

    @Test
    void aWrongDeclarationFailsAtOnce() {
        assertThatThrownBy(() -> declare().version(0)).hasMessageContaining("below 1");
        assertThatThrownBy(() -> declare().elsewhere("a").build()).hasMessageContaining("needs a version");
        assertThatThrownBy(() -> declare().elsewhere("a").pivot()).hasMessageContaining("is elsewhere");
        assertThatThrownBy(() -> declare().elsewhere("a").undo(NOTHING)).hasMessageContaining("must follow");
        assertThatThrownBy(() -> declare().waitFor("a").attempts(1)).hasMessageContaining("must follow");
        assertThatThrownBy(() -> declare().call("a", NOTHING).attempts(0)).hasMessageContaining("not between");
        assertThatThrownBy(() -> declare().call("a", NOTHING).pause(NEVER.plus(INSTANT)))
                .hasMessageContaining("a day");
        assertThatThrownBy(() -> declare().lease(SOON)).hasMessageContaining("half a second");
    }

    private Saga.Action note(String what) {
        return attempt -> done.add(what);
    }
}
