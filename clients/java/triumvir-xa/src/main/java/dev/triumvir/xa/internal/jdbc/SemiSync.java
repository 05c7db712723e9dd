package dev.triumvir.xa.internal.jdbc;

import dev.triumvir.xa.internal.link.Receipt;
import dev.triumvir.xa.internal.support.Worker;
import java.sql.Connection;
import java.sql.SQLException;
import java.time.Duration;
import java.util.HashMap;
import java.util.Locale;
import java.util.Map;

/**
 * Tells from the counters of MariaDB or MySQL what its semi-synchronous replica has. No write could prove that, because
 * the application's user need not have a table for it.
 */
final class SemiSync {
    private static final String VARIABLES = "show global variables where variable_name like 'rpl_semi_sync%'"
            + " or variable_name = 'server_id'";
    private static final String STATUS = "show global status where variable_name like 'Rpl_semi_sync%'"
            + " or variable_name = 'Threads_running'";
    private static final long POLL_MILLIS = 100;

    /** The variables and counters at one moment, without the prefix in which the two servers differ. */
    private record Reading(Map<String, String> values) {
        static Reading of(Connection connection) throws SQLException {
            var reading = new Reading(new HashMap<>());
            reading.add(connection, VARIABLES);
            if (reading.is("enabled", "ON")) {
                reading.add(connection, STATUS);
            }
            return reading;
        }

        private void add(Connection connection, String query) throws SQLException {
            ServerSettings.read(connection, query).forEach((name, value) ->
                    values.put(name.toLowerCase(Locale.ROOT).replaceFirst("rpl_semi_sync_(master|source)_", ""), value));
        }

        boolean is(String name, String value) {
            return value.equals(values.get(name));
        }

        long number(String name) {
            return Long.parseLong(values.getOrDefault(name, "0"));
        }

        /** Whether no wait has ended without an acknowledgement since then. A restart resets the counters. */
        boolean continues(Reading earlier) {
            return number("server_id") == earlier.number("server_id")
                    && number("no_tx") == earlier.number("no_tx")
                    && number("yes_tx") >= earlier.number("yes_tx");
        }

        /** More commits were acknowledged than were under way then. So one is later than all that was visible. */
        boolean hasOvertaken(Reading earlier) {
            return number("server_id") == earlier.number("server_id")
                    && number("yes_tx") >= earlier.number("yes_tx") + earlier.number("threads_running");
        }
    }

    /** The first reading since a wait has last ended without an acknowledgement. Null before the first look. */
    private volatile Reading sinceGap;

    private volatile boolean waitsAfterCommit;

    /** Whether the server had the wait point AFTER_COMMIT at the last look. XA PREPARE does not wait there. */
    boolean waitsAfterCommit() {
        return waitsAfterCommit;
    }

    /** Returns {@link #waitsAfterCommit} for the server of this connection. */
    boolean look(Connection connection) throws SQLException {
        return waitsAfterCommit(read(connection));
    }

    private static boolean waitsAfterCommit(Reading reading) {
        return reading.is("enabled", "ON") && reading.is("wait_point", "AFTER_COMMIT");
    }

    private Reading read(Connection connection) throws SQLException {
        Reading now = Reading.of(connection);
        Reading known = sinceGap;
        if (known == null || !known.is("status", "ON") || !now.continues(known)) {
            sinceGap = now;
        }
        waitsAfterCommit = waitsAfterCommit(now);
        return now;
    }

    Receipt receipt(Connection connection) throws SQLException {
        Reading before = sinceGap == null ? read(connection) : sinceGap;
        return Standby.ifSlow(limit -> read(connection).continues(before) || catchesUp(connection, limit));
    }

    /** A server that replicates asynchronously, also after its own timeout, promises nothing to wait for. */
    boolean catchesUp(Connection connection, Duration limit) throws SQLException {
        long deadline = System.nanoTime() + limit.toNanos();
        Reading first = read(connection);
        Reading now = first;
        while (now.is("status", "ON")) {
            if (System.nanoTime() - deadline > 0) {
                return false;
            }
            // A commit is visible a moment before it counts as waiting.
            Worker.sleep(POLL_MILLIS);
            now = read(connection);
            if (now.hasOvertaken(first) || isLevel(now)) {
                return true;
            }
        }
        return true;
    }

    /** Whether nobody waits for the replica, and it has what nobody has waited for. */
    private boolean isLevel(Reading now) {
        Reading gap = sinceGap;
        return now.number("wait_sessions") == 0
                && now.number("clients") > 0
                && (now.number("no_tx") == 0 || (now.continues(gap) && now.hasOvertaken(gap)));
    }
}
