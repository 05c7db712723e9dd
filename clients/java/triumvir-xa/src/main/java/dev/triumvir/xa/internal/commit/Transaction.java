package dev.triumvir.xa.internal.commit;

import dev.triumvir.xa.Outcome;
import dev.triumvir.xa.TriumvirException;
import dev.triumvir.xa.internal.cluster.Cluster.Decision;
import dev.triumvir.xa.internal.cluster.Ids;
import dev.triumvir.xa.internal.cluster.Parts;
import dev.triumvir.xa.internal.link.BranchId;
import dev.triumvir.xa.internal.link.Failures;
import dev.triumvir.xa.internal.link.Link;
import dev.triumvir.xa.internal.link.Receipt;
import dev.triumvir.xa.internal.support.Log;
import dev.triumvir.xa.internal.support.Settings;
import java.sql.SQLException;
import java.time.Duration;
import java.util.LinkedHashSet;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.Set;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.TimeUnit;
import java.util.function.Predicate;
import javax.transaction.xa.XAException;

/** The branches and parts of one transaction, and its commit. After {@link #seal}, none is added. */
public final class Transaction {
    private static final String TIMED_OUT = "the transaction has timed out";

    /** Writes the marker of a local step, after all other work of its only branch. */
    public interface Marking {
        void insert(Link link) throws SQLException;
    }

    final int timeoutSeconds;

    private final Coordinator coordinator;
    private final Settings settings;
    private final String cluster;
    private final List<Branch> branches = new CopyOnWriteArrayList<>();
    private final Parts parts = new Parts();
    /** A step replaces it, before the first branch. */
    private volatile String id;

    private int started;
    private boolean isSealed;
    /** Whether the application knows the id. It may ask the cluster for the outcome, so the cluster must decide it. */
    private boolean isIdKnown;

    /** Whether it is an attempt at a step of a saga. */
    private boolean isStep;
    /** Whether a start or a signal was sent with the id, whatever the answer. */
    private boolean mayChangeSagas;
    /** Whether the cluster has bound the id to a saga, which waits for the outcome. */
    private boolean isBound;
    /** The field {@code step} of the commit request. Null until the step's code has returned. */
    private Map<String, Object> step;

    /** Whether it belongs to a local step. Then it has one branch, and the cluster knows nothing of it. */
    private boolean isLocal;
    /** Null until the local step's code has returned. */
    private Marking marking;

    /** Null without a timeout, and from the moment when it is too late for one. */
    private Timers.Timer timer;

    private long deadline;
    private volatile boolean isExpired;
    /** Whether another thread has rolled it back, as Narayana's timer does. */
    private volatile boolean isReaped;

    private volatile boolean isCommitting;
    private boolean isTwoPhase;
    private volatile boolean isCommitted;
    private volatile String mistake;

    Transaction(Coordinator coordinator, int timeoutSeconds) {
        this.coordinator = coordinator;
        this.timeoutSeconds = timeoutSeconds;
        settings = coordinator.settings;
        cluster = coordinator.ids.clusterId();
        id = coordinator.ids.next();
    }

    public synchronized Branch add(Member member) {
        checkOpen();
        if (started > 0) {
            refuseIfLocal("also use " + member);
        }
        if (started == BranchId.BRANCHES_MAX) {
            throw new IllegalStateException("a transaction has at most " + started + " connections");
        }
        String number = Integer.toString(started++, 36);
        String resource = member.resource.outsideName(member.link.site());
        var branch = new Branch(member, new BranchId(id, cluster, resource, number, member.link.id()), isLocal);
        branches.add(branch);
        return branch;
    }

    /** Takes back a branch that could not start. */
    public synchronized void remove(Branch branch) {
        if (!isSealed) {
            branches.remove(branch);
        }
    }

    public synchronized void add(String participant, Map<String, Object> part) {
        checkOpen();
        refuseIfLocal("add a part for " + participant);
        parts.add(participant, part);
    }

    public synchronized String revealId() {
        checkOpen();
        refuseIfLocal("have a transaction id");
        isIdKnown = true;
        return id;
    }

    public boolean hasId(String other) {
        return id.equals(other);
    }

    public boolean isCommitted() {
        return isCommitted;
    }

    boolean isCommitting() {
        return isCommitting;
    }

    /** Returns the id for a request that is to start or signal a saga. */
    public synchronized String beginSagaChange(String verb) {
        checkOpen();
        refuseIfLocal(verb + " a saga");
        mayChangeSagas = true;
        return revealId();
    }

    public synchronized void endSagaChange(boolean hasBound) {
        checkOpen();
        isBound |= hasBound;
    }

    /** Takes the id of a claimed attempt. */
    public synchronized void beginStep(String claimed) {
        checkNew();
        id = claimed;
        isIdKnown = true;
        isStep = true;
        isBound = true;
    }

    public synchronized boolean isStep() {
        return isStep;
    }

    /** Only now can the step commit. */
    public synchronized void endStep(Map<String, Object> step) {
        checkStepIsOpen();
        this.step = step;
    }

    /** From now on, it admits one connection, and nothing else. */
    public synchronized void beginLocalStep() {
        checkNew();
        isLocal = true;
    }

    /** Only now can the local step commit. */
    public synchronized void endLocalStep(Marking marking) {
        checkStepIsOpen();
        this.marking = marking;
    }

    /** Whether the failed code of a local step has ended its branch. Only a rollback may follow. */
    public boolean hasLeaked() {
        return branches.stream().anyMatch(Branch::hasLeaked);
    }

    public boolean hasBranch() {
        return !branches.isEmpty();
    }

    boolean hasBranchOfThread() {
        return branches.stream().anyMatch(branch -> branch.belongsTo(Thread.currentThread()));
    }

    boolean hasTimedOut() {
        return isExpired || isReaped;
    }

    private void checkNew() {
        checkOpen();
        if (started > 0 || isIdKnown || !parts.all().isEmpty()) {
            throw new IllegalStateException("a step needs a new transaction, in which nothing has run before it");
        }
    }

    private void checkStepIsOpen() {
        if (isSealed) {
            throw new IllegalStateException("the step's transaction has timed out, or the step's code has ended it");
        }
    }

    private void refuseIfLocal(String what) {
        if (isLocal) {
            String reason = "a local step has one connection, and cannot " + what + ": declare it with step(). To"
                    + " send a message or a signal, or to start a saga, use the Outbox of its database";
            doom(reason);
            throw new IllegalStateException(reason);
        }
    }

    /** Why it can only roll back. */
    public Optional<String> mistake() {
        return Optional.ofNullable(mistake);
    }

    /** From now on, the transaction can only roll back. */
    public void doom(String reason) {
        if (mistake == null) {
            mistake = reason;
        }
    }

    private void checkOpen() {
        if (isSealed) {
            throw new IllegalStateException("the transaction has ended, perhaps by its timeout");
        }
    }

    private synchronized List<Branch> seal() {
        isSealed = true;
        return List.copyOf(branches);
    }

    /** Narayana's own timer can hang at a pool or at another transaction, and does nothing during the prepares. */
    synchronized void startTimer() {
        if (timeoutSeconds > 0 && !isSealed) {
            deadline = System.nanoTime() + TimeUnit.SECONDS.toNanos(timeoutSeconds);
            timer = coordinator.timers.at(deadline, this::expire);
        }
    }

    /** Returns false if it has run out. */
    synchronized boolean stopTimer() {
        if (timer != null) {
            timer.cancel();
            timer = null;
        }
        return !isExpired;
    }

    /** Lets its time run out now, unless it is too late for that. It does not block. */
    public synchronized void expireNow() {
        if (timer != null) {
            timer.cancel();
            deadline = System.nanoTime();
            expire();
        }
    }

    private synchronized void expire() {
        if (timer == null) {
            return;
        }
        if (System.nanoTime() - deadline < 0) {
            timer = coordinator.timers.at(deadline, this::expire);
            return;
        }
        isExpired = true;
        new Ending(coordinator, seal(), isCommitting ? Branch::expire : Branch::cancel).begin();
    }

    /** A commit that begins just before the timeout still gets a moment. */
    private synchronized void beginCommit() {
        isCommitting = true;
        long soonest = System.nanoTime() + Ending.PATIENCE.toNanos();
        deadline = deadline - soonest < 0 ? soonest : deadline;
    }

    /** Another thread than a branch's owner comes for the timeout, while the owner may still be working. */
    public void rollback() {
        stopTimer();
        Thread caller = Thread.currentThread();
        complete(Outcome.ROLLED_BACK, () -> {
            Predicate<Branch> isOwn = branch -> branch.belongsTo(caller);
            var ending = new Ending(coordinator, branches, branch -> {
                if (isOwn.test(branch)) {
                    branch.rollback();
                } else {
                    branch.cancel();
                }
            });
            if (branches.stream().allMatch(isOwn)) {
                ending.inTurn();
            } else {
                isReaped = true;
                ending.atOnce();
            }
        });
    }

    /** Narayana takes only XA_RB* for a rollback, and XAER_RMFAIL for an unknown outcome. */
    public void commit() throws XAException {
        coordinator.committing.add(id);
        Turn.commits();
        beginCommit();
        try {
            complete(Outcome.COMMITTED, this::runProtocol);
        } catch (TriumvirException e) {
            int code = e.outcome() == Outcome.ROLLED_BACK ? XAException.XA_RBROLLBACK : XAException.XAER_RMFAIL;
            throw Failures.of(code, e);
        } finally {
            coordinator.committing.remove(id);
        }
    }

    /** Runs the steps to their end, also in a thread that was interrupted: some drivers would give up at once. */
    private void complete(Outcome intended, Runnable steps) {
        List<Branch> all = seal();
        long start = System.nanoTime();
        boolean wasInterrupted = Thread.interrupted();
        Outcome outcome = Outcome.UNKNOWN;
        try {
            steps.run();
            outcome = intended;
        } catch (TriumvirException e) {
            outcome = e.outcome();
            throw e;
        } catch (RuntimeException | Error e) {
            // Narayana would report an unchecked exception as a commit.
            throw new TriumvirException(
                    "the outcome is unknown: " + Log.describe(e), isTwoPhase ? id : null, outcome, false, e);
        } finally {
            stopTimer();
            if (outcome == Outcome.UNKNOWN) {
                new Ending(coordinator, branches, Branch::abandon).inTurn();
            }
            all.stream().filter(Branch::mayBePrepared).forEach(branch -> branch.member.resource.leftovers.add(id));
            all.forEach(branch -> branch.member.release());
            isCommitted = outcome == Outcome.COMMITTED;
            // A step's worker sends the abort itself: this one could overtake a refusal.
            if (mayChangeSagas && !isCommitted && !isStep) {
                coordinator.confirmations.addAbort(id);
            }
            Outcome told = outcome;
            settings.tell(
                    listener -> listener.completed(told, isTwoPhase, Duration.ofNanos(System.nanoTime() - start)));
            if (wasInterrupted) {
                Thread.currentThread().interrupt();
            }
        }
    }

    private void runProtocol() {
        if ((isStep && step == null) || (isLocal && marking == null)) {
            doom("the code of a step must not commit: its worker does");
        }
        if (mistake != null) {
            throw rollBack(mistake, false, null);
        }
        branches.forEach(branch -> attempt("commit", branch, branch::checkIntact));
        if (isLocal) {
            Branch only = branches.get(0);
            attempt("insert the marker", only, () -> marking.insert(only.member.link));
        }
        boolean needsCluster = isIdKnown || !parts.all().isEmpty();
        for (Branch branch : List.copyOf(branches)) {
            // All others have only read.
            if (!needsCluster && branches.size() == 1 && branches.get(0) == branch) {
                commitInOnePhase(branch);
                return;
            }
            prepare(branch);
        }
        if (isBound || !branches.isEmpty() || !parts.all().isEmpty()) {
            decide();
        }
    }

    /** The cluster knows nothing of this transaction, so its errors have no id to ask for. */
    private void commitInOnePhase(Branch branch) {
        attempt("commit", branch, branch::end);
        passPointOfNoReturn();
        Receipt receipt = null;
        try {
            receipt = branch.commitInOnePhase();
            receipt.require(settings.commitTimeout());
        } catch (XAException | SQLException | RuntimeException e) {
            String reason = "the commit at " + branch.name() + " has failed";
            boolean mayCommit = receipt != null || branch.mayBePrepared();
            if (!mayCommit && (Failures.isRollback(e) || branch.member.link.provesRollback(e))) {
                branch.abandon();
                throw new TriumvirException(
                        reason + ": " + Log.describe(e), null, Outcome.ROLLED_BACK, Failures.isTransient(e), e);
            }
            throw new TriumvirException(
                    reason + ", and only its data can tell the outcome: " + Log.describe(e),
                    null,
                    Outcome.UNKNOWN,
                    false,
                    e);
        }
    }

    private void prepare(Branch branch) {
        if (!isTwoPhase && coordinator.isDraining()) {
            if (branches.stream().anyMatch(one -> one.member.link.isBroker())) {
                coordinator.isDrainingBrokers = true;
            }
            throw rollBack("this instance is shutting down, and prepares nothing more", true, null);
        }
        awaitCluster();
        if (!branch.member.resource.awaitFirstScan()) {
            String error = branch.member.resource.status().error().orElse("");
            throw rollBack(
                    "nothing is prepared at " + branch.name() + " until recovery has scanned it: " + error, true, null);
        }
        Optional<String> unfit = branch.member.resource.fitness.refuse();
        if (unfit.isPresent()) {
            throw rollBack("nothing is prepared at " + branch.name() + ", because " + unfit.get(), false, null);
        }
        isTwoPhase = true;
        attempt("prepare", branch, () -> {
            if (!branch.endAndPrepare()) {
                branches.remove(branch);
            }
        });
    }

    /** Before the first prepare. Branches that are prepared during an outage would keep their locks until it ends. */
    private void awaitCluster() {
        if (isTwoPhase) {
            return;
        }
        // Recovery finds only branches with the id of the cluster.
        if (cluster.equals(Ids.NO_CLUSTER) || !cluster.equals(coordinator.ids.clusterId())) {
            String trouble = coordinator.ids.trouble().map(text -> ": " + text).orElse("");
            throw rollBack("the transaction began before this instance had reached the cluster" + trouble, true, null);
        }
        Optional<String> silence = branches.isEmpty() ? Optional.empty() : coordinator.cluster.awaitEndOfSilence();
        if (silence.isPresent()) {
            throw rollBack("nothing is prepared while the cluster is silent: " + silence.get(), true, null);
        }
    }

    /** Runs a step before the decision, and rolls back if it fails. */
    private void attempt(String verb, Branch branch, Log.Step step) {
        if (isExpired) {
            throw rollBack(TIMED_OUT, true, null);
        }
        try {
            branch.use(step);
        } catch (Exception e) {
            if (isExpired) {
                throw rollBack(TIMED_OUT + ", at " + branch.name(), true, e);
            }
            throw rollBack(
                    "cannot " + verb + " at " + branch.name() + ": " + Log.describe(e), Failures.isTransient(e), e);
        }
        // A step can succeed because of the timeout, as a prepare does that has waited for a standby.
        if (isExpired) {
            throw rollBack(TIMED_OUT + ", at " + branch.name(), true, null);
        }
    }

    /** From now on, no timeout rolls back. */
    private void passPointOfNoReturn() {
        if (!stopTimer()) {
            throw rollBack(TIMED_OUT, true, null);
        }
    }

    private void decide() {
        awaitCluster();
        passPointOfNoReturn();
        isTwoPhase = true;
        Set<String> resources = new LinkedHashSet<>();
        branches.forEach(branch -> resources.add(branch.id.resource()));
        boolean isOnlyForSagas = !isStep && branches.isEmpty() && parts.all().isEmpty();
        Decision decision = coordinator.cluster.commit(id, resources, parts.all(), isOnlyForSagas ? Map.of() : step);
        if (decision.outcome() == Outcome.UNKNOWN) {
            throw decision.error(
                    Outcome.UNKNOWN, "the outcome is unknown, and recovery will finish the branches: ", id);
        }
        if (decision.outcome() != Outcome.COMMITTED) {
            new Ending(coordinator, branches, Branch::rollback).inTurn();
            throw decision.error(Outcome.ROLLED_BACK, "rolled back: ", id);
        }
        new Ending(coordinator, branches, Branch::commit).inTurn();
        for (Branch branch : branches) {
            if (branch.mayBePrepared()) {
                resources.remove(branch.id.resource());
            }
        }
        resources.forEach(resource -> coordinator.confirmations.add(resource, id));
        if (isBound) {
            // The saga moves only when they have arrived.
            coordinator.confirmations.worker().wake();
        }
    }

    /** Allowed only while no commit request can have been applied, or after the cluster has answered aborted. */
    private TriumvirException rollBack(String reason, boolean isTransient, Exception cause) {
        stopTimer();
        new Ending(coordinator, branches, Branch::rollback).inTurn();
        return new TriumvirException("rolled back: " + reason, id, Outcome.ROLLED_BACK, isTransient, cause);
    }
}
