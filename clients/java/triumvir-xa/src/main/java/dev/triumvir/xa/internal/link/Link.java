package dev.triumvir.xa.internal.link;

import java.sql.SQLException;
import java.time.Duration;
import java.util.Optional;
import javax.transaction.xa.XAException;
import javax.transaction.xa.XAResource;
import javax.transaction.xa.Xid;

/** A physical connection to a resource. The defaults are for a resource that does what XA says. */
public interface Link {
    /** The driver's own resource, or what stands in for it during a branch without XA. */
    XAResource driver();

    ServerInfo server();

    /** Where the next branch of this connection will be. It does no I/O. */
    Site site();

    /** Whether the driver has silently replaced the connection. {@link #site} and {@link #id} are then wrong. */
    default boolean hasReconnected() {
        return false;
    }

    /** Closes an idle connection so that the server logs nothing. It throws nothing. */
    default void close() {
        destroy();
    }

    /** Closes the connection for good, from any thread. It throws nothing. */
    void destroy();

    /** Stops the statement that another thread may be running. A closed socket alone leaves it its locks. */
    default void cancel() throws Exception {}

    /** Whether a rollback counts as a delivery of the messages that the branch has received. */
    default boolean isBroker() {
        return false;
    }

    /** What {@link #evict} needs to find this connection at the server: nothing, or 12 digits in base 36. */
    default String id() {
        return "";
    }

    /**
     * Ends the connection with this {@link #id}, if the server lets nobody else finish its branch until then. The id
     * must be from this link's {@link #site}.
     */
    default void evict(String id) throws SQLException {}

    /** Why the server's version or settings forbid prepared branches. Recovery asks in each round. */
    default Optional<String> inspect() throws SQLException {
        return Optional.empty();
    }

    /** A risk that the last {@link #inspect} has found, and that forbids nothing. It follows the resource's name. */
    default Optional<String> caution() {
        return Optional.empty();
    }

    /** Starts a branch. That of a local step is never prepared, so it can do without XA. */
    default void start(BranchId branch, int flags, boolean isLocal) throws XAException {
        driver().start(branch, flags);
    }

    /** The driver has started this branch. */
    default void started(BranchId branch) {}

    /** The driver is about to end the branch. */
    default void ending() {}

    /** The branch is committed or rolled back, and the connection will be used again. */
    default void released() throws SQLException {}

    /** Whether this error of a commit in one phase proves a rollback, although its XA code does not say so. */
    default boolean provesRollback(Exception error) {
        return false;
    }

    /** Throws if the branch has lost work, and the driver would not say so. */
    default void checkIntact() throws SQLException {}

    /** After the code of a local step has failed. Throws {@link Failures.Leak} if that may have committed before. */
    default void checkLeak() throws SQLException {}

    /** Prepares the branch. Returns false if it has only read, and is over. */
    default boolean prepare(BranchId branch) throws XAException, SQLException {
        return driver().prepare(branch) != XAResource.XA_RDONLY;
    }

    /** Prepares a transaction's only branch if a crash could take back its commit in one phase. Returns whether it has. */
    default boolean prepareIfOnePhaseIsUnsafe(BranchId branch) throws XAException, SQLException {
        return false;
    }

    /** Whether this error at the end of the connection's own prepared branch only says that it had no writes. */
    default boolean wasEmpty(Exception error) {
        return false;
    }

    /** For the next prepare or commit. */
    default Receipt receipt(boolean isOnePhase) throws SQLException {
        return Receipt.NONE;
    }

    /** Returns whether the synchronous standby, if there is one, gets all that is visible now within this time. */
    default boolean awaitStandby(Duration limit) throws SQLException {
        return true;
    }

    /** Commits a prepared branch. It throws if the standby may still have it prepared. */
    default void commit(Xid branch, Duration limit) throws XAException, SQLException {
        Receipt receipt = receipt(false);
        driver().commit(branch, false);
        receipt.require(limit);
    }

    /** Lets the server roll back the next branch by itself after so long, unless that is prepared. */
    default void setTransactionTimeout(int seconds) throws XAException {
        driver().setTransactionTimeout(seconds);
    }

    /** Limits the wait for the server's answers. */
    default void setNetworkTimeout(Duration timeout) throws SQLException {}

    /** Forgets a branch that an operator has ended, if the server still lists it. It never touches a prepared one. */
    default void forgetIfEnded(Xid branch) throws XAException {}

    /** How an operator ends the branch. The verb is COMMIT or ROLLBACK. */
    default String statement(String verb, BranchId branch) {
        return "use the resource's own tools to %s the Xid with format %d, global id %s and qualifier %s"
                .formatted(
                        verb.equals("COMMIT") ? "commit" : "roll back",
                        BranchId.FORMAT,
                        branch.transaction(),
                        branch.qualifier());
    }
}
