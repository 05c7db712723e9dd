package dev.triumvir.xa;

import static dev.triumvir.xa.Outcome.COMMITTED;
import static dev.triumvir.xa.Outcome.ROLLED_BACK;
import static java.nio.charset.StandardCharsets.UTF_8;
import static org.assertj.core.api.Assertions.assertThat;
import static org.junit.jupiter.api.Assertions.assertDoesNotThrow;

import dev.triumvir.junit.LocalCluster;
import dev.triumvir.junit.internal.Await;
import dev.triumvir.servers.Kafka;
import java.util.List;
import java.util.Map;
import java.util.concurrent.atomic.AtomicReference;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.junit.jupiter.api.AutoClose;
import org.junit.jupiter.api.BeforeAll;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.api.Test;

/** A branch and a record in one transaction, with the real adapter and broker. */
@Tag("long")
class KafkaTest extends Scenario {
    @AutoClose
    private static Kafka kafka;

    private final String topic = "placed" + number;

    @BeforeAll
    static void startBroker() {
        kafka = Kafka.start();
    }

    @Test
    void aRecordIsPublishedOnceIfItsRowCommits() throws Exception {
        kafka.create(topic);
        LocalCluster cluster = closing(LocalCluster.builder()
                .flags("--vote-timeout", "60s")
                .participant("events", "kafka", "--url", "kafka://" + kafka.address())
                .participant("store", "kv")
                .build()
                .start());
        Triumvir triumvir = start(owner(cluster.replicas()));
        Session orders = connect(triumvir, orders());
        var unmet = Map.of("operations", List.of(Map.of("expect", Map.of("key", "absent", "value", "there"))));

        Told committed = place(triumvir, orders, "ann", () -> {});
        Told withdrawn = place(triumvir, orders, "bob", MANAGER::setRollbackOnly);
        Told refusedElsewhere = place(triumvir, orders, "cy", () -> triumvir.add("store", unmet));
        Told refusedByKafka = place(triumvir, orders, "di", () -> triumvir.publish("events", "nowhere", "di"));
        // Records follow the order of the decisions, so this one comes after any that should not be there.
        Told last = place(triumvir, orders, "eve", () -> {});

        assertThat(List.of(committed, last)).containsOnly(new Told(COMMITTED, null));
        assertThat(List.of(withdrawn, refusedElsewhere, refusedByKafka))
                .allMatch(told -> told.outcome() == ROLLED_BACK);
        assertThat(refusedElsewhere.reason()).hasMessageContaining("store");
        assertThat(refusedByKafka.reason()).hasMessageContaining("nowhere");
        assertThat(orders().items()).containsExactly("ann", "eve");
        assertThat(orders().prepared()).isEmpty();
        var records = kafka.readUntil(topic, "eve");
        assertThat(records).extracting(ConsumerRecord::value).containsExactly("ann", "eve");
        assertThat(records.get(0).headers().lastHeader("kind").value()).isEqualTo("book".getBytes(UTF_8));
    }

    /** Retries after a transient rollback: the adapter votes no while a slow broker has not described the topic. */
    private Told place(Triumvir triumvir, Session orders, String customer, Work more) {
        var told = new AtomicReference<Told>();
        Await.until("a lasting outcome for " + customer, () -> {
            told.set(assertDoesNotThrow(() -> transact(() -> {
                orders.put(customer);
                triumvir.publish("events", topic, customer, Map.of("kind", "book"));
                more.run();
            })));
            TriumvirException reason = told.get().reason();
            if (reason != null && reason.isTransient()) {
                throw reason;
            }
            return true;
        });
        return told.get();
    }
}
