package dev.triumvir.xa.internal.jdbc;

import dev.triumvir.xa.internal.link.Receipt;
import dev.triumvir.xa.internal.support.Worker;
import java.sql.Connection;
import java.sql.SQLException;
import java.util.regex.Pattern;

/**
 * Keeps MariaDB from giving out a number of a sequence again after a crash. A draw is no part of its transaction, so the
 * prepare of a branch that has written no row flushes nothing. Only an administrator could order a flush, but each user
 * can wait for the one that the server does every second.
 */
final class Sequences {
    private static final Pattern DRAW = Pattern.compile("(?i)next(?:val|\\s++value)\\b");
    private static final long POLL_MILLIS = 10;

    private Sequences() {}

    static boolean mayDraw(String sql) {
        return DRAW.matcher(sql).find();
    }

    /** Covers the whole redo log, since the number may come from a range that another session has reserved. */
    static Receipt receipt(Connection connection) throws SQLException {
        long written = position(connection, "Innodb_lsn_current");
        return limit -> {
            long deadline = System.nanoTime() + limit.toNanos();
            while (position(connection, "Innodb_lsn_flushed") < written) {
                if (System.nanoTime() - deadline > 0) {
                    throw new SQLException("MariaDB has not flushed the draw from a sequence in time", "08007");
                }
                Worker.sleep(POLL_MILLIS);
            }
            return true;
        };
    }

    /** It is zero in MySQL, which has no sequences. */
    private static long position(Connection connection, String name) throws SQLException {
        var status = ServerSettings.read(connection, "show global status like '" + name + "'");
        return Long.parseLong(status.getOrDefault(name, "0"));
    }
}
