package dev.triumvir.xa.internal.jdbc;

import java.sql.Connection;
import java.sql.SQLException;
import java.sql.SQLTransientConnectionException;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;

/**
 * The sessions in MariaDB or MySQL whose connections one data source has given up. The server keeps those that wait for
 * its replica, and a pool that replaced them all would use up the server's connections.
 */
final class AbandonedSessions {
    private static final int WAITING_MAX = 16;
    /** Each user sees their own sessions. */
    private static final String WAITING = "select id, 1 from information_schema.processlist where info like 'XA %'";

    private final Set<String> numbers = ConcurrentHashMap.newKeySet();

    void add(long number) {
        numbers.add(Long.toString(number));
    }

    /** Throws if too many still wait. It asks on the new connection, so a new primary is admitted at once. */
    void admit(Connection connection) throws SQLException {
        Set<String> known = Set.copyOf(numbers);
        if (known.size() < WAITING_MAX) {
            return;
        }
        Set<String> waiting = ServerSettings.read(connection, WAITING).keySet();
        known.stream().filter(number -> !waiting.contains(number)).forEach(numbers::remove);
        long count = known.stream().filter(waiting::contains).count();
        if (count >= WAITING_MAX) {
            throw new SQLTransientConnectionException(
                    "no connection is added while " + count + " closed ones still wait at the server: check its"
                            + " semi-synchronous replica",
                    "08004");
        }
    }
}
