package dev.triumvir.spring;

import java.sql.Connection;
import java.sql.ResultSet;
import java.sql.SQLException;
import java.sql.Statement;
import java.util.Optional;

/**
 * Has the server refuse writes on a connection. The text of a statement cannot tell whether it writes, since a query
 * can call a function. {@link Connection#setReadOnly} alone is only a hint.
 */
final class ReadOnlyConnection {
    private ReadOnlyConnection() {}

    /** Returns what restores the connection, or nothing if its server is not known to refuse writes. */
    static Optional<AutoCloseable> make(Connection connection) throws SQLException {
        return switch (connection.getMetaData().getDatabaseProductName()) {
            case "PostgreSQL" -> Optional.of(inPostgres(connection));
            case "MariaDB", "MySQL" -> Optional.of(inMySql(connection));
            default -> Optional.empty();
        };
    }

    /**
     * A transaction keeps the setting from the other clients of a pooler such as PgBouncer. The session's setting
     * remains only if the application commits.
     */
    private static AutoCloseable inPostgres(Connection connection) throws SQLException {
        boolean autoCommit = connection.getAutoCommit();
        boolean readOnly = connection.isReadOnly();
        String before = value(connection, "show default_transaction_read_only", 1);
        connection.setAutoCommit(false);
        connection.rollback();
        connection.setReadOnly(true);
        execute(connection, "set transaction read only; set default_transaction_read_only = on");
        return () -> {
            if (!connection.getAutoCommit()) {
                connection.rollback();
            }
            connection.setAutoCommit(true);
            connection.setReadOnly(readOnly);
            execute(connection, "set default_transaction_read_only = " + before);
            connection.setAutoCommit(autoCommit);
        };
    }

    private static AutoCloseable inMySql(Connection connection) throws SQLException {
        String query = "show session variables where variable_name in ('transaction_read_only', 'tx_read_only')";
        if (value(connection, query, 2).equals("ON")) {
            return () -> {};
        }
        execute(connection, "set session transaction read only");
        return () -> {
            if (!connection.getAutoCommit()) {
                connection.rollback();
            }
            execute(connection, "set session transaction read write");
        };
    }

    private static String value(Connection connection, String query, int column) throws SQLException {
        try (Statement statement = connection.createStatement();
                ResultSet rows = statement.executeQuery(query)) {
            rows.next();
            return rows.getString(column);
        }
    }

    private static void execute(Connection connection, String sql) throws SQLException {
        try (Statement statement = connection.createStatement()) {
            statement.execute(sql);
        }
    }
}
