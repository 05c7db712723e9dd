package dev.triumvir.xa.internal.jdbc;

import dev.triumvir.xa.internal.link.BranchId;
import java.sql.SQLException;

/**
 * Keeps the application from ending the branch of one connection. This class is for the servers that refuse COMMIT and
 * ROLLBACK in a branch by themselves, as XA demands.
 */
class Guard {
    /** Whether the server would obey a COMMIT or ROLLBACK. Then even {@code unwrap} returns a proxy where it can. */
    boolean isNeeded() {
        return false;
    }

    /** Whether this SQL would end the branch behind the driver's back. */
    boolean endsBranch(String sql) {
        return false;
    }

    /** Whether the branch is gone after this error. A driver that reconnects would go on in autocommit mode. */
    boolean losesBranch(SQLException error) {
        String state = String.valueOf(error.getSQLState());
        // The last is how MariaDB's driver reports a failover.
        return state.startsWith("08") || state.equals("25S03");
    }

    void started(BranchId branch) {}

    /** Before a statement of the branch. */
    void before(String sql) throws SQLException {}

    /** After a statement of the branch has succeeded. */
    void after(String sql) throws SQLException {}

    /** The application gets an object of the driver, through which it can reach the server unseen. */
    void exposed(Object object, boolean isInBranch) {}

    /** Before the prepare, or the commit in one phase. It throws if the branch has lost work. */
    void finish() throws SQLException {}

    void released() throws SQLException {}
}
