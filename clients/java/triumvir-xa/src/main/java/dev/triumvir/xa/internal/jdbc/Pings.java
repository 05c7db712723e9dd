package dev.triumvir.xa.internal.jdbc;

import java.sql.SQLException;
import java.time.Duration;
import java.util.function.Predicate;

/** The pings of one pool. If a server hangs, a caller must not wait for a ping on each idle connection in turn. */
public final class Pings {
    private static final long SLOW_NANOS = Duration.ofSeconds(1).toNanos();

    /** Asks the server whether it still has a connection. */
    public interface Ping {
        boolean run() throws SQLException;
    }

    /** When the last ping has begun that got no answer, or null. */
    private volatile Long unansweredNanos;

    /** A connection that was idle when such a ping began fails without one. */
    public boolean succeeds(Predicate<Duration> isIdleFor, Ping ping) throws SQLException {
        long start = System.nanoTime();
        Long unanswered = unansweredNanos;
        if (unanswered != null && isIdleFor.test(Duration.ofNanos(start - unanswered))) {
            return false;
        }
        boolean isValid = ping.run();
        if (!isValid && System.nanoTime() - start >= SLOW_NANOS) {
            unansweredNanos = start;
        }
        return isValid;
    }
}
