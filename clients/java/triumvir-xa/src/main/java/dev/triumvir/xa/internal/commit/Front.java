package dev.triumvir.xa.internal.commit;

import dev.triumvir.xa.Triumvir;
import dev.triumvir.xa.internal.link.Failures;
import javax.transaction.xa.XAException;
import javax.transaction.xa.XAResource;
import javax.transaction.xa.Xid;

/**
 * A resource as the transaction manager sees it. All fronts of one {@link Triumvir} claim to be one resource manager.
 * So the transaction manager logs nothing, and calls a single commit in one phase, which runs the whole protocol.
 */
public abstract class Front implements XAResource {
    public final Coordinator coordinator;
    /** The transaction manager tells the timeout only to the first resource of a transaction, just before its start. */
    private volatile int timeoutSeconds;

    Front(Coordinator coordinator) {
        this.coordinator = coordinator;
    }

    /** Joins the transaction. A suspended or delisted front joins again. */
    public abstract void join(Transaction transaction, int flags) throws XAException;

    @Override
    public final boolean isSameRM(XAResource other) throws XAException {
        if (other instanceof Front front) {
            return front.coordinator == coordinator;
        }
        // A pool may have wrapped the other one. Then it passes the question on. The probe of such a question does not
        // ask back.
        boolean isQuestion = this instanceof Probe probe && probe.transaction == null;
        return other != null && !isQuestion && other.isSameRM(new Probe(coordinator));
    }

    @Override
    public void start(Xid outer, int flags) throws XAException {
        coordinator.start(outer, flags, timeoutSeconds, this);
    }

    /** Branches end only at completion: few drivers can suspend or join. */
    @Override
    public final void end(Xid outer, int flags) {
        if (flags == TMFAIL) {
            coordinator.find(outer).ifPresent(transaction -> transaction.doom(this + " was delisted as failed"));
        }
    }

    @Override
    public final int prepare(Xid outer) throws XAException {
        rollback(outer);
        throw Failures.refusal(
                XAException.XA_RBPROTO,
                "the transaction has a resource that is not wrapped by this Triumvir, and nothing would recover it."
                    + " Wrap each XADataSource and XAConnectionFactory, and leave the manager's one-phase optimisation"
                    + " on",
                false);
    }

    @Override
    public final void commit(Xid outer, boolean onePhase) throws XAException {
        try {
            Transaction transaction =
                    coordinator.remove(outer).orElseThrow(() -> new XAException(XAException.XAER_NOTA));
            coordinator.requireFlushes(outer, transaction);
            transaction.commit();
        } catch (XAException e) {
            if (e.errorCode != XAException.XA_RBROLLBACK) {
                coordinator.tellUnknown(outer);
            }
            throw e;
        }
    }

    /** Once the commit has begun, the transaction is not found, and only its own timer can end it. */
    @Override
    public final void rollback(Xid outer) {
        coordinator.remove(outer).ifPresent(Transaction::rollback);
    }

    /** The transaction manager has nothing to recover. */
    @Override
    public final Xid[] recover(int flags) {
        return new Xid[0];
    }

    @Override
    public final void forget(Xid outer) {}

    @Override
    public final int getTransactionTimeout() {
        return timeoutSeconds;
    }

    @Override
    public final boolean setTransactionTimeout(int seconds) {
        timeoutSeconds = seconds;
        return true;
    }

    /** A front without a connection. It finds out which transaction is the current one. */
    public static final class Probe extends Front {
        private Transaction transaction;
        private boolean wasStarted;

        public Probe(Coordinator coordinator) {
            super(coordinator);
        }

        @Override
        public void start(Xid outer, int flags) throws XAException {
            wasStarted = true;
            super.start(outer, flags);
        }

        /** Whether the thread has a transaction, even if the probe could not join it. */
        public boolean wasStarted() {
            return wasStarted;
        }

        @Override
        public void join(Transaction joined, int flags) {
            transaction = joined;
        }

        /** Null unless it was enlisted. */
        public Transaction transaction() {
            return transaction;
        }

        @Override
        public String toString() {
            return "the parts for Triumvir's adapters";
        }
    }
}
