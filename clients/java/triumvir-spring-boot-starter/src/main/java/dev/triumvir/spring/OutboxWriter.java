package dev.triumvir.spring;

import dev.triumvir.xa.Outbox;
import java.sql.Connection;
import java.sql.SQLException;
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
 * Inserts the rows of an {@link Outbox} in Spring's current transaction, or commits them at once if there is none. For
 * another data source than the main one, use {@code Outbox.to(new OutboxWriter(source))}.
 */
public final class OutboxWriter implements Outbox.Writer {
    private static final boolean HAS_JPA = isPresent("org.springframework.orm.jpa.EntityManagerHolder")
            && isPresent("jakarta.persistence.EntityManager");

    private final DataSource source;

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
        boolean wasBound = TransactionSynchronizationManager.hasResource(source);
        ConnectionCallback<Boolean> insert = connection -> {
            if (isInTransaction) {
                insertInTransaction(row, connection, wasBound);
            } else {
                insertAlone(row, connection);
            }
            return true;
        };
        new JdbcTemplate(source).execute(insert);
    }

    /** Without JTA, a transaction binds its connection when it begins. Nobody would commit any other. */
    private void insertInTransaction(Outbox.Row row, Connection connection, boolean wasBound) throws SQLException {
        if ((!wasBound || connection.getAutoCommit()) && !DataSourcePool.isBehind(source)) {
            throw new IllegalTransactionStateException("the row would not commit or roll back with the transaction,"
                    + " because that does not cover the outbox's data source: use the outbox of the same database");
        }
        row.insert(connection);
    }

    /** A pool whose connections do not commit by themselves would drop the row. JTA may be used without Spring. */
    private void insertAlone(Outbox.Row row, Connection connection) throws SQLException {
        row.insert(connection);
        if (!connection.getAutoCommit() && !DataSourcePool.isBehind(source)) {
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
