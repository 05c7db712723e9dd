package dev.triumvir.xa.internal.jdbc;

import dev.triumvir.xa.internal.link.Receipt;
import dev.triumvir.xa.internal.support.Log;
import java.sql.Connection;
import java.sql.ResultSet;
import java.sql.SQLException;
import java.sql.SQLWarning;
import java.sql.Statement;
import java.time.Duration;

/** PostgreSQL replicates in order. So a standby that acknowledges a new write has all that was visible before. */
final class PostgresStandby {
    private static final String IS_CONFIGURED =
            "SELECT current_setting('synchronous_standby_names') <> '' AND NOT pg_catalog.pg_is_in_recovery()";
    /** The open transaction's commit waits for the standby, and warns if that wait is cancelled. */
    static final String WAIT_AND_WARN = """
            SET LOCAL client_min_messages = warning;
            SELECT set_config('synchronous_commit', 'on', true)
            WHERE current_setting('synchronous_commit') IN ('off', 'local');
            """;

    private static final String BEGIN = "BEGIN ISOLATION LEVEL READ COMMITTED READ WRITE; " + WAIT_AND_WARN;
    /** It needs no table and no right, leaves nothing, and does not show in logical decoding. */
    private static final String ANY_WRITE = "SELECT pg_catalog.lo_unlink(pg_catalog.lo_create(0))";

    private static final String WARNING = "01000";

    final Absence absence = new Absence();
    private volatile boolean isConfigured;

    /** Whether the server had a synchronous standby at the last {@link #look}. */
    boolean isConfigured() {
        return isConfigured;
    }

    boolean look(Connection connection) throws SQLException {
        boolean found = AutoCommit.run(connection, alone -> {
            try (Statement statement = alone.createStatement();
                    ResultSet row = statement.executeQuery(IS_CONFIGURED)) {
                return row.next() && row.getBoolean(1);
            }
        });
        isConfigured = found;
        absence.note(!found);
        return found;
    }

    /** A warning is only a reason to check, because a trigger can raise one, too. */
    Receipt receipt(Connection connection) throws SQLException {
        connection.clearWarnings();
        return limit -> !hasWarning(connection.getWarnings()) || catchesUp(connection, limit);
    }

    boolean catchesUp(Connection connection, Duration limit) throws SQLException {
        return !look(connection) || AutoCommit.run(connection, alone -> acknowledges(alone, ANY_WRITE, limit));
    }

    /** Commits the statements on a connection in autocommit mode, and returns whether the standby has them. */
    static boolean acknowledges(Connection connection, String write, Duration limit) throws SQLException {
        try (Statement statement = connection.createStatement()) {
            statement.setQueryTimeout((int) Math.max(1, limit.toSeconds()));
            try {
                statement.execute(BEGIN + write);
                statement.execute("COMMIT");
            } catch (SQLException e) {
                Log.quietly(() -> statement.execute("ROLLBACK"));
                throw e;
            }
            return !hasWarning(statement.getWarnings());
        }
    }

    private static boolean hasWarning(SQLWarning first) {
        for (SQLWarning warning = first; warning != null; warning = warning.getNextWarning()) {
            if (WARNING.equals(warning.getSQLState())) {
                return true;
            }
        }
        return false;
    }
}
