package dev.triumvir.quarkus.internal;

import dev.triumvir.xa.Triumvir;
import dev.triumvir.xa.internal.commit.Turn;
import io.agroal.api.AgroalDataSource;
import io.agroal.api.transaction.TransactionAware;
import io.agroal.pool.wrapper.ConnectionWrapper;
import io.quarkus.agroal.runtime.TransactionIntegration;
import java.sql.Connection;
import java.sql.SQLException;
import java.util.Optional;
import javax.transaction.xa.XAResource;

/**
 * How one of Quarkus's pools participates in transactions. With the mode {@code disabled}, it refuses to work in one.
 * With {@code enabled}, Narayana enlists it, and Triumvir refuses to commit beside it.
 */
record Participation(String name, TransactionIntegration mode, io.agroal.api.transaction.TransactionIntegration agroal)
        implements io.agroal.api.transaction.TransactionIntegration {
    /** Empty if the bean is not one of Quarkus's pools. */
    static Optional<Participation> of(Object bean) {
        return bean instanceof AgroalDataSource pool
                        && pool.getConfiguration().connectionPoolConfiguration().transactionIntegration()
                                instanceof Participation participation
                ? Optional.of(participation)
                : Optional.empty();
    }

    /** Whether the connection comes straight from a pool of an XA data source. */
    static boolean isWrapped(Connection connection) {
        XAResource resource =
                connection instanceof ConnectionWrapper pooled ? pooled.getHandler().getXaResource() : null;
        return resource != null && resource.getClass().getPackageName().startsWith(Triumvir.class.getPackageName());
    }

    @Override
    public TransactionAware getTransactionAware() throws SQLException {
        refuseIfDisabled();
        // Agroal asks this before it waits for a connection.
        Turn.uses(Pools.resourceName(name), null);
        return agroal.getTransactionAware();
    }

    @Override
    public void associate(TransactionAware connection, XAResource resource) throws SQLException {
        agroal.associate(connection, resource);
        if (mode == TransactionIntegration.DISABLED) {
            // For a connection that is still open when a transaction begins.
            connection.transactionCheckCallback(() -> {
                refuseIfDisabled();
                return false;
            });
        }
    }

    @Override
    public boolean disassociate(TransactionAware connection) throws SQLException {
        return agroal.disassociate(connection);
    }

    @Override
    public void addResourceRecoveryFactory(ResourceRecoveryFactory factory) {}

    @Override
    public void removeResourceRecoveryFactory(ResourceRecoveryFactory factory) {}

    private void refuseIfDisabled() throws SQLException {
        if (mode == TransactionIntegration.DISABLED) {
            Narayana.refuseInTransaction("The data source " + name);
        }
    }
}
