package dev.triumvir.spring.internal.guard;

import java.sql.Connection;
import java.sql.ResultSet;
import java.sql.SQLException;
import java.sql.Savepoint;
import java.sql.Statement;
import java.util.ArrayList;
import java.util.List;

/**
 * A connection while it must not write. Where it can, the server refuses writes, since a query can call a function that
 * writes. {@link Connection#setReadOnly} alone is only a hint. Work of the application that is not yet committed stays.
 *
 * @param isEnforced whether the server refuses writes. If not, the restoring rolls them back.
 * @param endsLocalTransaction whether the restoring ends a local transaction that the application goes on with
 */
public record ReadOnlyConnection(boolean isEnforced, boolean endsLocalTransaction, Restore restore) {
    private static final String IN_A_TRANSACTION = "25001";
    private static final String POSTGRES_ON = """
            show default_transaction_read_only; reset default_transaction_read_only; show default_transaction_read_only;
            set transaction read only; set default_transaction_read_only = on""";
    private static final String POSTGRES_BACK = "set default_transaction_read_only = ";

    public interface Restore {
        void run() throws SQLException;
    }

    public static ReadOnlyConnection make(Connection connection) throws SQLException {
        return switch (connection.getMetaData().getDatabaseProductName()) {
            case "PostgreSQL" -> connection.getAutoCommit() ? inPostgres(connection) : inPostgresSavepoint(connection);
            case "MariaDB", "MySQL" -> inMySql(connection);
            default -> undoing(connection);
        };
    }

    /**
     * A transaction keeps the setting from the other clients of a pooler such as PgBouncer. The session's setting
     * serves if the application's SQL commits.
     */
    private static ReadOnlyConnection inPostgres(Connection connection) throws SQLException {
        boolean readOnly = connection.isReadOnly();
        connection.setReadOnly(true);
        connection.setAutoCommit(false);
        Restore settings = () -> {
            connection.setAutoCommit(true);
            connection.setReadOnly(readOnly);
        };
        String before;
        try {
            before = switchOn(connection, POSTGRES_ON);
        } catch (SQLException e) {
            settings.run();
            throw e;
        }
        return new ReadOnlyConnection(true, false, () -> {
            endInPostgres(connection, before);
            settings.run();
        });
    }

    /** The end of a savepoint makes its transaction writable again. */
    private static ReadOnlyConnection inPostgresSavepoint(Connection connection) throws SQLException {
        String before = switchOn(connection, "savepoint triumvir; " + POSTGRES_ON);
        return new ReadOnlyConnection(true, false, () -> {
            // The second follows a failed query. Both fail if the application's SQL has ended the transaction.
            if (!succeeds(connection, POSTGRES_BACK + before + "; release triumvir")
                    && !succeeds(connection, "rollback to triumvir; release triumvir")) {
                endInPostgres(connection, before);
            }
        });
    }

    /** Returns the value to go back to. A session without one of its own must go on following the server's. */
    private static String switchOn(Connection connection, String sql) throws SQLException {
        List<String> shown = values(connection, sql, 1);
        return shown.get(0).equals(shown.get(1)) ? "default" : shown.get(0);
    }

    private static void endInPostgres(Connection connection, String before) throws SQLException {
        String end = POSTGRES_BACK + before + "; commit";
        if (!succeeds(connection, end)) {
            connection.rollback();
            execute(connection, end);
        }
    }

    private static ReadOnlyConnection inMySql(Connection connection) throws SQLException {
        String query = "show session variables where variable_name in ('transaction_read_only', 'tx_read_only')";
        if (values(connection, query, 2).contains("ON")) {
            return new ReadOnlyConnection(true, false, () -> {});
        }
        boolean autoCommit = connection.getAutoCommit();
        if (!autoCommit && hasBegunInMySql(connection)) {
            return undoing(connection);
        }
        execute(connection, "set session transaction read only");
        return new ReadOnlyConnection(true, !autoCommit, () -> {
            if (!autoCommit) {
                connection.rollback();
            }
            execute(connection, "set session transaction read write");
        });
    }

    /** A transaction that has begun cannot become read-only. */
    private static boolean hasBegunInMySql(Connection connection) throws SQLException {
        try {
            execute(connection, "set transaction read only");
            return false;
        } catch (SQLException e) {
            if (IN_A_TRANSACTION.equals(e.getSQLState())) {
                return true;
            }
            throw e;
        }
    }

    private static ReadOnlyConnection undoing(Connection connection) throws SQLException {
        if (connection.getAutoCommit() && connection.getMetaData().supportsTransactions()) {
            connection.setAutoCommit(false);
            return new ReadOnlyConnection(false, false, () -> {
                connection.rollback();
                connection.setAutoCommit(true);
            });
        }
        if (!connection.getAutoCommit() && connection.getMetaData().supportsSavepoints()) {
            Savepoint start = connection.setSavepoint();
            return new ReadOnlyConnection(false, false, () -> connection.rollback(start));
        }
        return new ReadOnlyConnection(false, false, () -> {});
    }

    /** From the first row of each statement that has rows. */
    private static List<String> values(Connection connection, String sql, int column) throws SQLException {
        List<String> found = new ArrayList<>();
        try (Statement statement = connection.createStatement()) {
            boolean hasRows = statement.execute(sql);
            while (hasRows || statement.getUpdateCount() != -1) {
                if (hasRows) {
                    ResultSet rows = statement.getResultSet();
                    rows.next();
                    found.add(rows.getString(column));
                }
                hasRows = statement.getMoreResults();
            }
        }
        return found;
    }

    private static boolean succeeds(Connection connection, String sql) {
        try {
            execute(connection, sql);
            return true;
        } catch (SQLException e) {
            return false;
        }
    }

    private static void execute(Connection connection, String sql) throws SQLException {
        try (Statement statement = connection.createStatement()) {
            statement.execute(sql);
        }
    }
}
