package dev.triumvir.xa.internal.saga;

import dev.triumvir.xa.internal.cluster.Ids;
import dev.triumvir.xa.internal.cluster.Json;
import dev.triumvir.xa.internal.commit.Timers;
import dev.triumvir.xa.internal.commit.Transaction;
import dev.triumvir.xa.internal.commit.Turn;
import dev.triumvir.xa.internal.commit.Turns;
import java.time.Duration;
import java.util.Optional;
import java.util.concurrent.TimeUnit;
import java.util.function.BooleanSupplier;

/** An attempt in the thread that has claimed it, from the claim's answer until its commit or abort is answered. */
public final class Run {
    public final Json claimed;
    public final String id;
    public final Heartbeats heartbeats;

    final long began = System.nanoTime();
    final Thread thread = Thread.currentThread();

    private final BooleanSupplier isStopping;
    private boolean isWorking = true;
    private long deadline;
    private Timers.Timer timer;
    private volatile boolean isAbandoned;
    private volatile Transaction transaction;

    Run(Json claimed, Leases leases, BooleanSupplier isStopping) {
        this.claimed = claimed;
        this.isStopping = isStopping;
        id = Ids.checked(claimed.text("id"));
        heartbeats = new Heartbeats(this, leases, isStopping);
        deadline = began + TimeUnit.MILLISECONDS.toNanos(claimed.number("timeout_millis"));
    }

    /** Whether its time ran out, or the cluster took it back, while it was working. */
    public boolean isAbandoned() {
        return isAbandoned;
    }

    /** Waits for a turn if its step needs one, for at most half of the time that it has left. */
    public Turn beginTurn(Turns turns, String kind) {
        return turns.beginStep(
                () -> "saga " + kind + "/" + claimed.text("step"),
                Duration.ofMillis(claimed.number("timeout_millis")).minus(age()).dividedBy(2),
                () -> isAbandoned || isStopping.getAsBoolean());
    }

    /** The timeout for a transaction that begins now. It ends just after the attempt's time. */
    public int secondsLeft() {
        return (int) Math.max(0, claimed.number("timeout_millis") / 1000 - age().toSeconds()) + 1;
    }

    private Duration age() {
        return Duration.ofNanos(System.nanoTime() - began);
    }

    /** The latest one. */
    public Optional<Transaction> transaction() {
        return Optional.ofNullable(transaction);
    }

    public void worksIn(Transaction begun) {
        transaction = begun;
    }

    /** Call it before the cluster can hear of the attempt's end: it then lists the attempt as lost. */
    public synchronized void endWork() {
        isWorking = false;
        if (timer != null) {
            timer.cancel();
        }
    }

    /** Runs the task in a thread of its own if the attempt's time runs out while it is working. */
    synchronized void watch(Timers timers, Runnable whenLate) {
        if (System.nanoTime() - deadline >= 0) {
            timers.spawn(whenLate);
        } else if (isWorking) {
            timer = timers.at(deadline, () -> watch(timers, whenLate));
        }
    }

    /** Gives it so much time from now on, unless it has more. */
    synchronized void extend(long millis) {
        long later = System.nanoTime() + TimeUnit.MILLISECONDS.toNanos(millis);
        deadline = later - deadline > 0 ? later : deadline;
    }

    /** Returns false if its work has ended, or it was abandoned before. */
    synchronized boolean abandon() {
        boolean isNew = isWorking && !isAbandoned;
        isAbandoned |= isNew;
        return isNew;
    }

    @Override
    public String toString() {
        return (claimed.is("undo", true) ? "the compensation of " : "step ") + claimed.text("step") + " of "
                + claimed.text("saga");
    }
}
