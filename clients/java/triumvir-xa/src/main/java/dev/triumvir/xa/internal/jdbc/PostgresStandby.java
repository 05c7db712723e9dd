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
    private static final String DURABILITY = """
            SELECT current_setting('synchronous_standby_names') <> '' AND NOT pg_catalog.pg_is_in_recovery(),
                current_setting('synchronous_commit') <> 'off', current_setting('fsync') = 'on'
            """;
    /** The open transaction's commit waits for the disk and the standby, and warns if that wait is cancelled. */
    static final String WAIT_AND_WARN = """
            SET LOCAL client_min_messages = warning;
            SELECT set_config('synchronous_commit', 'on', true)
            WHERE current_setting('synchronous_commit') IN ('off', 'local');
            """;

    private static final String BEGIN = "BEGIN ISOLATION LEVEL READ COMMITTED READ WRITE; " + WAIT_AND_WARN;
    /** It needs no table and no right, leaves nothing, and does not show in logical decoding. */
    private static final String ANY_WRITE = "SELECT pg_catalog.lo_unlink(pg_catalog.lo_create(0))";

    private static final String WARNING = "01000";

    /** The settings that decide whether the commits of a session survive a crash or a failover. */
    record Durability(boolean hasStandby, boolean waitsForDisk, boolean hasFsync) {}

    final Absence absence = new Absence();
    private volatile Durability latest = new Durability(false, true, true);

    /** What the last {@link #look} has found, on any connection. */
    Durability latest() {
        return latest;
    }

    Durability look(Connection connection) throws SQLException {
        Durability found = AutoCommit.run(connection, alone -> {
            try (Statement statement = alone.createStatement();
                    ResultSet row = statement.executeQuery(DURABILITY)) {
                row.next();
                return new Durability(row.getBoolean(1), row.getBoolean(2), row.getBoolean(3));
            }
        });
        latest = found;
        absence.note(!found.hasStandby());
        return found;
    }

    /** A warning is only a reason to check, because a trigger can raise one, too. */
    Receipt receipt(Connection connection) throws SQLException {
        connection.clearWarnings();
        return limit -> !hasWarning(connection.getWarnings()) || catchesUp(connection, limit);
    }

    boolean catchesUp(Connection connection, Duration limit) throws SQLException {
        return !look(connection).hasStandby()
                || AutoCommit.run(connection, alone -> acknowledges(alone, ANY_WRITE, limit));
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
