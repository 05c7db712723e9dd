package dev.triumvir.xa;

import static dev.triumvir.xa.Outcome.COMMITTED;
import static org.assertj.core.api.Assertions.assertThat;

import dev.triumvir.servers.Database;
import dev.triumvir.servers.MariaDb;
import java.sql.PreparedStatement;
import java.sql.ResultSet;
import java.sql.SQLException;
import java.sql.Statement;
import java.util.List;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;

/** A branch in MariaDB only draws a number, which another database stores. The server crashes after the commit. */
@Tag("long")
class SequencesTest extends Scenario {
    @ParameterizedTest
    @ValueSource(strings = {"--skip-log-bin", "--log-bin=log"})
    void aStoredNumberIsNotDrawnAgain(String binaryLog) throws Exception {
        Database server = closing(MariaDb.startOnDisk(binaryLog, "--server-id=1", "--sync-binlog=1"));
        Shared.create(server, "stock").execute("stock", "create sequence numbers nocache");
        var store = new Store("numbers" + number, server, "stock");
        Triumvir triumvir = start(owner());
        var source = wrap(triumvir, store);
        Session invoices = connect(triumvir, orders());

        for (boolean isPrepared : List.of(false, true, false, true)) {
            Session session = connect(store, source);
            try (Statement plain = session.sql().createStatement();
                    PreparedStatement prepared = session.sql().prepareStatement("SELECT NEXT VALUE FOR numbers")) {
                Told told = transact(() -> {
                    session.enlist();
                    var rows = isPrepared ? prepared.executeQuery() : plain.executeQuery("select nextval(numbers)");
                    invoices.put(first(rows));
                });
                assertThat(told.outcome()).isEqualTo(COMMITTED);
            }
            server.restart();
        }

        assertThat(orders().items()).containsExactly("1", "2", "3", "4");
    }

    private static String first(ResultSet rows) throws SQLException {
        try (rows) {
            assertThat(rows.next()).isTrue();
            return rows.getString(1);
        }
    }
}
