package dev.triumvir.xa.internal.commit;

import dev.triumvir.xa.internal.link.Link;
import dev.triumvir.xa.internal.recovery.Resource;
import java.sql.SQLException;
import java.time.Duration;
import java.util.Map;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.TimeUnit;
import java.util.function.BooleanSupplier;

/**
 * The transaction that a test rolls back. It has one connection to each database, on which the application's branches
 * are savepoints. These nest, so only one thread at a time may have any.
 */
public final class OuterTransaction {
    private static final Duration PATIENCE = Duration.ofSeconds(30);

    /** Whether the JTA transaction of this thread is the test's own, which counts as none. */
    public final BooleanSupplier isCurrent;

    private final Map<Resource, Link> links = new ConcurrentHashMap<>();
    private Thread holder;
    private int depth;

    /** Opens a connection, and begins its transaction. */
    public interface Opener {
        Link open() throws SQLException;
    }

    public OuterTransaction(BooleanSupplier isCurrent) {
        this.isCurrent = isCurrent;
    }

    /** Call it between {@link #enter} and {@link #leave}. */
    public Link link(Resource resource, Opener opener) throws SQLException {
        if (!links.containsKey(resource)) {
            links.put(resource, opener.open());
        }
        return links.get(resource);
    }

    /** Waits until no other thread uses the databases. */
    public synchronized void enter() throws SQLException {
        long deadline = System.nanoTime() + PATIENCE.toNanos();
        while (depth > 0 && !holder.equals(Thread.currentThread())) {
            if (System.nanoTime() - deadline >= 0) {
                throw new SQLException("with savepoints, one transaction runs at a time, and that of the thread "
                        + holder.getName() + " does not end");
            }
            try {
                TimeUnit.NANOSECONDS.timedWait(this, deadline - System.nanoTime());
            } catch (InterruptedException e) {
                Thread.currentThread().interrupt();
                throw new SQLException("interrupted while waiting for another transaction", e);
            }
        }
        holder = Thread.currentThread();
        depth++;
    }

    /** After a timeout, another thread than the holder calls it. */
    public synchronized void leave() {
        depth--;
        notifyAll();
    }

    void rollBack() {
        links.keySet().forEach(resource -> links.remove(resource).close());
    }
}
