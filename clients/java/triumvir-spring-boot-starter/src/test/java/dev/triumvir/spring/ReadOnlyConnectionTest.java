package dev.triumvir.spring;

import static org.assertj.core.api.Assertions.assertThat;

import dev.triumvir.spring.internal.guard.ReadOnlyConnection;
import java.sql.Connection;
import java.sql.ResultSet;
import java.sql.SQLException;
import java.sql.Statement;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.CsvSource;

/** A guarded connection must still notice when an administrator makes its server read-only. */
class ReadOnlyConnectionTest {
    private static final String SOURCE =
            "select setting || ' ' || source from pg_settings where name = 'default_transaction_read_only'";

    @ParameterizedTest
    @CsvSource({"true, default, off default", "false, default, off default", "true, on, on session"})
    void aSessionKeepsTheSourceOfItsSetting(boolean autoCommit, String own, String expected) throws SQLException {
        try (Connection connection = Servers.orders().connect("orders");
                Statement statement = connection.createStatement()) {
            statement.execute("set default_transaction_read_only = " + own);
            connection.setAutoCommit(autoCommit);
            ReadOnlyConnection.make(connection).restore().run();
            try (ResultSet row = statement.executeQuery(SOURCE)) {
                row.next();
                assertThat(row.getString(1)).isEqualTo(expected);
            }
        }
    }
}
