package dev.triumvir.xa;

import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;

import dev.triumvir.junit.internal.Await;
import dev.triumvir.xa.SagaStatus.Cancel;
import dev.triumvir.xa.SagaStatus.State;
import java.util.List;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.atomic.AtomicBoolean;
import org.junit.jupiter.api.Test;

/** Cancels, searches, and the trace context of starts. */
class SagaRequestsTest extends SagaScenario {
    private static final String PARENT = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01";
    private static final ThreadLocal<String> CURRENT = new ThreadLocal<>();

    @Test
    void theRetryOfACancelSparesTheSuccessor() throws Exception {
        Saga saga = work(declare().waitFor("open").signals("add").waitFor("paid"));
        saga.signalOrStart("1", "add", "first", null);
        awaitStep(saga, "1", "paid");
        Gateway gateway = gateway();
        var isFirst = new AtomicBoolean(true);
        gateway.on("cancel", request -> {
            Gateway.Answer answer = gateway.forward(request);
            if (!isFirst.getAndSet(false)) {
                return answer;
            }
            saga.await("1", LONG);
            saga.signalOrStart("1", "add", "second", null);
            awaitStep(saga, "1", "paid");
            return Gateway.BAD_GATEWAY;
        });
        Saga behind = declare(gateway).build();
        behind.cancel("1");

        SagaStatus successor = saga.find("1").orElseThrow();
        assertThat(successor.results().toString()).contains("second");
        assertThat(successor.state()).isEqualTo(State.WAITING);
        assertThat(behind.cancel("1").cancel()).contains(Cancel.ACCEPTED);
        assertThat(saga.await("1", LONG).state()).isEqualTo(State.UNDONE);
    }

    @Test
    void aCancelLearnsThatItCameTooLate() throws Exception {
        var begun = new CountDownLatch(1);
        CountDownLatch gate = gate();
        Saga saga = work(declare()
                .local("ship", closing(new Pool(wrap(triumvir, stock()))).source, attempt -> {
                    begun.countDown();
                    gate.await();
                })
                .timeout(LONG));
        assertThat(saga.start("1", null).cancel()).isEmpty();
        begun.await();

        assertThat(saga.cancel("1").cancel()).contains(Cancel.UNCERTAIN);
        gate.countDown();
        assertThat(saga.await("1", LONG).cancel()).contains(Cancel.TOO_LATE);
    }

    @Test
    void aSearchPagesFromTheNewestSaga() throws Exception {
        Saga saga = work(declare().waitFor("go"));
        for (String key : List.of("a&é +2", "a&é +3", "other", "a&é +1")) {
            long started = saga.start(key, null).started().orElseThrow().toEpochMilli();
            Await.until("a later time", () -> System.currentTimeMillis() > started + SOON.toMillis());
        }
        saga.signal("a&é +3", "go", null);
        saga.await("a&é +3", LONG);

        List<SagaStatus> page = saga.search("a&é +", 2);
        assertThat(page).map(SagaStatus::name).containsExactly(kind() + "/a&é +1", kind() + "/a&é +3");
        assertThat(saga.search("a&é +", 2, page.get(1))).map(SagaStatus::name).containsExactly(kind() + "/a&é +2");
        assertThat(saga.search("", 100)).hasSize(4);
        assertThatThrownBy(() -> saga.search("", 0)).isInstanceOf(SagaException.class);
    }

    @Test
    void anAttemptRunsInTheTraceOfItsStart() throws Exception {
        Triumvir traced = start(owner().traceparent(CURRENT::get).attemptTracer((name, parent) -> {
            if (name.equals(kind() + "/untraced")) {
                throw new IllegalStateException("the tracer is broken");
            }
            CURRENT.set(parent);
            return CURRENT::remove;
        }));
        Saga saga = work(traced.saga(kind())
                .threads(1)
                .call("untraced", NOTHING)
                .call("look", call -> call.setResult(call.traceparent().orElse("none") + " " + CURRENT.get()))
                .waitFor("go", INSTANT)
                .otherwise(null));
        CURRENT.set(PARENT);
        saga.start("started", null);
        saga.signalOrStart("signalled", "go", null, null);
        transact(() -> saga.start("committed", null));
        CURRENT.remove();

        for (String key : List.of("started", "signalled", "committed")) {
            assertThat(saga.await(key, LONG).results()).containsEntry("look", PARENT + " " + PARENT);
        }
        assertThat(run(saga, "without").results()).containsEntry("look", "none null");
    }
}
