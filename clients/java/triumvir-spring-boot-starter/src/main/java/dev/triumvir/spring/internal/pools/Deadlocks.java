package dev.triumvir.spring.internal.pools;

import com.arjuna.ats.arjuna.coordinator.BasicAction;
import dev.triumvir.spring.internal.support.Narayana;
import dev.triumvir.xa.Outcome;
import dev.triumvir.xa.Triumvir;
import dev.triumvir.xa.TriumvirException;
import dev.triumvir.xa.internal.commit.Coordinator;
import dev.triumvir.xa.internal.commit.Timers;
import dev.triumvir.xa.internal.commit.Transaction;
import dev.triumvir.xa.internal.commit.Turn;
import dev.triumvir.xa.internal.jdbc.LockTimeout;
import dev.triumvir.xa.internal.link.Failures;
import jakarta.transaction.Status;
import java.sql.Connection;
import java.sql.SQLException;
import java.sql.SQLTransientConnectionException;
import java.time.Duration;
import java.util.Collections;
import java.util.Map;
import java.util.Optional;
import java.util.Set;
import java.util.WeakHashMap;
import java.util.concurrent.ConcurrentHashMap;
import java.util.function.Consumer;
import javax.sql.DataSource;

/**
 * Ends the deadlocks that span two databases, which neither of them can see. A transaction's waits end at its timeout.
 * Those for locks, and for the connections of further databases, end earlier only if the application has set a limit,
 * because nothing retries for it. An application with one database is left alone.
 */
public final class Deadlocks {
    /** NOWAIT fails with the code of a lock timeout. Without a limit, a younger transaction has not met a deadlock. */
    private static final Duration SHORTEST_WAIT = Duration.ofSeconds(1);

    /** When this thread must have the connection for which it is waiting. */
    private static final ThreadLocal<Long> DEADLINE = new ThreadLocal<>();

    /** Narayana's registry does not give out the resources of a transaction that has timed out. */
    private static final Map<BasicAction, Watch> WATCHES = Collections.synchronizedMap(new WeakHashMap<>());

    /** The names of the open pools. */
    final Set<String> databases = ConcurrentHashMap.newKeySet();

    private final Triumvir triumvir;
    private final Duration limit;

    /** When a transaction first asked for a connection, and how much time it had then. Zero means no timeout. */
    private record Watch(long start, long millis) {
        /** Null if this thread's transaction has none, or may have committed. */
        static Watch current() {
            return switch (Narayana.registry().getTransactionStatus()) {
                case Status.STATUS_ACTIVE,
                        Status.STATUS_MARKED_ROLLBACK,
                        Status.STATUS_ROLLING_BACK,
                        Status.STATUS_ROLLEDBACK -> WATCHES.get(BasicAction.Current());
                default -> null;
            };
        }

        /** Narayana counts whole milliseconds, so its timer can be one early. */
        Duration timeout() {
            return Duration.ofMillis(millis - 1);
        }

        void explain(Exception error) {
            if (millis != 0 && hasPassed(timeout(), start)) {
                error.addSuppressed(conflict("the transaction has timed out", null));
            }
        }
    }

    Deadlocks(Triumvir triumvir, Duration limit) {
        this.triumvir = triumvir;
        this.limit = limit;
    }

    /** The limit for this thread. Zero means none. */
    Duration limit() {
        return databases.size() > 1 && Narayana.isActive() ? limit : Duration.ZERO;
    }

    /** What is left of a pool's timeout for this thread. Zero means no limit. */
    static Duration shorten(Duration timeout) {
        Long deadline = DEADLINE.get();
        Duration left = deadline == null ? timeout : Duration.ofNanos(Math.max(1, deadline - System.nanoTime()));
        return timeout.isZero() || left.compareTo(timeout) < 0 ? left : timeout;
    }

    /** Returns what takes the error of a commit that has rolled back. A wait can end just before the timeout. */
    public static Consumer<Exception> beforeCommit() {
        Watch watch = Watch.current();
        return watch == null ? error -> {} : watch::explain;
    }

    private static boolean hasPassed(Duration time, long since) {
        return System.nanoTime() - since >= time.toNanos();
    }

    Connection connect(String name, DataSource pool, Duration acquisitionTimeout) throws SQLException {
        long start = System.nanoTime();
        if (databases.size() > 1 && Narayana.isActive() && Watch.current() == null) {
            WATCHES.put(BasicAction.Current(), new Watch(start, Narayana.remainingMillis()));
        }
        Watch watch = Watch.current();
        if (watch == null) {
            return pool.getConnection();
        }
        Turn.uses(name, null);
        if (watch.millis() != 0) {
            DEADLINE.set(watch.start() + watch.timeout().toNanos());
        }
        try {
            return connectWithinLimit(name, pool);
        } catch (SQLException | IllegalStateException e) {
            if (!acquisitionTimeout.isZero() && hasPassed(acquisitionTimeout, start)) {
                e.addSuppressed(conflict("the transaction has waited too long for a connection to " + name, null));
            }
            watch.explain(e);
            throw e;
        } finally {
            DEADLINE.remove();
        }
    }

    private Connection connectWithinLimit(String name, DataSource pool) throws SQLException {
        if (limit().isZero() || Narayana.registry().getResource(pool) != null) {
            return pool.getConnection();
        }
        return Narayana.registry().getResource(this) instanceof Transaction begun
                ? enterFurther(name, pool, begun)
                : enter(pool);
    }

    private Connection enter(DataSource pool) throws SQLException {
        Connection connection = pool.getConnection();
        LockTimeout timeout = connection.unwrap(LockTimeout.class);
        timeout.enter();
        Narayana.registry().putResource(pool, true);
        Optional.ofNullable(timeout.member.transaction()).ifPresent(it -> Narayana.registry().putResource(this, it));
        return connection;
    }

    /** The expiry frees the transaction's locks, and a thread whose first statement waits in a pooler. */
    private Connection enterFurther(String name, DataSource pool, Transaction transaction) throws SQLException {
        long deadline = System.nanoTime() + limit.toNanos();
        Timers.Timer timer = Coordinator.of.apply(triumvir).timers.at(deadline, transaction::expireNow);
        if (shorten(limit).equals(limit)) {
            DEADLINE.set(deadline);
        }
        SQLException failure = null;
        Connection connection = null;
        try {
            connection = enter(pool);
        } catch (SQLException e) {
            failure = e;
        } finally {
            timer.cancel();
        }
        if (System.nanoTime() - deadline >= 0) {
            String why = "no connection to " + name + " within triumvir.pool.lock-timeout (" + limit.toMillis()
                    + " ms), while the transaction holds one to another database";
            transaction.doom(why);
            throw new SQLTransientConnectionException(why, "08001", conflict(why, failure));
        } else if (failure != null) {
            throw failure;
        }
        return connection;
    }

    /** Hears of each error of a pooled connection. Spring does not count a lock timeout as transient. */
    void failed(SQLException error) {
        Watch watch = Watch.current();
        if (watch == null) {
            return;
        }
        if (Failures.isLockTimeout(error) && (!limit.isZero() || hasPassed(SHORTEST_WAIT, watch.start()))) {
            error.addSuppressed(conflict("a statement has waited too long for a lock", null));
        }
        watch.explain(error);
    }

    private static TriumvirException conflict(String why, SQLException cause) {
        Turn.blocked();
        return new TriumvirException(why, null, Outcome.ROLLED_BACK, true, cause);
    }
}
