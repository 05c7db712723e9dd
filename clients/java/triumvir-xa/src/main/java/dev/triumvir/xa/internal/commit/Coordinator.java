package dev.triumvir.xa.internal.commit;

import static java.nio.charset.StandardCharsets.ISO_8859_1;

import dev.triumvir.xa.SagaWorkers;
import dev.triumvir.xa.Status;
import dev.triumvir.xa.Triumvir;
import dev.triumvir.xa.internal.cluster.Cluster;
import dev.triumvir.xa.internal.cluster.Confirmations;
import dev.triumvir.xa.internal.cluster.Ids;
import dev.triumvir.xa.internal.cluster.Replicas;
import dev.triumvir.xa.internal.cluster.SagaCalls;
import dev.triumvir.xa.internal.link.Failures;
import dev.triumvir.xa.internal.link.Link;
import dev.triumvir.xa.internal.recovery.Instance;
import dev.triumvir.xa.internal.recovery.Resource;
import dev.triumvir.xa.internal.support.Log;
import dev.triumvir.xa.internal.support.Settings;
import dev.triumvir.xa.internal.support.TestSteps;
import dev.triumvir.xa.internal.support.Worker;
import java.sql.SQLException;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.Set;
import java.util.concurrent.Callable;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.function.BooleanSupplier;
import java.util.function.Function;
import java.util.regex.Pattern;
import javax.transaction.xa.XAException;
import javax.transaction.xa.XAResource;
import javax.transaction.xa.Xid;

/** The state of one {@link Triumvir}: its resources, its transactions and its threads. */
public final class Coordinator {
    private static final Pattern NAME = Pattern.compile("[A-Za-z0-9][\\w.-]{0,31}");
    private static final long DRAIN_POLL_MILLIS = 10;

    /** Lets the starter reach the coordinator, which is no API. {@link Triumvir} sets it. */
    public static volatile Function<Triumvir, Coordinator> of;

    public final Settings settings;
    public final Cluster cluster;
    public final Ids ids;
    final Confirmations confirmations;
    public final SagaCalls sagaCalls;
    public final TestSteps testSteps;
    public final Timers timers = new Timers();
    public final Turns turns = new Turns(this);
    /** Whether the drain has rolled back a branch at a broker. More of them could make dead letters. */
    volatile boolean isDrainingBrokers;
    /** Those that are not closed. */
    public final Set<SagaWorkers> sagaWorkers = ConcurrentHashMap.newKeySet();
    /** The ids of the transactions that a thread is committing. This instance's recovery leaves them alone. */
    public final Set<String> committing = ConcurrentHashMap.newKeySet();

    /**
     * The transactions whose completion has not begun, by the global id that the transaction manager has given them.
     */
    private final Map<String, Transaction> open = new ConcurrentHashMap<>();

    private final List<Resource> resources = new CopyOnWriteArrayList<>();
    /** Null except in tests whose fixture has turned savepoints on. */
    private volatile OuterTransaction outerTransaction;

    private volatile boolean isDraining;
    private volatile boolean isClosed;

    public Coordinator(Settings settings, Replicas replicas, TestSteps testSteps) {
        this.settings = settings;
        this.testSteps = testSteps;
        cluster = new Cluster(replicas, settings);
        ids = new Ids(cluster, settings);
        // After a restore, the time for new ids has jumped ahead.
        cluster.whenIdExpires(() -> Log.quietly(ids::read));
        // Only the reading of the clock tells refused credentials from the lack of one permission.
        cluster.whenDenied(ids.worker()::wake);
        confirmations = new Confirmations(cluster);
        sagaCalls = new SagaCalls(replicas, settings);
        ids.worker().start();
        confirmations.worker().start();
    }

    /** Starts the recovery of a resource. If the location is null, its first connection tells it. */
    public synchronized Resource register(String name, String location, Callable<Link> connect) {
        checkOpen();
        if (name == null || !NAME.matcher(name).matches()) {
            throw new IllegalArgumentException(
                    Log.clean("'" + name + "'") + " is not the name of a resource, which has 1 to 32"
                            + " letters, digits, '_', '.' and '-', and begins with a letter or digit");
        }
        if (resources.stream().anyMatch(resource -> resource.name().equals(name))) {
            throw new IllegalArgumentException("two resources have the name " + name);
        }
        var instance = new Instance(settings, cluster, ids, confirmations, committing);
        var resource = new Resource(instance, name, location, connect);
        resources.add(resource);
        resource.worker().start();
        return resource;
    }

    /** Returns whether nothing is left there. */
    public boolean unregister(String name) {
        Optional<Resource> found =
                resources.stream().filter(one -> one.name().equals(name)).findAny();
        boolean isClean = found.map(Resource::remove).orElse(true);
        if (found.isPresent() && resources.remove(found.get())) {
            turns.databases.remove(name, found.get());
            settings.tell(listener -> listener.removed(name));
        }
        return isClean;
    }

    private void checkOpen() {
        if (isClosed) {
            throw new IllegalStateException("Triumvir is closed");
        }
    }

    public synchronized void start(SagaWorkers workers, Runnable start) {
        checkOpen();
        sagaWorkers.add(workers);
        start.run();
    }

    /** Lets a front join the transaction with this Xid of the transaction manager. */
    public void start(Xid outer, int flags, int timeoutSeconds, Front front) throws XAException {
        String key = key(outer);
        if (key.isEmpty()) {
            // All transactions would look like one.
            throw Failures.refusal(XAException.XAER_INVAL, "the Xid is empty: give Narayana a nodeIdentifier", false);
        }
        if (isClosed) {
            throw Failures.refusal(XAException.XAER_RMFAIL, "Triumvir is closed", false);
        }
        try {
            Synchronizations.check(outer.getClass());
        } catch (IllegalStateException e) {
            throw Failures.refusal(XAException.XAER_RMFAIL, e.getMessage(), false);
        }
        Transaction transaction = open.get(key);
        if (transaction != null) {
            try {
                front.join(transaction, flags);
            } catch (XAException e) {
                transaction.doom(e.getMessage());
                throw e;
            }
        } else if (flags == XAResource.TMNOFLAGS) {
            // If the first start fails, the transaction manager calls nothing more. So it must leave nothing behind.
            var first = new Transaction(this, timeoutSeconds);
            // The start itself can hang.
            first.startTimer();
            try {
                front.join(first, flags);
            } catch (XAException | RuntimeException e) {
                first.stopTimer();
                throw e;
            }
            if (open.putIfAbsent(key, first) != null) {
                first.rollback();
                find(outer).ifPresent(other -> other.doom("two threads have begun the transaction at once"));
                throw Failures.refusal(XAException.XAER_PROTO, "two threads have begun the transaction at once", false);
            }
        } else {
            throw Failures.refusal(
                    XAException.XA_RBTIMEOUT, "the transaction has ended, perhaps by its timeout", false);
        }
    }

    void requireFlushes(Xid outer, Transaction transaction) {
        try {
            if (Flushes.areSkipped(Synchronizations.of(outer))) {
                transaction.doom("a persistence unit of the transaction is closed, as at a shutdown, so Hibernate may"
                        + " not have written its entities");
            }
        } catch (ReflectiveOperationException | RuntimeException e) {
            String gap = "at a shutdown, a transaction can commit without the entities of Hibernate: " + e;
            resources.forEach(resource -> resource.fitness.unprotected(gap));
        }
    }

    void tellUnknown(Xid outer) {
        try {
            Synchronizations.tellUnknown(outer);
        } catch (ReflectiveOperationException | RuntimeException e) {
            String gap = "Narayana tells synchronizations of a commit although the outcome is unknown: " + e;
            resources.forEach(resource -> resource.fitness.unprotected(gap));
        }
    }

    public Optional<Transaction> find(Xid outer) {
        return Optional.ofNullable(open.get(key(outer)));
    }

    /** Whether this thread has a branch in an open transaction, which may be suspended. */
    boolean hasBranchOfThread() {
        return open.values().stream().anyMatch(Transaction::hasBranchOfThread);
    }

    /** Only one of a commit and a timeout gets the transaction. */
    public Optional<Transaction> remove(Xid outer) {
        return Optional.ofNullable(open.remove(key(outer)));
    }

    private static String key(Xid outer) {
        byte[] global = outer == null ? null : outer.getGlobalTransactionId();
        return global == null ? "" : new String(global, ISO_8859_1);
    }

    public Optional<OuterTransaction> outerTransaction() {
        return Optional.ofNullable(outerTransaction);
    }

    /** Rolls back what a test has done. From the first call on, no database commits, also between two tests. */
    public void restartOuterTransaction(BooleanSupplier isCurrent) throws SQLException {
        OuterTransaction test = outerTransaction().orElseGet(() -> new OuterTransaction(isCurrent));
        outerTransaction = test;
        test.enter();
        try {
            resources.forEach(resource -> resource.pooled().all().forEach(Runnable::run));
            // One from before the first test has real connections.
            open.values().forEach(transaction -> transaction.doom("a test with savepoints has begun or ended"));
            test.rollBack();
        } finally {
            test.leave();
        }
    }

    public Status status() {
        return new Status(
                ids.trouble(),
                confirmations.count(),
                resources.stream().map(Resource::status).toList());
    }

    boolean isDraining() {
        return isDraining;
    }

    /** A commit enters {@link #committing} before it asks {@link #isDraining}, so it is either refused or awaited. */
    public synchronized void drain() {
        if (isClosed) {
            return;
        }
        sagaWorkers.forEach(SagaWorkers::stop);
        sagaWorkers.forEach(SagaWorkers::close);
        isDraining = true;
        Set<String> underWay = new HashSet<>(committing);
        long deadline = System.nanoTime() + settings.commitTimeout().toNanos();
        while (!underWay.isEmpty() && System.nanoTime() - deadline < 0) {
            Worker.sleep(DRAIN_POLL_MILLIS);
            underWay.retainAll(committing);
        }
        if (!underWay.isEmpty()) {
            Log.warn("these commits have not ended, and are left to recovery: " + underWay);
        }
        resources.forEach(resource -> resource.leftovers.hurry());
        long last = System.nanoTime() + settings.commitTimeout().toNanos();
        for (Resource resource : resources) {
            Set<String> left = resource.leftovers.await(cluster.silence().isPresent() ? System.nanoTime() : last);
            if (!left.isEmpty()) {
                Log.warn("branches of these transactions may stay prepared at " + resource.name() + ": " + left);
            }
        }
    }

    public synchronized void close() {
        drain();
        isClosed = true;
        cluster.beginToClose();
        long deadline = System.nanoTime() + settings.commitTimeout().toNanos();
        ids.worker().stop();
        confirmations.worker().stop();
        resources.forEach(resource -> resource.worker().stop());
        confirmations.worker().awaitEnd(deadline);
        resources.forEach(resource -> resource.worker().awaitEnd(deadline));
        ids.worker().awaitEnd(deadline);
        outerTransaction().ifPresent(OuterTransaction::rollBack);
        timers.close();
        cluster.close();
    }
}
