package dev.triumvir.xa.internal.commit;

import dev.triumvir.xa.Outcome;
import dev.triumvir.xa.TriumvirException;
import dev.triumvir.xa.internal.cluster.Json;
import dev.triumvir.xa.internal.link.Failures;
import dev.triumvir.xa.internal.support.Log;
import dev.triumvir.xa.internal.support.Worker;
import java.time.Duration;
import java.util.LinkedHashSet;
import java.util.Map;
import java.util.Optional;
import java.util.Set;
import java.util.UUID;
import java.util.concurrent.Callable;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.TimeoutException;
import java.util.concurrent.atomic.AtomicReference;
import java.util.function.BooleanSupplier;
import java.util.function.Supplier;

/**
 * One attempt as {@link Turns} sees it: its turn, if it needs one, and where it was blocked. Only its thread uses it.
 * An attempt that runs inside another one counts as a part of that.
 */
public final class Turn {
    private static final ThreadLocal<Turn> OUTERMOST = new ThreadLocal<>();
    private static final long REQUEST_MILLIS_MAX = 20_000;
    private static final long POLL_NANOS = Duration.ofMillis(50).toNanos();

    Runnable afterSuccess = () -> {};
    boolean isOfStep;

    private final Turns turns;
    private final Supplier<String> work;
    private final Set<String> entered = new LinkedHashSet<>();
    private String usedLast;
    /** The one that has used a database last, or null. */
    private Transaction transaction;
    /** Null unless it has asked for a turn. */
    private UUID id;

    private boolean isGranted;
    private boolean isMissed;
    private boolean isBlocked;
    private boolean mayHaveCommitted;

    Turn(Turns turns, Supplier<String> work) {
        this.turns = turns;
        this.work = work;
    }

    /** This thread uses a database, or asks for a connection to it. The transaction is null if it is not known. */
    public static void uses(String database, Transaction transaction) {
        Turn turn = OUTERMOST.get();
        if (turn != null && !turn.isBlocked) {
            turn.entered.add(database);
            turn.usedLast = database;
            turn.transaction = transaction == null ? turn.transaction : transaction;
        }
    }

    /** This thread has waited in vain at the database that it has used last. */
    public static void blocked() {
        Optional.ofNullable(OUTERMOST.get()).ifPresent(turn -> turn.isBlocked = true);
    }

    static void commits() {
        Optional.ofNullable(OUTERMOST.get()).ifPresent(turn -> turn.mayHaveCommitted = true);
    }

    /** Returns whether it is the outermost attempt of its thread. */
    boolean enter() {
        if (OUTERMOST.get() == null) {
            OUTERMOST.set(this);
        }
        return OUTERMOST.get() == this;
    }

    void await(Map<String, Object> body, Duration patience, BooleanSupplier isStopping) {
        long deadline = System.nanoTime() + patience.toNanos();
        BooleanSupplier isOver = () -> System.nanoTime() - deadline >= 0 || isStopping.getAsBoolean();
        boolean isQueued = true;
        while (isQueued && !isOver.getAsBoolean()) {
            id = id == null ? UUID.randomUUID() : id;
            long left = Math.max(1, TimeUnit.NANOSECONDS.toMillis(deadline - System.nanoTime()));
            body.put("wait_millis", Math.min(left, REQUEST_MILLIS_MAX));
            Json answer = ask(Map.copyOf(body), isOver);
            body.remove("blocked");
            if (answer.has("jammed_millis")) {
                turns.jammed(work.get(), answer.number("jammed_millis"));
            }
            isGranted = answer.is("granted", true);
            isQueued = !isGranted && answer.is("queued", true);
        }
        isMissed = !isGranted && System.nanoTime() - deadline >= 0 && turns.isJammed(work.get());
    }

    /** Another thread sends the request, so that this one can stop waiting. Then the answer is empty. */
    private Json ask(Map<String, Object> body, BooleanSupplier isOver) {
        var answer = new AtomicReference<>(Json.EMPTY);
        var ended = new CountDownLatch(1);
        turns.coordinator.timers.spawn(() -> {
            Log.quietly(() -> answer.set(turns.coordinator.cluster.takeTurn(id, body, REQUEST_MILLIS_MAX)));
            ended.countDown();
        });
        while (ended.getCount() > 0 && !isOver.getAsBoolean()) {
            Worker.await(ended, System.nanoTime() + POLL_NANOS);
        }
        return answer.get();
    }

    /** Runs work that begins and ends its own transaction, and ends the turn. */
    public <T> T run(Callable<T> transact) throws Exception {
        if (isOfStep && isMissed) {
            // Its work would keep the jam alive.
            isBlocked = true;
            end(false);
            throw new TimeoutException("the step's databases are jammed, and its turn has not come in time");
        }
        boolean hasSucceeded = false;
        try {
            T result = transact.call();
            hasSucceeded = true;
            return result;
        } catch (Exception e) {
            isBlocked |= Failures.isBlocked(e) || (transaction != null && transaction.hasTimedOut());
            if (isBlocked && isRolledBack() && TriumvirException.find(e).isEmpty()) {
                String why = "the transaction has waited too long for a lock or a connection";
                e.addSuppressed(new TriumvirException(why, null, Outcome.ROLLED_BACK, true, null));
            }
            throw e;
        } finally {
            end(hasSucceeded);
        }
    }

    private boolean isRolledBack() {
        return OUTERMOST.get() == this && !mayHaveCommitted && !turns.coordinator.hasBranchOfThread();
    }

    /** Call it however the attempt ends. */
    public void end(boolean hasSucceeded) {
        if (OUTERMOST.get() != this) {
            return;
        }
        OUTERMOST.remove();
        if (id != null) {
            turns.coordinator.cluster.endTurn(id);
        }
        if (hasSucceeded) {
            afterSuccess.run();
        } else if (isBlocked && turns.databases.size() > 1) {
            if (entered.remove(usedLast)) {
                entered.add(usedLast);
            }
            turns.blocked(work.get(), entered, isGranted);
        }
    }
}
