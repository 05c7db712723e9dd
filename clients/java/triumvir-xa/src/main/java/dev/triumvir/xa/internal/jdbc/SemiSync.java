package dev.triumvir.xa.internal.jdbc;

import dev.triumvir.xa.internal.link.Receipt;
import dev.triumvir.xa.internal.support.Worker;
import java.sql.Connection;
import java.sql.SQLException;
import java.sql.Statement;
import java.time.Duration;
import java.util.HashMap;
import java.util.Locale;
import java.util.Map;
import java.util.regex.Pattern;

/**
 * Tells from the counters of MariaDB or MySQL what its semi-synchronous replica has. No write could prove that, because
 * the application's user need not have a table for it.
 */
final class SemiSync {
    private static final String VARIABLES = "show global variables where variable_name like 'rpl_semi_sync%'"
            + " or variable_name = 'server_id'";
    private static final String STATUS = "show global status where variable_name like 'Rpl_semi_sync%'"
            + " or variable_name = 'Threads_running'";
    private static final String COUNTERS = "show status like 'Rpl_semi_sync_%'";
    /** Old versions of MariaDB count a cancelled wait as acknowledged. There, each cancelled statement is a gap. */
    private static final String CANCELS = "select 'cancels', cast(sum(variable_value) as unsigned)"
            + " from information_schema.global_status where variable_name in ('Com_kill', 'Max_statement_time_exceeded')";

    private static final Pattern HIDES_CANCELS =
            Pattern.compile("^(5\\.5\\.5-)?(10\\.([5-9]|10|11\\.[0-7]-)|11\\.[0-3]\\.).*MariaDB");
    private static final long POLL_MILLIS = 100;

    /** The variables and counters at one moment, without the prefix in which the two servers differ. */
    private record Reading(Map<String, String> values) {
        static Reading of(Connection connection) throws SQLException {
            var reading = new Reading(new HashMap<>());
            reading.add(connection, VARIABLES);
            if (reading.is("enabled", "ON")) {
                reading.addCounters(connection, STATUS);
            }
            return reading;
        }

        /** Without the variables. MySQL may have none of these names. */
        static Reading ofCounters(Connection connection) throws SQLException {
            var reading = new Reading(new HashMap<>());
            reading.addCounters(connection, COUNTERS);
            return reading;
        }

        private void addCounters(Connection connection, String query) throws SQLException {
            add(connection, query);
            if (is("status", "ON") && HIDES_CANCELS.matcher(connection.getMetaData().getDatabaseProductVersion()).find()) {
                add(connection, CANCELS);
            }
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

        long gaps() {
            return number("no_tx") + number("cancels");
        }

        boolean continues(Reading earlier) {
            return number("server_id") == earlier.number("server_id") && hasNoGapSince(earlier);
        }

        /** Whether no wait has ended without an acknowledgement since then. A restart resets the counters. */
        boolean hasNoGapSince(Reading earlier) {
            return gaps() == earlier.gaps() && number("yes_tx") >= earlier.number("yes_tx");
        }

        /** Whether each commit since then has waited, if the server waits at all. FLUSH STATUS resets the counters. */
        boolean follows(Reading earlier) {
            return is("status", "ON") ? hasNoGapSince(earlier) && number("yes_tx") > 0 : !earlier.is("status", "ON");
        }

        /** More commits were acknowledged than were under way then. So one is later than all that was visible. */
        boolean hasOvertaken(Reading earlier) {
            return number("server_id") == earlier.number("server_id")
                    && number("cancels") == earlier.number("cancels")
                    && number("yes_tx") >= earlier.number("yes_tx") + earlier.number("threads_running");
        }
    }

    /** The first reading since a wait has last ended without an acknowledgement. Null before the first look. */
    private volatile Reading sinceGap;

    private volatile boolean waitsAfterCommit;
    private final Absence absence = new Absence();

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
        absence.note(!now.is("status", "ON"));
        return now;
    }

    /** Call it after a {@link #look}. Recovery keeps the earlier counters up to date. */
    Receipt receipt(Connection connection) throws SQLException {
        return receiptSince(sinceGap, connection);
    }

    /** For a server whose counters nobody else reads. */
    Receipt freshReceipt(Connection connection) throws SQLException {
        return receiptSince(absence.isFresh() ? sinceGap : read(connection), connection);
    }

    private Receipt receiptSince(Reading before, Connection connection) throws SQLException {
        // Counters at zero may have been reset again. They are right if the transaction has only read.
        var lastWrite = before.is("status", "ON") && before.number("yes_tx") == 0 ? lastWrite(connection) : null;
        return limit -> {
            if (!before.is("status", "ON") && absence.isFresh()) {
                return true;
            }
            Reading now = Reading.ofCounters(connection);
            absence.note(!now.is("status", "ON"));
            return now.follows(before)
                    || (lastWrite != null && now.is("status", "ON") && lastWrite.equals(lastWrite(connection)))
                    || catchesUp(connection, limit);
        };
    }

    /**
     * It is empty in MySQL, where no wait ends without an acknowledgement while the status stays ON. MySQL would also
     * refuse the query after XA END.
     */
    private static Map<String, String> lastWrite(Connection connection) throws SQLException {
        return MariaDbInfo.isMariaDb(connection)
                ? ServerSettings.read(connection, "show session variables like 'last_gtid'")
                : Map.of();
    }

    /** Commits each statement on a connection in autocommit mode, and returns whether the replica has them. */
    static boolean acknowledges(Connection connection, String... writes) throws SQLException {
        Reading before = Reading.ofCounters(connection);
        try (Statement statement = connection.createStatement()) {
            for (String write : writes) {
                statement.execute(write);
            }
        }
        return Reading.ofCounters(connection).follows(before);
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
                && now.number("yes_tx") > 0
                && (now.gaps() == 0 || (now.continues(gap) && now.hasOvertaken(gap)));
    }
}
