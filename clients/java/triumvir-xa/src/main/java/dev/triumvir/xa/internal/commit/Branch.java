package dev.triumvir.xa.internal.commit;

import dev.triumvir.xa.internal.link.BranchId;
import dev.triumvir.xa.internal.support.Log;
import java.sql.SQLException;
import javax.transaction.xa.XAException;
import javax.transaction.xa.XAResource;

/** The work of a transaction on one connection. */
final class Branch {
    final Member member;
    final BranchId id;

    private final Thread owner = Thread.currentThread();
    private final XAResource driver;
    private boolean isEnded;
    private boolean mayBePrepared;

    Branch(Member member, BranchId id) {
        this.member = member;
        this.id = id;
        driver = member.link.driver();
    }

    String name() {
        return member.resource.name();
    }

    void checkIntact() throws SQLException {
        member.link.checkIntact();
    }

    void end() throws XAException {
        isEnded = true;
        driver.end(id, XAResource.TMSUCCESS);
    }

    /**
     * Returns false if the branch has only read, and is over. Nothing comes between the two steps: in Derby and
     * Artemis, a branch that has only ended outlives its connection, and no scan lists it.
     */
    boolean endAndPrepare() throws XAException {
        end();
        mayBePrepared = true;
        return member.link.prepare(id);
    }

    void commitInOnePhase() throws XAException {
        try {
            driver.commit(id, true);
        } catch (XAException e) {
            if (e.errorCode != XAException.XA_HEURCOM) {
                throw e;
            }
            Log.quietly(() -> driver.forget(id));
        }
    }

    /** Returns false if the branch is left to recovery. So is one with a heuristic outcome: scans list it. */
    boolean commit() {
        try {
            driver.commit(id, false);
            return true;
        } catch (XAException | RuntimeException e) {
            Log.warn(id.transaction() + " is committed, but its branch at " + name() + " is left to recovery: "
                    + Log.describe(e));
            abandon();
            return false;
        }
    }

    void rollback() {
        if (!isEnded) {
            Log.quietly(() -> driver.end(id, XAResource.TMFAIL));
        }
        try {
            driver.rollback(id);
        } catch (XAException | RuntimeException e) {
            Log.info("closing " + member + ", because the rollback of " + id.transaction() + " has failed: "
                    + Log.describe(e));
            abandon();
            if (!mayBePrepared) {
                member.resource.rollBackUnprepared(id);
            }
        }
    }

    /**
     * Rolls back a branch whose commit has not begun. Another thread than its owner comes for the timeout. The owner
     * may still be working, and after a rollback its next statement would commit by itself.
     */
    void cancel() {
        if (Thread.currentThread().equals(owner)) {
            rollback();
            return;
        }
        Log.warn("closing " + member + ", because " + id.transaction()
                + " has timed out, or was rolled back by another thread");
        Log.quietly(member.link::cancel);
        member.destroy();
        if (member.link.isBroker()) {
            // Artemis keeps the branch of a closed connection, and its messages, until its own timeout.
            member.resource.rollBackUnprepared(id);
        }
    }

    /** Closes the connection: MariaDB ties a prepared branch to it, and ActiveMQ the messages that it has received. */
    void abandon() {
        member.destroy();
    }
}
