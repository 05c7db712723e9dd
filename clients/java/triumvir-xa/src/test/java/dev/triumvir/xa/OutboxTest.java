package dev.triumvir.xa;

import static java.nio.charset.StandardCharsets.UTF_8;
import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatIllegalArgumentException;
import static org.assertj.core.api.Assertions.assertThatThrownBy;

import dev.triumvir.junit.LocalCluster;
import dev.triumvir.junit.internal.Await;
import dev.triumvir.servers.Database;
import dev.triumvir.servers.Nats;
import dev.triumvir.xa.SagaStatus.State;
import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.sql.Connection;
import java.sql.SQLException;
import java.sql.Statement;
import java.time.Instant;
import java.util.ArrayList;
import java.util.Base64;
import java.util.Collections;
import java.util.List;
import java.util.Map;
import java.util.regex.Matcher;
import java.util.regex.Pattern;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;

/** Rows of the outbox. Each test has a database of its own. */
class OutboxTest extends SagaScenario {
    private static final String TEXT = "' \\ \" \0 ? ä 😀";
    private static final Map<String, ?> MESSAGE = Map.of("to", "orders", "data", 1);
    private static final Pattern DATA = Pattern.compile("\"data\":\"([^\"]*)\"");

    private final String database = "outbox" + number;
    private final List<Outbox.Row> rows = new ArrayList<>();
    private Database server;

    @ParameterizedTest
    @ValueSource(strings = {"postgres", "mysql"})
    void rowsCommitAndRollBackWithTheirConnection(String kind) throws Exception {
        create(kind);
        try (Connection connection = server.connect(database)) {
            Outbox outbox = Outbox.on(connection);
            outbox.publish("events", "alone", new byte[] {-1});
            assertThat(parts()).hasSize(1);
            connection.setAutoCommit(false);
            outbox.start("order", "rolled back", null);
            connection.rollback();
            outbox.publish("events", "orders", TEXT, Map.of("kind", "book"));
            assertThat(parts()).hasSize(1);
            connection.commit();
            server.execute(database, "alter table triumvir_outbox rename to kept");
            assertThatThrownBy(() -> outbox.start("order", "1", null))
                    .isInstanceOf(OutboxException.class)
                    .hasCauseInstanceOf(SQLException.class);
            connection.rollback();
            server.execute(database, "alter table kept rename to triumvir_outbox");
        }
        assertThat(parts())
                .containsExactly(
                        publishing(Map.of("to", "alone", "base64", "/w==")),
                        publishing(Map.of("to", "orders", "data", TEXT, "headers", Map.of("kind", "book"))));
    }

    @ParameterizedTest
    @ValueSource(strings = {"postgres", "mysql"})
    void aRowKeepsItsTimeInAnyTimeZone(String kind) throws Exception {
        create(kind);
        boolean isPostgres = kind.equals("postgres");
        String type = isPostgres ? "timestamptz" : "timestamp(6) null";
        server.execute(database, "alter table triumvir_outbox add column not_before " + type);
        if (!isPostgres) {
            server.execute("mysql", Files.readString(Path.of("../../autumn.sql")).strip().split(";"));
        }
        try (Connection connection = server.connect(database);
                Statement statement = connection.createStatement()) {
            statement.execute(isPostgres ? "set time zone 'Asia/Tokyo'" : "set time_zone = 'Autumn'");
            Outbox outbox = Outbox.on(connection);
            Outbox later = outbox.notBefore(Instant.ofEpochSecond(2_000_000_000, 1)).traced(() -> null);
            later.publish("events", "orders", 1);
            later.start("order", "1", null);
            later.signal("order", "1", "paid", 1);
            outbox.notBefore(Instant.MIN).start("order", "2", null);
            outbox.start("order", "3", null);
            outbox.notBefore(Instant.ofEpochSecond(1_900_000_600)).start("order", "repeated", null);
            if (!isPostgres) {
                assertThatIllegalArgumentException()
                        .isThrownBy(() -> outbox.notBefore(Instant.ofEpochSecond(1L << 31)).start("order", "4", null))
                        .withMessageContaining("2038");
            }
        }
        String seconds = isPostgres ? "extract(epoch from not_before)" : "unix_timestamp(not_before)";
        String query = "select cast(coalesce(" + seconds + ", 0) as decimal(20, 6)) from triumvir_outbox order by id";
        String exact = "2000000000.000001";
        // MariaDB 11.8 is exact. Older versions and MySQL are an hour late.
        boolean isExact = isPostgres || server.query(database, "select 0 /*M!110800 + 1 */").contains("1");
        String repeated = isExact ? "1900000600.000000" : "1900004200.000000";
        assertThat(server.query(database, query)).containsExactly(exact, exact, exact, "1.000000", "0.000000", repeated);
    }

    @Test
    void aWriterThatKnowsNoTimeDoesNotDropIt() {
        assertThatThrownBy(() -> Outbox.to(rows::add).notBefore(Instant.EPOCH).start("order", "1", null))
                .isInstanceOf(UnsupportedOperationException.class);
        assertThat(rows).isEmpty();
    }

    @ParameterizedTest
    @ValueSource(strings = {"postgres", "mysql"})
    void onlyTheAttemptThatCommitsHasRows(String kind) throws Exception {
        create(kind);
        Pool pool = closing(new Pool(wrap(triumvir, new Store(database, server, database))));
        Saga.Action send = attempt -> {
            try (Connection connection = pool.source.getConnection()) {
                Outbox.on(connection).publish("events", "orders", attempt.failures());
            }
            if (attempt.failures() == 0) {
                throw new IOException("not yet");
            }
        };
        Saga saga = work(declare().local("a", pool.source, send).timeout(LONG).step("b", send).timeout(LONG));

        assertThat(run(saga, "1").state()).isEqualTo(State.DONE);
        assertThat(parts()).containsExactly(publishing(MESSAGE), publishing(MESSAGE));
    }

    @ParameterizedTest
    @ValueSource(strings = {"postgres", "mariadb"})
    void theRelayDeliversEachCommittedRowOnce(String kind) throws Exception {
        Nats nats = closing(Nats.start());
        nats.api("STREAM.CREATE.orders", "{\"name\": \"orders\", \"subjects\": [\"orders\"]}");
        LocalCluster cluster = relay(kind, nats);
        String key = "'ä/😀";
        try (Connection connection = server.connect(database)) {
            Outbox outbox = Outbox.on(connection);
            connection.setAutoCommit(false);
            outbox.publish("events", "orders", "rolled back");
            outbox.start("order", "rolled back", null);
            connection.rollback();
            outbox.publish("events", "orders", TEXT);
            outbox.start("order", key, TEXT);
            outbox.signal("order", key, "paid", 20);
            outbox.signal("cart", "7", Signal.of("add", 1).withId("event").orStart("new"));
            connection.commit();
        }
        Await.until("the relay", () -> parts().isEmpty());

        Triumvir worker = start(owner(cluster.replicas()).tls(cluster.tls()));
        Pool pool = closing(new Pool(wrap(worker, new Store(database, server, database))));
        Saga.Action ship = attempt -> {
            try (Connection connection = pool.source.getConnection()) {
                Outbox.on(connection).publish("events", "orders", attempt.failures() == 0 ? "failed" : "shipped");
            }
            if (attempt.failures() == 0) {
                throw new IOException("not yet");
            }
        };
        SagaBuilder order = worker.saga("order").lease(LONG).waitFor("paid");
        Saga saga = work(order.local("ship", pool.source, ship).timeout(LONG));
        SagaStatus end = saga.await(key, LONG);
        assertThat(end.state()).isEqualTo(State.DONE);
        assertThat(end.input()).isEqualTo(TEXT);
        assertThat(end.results()).containsEntry("paid", 20);
        assertThat(end.failed()).anyMatch(one -> one.error().contains("not yet"));
        assertThat(saga.find("rolled back")).isEmpty();
        SagaStatus cart = work(worker.saga("cart").waitFor("change").signals("add")).await("7", LONG);
        assertThat(cart.input()).isEqualTo("new");
        assertThat(cart.results()).containsEntry("change", Map.of("signal", "add", "value", 1));

        try (Connection connection = server.connect(database)) {
            Outbox.on(connection).publish("events", "orders", "last");
        }
        Await.until("the last message", () -> messages(nats).contains("last"));
        assertThat(messages(nats)).containsExactly(TEXT, "shipped", "last");
    }

    @Test
    void whatCouldNeverBeDeliveredIsRefusedAtOnce() {
        Outbox outbox = Outbox.to(rows::add);
        List<Map.Entry<String, Map<String, ?>>> messages = List.of(
                Map.entry("'to'", Map.of("data", 1)),
                Map.entry("no other fields", Map.of("to", "a", "data", 1, "header", 1)),
                Map.entry("one of", Map.of("to", "a")),
                Map.entry("needs a 'key'", Map.of("to", "a", "tombstone", true)),
                Map.entry("not valid", Map.of("to", "a", "base64", "/w")),
                Map.entry("whole number", Map.of("to", "a", "data", 1, "partition", -1)),
                Map.entry("are text", Map.of("to", "a", "data", 1, "key", 42)),
                Map.entry("are text", Map.of("to", "a", "data", 1, "headers", Map.of("a", Map.of("hex", "f")))),
                Map.entry("cannot hold", Map.of("to", "a", "data", Double.NaN)),
                Map.entry("surrogate", Map.of("to", "a", "data", Map.of("\ud83d", 1))),
                Map.entry("may have 2097152", Map.of("to", "a", "data", "x".repeat(2 << 20))));
        messages.forEach(one -> refused(one.getKey(), () -> outbox.publish("events", List.of(one.getValue()))));
        refused("name of a participant", () -> outbox.publish("saga.order", "a", 1));
        refused("1 to 1000", () -> outbox.publish("events", List.of()));
        refused("1 to 1000", () -> outbox.publish("events", Collections.nCopies(1001, MESSAGE)));
        refused("name of a saga", () -> outbox.start("a/b", "1", null));
        refused("key of a saga", () -> outbox.start("order", "..", null));
        refused("may have 16384", () -> outbox.start("order", "1", "x".repeat(20_000)));
        refused("name of a wait", () -> outbox.signal("order", "1", "a b", null));
        assertThat(rows).isEmpty();

        var tombstone = Map.of("to", "a", "tombstone", true, "key", Map.of("hex", "2a"), "partition", 3);
        outbox.publish("events", List.of(tombstone));
        assertThat(rows.get(0).fields()).isEqualTo(publishing(tombstone));
    }

    @Test
    void messagesCarryAValidTraceContextUnlessTheyHaveOne() {
        String parent = "00-" + "a".repeat(32) + "-" + "b".repeat(16) + "-01";
        Outbox outbox = Outbox.to(rows::add);
        outbox.traced(() -> parent).publish("events", "orders", 1);
        outbox.traced(() -> parent).publish("events", "orders", 1, Map.of("traceparent", "own"));
        outbox.traced(() -> "wrong").publish("events", "orders", 1);

        assertThat(rows.get(0).part()).contains("{\"traceparent\":\"" + parent + "\"}");
        assertThat(rows.get(1).part()).contains("{\"traceparent\":\"own\"}");
        assertThat(rows.get(2).fields()).isEqualTo(publishing(MESSAGE));
    }

    private void create(String kind) throws SQLException {
        server = Shared.create(kind.equals("postgres") ? Shared.postgres() : Shared.mariaDb(), database);
        server.execute(database, "create table triumvir_outbox (id serial, at text, part text)");
    }

    private LocalCluster relay(String kind, Nats nats) throws SQLException {
        server = Shared.create(kind.equals("postgres") ? Shared.postgres() : Shared.mariaDb(), database);
        server.execute(database, Shared.cluster().run("outbox", "table", kind));
        String scheme = kind.equals("postgres") ? "postgres://" : "mysql://";
        String url = server.url(database).replaceFirst("jdbc:\\w+://", scheme + server.user() + "@");
        return closing(LocalCluster.builder()
                .tls()
                .participant("events", "nats", "--url", "nats://" + nats.address())
                .participant("orders", kind, "--url", url)
                .outbox("orders", "events", "saga.order", "saga.cart")
                .build()
                .start());
    }

    private static List<String> messages(Nats nats) throws IOException {
        List<String> all = new ArrayList<>();
        while (true) {
            Matcher data = DATA.matcher(nats.api("STREAM.MSG.GET.orders", "{\"seq\": " + (all.size() + 1) + "}"));
            if (!data.find()) {
                return all;
            }
            all.add(new String(Base64.getDecoder().decode(data.group(1)), UTF_8));
        }
    }

    private List<Object> parts() throws SQLException {
        return server.query(database, "select part from triumvir_outbox order by id").stream()
                .<Object>map(part -> new Outbox.Row("", part).fields())
                .toList();
    }

    private static Object publishing(Map<String, ?> message) {
        return Map.of("publish", List.of(message));
    }

    private static void refused(String why, Runnable call) {
        assertThatIllegalArgumentException().isThrownBy(call::run).withMessageContaining(why);
    }
}
