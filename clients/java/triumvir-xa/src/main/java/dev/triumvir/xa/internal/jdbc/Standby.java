package dev.triumvir.xa.internal.jdbc;

import dev.triumvir.xa.internal.link.Receipt;
import java.sql.Connection;
import java.sql.SQLException;

/** What the connections of one data source know about the synchronous standby of its server. */
public final class Standby {
    final PostgresStandby postgres = new PostgresStandby();
    final SemiSync semiSync = new SemiSync();
    final AbandonedSessions abandoned = new AbandonedSessions();

    /** For the next write on a connection without XA, which may commit by itself. */
    public Receipt receipt(Connection connection) throws SQLException {
        return switch (connection.getMetaData().getDatabaseProductName()) {
            case "PostgreSQL" -> limit -> postgres.absence.isFresh() || postgres.catchesUp(connection, limit);
            case "MariaDB", "MySQL" -> semiSync.freshReceipt(connection);
            default -> Receipt.NONE;
        };
    }
}
