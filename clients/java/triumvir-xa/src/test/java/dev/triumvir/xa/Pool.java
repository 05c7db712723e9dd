package dev.triumvir.xa;

import dev.triumvir.xa.internal.support.Log;
import dev.triumvir.xa.internal.support.Proxies;
import jakarta.transaction.Synchronization;
import jakarta.transaction.Transaction;
import java.sql.Connection;
import java.sql.SQLException;
import java.sql.Statement;
import java.util.Deque;
import java.util.Map;
import java.util.Queue;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.ConcurrentLinkedDeque;
import java.util.concurrent.ConcurrentLinkedQueue;
import javax.sql.DataSource;
import javax.sql.XAConnection;
import javax.sql.XADataSource;

/** The least that a JTA pool does: each transaction gets one connection, and the next one gets that again. */
final class Pool implements AutoCloseable {
    final DataSource source =
            (DataSource) Proxies.of("a pool", (self, method, arguments) -> connect(), DataSource.class);

    private final XADataSource wrapped;
    private final Queue<XAConnection> all = new ConcurrentLinkedQueue<>();
    private final Deque<Pooled> idle = new ConcurrentLinkedDeque<>();
    private final Map<Transaction, Pooled> enlisted = new ConcurrentHashMap<>();

    private record Pooled(XAConnection xa, Connection sql) {}

    Pool(XADataSource wrapped) {
        this.wrapped = wrapped;
    }

    /** Returns the number of rows that it has changed. */
    int update(String sql) throws SQLException {
        try (Connection connection = source.getConnection();
                Statement statement = connection.createStatement()) {
            statement.execute(sql);
            return statement.getUpdateCount();
        }
    }

    /** How many connections it has ever opened. */
    int opened() {
        return all.size();
    }

    private Connection connect() throws Exception {
        Transaction transaction = Scenario.MANAGER.getTransaction();
        if (transaction == null) {
            Pooled pooled = take();
            return lend(pooled, () -> idle.addFirst(pooled));
        }
        Pooled pooled = enlisted.get(transaction);
        return lend(pooled == null ? enlist(transaction) : pooled, () -> {});
    }

    private Pooled enlist(Transaction transaction) throws Exception {
        Pooled pooled = take();
        if (!transaction.enlistResource(pooled.xa().getXAResource())) {
            throw new SQLException("cannot enlist");
        }
        enlisted.put(transaction, pooled);
        transaction.registerSynchronization(new Synchronization() {
            @Override
            public void beforeCompletion() {}

            @Override
            public void afterCompletion(int status) {
                idle.addFirst(enlisted.remove(transaction));
            }
        });
        return pooled;
    }

    private Pooled take() throws SQLException {
        for (Pooled one = idle.pollFirst(); one != null; one = idle.pollFirst()) {
            if (!one.sql().isClosed()) {
                return one;
            }
        }
        XAConnection xa = wrapped.getXAConnection();
        all.add(xa);
        return new Pooled(xa, xa.getConnection());
    }

    private static Connection lend(Pooled pooled, Runnable close) {
        return (Connection) Proxies.of(
                "a pooled connection",
                (self, method, arguments) -> {
                    if (method.getName().equals("close")) {
                        close.run();
                        return null;
                    }
                    return Proxies.forward(pooled.sql(), method, arguments);
                },
                Connection.class);
    }

    @Override
    public void close() {
        all.forEach(xa -> Log.quietly(xa::close));
    }
}
