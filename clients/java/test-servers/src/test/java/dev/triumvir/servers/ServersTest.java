package dev.triumvir.servers;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;

import jakarta.jms.JMSException;
import java.nio.file.Files;
import java.sql.SQLException;
import java.util.List;
import java.util.function.Supplier;
import java.util.stream.Stream;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.MethodSource;

/** Each server keeps its data when it is killed, and leaves no files. */
@Tag("long")
class ServersTest {
    static Stream<Supplier<Database>> databases() {
        return Stream.of(Postgres::start, MariaDb::start, H2::start, Derby::start, MySql::start);
    }

    static Stream<Supplier<Broker>> brokers() {
        return Stream.of(Classic::start, Artemis::start);
    }

    @ParameterizedTest
    @MethodSource("databases")
    void aDatabaseSurvivesAKill(Supplier<Database> start) throws Exception {
        Database server = start.get();
        try (server) {
            server.create("shop");
            server.execute("shop", "create table t (n int)", "insert into t values (7)");
            server.pause();
            server.kill();
            assertThrows(SQLException.class, () -> server.execute("shop"));
            server.restart();
            assertEquals(List.of("7"), server.query("shop", "select n from t"));
            assertEquals(List.of(), server.prepared("shop"));
        }
        assertFalse(Files.exists(server.directory()));
    }

    @ParameterizedTest
    @MethodSource("brokers")
    void aBrokerSurvivesAKill(Supplier<Broker> start) throws Exception {
        Broker server = start.get();
        try (server) {
            server.send("in", "a", "b");
            server.kill();
            assertThrows(JMSException.class, () -> server.send("in", "c"));
            server.restart();
            assertEquals(List.of("a", "b"), server.drain("in"));
            assertEquals(List.of(), server.drain(server.deadLetterQueue()));
            assertEquals(List.of(), server.prepared());
        }
        assertFalse(Files.exists(server.directory()));
    }
}
