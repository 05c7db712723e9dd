package dev.triumvir.spring;

import dev.triumvir.xa.Outbox;
import dev.triumvir.xa.internal.jdbc.Standby;
import dev.triumvir.xa.internal.link.Receipt;
import java.sql.Connection;
import java.sql.SQLException;
import java.time.Duration;
import java.util.List;
import java.util.Objects;
import javax.sql.DataSource;
import org.springframework.jdbc.core.ConnectionCallback;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.jdbc.datasource.TransactionAwareDataSourceProxy;
import org.springframework.orm.jpa.EntityManagerHolder;
import org.springframework.transaction.IllegalTransactionStateException;
import org.springframework.transaction.support.TransactionSynchronization;
import org.springframework.transaction.support.TransactionSynchronizationManager;
import org.springframework.util.ClassUtils;

/**
 * Inserts the rows of an {@link Outbox} in Spring's current transaction, or commits them if there is none, or if it has
 * ended. For another data source than the main one, use {@code Outbox.to(new OutboxWriter(source))}.
 */
public final class OutboxWriter implements Outbox.Writer {
    private static final boolean HAS_JPA = isPresent("org.springframework.orm.jpa.EntityManagerHolder")
            && isPresent("jakarta.persistence.EntityManager");
    private static final Duration STANDBY_PATIENCE = Duration.ofSeconds(10);

    private final DataSource source;
    private final Standby standby = new Standby();
    /** Whether the pool's connections commit by themselves. Null until that matters. */
    private volatile Boolean lendsAutoCommit;

    /** Takes the data source of the database that has the table. */
    public OutboxWriter(DataSource source) {
        // Spring's transaction managers, too, bind their connection to the target.
        this.source = Objects.requireNonNull(
                source instanceof TransactionAwareDataSourceProxy proxy ? proxy.getTargetDataSource() : source,
                "source");
    }

    /**
     * Throws the exceptions of {@code JdbcTemplate}, and {@link IllegalTransactionStateException} if the transaction
     * does not cover the data source.
     */
    @Override
    public void write(Outbox.Row row) {
        boolean isInTransaction = TransactionSynchronizationManager.isActualTransactionActive();
        if (isInTransaction && HAS_JPA) {
            Jpa.flush();
        }
        ConnectionCallback<Boolean> insert = connection -> {
            insert(row, connection, isInTransaction);
            return true;
        };
        new JdbcTemplate(source).execute(insert);
    }

    private void insert(Outbox.Row row, Connection connection, boolean isInTransaction) throws SQLException {
        // JTA may be used without Spring.
        if (DataSourcePool.isBehind(source) && Guard.isInTransaction()) {
            row.insert(connection);
            return;
        }
        boolean isInCallback = ThreadTransactions.isInCallback();
        boolean isManaged = ThreadTransactions.manages(source);
        if (isManaged && !connection.getAutoCommit()) {
            if (isInCallback) {
                insertInCallback(row, connection);
            } else {
                row.insert(connection);
            }
        } else if (!isInTransaction || (isInCallback && (isManaged || DataSourcePool.isBehind(source)))) {
            insertAlone(row, connection);
        } else {
            throw new IllegalTransactionStateException("the row would not commit or roll back with the transaction,"
                    + " because that does not cover the outbox's data source: use the outbox of the same database");
        }
    }

    /** The connection's transaction is over, unless the callback has begun it, or is that of another manager. */
    private void insertInCallback(Outbox.Row row, Connection connection) throws SQLException {
        if (ThreadTransactions.hasOtherThan(source)) {
            insertBesideOthers(row, connection);
        } else if (TransactionSynchronizationManager.isSynchronizationActive()) {
            row.insert(connection);
            TransactionSynchronizationManager.registerSynchronization(new LateCommit());
        } else {
            insertAlone(row, connection);
        }
    }

    /**
     * A commit could split a transaction that is still open, so the row relies on its manager. That commits it when it
     * turns autocommit on again, or else only in a transaction that the callback has begun.
     */
    private void insertBesideOthers(Outbox.Row row, Connection connection) throws SQLException {
        if (lendsAutoCommit == null) {
            try (Connection fresh = source.getConnection()) {
                lendsAutoCommit = fresh.getAutoCommit();
            }
        }
        if (!lendsAutoCommit && !ThreadTransactions.isCallbackTransactional()) {
            throw new IllegalTransactionStateException("the row might never commit, because one of this thread's"
                    + " transactions has ended: write it before the commit, or with the propagation REQUIRES_NEW");
        }
        row.insert(connection);
    }

    /** A pool whose connections do not commit by themselves would drop the row. */
    private void insertAlone(Outbox.Row row, Connection connection) throws SQLException {
        Receipt receipt = standby.receipt(connection);
        row.insert(connection);
        commit(connection, receipt);
    }

    private static void commit(Connection connection, Receipt receipt) throws SQLException {
        if (!connection.getAutoCommit()) {
            connection.commit();
        }
        receipt.require(STANDBY_PATIENCE);
    }

    /** Commits what the manager has not. If it is registered in {@code afterCommit}, it gets only the last call. */
    private final class LateCommit implements TransactionSynchronization {
        private boolean isDone;

        @Override
        public void afterCommit() {
            isDone = true;
            ConnectionCallback<Boolean> commit = connection -> {
                commit(connection, standby.receipt(connection));
                return true;
            };
            new JdbcTemplate(source).execute(commit);
        }

        @Override
        public void afterCompletion(int status) {
            if (status == STATUS_COMMITTED && !isDone) {
                afterCommit();
            }
        }
    }

    private static boolean isPresent(String name) {
        return ClassUtils.isPresent(name, OutboxWriter.class.getClassLoader());
    }

    private static final class Jpa {
        /** The order of messages depends on the locks that the transaction has taken before. */
        static void flush() {
            for (Object resource : List.copyOf(TransactionSynchronizationManager.getResourceMap().values())) {
                if (resource instanceof EntityManagerHolder holder
                        && holder.getEntityManager().isJoinedToTransaction()) {
                    holder.getEntityManager().flush();
                }
            }
        }
    }
}
