package dev.triumvir.xa;

import static dev.triumvir.xa.Outcome.COMMITTED;
import static dev.triumvir.xa.Outcome.ROLLED_BACK;
import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatIllegalArgumentException;
import static org.assertj.core.api.Assertions.assertThatIllegalStateException;

import dev.triumvir.junit.LocalCluster;
import dev.triumvir.junit.internal.Await;
import java.math.BigDecimal;
import java.time.Duration;
import java.time.LocalDate;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.List;
import java.util.Map;
import java.util.UUID;
import java.util.concurrent.atomic.AtomicReference;
import org.junit.jupiter.api.Test;

/** Parts for adapters, ids, and the cases of docs/use/contract.md that concern them. */
class PartsTest extends Scenario {
    private final String key = "key" + number;

    private static Map<String, ?> operation(String name, String key, String value) {
        return Map.of("operations", List.of(Map.of(name, Map.of("key", key, "value", value))));
    }

    @Test
    void aPartAndABranchCommitTogether() throws Exception {
        Triumvir triumvir = start(owner());
        Session orders = connect(triumvir, orders());

        Told told = transact(() -> {
            triumvir.add("store", operation("put", key, "first"));
            orders.put("a");
            triumvir.add("store", operation("put", key + "b", "second"));
        });

        assertThat(told.outcome()).isEqualTo(COMMITTED);
        assertThat(orders().items()).containsExactly("a");
        Await.until(
                "the values",
                () -> Shared.cluster().run("kv", "get", "--at", "store", key).contains("first")
                        && Shared.cluster()
                                .run("kv", "get", "--at", "store", key + "b")
                                .contains("second"));
    }

    @Test
    void aNoVoteRollsBackTheBranches() throws Exception {
        Triumvir triumvir = start(owner());
        Session orders = connect(triumvir, orders());

        Told told = transact(() -> {
            orders.put("a");
            triumvir.add("store", operation("expect", key, "what is not there"));
        });

        assertThat(told.outcome()).isEqualTo(ROLLED_BACK);
        assertThat(told.reason()).hasMessageContaining("store");
        assertThat(told.reason().isTransient()).isFalse();
        assertThat(orders().items()).isEmpty();
        assertThat(orders().prepared()).isEmpty();
    }

    @Test
    void case17NobodyWaitsForAParticipantThatIsDown() throws Exception {
        LocalCluster cluster = closing(LocalCluster.builder()
                .flags("--away-after", "1s")
                .participant("store", "kv")
                .build()
                .start());
        cluster.participant("store").kill();
        Await.until("the refusal", () -> Gateway.send(
                        cluster.replicas(), "/v1/transactions", "{\"participants\": [\"store\"]}")
                .body()
                .contains("TV0057"));
        Gateway gateway = closing(new Gateway(cluster.replicas()));
        Triumvir triumvir = start(owner(gateway.address()));
        Session orders = connect(triumvir, orders());
        Work work = () -> {
            orders.put("a");
            triumvir.add("store", operation("put", key, "a"));
        };

        Told plain = transact(work);
        assertThat(gateway.requests("commit")).hasSize(1);
        assertThat(gateway.requests("abort")).isEmpty();
        gateway.loseFirstCommitAnswer(gateway::forward);
        Told inDoubt = transact(work);

        assertThat(gateway.requests("abort"))
                .as("an earlier attempt may still arrive")
                .hasSize(1);
        assertThat(List.of(plain, inDoubt))
                .allMatch(told -> told.outcome() == ROLLED_BACK && told.reason().isTransient());
        assertThat(orders().prepared()).isEmpty();
    }

    @Test
    void case19ValuesArriveExactly() throws Exception {
        Gateway gateway = gateway();
        gateway.on("commit", request -> Gateway.FORBIDDEN);
        String traceparent = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01";
        Triumvir triumvir = start(owner(gateway.address()).traceparent(() -> traceparent));
        List<Object> values = new ArrayList<>(Arrays.asList(
                new BigDecimal("1234567890123456789.10"),
                new UUID(1, 2),
                LocalDate.of(2026, 1, 2),
                COMMITTED,
                null,
                "\"é\n"));

        transact(() -> {
            triumvir.publish("events", "one", new byte[] {0, -1}, Map.of("kind", "book"));
            triumvir.publish("events", "two", Map.of("n", Long.MAX_VALUE));
            triumvir.call("payments", values);
            values.clear();
            assertThatIllegalStateException()
                    .isThrownBy(() -> triumvir.call("payments", 2))
                    .withMessageContaining("already");
        });

        Gateway.Request request = gateway.requests("commit").get(0);
        assertThat(request.traceparent()).isEqualTo(traceparent);
        assertThat(request.body()).isEqualTo("""
            {"parts":[{"at":"events","publish":[{"to":"one","base64":"AP8=","headers":{"kind":"book"}},\
            {"to":"two","data":{"n":9223372036854775807}}]},{"at":"payments","request":[1234567890123456789.10,\
            "00000000-0000-0001-0000-000000000002","2026-01-02","COMMITTED",null,"\\"é\\n"]}]}\
            """);
    }

    @Test
    void cases11And13And19MistakesAreRefusedAtOnce() {
        Triumvir triumvir = start(owner());
        List<Object> cycle = new ArrayList<>();
        cycle.add(List.of(cycle));

        for (Object value : List.of(new Object(), Double.NaN, new byte[1], Map.of(1, 2), cycle)) {
            assertThatIllegalArgumentException().isThrownBy(() -> triumvir.call("payments", value));
        }
        assertThatIllegalArgumentException()
                .isThrownBy(() -> triumvir.call("../x", 1))
                .withMessageContaining("participant");
        assertThatIllegalArgumentException().isThrownBy(() -> triumvir.add("store", Map.of("at", "other")));
        assertThatIllegalArgumentException()
                .isThrownBy(() -> triumvir.abort("x/../y"))
                .withMessageContaining("UUID");
        assertThatIllegalStateException()
                .isThrownBy(() -> triumvir.call("payments", 1))
                .withMessageContaining("transaction");
    }

    @Test
    void theClusterKnowsTheOutcomeOfAnIdThatWasAskedFor() throws Exception {
        Triumvir triumvir = start(owner());
        Session orders = connect(triumvir, orders());
        var id = new AtomicReference<String>();

        transact(() -> {
            orders.put("a");
            id.set(triumvir.transactionId());
        });
        Told aborted = transact(() -> {
            orders.put("b");
            assertThat(triumvir.abort(triumvir.transactionId())).isEqualTo(ROLLED_BACK);
        });

        assertThat(triumvir.abort(id.get())).isEqualTo(COMMITTED);
        assertThat(aborted.outcome()).isEqualTo(ROLLED_BACK);
        assertThat(orders().items()).containsExactly("a");
    }

    @Test
    void hooksThatFailChangeNothing() throws Exception {
        Gateway gateway = gateway();
        List<String> heard = new ArrayList<>();
        Listener listener = new Listener() {
            @Override
            public void completed(Outcome outcome, boolean twoPhase, Duration duration) {
                heard.add(outcome + " " + twoPhase);
                throw new IllegalStateException("a careless listener");
            }
        };
        Triumvir triumvir = start(owner(gateway.address()).listener(listener).traceparent(() -> "x\r\nother: header"));
        Session orders = connect(triumvir, orders());

        assertThat(put("a", orders).outcome()).isEqualTo(COMMITTED);
        assertThat(put("b", orders, connect(triumvir, stock())).outcome()).isEqualTo(COMMITTED);
        transact(() -> {
            orders.put("c");
            MANAGER.setRollbackOnly();
        });

        assertThat(heard).containsExactly("COMMITTED false", "COMMITTED true", "ROLLED_BACK false");
        assertThat(gateway.requests("commit").get(0).traceparent()).isNull();
    }
}
