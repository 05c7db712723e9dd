package dev.triumvir.xa.internal.commit;

import dev.triumvir.xa.Outcome;
import dev.triumvir.xa.TriumvirException;
import dev.triumvir.xa.internal.link.Failures;
import dev.triumvir.xa.internal.link.Link;
import dev.triumvir.xa.internal.recovery.Resource;
import dev.triumvir.xa.internal.support.Log;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.concurrent.atomic.AtomicReference;
import javax.transaction.xa.XAException;

/** The front of one connection. It has one branch at a time. */
public final class Member extends Front {
    public final Resource resource;
    public final Link link;

    private final Runnable destroy;
    private final AtomicBoolean isDestroyed = new AtomicBoolean();
    private final AtomicReference<Transaction> transaction = new AtomicReference<>();
    private volatile boolean isRetired;
    private final AtomicBoolean isCondemned = new AtomicBoolean();
    /** What waits for the end of the commit. */
    private final List<Log.Step> deferred = new ArrayList<>();
    /** What the driver was told last. Artemis asks its broker each time. */
    private volatile int driverTimeoutSeconds;

    /** {@code destroy} closes the link, and tells its pool. */
    public Member(Coordinator coordinator, Resource resource, Link link, Runnable destroy) {
        super(coordinator);
        this.resource = resource;
        this.link = link;
        this.destroy = destroy;
    }

    /** Null if the connection has no branch. */
    public Transaction transaction() {
        return transaction.get();
    }

    // Narayana retries a start that fails with XAER_RMERR, so none does.
    @Override
    public void join(Transaction joined, int flags) throws XAException {
        if (transaction.get() == joined) {
            return;
        }
        if (isCondemned()) {
            throw Failures.refusal(XAException.XAER_RMFAIL, this + " is closed", true);
        }
        if (link.isBroker()) {
            if (coordinator.isDrainingBrokers) {
                throw Failures.refusal(XAException.XAER_RMFAIL, "this instance is shutting down", true);
            }
            String trouble = coordinator.ids.trouble().orElse(null);
            if (trouble != null) {
                String reason =
                        this + " joins no transaction while the cluster is silent or refuses it, because each rollback"
                                + " would count as a delivery: " + trouble;
                throw Failures.refusal(XAException.XAER_RMFAIL, reason, true);
            }
        }
        if (!transaction.compareAndSet(null, joined)) {
            throw Failures.refusal(XAException.XAER_PROTO, this + " is in use by another transaction", false);
        }
        if (!resource.enter()) {
            transaction.set(null);
            throw Failures.refusal(XAException.XAER_RMFAIL, resource.name() + " was removed from Triumvir", false);
        }
        Branch branch = null;
        try {
            branch = joined.add(this);
            if (joined.timeoutSeconds != driverTimeoutSeconds) {
                driverTimeoutSeconds = joined.timeoutSeconds;
                Log.quietly(() -> link.setTransactionTimeout(joined.timeoutSeconds));
            }
            link.start(branch.id, TMNOFLAGS, branch.isLocal);
            if (link.hasReconnected()) {
                throw Failures.refusal(XAException.XA_RBCOMMFAIL, "the driver has replaced the connection", true);
            }
            link.started(branch.id);
        } catch (XAException | RuntimeException e) {
            // An application that overlooks the failure must not work outside the transaction.
            destroy();
            joined.remove(branch);
            release();
            String reason = "cannot start a branch at " + resource.name() + ": " + Log.describe(e);
            throw Failures.of(
                    XAException.XAER_RMFAIL,
                    new TriumvirException(reason, null, Outcome.ROLLED_BACK, Failures.isTransient(e), e));
        }
    }

    /** The branch has ended, or is left to recovery. */
    public void release() {
        if (!isCondemned()) {
            Log.quietly(link::released);
        }
        List<Log.Step> due;
        synchronized (deferred) {
            if (transaction.getAndSet(null) != null) {
                resource.leave();
            }
            due = List.copyOf(deferred);
            deferred.clear();
        }
        due.forEach(Log::quietly);
        if (isRetired) {
            destroy();
        }
    }

    /** Closes the connection as soon as it has no branch. */
    public void retire() {
        isRetired = true;
        if (transaction.get() == null) {
            destroy();
        }
    }

    /**
     * If a commit is using the connection, it runs the step afterwards, and returns true. A pool that shuts down does
     * not wait for commits, and would leave the branch prepared.
     */
    public boolean defer(Log.Step close) {
        synchronized (deferred) {
            Transaction current = transaction.get();
            return current != null && current.isCommitting() && !isCondemned() && deferred.add(close);
        }
    }

    /** Frees the caller of a short call that hangs. Cancel the result when the call has returned. */
    public Timers.Timer closeAfterCommitTimeout() {
        return coordinator.timers.at(System.nanoTime() + coordinator.settings.commitTimeout().toNanos(), () -> {
            Log.warn("closing " + this + ", because it does not answer");
            coordinator.timers.spawn(this::destroy);
        });
    }

    /** From now on, the connection counts as closed. Returns false if it did before. */
    boolean condemn() {
        return !isCondemned.getAndSet(true);
    }

    public boolean isCondemned() {
        return isCondemned.get();
    }

    /** Nobody uses this connection again. */
    public void destroy() {
        condemn();
        if (!isDestroyed.getAndSet(true)) {
            // Narayana interrupts a slow timeout, and some drivers would then stop closing.
            boolean wasInterrupted = Thread.interrupted();
            destroy.run();
            if (wasInterrupted) {
                Thread.currentThread().interrupt();
            }
        }
    }

    @Override
    public String toString() {
        return "the connection to " + resource.name();
    }
}
