package dev.triumvir.xa.internal.jdbc;

import dev.triumvir.xa.internal.link.Receipt;
import java.sql.Connection;
import java.sql.SQLException;
import java.time.Duration;

/** What the connections of one data source know about the synchronous standby of its server. */
public final class Standby {
    /** Nobody cancels a statement so soon. */
    private static final Duration PROMPT = Duration.ofMillis(100);

    final PostgresStandby postgres = new PostgresStandby();
    final SemiSync semiSync = new SemiSync();

    /** For the next commit or prepare on this connection. */
    public Receipt receipt(Connection connection) throws SQLException {
        return switch (connection.getMetaData().getDatabaseProductName()) {
            case "PostgreSQL" -> postgres.receipt(connection);
            case "MariaDB", "MySQL" -> semiSync.receipt(connection);
            default -> Receipt.NONE;
        };
    }

    /** Believes a statement that returns promptly. */
    static Receipt ifSlow(Receipt check) {
        long start = System.nanoTime();
        return limit -> System.nanoTime() - start < PROMPT.toNanos() || check.isDurable(limit);
    }
}
