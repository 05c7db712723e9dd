package dev.triumvir.quarkus.internal;

import com.arjuna.ats.arjuna.common.CoreEnvironmentBean;
import com.arjuna.ats.internal.jta.transaction.arjunacore.TransactionSynchronizationRegistryImple;
import com.arjuna.common.internal.util.propertyservice.BeanPopulator;
import dev.triumvir.xa.internal.narayana.Logless;
import io.quarkus.narayana.jta.runtime.ObjectStoreType;
import io.quarkus.narayana.jta.runtime.TransactionManagerConfiguration;
import io.quarkus.runtime.configuration.ConfigurationException;
import jakarta.transaction.RollbackException;
import jakarta.transaction.Status;
import jakarta.transaction.Synchronization;
import jakarta.transaction.SystemException;
import jakarta.transaction.TransactionManager;
import jakarta.transaction.TransactionSynchronizationRegistry;
import java.sql.SQLException;
import javax.transaction.xa.XAResource;

/** Makes Quarkus's Narayana a {@link Logless} one, and keeps work without XA out of its transactions. */
final class Narayana {
    private static final TransactionSynchronizationRegistry REGISTRY = new TransactionSynchronizationRegistryImple();

    private Narayana() {}

    static void configure(TransactionManagerConfiguration config) {
        if (config.enableRecovery() || config.objectStore().type() == ObjectStoreType.JDBC) {
            throw new ConfigurationException("Narayana has no log and no recovery beside Triumvir. If this application"
                    + " has run without Triumvir, first let that version finish all its prepared branches: Triumvir"
                    + " does not touch them. Then remove quarkus.transaction-manager.enable-recovery and"
                    + " quarkus.transaction-manager.object-store.*.");
        }
        if (BeanPopulator.getDefaultInstance(CoreEnvironmentBean.class).isAllowMultipleLastResources()) {
            throw new ConfigurationException("Two data sources without XA could commit half a transaction. Remove"
                    + " quarkus.transaction-manager.unsafe-multiple-last-resources, and give them XA.");
        }
        Logless.configure();
    }

    static boolean enlist(XAResource resource) throws RollbackException, SystemException {
        return Logless.enlist(manager(), resource);
    }

    /** Whether the thread has no transaction, or one that is committed. */
    static boolean isOutside() {
        int status = REGISTRY.getTransactionStatus();
        return status == Status.STATUS_NO_TRANSACTION || status == Status.STATUS_COMMITTED;
    }

    /** Throws if the thread has a transaction that is not committed. Its commit fails, also if the error is caught. */
    static void refuseInTransaction(String resource) throws SQLException {
        if (isOutside()) {
            return;
        }
        var refusal = new SQLException(
                resource + " cannot participate in the transaction, which therefore rolls back. Work that a rollback"
                        + " need not undo belongs in @Transactional(NOT_SUPPORTED). All other work needs XA.",
                "25000");
        if (REGISTRY.getTransactionStatus() == Status.STATUS_ACTIVE) {
            REGISTRY.registerInterposedSynchronization(new Veto(refusal));
        }
        throw refusal;
    }

    /** Fails the commit. With a mere mark for rollback, a {@code @Transactional} method would return as usual. */
    private record Veto(SQLException refusal) implements Synchronization {
        @Override
        public void beforeCompletion() {
            throw new IllegalStateException(refusal);
        }

        @Override
        public void afterCompletion(int status) {}
    }

    private static TransactionManager manager() {
        return com.arjuna.ats.jta.TransactionManager.transactionManager();
    }
}
