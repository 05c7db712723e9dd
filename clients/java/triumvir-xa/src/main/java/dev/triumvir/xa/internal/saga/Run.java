package dev.triumvir.xa.internal.saga;

import dev.triumvir.xa.internal.cluster.Ids;
import dev.triumvir.xa.internal.cluster.Json;
import dev.triumvir.xa.internal.commit.Transaction;
import java.util.Optional;

/** An attempt in the thread that has claimed it, from the claim's answer until its commit or abort is answered. */
public final class Run {
    public final Json claimed;
    public final String id;

    final long began = System.nanoTime();
    final Thread thread = Thread.currentThread();

    private boolean isWorking = true;
    private volatile boolean isAbandoned;
    private volatile Transaction transaction;

    Run(Json claimed) {
        this.claimed = claimed;
        id = Ids.checked(claimed.text("id"));
    }

    /** Only then does the cluster understand {@code next}, {@code fatal} and {@code traceback}. */
    public boolean hasLease() {
        return claimed.number("lease_millis") > 0;
    }

    /** Whether its time ran out, or the cluster took it back, while it was working. */
    public boolean isAbandoned() {
        return isAbandoned;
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
