package dev.triumvir.xa;

import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatIllegalArgumentException;

import dev.triumvir.xa.SagaStatus.State;
import java.math.BigDecimal;
import java.time.Duration;
import java.time.LocalDate;
import java.time.ZoneOffset;
import java.util.ArrayList;
import java.util.Currency;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.Set;
import java.util.UUID;
import org.junit.jupiter.api.Test;

/** The application's types as values of sagas, and results that cannot be sent. */
class SagaJsonTest extends SagaScenario {
    record Line(long count, BigDecimal price, Optional<Currency> currency) {}

    record Order(UUID id, List<Line> lines, Map<State, Set<LocalDate>> days, Duration term, char size) {}

    record Broken(int count) {
        @Override
        public int count() {
            throw new IllegalStateException("not loaded");
        }
    }

    private static final Order ORDER = new Order(
            UUID.randomUUID(),
            List.of(
                    new Line(2, new BigDecimal("1.50"), Optional.of(Currency.getInstance("EUR"))),
                    new Line(Long.MAX_VALUE, null, Optional.empty())),
            Map.of(State.DONE, Set.of(LocalDate.of(2030, 1, 2))),
            NEVER,
            'M');

    static {
        SagaJson.register(Currency.class, Currency::getCurrencyCode, code -> Currency.getInstance((String) code));
    }

    @Test
    void aRecordComesBackFromEveryPlace() throws Exception {
        Saga child = work(triumvir.saga("child" + number).call("echo", call -> call.setResult(call.input(Order.class))));
        Saga saga = work(declare()
                .waitFor("go")
                .call("split", call -> {
                    if (call.progress() == null) {
                        throw new LaterException(INSTANT, call.input(Order.class));
                    }
                    call.startChild(child, "progress", SagaJson.read(call.progress(), Order.class));
                    call.startChild(child, "signal", call.resultOf("go", Order.class));
                })
                .join("all"));
        saga.signalOrStart("1", "go", ORDER, ORDER);
        saga.schedule("rare", "0 0 29 2 *", ZoneOffset.UTC, ORDER);

        assertThat(SagaJson.read(saga.await("1", LONG).results().get("all"), Order[].class)).containsExactly(ORDER, ORDER);
        assertThat(SagaJson.read(saga.schedules().get(0).input(), Order.class)).isEqualTo(ORDER);
    }

    @Test
    void theOutboxTakesRecordsAndArrays() {
        List<Outbox.Row> rows = new ArrayList<>();
        Outbox.to(rows::add).start("order", "1", ORDER.lines().get(0));
        Outbox.to(rows::add).signal("order", "1", "go", new Object[] {new int[] {1}, new byte[] {-1}, null});

        assertThat(rows.get(0).part()).contains("{\"count\":2,\"price\":1.50,\"currency\":\"EUR\"}");
        assertThat(rows.get(1).part()).contains("[[1],\"/w==\",null]");
    }

    @Test
    void aValueThatDoesNotFitItsTypeIsRefused() {
        for (Object wrong : List.of(Map.of(), Map.of("count", "1"), Map.of("count", new BigDecimal("1.5")))) {
            assertThatIllegalArgumentException()
                    .isThrownBy(() -> SagaJson.read(wrong, Line.class))
                    .withMessageContaining("'count' as long");
        }
        assertThat(SagaJson.read(Map.of("count", 1, "new", 2), Line.class)).isEqualTo(new Line(1, null, Optional.empty()));
    }

    @Test
    void aCallWhoseReportCannotBeSentHasTakenEffect() {
        var cycle = new Object[1];
        cycle[0] = cycle;
        Map<String, Saga.Action> mistakes = Map.of(
                "SagaJson.register", call -> call.setResult(new Object()),
                "not loaded", call -> call.setResult(new Broken(1)),
                "contains itself", call -> call.setResult(cycle),
                "has room for", call -> call.setResult("x".repeat(20_000)),
                "no step", call -> call.goTo("nowhere"),
                "startChild", call -> call.startChild("child", "1", new Object()),
                "cannot set a timer", call -> {
                    call.wakeAfter(SOON);
                    call.end();
                });
        Saga saga = work(declare().call("charge", call -> mistakes.get(call.sagaKey()).run(call)));
        mistakes.keySet().forEach(key -> saga.start(key, null));

        for (String key : mistakes.keySet()) {
            SagaStatus stuck = awaitStuck(saga, key);
            assertThat(stuck.error().orElseThrow()).contains(key);
            assertThat(stuck.tookEffect()).as(key).isTrue();
        }
    }

    @Test
    void waitsAndJoinsLeaveStepsTheirRoom() throws Exception {
        Saga.Action large = attempt -> attempt.setResult("x".repeat(7_000));
        Saga child = work(triumvir.saga("child" + number).call("only", large));
        Saga saga = work(declare()
                .call("split", call -> List.of("a", "b", "c").forEach(key -> call.startChild(child, key, null)))
                .join("all")
                .waitFor("go")
                .call("call", large)
                .local("local", closing(new Pool(wrap(triumvir, stock()))).source, large));
        saga.signalOrStart("1", "go", "x".repeat(10_000), null);

        assertThat(saga.await("1", LONG).state()).isEqualTo(State.DONE);
    }
}
