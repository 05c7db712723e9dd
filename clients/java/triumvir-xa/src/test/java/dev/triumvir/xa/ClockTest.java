package dev.triumvir.xa;

import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;

import dev.triumvir.junit.TestServer;
import java.time.Duration;
import java.time.Instant;
import java.util.List;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.atomic.AtomicInteger;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.extension.RegisterExtension;

/** Sagas on a {@link TestServer}, whose clock the test moves. */
class ClockTest {
    @RegisterExtension
    final TestServer server = TestServer.builder().patience(Duration.ofMinutes(3)).build();

    @Test
    void aYearOfSubscription() {
        List<Instant> bills = new CopyOnWriteArrayList<>();
        Saga subscription = server.closeAfterTest(Scenario.owner(server.replicas()).build())
                .saga("subscription")
                .lease(Duration.ofMinutes(3))
                .call("bill", call -> {
                    bills.add(call.now());
                    if (call.visit() < 12) {
                        call.goTo("bill");
                        call.wakeAfter(Duration.ofDays(30));
                    }
                })
                .build();
        server.closeAfterTest(subscription.work(SagaScenario::transactStep));
        subscription.start("ada", null);

        Instant start = server.settle();
        assertThat(bills).hasSize(1);
        assertThat(server.advance(Duration.ofDays(365))).isAfterOrEqualTo(start.plus(Duration.ofDays(365)));
        assertThat(bills).hasSize(12);
        assertThat(Duration.between(bills.get(0), bills.get(11)).toDays()).isEqualTo(330);
        assertThat(subscription.find("ada").orElseThrow().state()).isEqualTo(SagaStatus.State.DONE);
    }

    @Test
    void itWaitsForWhatRunsAfterTheCommitOfAStep() {
        Saga saga = server.closeAfterTest(Scenario.owner(server.replicas()).build())
                .saga("order")
                .lease(SagaScenario.LONG)
                .step("ship", SagaScenario.NOTHING)
                .build();
        var ended = new AtomicInteger();
        server.closeAfterTest(saga.work((seconds, step) -> {
            SagaScenario.transactStep(seconds, step);
            Thread.sleep(1000);
            if (ended.incrementAndGet() == 1) {
                saga.start("second", null);
            }
        }));
        saga.start("first", null);

        server.settle();
        assertThat(ended).hasValue(2);
    }

    @Test
    void aSagaWithoutAWorkerIsNamed() {
        try (TestServer hasty = TestServer.builder().patience(Duration.ofSeconds(2)).build().start();
                Triumvir client = Scenario.owner(hasty.replicas()).build()) {
            client.saga("order").build().start("42", null);

            assertThatThrownBy(hasty::settle).hasMessageContaining("order/42");
            hasty.advance(Duration.ofDays(1), "invoice", "refund");
        }
    }

    @Test
    void aWrongParticipantFailsTheStart() {
        assertThatThrownBy(TestServer.builder().participant("stock", "nonsense").build()::start)
                .hasMessageContaining("test-server.log ends with");
    }
}
