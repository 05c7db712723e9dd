package dev.triumvir.xa.internal.jdbc;

import dev.triumvir.xa.internal.link.BranchId;
import java.sql.SQLException;

/**
 * Keeps the application from ending the branch of one connection. This class is for the servers that refuse COMMIT and
 * ROLLBACK in a branch by themselves, as XA demands.
 */
class Guard {
    /** Follows the name of what is refused. */
    static final String REFUSAL = " inside a distributed transaction: only the transaction manager ends it";
    /** Joins the texts of a batch, also after a comment. */
    static final String SEPARATOR = "\n;";

    /** Calls to the driver. */
    interface Step {
        void run() throws SQLException;
    }

    private final boolean mayReconnect;
    /** Why the current branch must not commit, or null. */
    private volatile SQLException failure;

    Guard(boolean mayReconnect) {
        this.mayReconnect = mayReconnect;
    }

    /** Whether the server would obey a COMMIT or ROLLBACK. Then it needs proxies, unless it {@link #mayExpose}. */
    boolean isNeeded() {
        return false;
    }

    /** Whether this prepared statement needs a proxy. All do for {@link #losesBranch}, if the driver may reconnect. */
    boolean watches(String sql) {
        return mayReconnect;
    }

    /** Whether this SQL would end the branch behind the driver's back. */
    boolean endsBranch(String sql) {
        return false;
    }

    /** What {@link #endsBranch} finds, for the error. */
    String endings() {
        return "COMMIT or ROLLBACK";
    }

    /** Whether {@code setTransactionIsolation} would end the branch. */
    boolean endsAtIsolation() {
        return false;
    }

    /** Whether the branch is gone after this error. A driver that reconnects would go on in autocommit mode. */
    boolean losesBranch(SQLException error) {
        String state = String.valueOf(error.getSQLState());
        // The last is how MariaDB's driver reports a failover.
        return state.startsWith("08") || state.equals("25S03");
    }

    void started(BranchId branch) {
        failure = null;
    }

    /** Before a statement of the branch. */
    void before(String sql) throws SQLException {}

    /** After a statement of the branch has succeeded. */
    void after(String sql) throws SQLException {}

    /** After a statement of the branch has failed. */
    void afterError(SQLException error) {}

    /** Before a call whose result may be {@link #exposed}. Returns whether the driver's own objects are guarded. */
    boolean mayExpose(boolean isInBranch) {
        return false;
    }

    /** The application gets an object of the driver, through which it can reach the server unseen. */
    void exposed(Object object, boolean isInBranch) {}

    /** Before the prepare, or the commit in one phase. It throws if the branch has lost work. */
    void finish() throws SQLException {
        if (failure != null) {
            throw failure;
        }
    }

    /** From now on, the statements are those of the driver's XA calls. */
    void ending() {}

    void released() throws SQLException {}

    /** The branch does not commit, also if the application catches this error. */
    final SQLException fail(SQLException error) {
        failure = error;
        return error;
    }

    final void orFail(Step step) {
        try {
            step.run();
        } catch (SQLException e) {
            failure = e;
        }
    }

    static SQLException ended() {
        return new SQLException("a COMMIT or ROLLBACK inside a distributed transaction has ended its branch", "2D000");
    }
}
