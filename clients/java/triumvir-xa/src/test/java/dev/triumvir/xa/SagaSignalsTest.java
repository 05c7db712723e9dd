package dev.triumvir.xa;

import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;
import static org.assertj.core.api.Assertions.catchThrowable;

import dev.triumvir.junit.internal.Await;
import dev.triumvir.xa.SagaStatus.Queued;
import dev.triumvir.xa.SagaStatus.State;
import java.io.IOException;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.concurrent.atomic.AtomicInteger;
import org.junit.jupiter.api.Test;

/** Signals that queue, have ids, start their saga, and belong to transactions. */
class SagaSignalsTest extends SagaScenario {
    /** The result of its last step has the values of all signals {@code add}. */
    private static Saga cart(SagaBuilder declared) {
        return work(declared.waitFor("open")
                .waitFor("change")
                .signals("add", "checkout")
                .call("update", attempt -> {
                    var change = (Map<?, ?>) attempt.resultOf("change");
                    Object before = attempt.hasResult("update") ? attempt.resultOf("update") : "";
                    attempt.setResult(before.toString() + change.get("value"));
                    if (change.get("signal").equals("add")) {
                        attempt.goTo("change");
                    }
                })
                .pivot());
    }

    private static Object checkOut(Saga cart, String key) throws Exception {
        cart.signal(key, "checkout", "");
        cart.signal(key, "open", null);
        return cart.await(key, LONG).results().get("update");
    }

    @Test
    void signalsQueueAndAnIdFiltersOutRepeats() throws Exception {
        Gateway gateway = gateway();
        var sent = new AtomicInteger();
        gateway.on("add", request -> {
            Gateway.Answer answer = gateway.forward(request);
            return sent.getAndIncrement() == 0 ? Gateway.BAD_GATEWAY : answer;
        });
        Saga cart = cart(declare(gateway));
        cart.signalOrStart("1", "add", "a", "first");
        cart.signalOrStart("1", "add", "b", "second");
        cart.signal("1", "add", "c");
        cart.signal("1", "add", "c");
        Signal event = Signal.of("add", "d").withId("é &?+%/#");
        cart.signal("1", event);
        SagaStatus waiting = cart.signal("1", event.orStart(null));

        assertThat(waiting.input()).isEqualTo("first");
        assertThat(waiting.queued()).hasSize(5).startsWith(new Queued("add", "a"));
        assertThat(checkOut(cart, "1")).isEqualTo("abccd");
    }

    @Test
    void aSignalArrivesOnlyIfItsTransactionCommits() throws Exception {
        Store orders = orders();
        Session session = connect(triumvir, orders);
        Saga cart = cart(declare());
        transact(() -> {
            cart.start("1", null);
            cart.signal("1", Signal.of("add", "a").inTransaction());
        });
        transact(() -> {
            cart.signal("1", Signal.of("add", "rolled back").inTransaction());
            cart.signal("2", Signal.of("add", "rolled back").orStart(null).inTransaction());
            cart.signal("1", "add", "b");
            MANAGER.setRollbackOnly();
        });
        transact(() -> cart.signal("1", Signal.of("add", "c").inTransaction()));
        transact(() -> {
            session.put("row");
            cart.signal("1", Signal.of("add", "d").inTransaction());
        });
        Await.until("the last signal", () -> cart.find("1").orElseThrow().queued().contains(new Queued("add", "d")));

        assertThat(checkOut(cart, "1")).isEqualTo("abcd");
        assertThat(orders.items()).containsExactly("row");
        Await.until("the abort", () -> cart.find("2").isEmpty());
    }

    @Test
    void aTransactionThatOnlyRepeatsASignalCommits() throws Exception {
        Saga cart = cart(declare());
        Signal event = Signal.of("add", "a").withId("event").orStart(null).inTransaction();
        for (int round = 0; round < 2; round++) {
            assertThat(transact(() -> cart.signal("1", event))).isEqualTo(new Told(Outcome.COMMITTED, null));
        }
        assertThat(checkOut(cart, "1")).isEqualTo("a");
    }

    @Test
    void aSignalOfAStepArrivesOnce() throws Exception {
        Saga cart = cart(declare());
        Saga sender = work(triumvir.saga("sender" + number).lease(LONG).step("only", attempt -> {
            cart.signal("1", Signal.of("add", "a").orStart(null).inTransaction());
            if (attempt.failures() == 0) {
                throw new IOException("not yet");
            }
        }));

        assertThat(run(sender, "1").state()).isEqualTo(State.DONE);
        assertThat(checkOut(cart, "1")).isEqualTo("a");
    }

    @Test
    void aStepCatchesTheRefusalOfItsSignalAndCommits() throws Exception {
        Saga cart = cart(declare());
        Signal large = Signal.of("add", "x".repeat(16_000));
        cart.start("ended", null);
        cart.cancel("ended");
        cart.start("full", null);
        awaitStep(cart, "full", "open");
        for (int sent = 0; sent < 4; sent++) {
            cart.signal("full", large);
        }
        Saga.Action send = attempt -> {
            List<String> codes = new ArrayList<>();
            for (String key : List.of("ended", "nobody", "full")) {
                try {
                    cart.signal(key, large.inTransaction());
                } catch (SagaException e) {
                    codes.add(e.code().orElseThrow());
                }
            }
            attempt.setResult(codes);
        };
        Saga sender = work(triumvir.saga("sender" + number).lease(LONG).step("only", send).timeout(LONG).attempts(1));

        assertThat(run(sender, "1").results()).containsEntry("only", List.of("TV0064", "TV0063", "TV0065"));
    }

    @Test
    void aStepDoesNotCommitWhileItsSignalIsInDoubt() throws Exception {
        Gateway gateway = gateway();
        var sent = new AtomicInteger();
        gateway.on("signals", request -> {
            Gateway.Answer answer = gateway.forward(request);
            return switch (sent.getAndIncrement()) {
                case 0 -> Gateway.BAD_GATEWAY;
                case 1 -> new Gateway.Answer(429, "{\"code\": \"TV0065\", \"retry\": \"no\"}");
                default -> answer;
            };
        });
        Triumvir behind = start(owner(gateway.address()));
        Saga cart = cart(behind.saga(kind()).lease(LONG));
        cart.start("1", null);
        Saga sender = work(behind.saga("sender" + number).lease(LONG).step("only", attempt -> {
            Signal signal = Signal.of("add", attempt.failures()).inTransaction();
            attempt.setResult(catchThrowable(() -> cart.signal("1", signal)) == null);
        }));

        assertThat(run(sender, "1").state()).isEqualTo(State.DONE);
        assertThat(checkOut(cart, "1")).isEqualTo("1");
    }

    @Test
    void aSignalThatFailsDoomsItsTransaction() throws Exception {
        Saga cart = declare().build();
        Signal signal = Signal.of("add", 1).inTransaction();
        Told told = transact(() -> assertThatThrownBy(() -> cart.signal("1", signal)).hasMessageContaining("TV0063"));

        assertThat(told.outcome()).isEqualTo(Outcome.ROLLED_BACK);
        assertThatThrownBy(() -> cart.signal("1", signal)).hasMessageContaining("needs an active transaction");
    }

    @Test
    void aRowOfTheOutboxHasOnlyTheOptionsThatAreSet() {
        List<Outbox.Row> rows = new ArrayList<>();
        Outbox outbox = Outbox.to(rows::add);
        outbox.signal("cart", "7", "add", 1);
        outbox.signal("cart", "7", Signal.of("add", 1).withId("e").orStart(2));

        Map<String, ?> plain = Map.of("key", "7", "name", "add", "value", 1);
        Map<String, ?> full = Map.of("key", "7", "name", "add", "value", 1, "id", "e", "start", Map.of("input", 2));
        assertThat(rows.get(0).fields()).isEqualTo(Map.of("signal", plain));
        assertThat(rows.get(1).fields()).isEqualTo(Map.of("signal", full));
    }

    @Test
    void aWrongDeclarationFailsAtOnce() {
        assertThatThrownBy(() -> Signal.of("add", 1).withId("é".repeat(101))).hasMessageContaining("1 to 200");
        assertThatThrownBy(() -> declare().join("a").signals("b")).hasMessageContaining("must follow waitFor");
        assertThatThrownBy(() -> declare().waitFor("a").signals()).hasMessageContaining("1 to 32");
        assertThatThrownBy(() -> declare().waitFor("a").signals("b", "b")).hasMessageContaining("different");
        assertThatThrownBy(() -> declare().waitFor("a").signals("b").waitFor("b").build())
                .hasMessageContaining("both a plain wait and a signal");
    }
}
