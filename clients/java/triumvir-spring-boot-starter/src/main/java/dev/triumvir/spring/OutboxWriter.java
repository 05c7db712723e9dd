package dev.triumvir.spring;

import dev.triumvir.spring.internal.guard.Guard;
import dev.triumvir.spring.internal.outbox.LocalTransactions;
import dev.triumvir.spring.internal.outbox.ThreadTransactions;
import dev.triumvir.spring.internal.pools.DataSourcePool;
import dev.triumvir.xa.Outbox;
import dev.triumvir.xa.internal.jdbc.Standby;
import dev.triumvir.xa.internal.link.Receipt;
import dev.triumvir.xa.internal.support.Log;
import java.sql.Connection;
import java.sql.SQLException;
import java.time.Duration;
import java.time.Instant;
import java.util.List;
import java.util.Objects;
import javax.sql.DataSource;
import org.springframework.jdbc.core.ConnectionCallback;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.jdbc.datasource.TransactionAwareDataSourceProxy;
import org.springframework.orm.jpa.EntityManagerHolder;
import org.springframework.transaction.IllegalTransactionStateException;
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

    /** A row, with its time if it has one. */
    private interface Insert {
        void insert(Connection connection) throws SQLException;
    }

    private final DataSource source;
    private final Standby standby = new Standby();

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
        store(row::insert);
    }

    /** Does the same for a row with the earliest time of its delivery. */
    @Override
    public void write(Outbox.Row row, Instant notBefore) {
        store(connection -> row.insert(connection, notBefore));
    }

    private void store(Insert row) {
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

    private void insert(Insert row, Connection connection, boolean isInTransaction) throws SQLException {
        // JTA may be used without Spring.
        if (DataSourcePool.isBehind(source) && Guard.isInTransaction()) {
            row.insert(connection);
            return;
        }
        boolean isManaged = ThreadTransactions.manages(source);
        if (isManaged && !connection.getAutoCommit()) {
            switch (LocalTransactions.of(source)) {
                case OPEN -> row.insert(connection);
                case ENDED -> insertAfterEnd(row, connection);
                case UNKNOWN ->
                    throw new IllegalTransactionStateException("the row might never commit, because its transaction"
                            + " has failed to end, or its transaction manager is not a bean: write it before the commit");
            }
        } else if (!isInTransaction) {
            insertAlone(row, connection);
        } else if ((isManaged || DataSourcePool.isBehind(source)) && ThreadTransactions.isInCallback()) {
            insertAfterEnd(row, connection);
        } else {
            throw new IllegalTransactionStateException("the row would not commit or roll back with the transaction,"
                    + " because that does not cover the outbox's data source: use the outbox of the same database");
        }
    }

    /** The connection of a read-only transaction stays so until the callbacks have run. */
    private void insertAfterEnd(Insert row, Connection connection) throws SQLException {
        if (!connection.isReadOnly()) {
            insertAlone(row, connection);
            return;
        }
        // The mode changes only between transactions, and a query of the callback may have begun one.
        commit(connection);
        connection.setReadOnly(false);
        try {
            insertAlone(row, connection);
        } catch (SQLException e) {
            Log.quietly(connection::rollback);
            throw e;
        } finally {
            Log.quietly(() -> connection.setReadOnly(true));
        }
    }

    /** A pool whose connections do not commit by themselves would drop the row. */
    private void insertAlone(Insert row, Connection connection) throws SQLException {
        Receipt receipt = standby.receipt(connection);
        row.insert(connection);
        commit(connection);
        receipt.require(STANDBY_PATIENCE);
    }

    private static void commit(Connection connection) throws SQLException {
        if (!connection.getAutoCommit()) {
            connection.commit();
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
