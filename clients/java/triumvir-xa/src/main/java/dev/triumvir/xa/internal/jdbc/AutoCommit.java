package dev.triumvir.xa.internal.jdbc;

import dev.triumvir.xa.internal.support.Log;
import java.sql.Connection;
import java.sql.SQLException;

/** Lets each statement commit by itself, on a connection that has no open transaction. */
final class AutoCommit {
    interface Work<T> {
        T run(Connection connection) throws SQLException;
    }

    private AutoCommit() {}

    static <T> T run(Connection connection, Work<T> work) throws SQLException {
        if (connection.getAutoCommit()) {
            return work.run(connection);
        }
        connection.setAutoCommit(true);
        try {
            return work.run(connection);
        } finally {
            Log.quietly(() -> connection.setAutoCommit(false));
        }
    }
}
