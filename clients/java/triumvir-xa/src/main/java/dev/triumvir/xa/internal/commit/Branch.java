package dev.triumvir.xa.internal.commit;

import dev.triumvir.xa.internal.link.BranchId;
import dev.triumvir.xa.internal.link.Failures;
import dev.triumvir.xa.internal.link.Receipt;
import dev.triumvir.xa.internal.support.Log;
import dev.triumvir.xa.internal.support.Worker;
import java.sql.SQLException;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.function.Consumer;
import javax.transaction.xa.XAException;
import javax.transaction.xa.XAResource;

/** The work of a transaction on one connection. Of the threads that want to end it, the first one does. */
final class Branch {
    final Member member;
    final BranchId id;
    /** Whether it belongs to a local step. */
    final boolean isLocal;

    private final Thread owner = Thread.currentThread();
    private final Timers timers;
    private final AtomicBoolean isClaimed = new AtomicBoolean();
    private final CountDownLatch over = new CountDownLatch(1);
    /** Whether the committing thread is in a call of the driver, before the decision. */
    private volatile boolean isInUse;

    private volatile boolean isEnded;
    private volatile boolean mayBePrepared;

    Branch(Member member, BranchId id, boolean isLocal) {
        this.member = member;
        this.id = id;
        this.isLocal = isLocal;
        timers = member.coordinator.timers;
    }

    String name() {
        return member.resource.name();
    }

    boolean belongsTo(Thread thread) {
        return thread.equals(owner);
    }

    /** Whether a prepare was sent, and no commit or rollback has succeeded since. */
    boolean mayBePrepared() {
        return mayBePrepared;
    }

    /** Runs a step before the decision. Either this sees the timer's claim, or the timer sees this use. */
    void use(Log.Step step) throws Exception {
        isInUse = true;
        try {
            if (isClaimed.get()) {
                throw new XAException(XAException.XA_RBTIMEOUT);
            }
            step.run();
        } finally {
            isInUse = false;
        }
    }

    void checkIntact() throws SQLException {
        member.link.checkIntact();
    }

    boolean hasLeaked() {
        try {
            use(member.link::checkLeak);
            return false;
        } catch (Exception e) {
            return e instanceof Failures.Leak;
        }
    }

    void end() throws XAException {
        isEnded = true;
        member.link.ending();
        member.link.driver().end(id, XAResource.TMSUCCESS);
    }

    /**
     * Returns false if the branch has only read, and is over. Nothing comes between the two steps: in Derby and
     * Artemis, a branch that has only ended outlives its connection, and no scan lists it.
     */
    boolean endAndPrepare() throws XAException, SQLException {
        end();
        Receipt receipt = member.link.receipt(false);
        mayBePrepared = true;
        mayBePrepared = member.link.prepare(id);
        // A prepare can succeed because the timeout has cancelled it.
        if (!isClaimed.get()) {
            receipt.require(member.coordinator.settings.commitTimeout());
        }
        return mayBePrepared;
    }

    /**
     * Returns its receipt, whose errors prove no rollback. If the branch must be prepared, the cluster still hears
     * nothing: until its commit has returned, the outcome is unknown, and recovery may end it either way.
     */
    Receipt commitInOnePhase() throws XAException, SQLException {
        Receipt receipt = member.link.receipt(true);
        mayBePrepared = member.link.prepareIfOnePhaseIsUnsafe(id);
        try {
            member.link.driver().commit(id, !mayBePrepared);
        } catch (XAException e) {
            if (e.errorCode != XAException.XA_HEURCOM) {
                throw e;
            }
            Log.quietly(() -> member.link.driver().forget(id));
        }
        mayBePrepared = false;
        return receipt;
    }

    /** Ends the branch in this way, unless another thread has begun to end it. */
    void finish(Consumer<Branch> how) {
        if (!isClaimed.getAndSet(true)) {
            try {
                how.accept(this);
            } catch (RuntimeException | Error e) {
                Log.warn("closing " + member + ", because its driver has failed: " + Log.describe(e));
                member.destroy();
            } finally {
                over.countDown();
            }
        }
    }

    void awaitEnd(long deadline) {
        Worker.await(over, deadline);
    }

    /** Leaves the branch to the server and to recovery. It does not block. */
    void closeUnlessOver() {
        if (over.getCount() > 0 && member.condemn()) {
            Log.warn("closing " + member + ", because it does not answer at the end of " + id.transaction());
            timers.spawn(member::destroy);
        }
    }

    /** After a failure, the branch is left to recovery. So is one with a heuristic outcome: scans list it. */
    void commit() {
        try {
            conclude(() -> member.link.commit(id, Ending.PATIENCE));
        } catch (Exception e) {
            Log.warn(id.transaction() + " is committed, but its branch at " + name() + " is left to recovery: "
                    + Log.describe(e));
            abandon();
        }
    }

    void rollback() {
        if (!isEnded) {
            member.link.ending();
            Log.quietly(() -> member.link.driver().end(id, XAResource.TMFAIL));
        }
        try {
            conclude(() -> member.link.driver().rollback(id));
        } catch (Exception e) {
            Log.info("closing " + member + ", because the rollback of " + id.transaction() + " has failed: "
                    + Log.describe(e));
            abandon();
            if (!mayBePrepared) {
                member.resource.rollBackUnprepared(id);
            }
        }
    }

    private void conclude(Log.Step ending) throws Exception {
        try {
            ending.run();
        } catch (XAException e) {
            if (!mayBePrepared || !member.link.wasEmpty(e)) {
                throw e;
            }
        }
        mayBePrepared = false;
    }

    /** Rolls back at a timeout during the prepares. */
    void expire() {
        if (isInUse) {
            cancel();
        } else {
            rollback();
        }
    }

    /**
     * Rolls back while another thread may be working on the connection. After a plain rollback, its next statement
     * would commit by itself.
     */
    void cancel() {
        Log.warn("closing " + member + ", because " + id.transaction()
                + " has timed out, or was rolled back by another thread");
        member.condemn();
        // Drivers cancel through a new connection, which can hang while the old one works.
        var cancelled = new CountDownLatch(1);
        timers.spawn(() -> {
            Log.quietly(member.link::cancel);
            cancelled.countDown();
        });
        Worker.await(cancelled, System.nanoTime() + Ending.PATIENCE.toNanos());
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
