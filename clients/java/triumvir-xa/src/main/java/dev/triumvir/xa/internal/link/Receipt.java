package dev.triumvir.xa.internal.link;

import java.sql.SQLException;
import java.time.Duration;

/**
 * Tells whether a prepare or a commit that has succeeded would survive a failover. Servers also report success if
 * somebody has cancelled their wait for the synchronous standby. A receipt is taken just before the statement.
 */
@FunctionalInterface
public interface Receipt {
    /** For a server whose answer is all that can be known. */
    Receipt NONE = limit -> true;

    /** Call it just after the statement. Only in doubt does it wait, for up to {@code limit}. */
    boolean isDurable(Duration limit) throws SQLException;

    default void require(Duration limit) throws SQLException {
        if (!isDurable(limit)) {
            throw unacknowledged();
        }
    }

    /** Its state is that of a lost connection, which is transient and proves no rollback. */
    static SQLException unacknowledged() {
        return new SQLException("the synchronous standby has not acknowledged the write", "08007");
    }
}
