package dev.triumvir.spring.internal.pools;

import dev.triumvir.spring.internal.support.Narayana;
import dev.triumvir.xa.Outcome;
import dev.triumvir.xa.Triumvir;
import dev.triumvir.xa.TriumvirException;
import dev.triumvir.xa.internal.commit.Coordinator;
import dev.triumvir.xa.internal.commit.Timers;
import dev.triumvir.xa.internal.commit.Transaction;
import dev.triumvir.xa.internal.jdbc.LockTimeout;
import java.sql.Connection;
import java.sql.SQLException;
import java.sql.SQLTransientConnectionException;
import java.time.Duration;
import java.util.List;
import java.util.Optional;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import javax.sql.DataSource;

/**
 * Ends the deadlocks that span two databases, which neither of them can see. It limits a transaction's waits for locks,
 * and for the connections of further databases. An application with one database gets no limits.
 */
final class Deadlocks {
    /** When this thread must have the connection for which it is waiting. */
    private static final ThreadLocal<Long> DEADLINE = new ThreadLocal<>();

    /** The names of the open pools. */
    final Set<String> databases = ConcurrentHashMap.newKeySet();

    private final Triumvir triumvir;
    private final Duration limit;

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

    Connection connect(String name, DataSource pool) throws SQLException {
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
        DEADLINE.set(deadline);
        SQLException failure = null;
        Connection connection = null;
        try {
            connection = enter(pool);
        } catch (SQLException e) {
            failure = e;
        } finally {
            timer.cancel();
            DEADLINE.remove();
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
        if (LockTimeout.hasCaused(error) && !limit().isZero()) {
            error.addSuppressed(conflict("a statement has waited too long for a lock", null));
        }
    }

    private TriumvirException conflict(String why, SQLException cause) {
        Turns.need(patience -> Coordinator.of.apply(triumvir).cluster.awaitTurn(outsideNames(), patience));
        return new TriumvirException(why, null, Outcome.ROLLED_BACK, true, cause);
    }

    private List<String> outsideNames() {
        return triumvir.status().resources().stream()
                .filter(resource -> databases.contains(resource.name()))
                .flatMap(resource -> resource.outsideName().stream())
                .toList();
    }
}
