package dev.triumvir.quarkus.internal;

import com.arjuna.ats.arjuna.common.CoordinatorEnvironmentBean;
import com.arjuna.ats.arjuna.common.CoreEnvironmentBean;
import com.arjuna.ats.arjuna.common.ObjectStoreEnvironmentBean;
import com.arjuna.ats.internal.arjuna.objectstore.VolatileStore;
import com.arjuna.ats.internal.arjuna.utils.UuidProcessId;
import com.arjuna.common.internal.util.propertyservice.BeanPopulator;
import io.quarkus.narayana.jta.runtime.ObjectStoreType;
import io.quarkus.narayana.jta.runtime.TransactionManagerConfiguration;
import io.quarkus.runtime.configuration.ConfigurationException;
import jakarta.transaction.RollbackException;
import jakarta.transaction.Status;
import jakarta.transaction.SystemException;
import jakarta.transaction.Transaction;
import jakarta.transaction.TransactionManager;
import java.sql.SQLException;
import java.util.List;
import javax.transaction.xa.XAResource;

/** Quarkus's Narayana as the JTA interface: without log, recovery, directory or port. Its Xids reach no resource. */
final class Narayana {
    private Narayana() {}

    static void configure(TransactionManagerConfiguration config) {
        if (config.enableRecovery() || config.objectStore().type() == ObjectStoreType.JDBC) {
            throw new ConfigurationException("Narayana has no log and no recovery beside Triumvir. If this application"
                    + " has run without Triumvir, first let that version finish all its prepared branches: Triumvir"
                    + " does not touch them. Then remove quarkus.transaction-manager.enable-recovery and"
                    + " quarkus.transaction-manager.object-store.*.");
        }
        BeanPopulator.getDefaultInstance(CoreEnvironmentBean.class)
                .setProcessImplementationClassName(UuidProcessId.class.getName());
        CoordinatorEnvironmentBean coordinator = BeanPopulator.getDefaultInstance(CoordinatorEnvironmentBean.class);
        // These overrule a jbossts-properties.xml from the time before a migration.
        coordinator.setCommitOnePhase(true);
        coordinator.setAsyncCommit(false);

        String memory = VolatileStore.class.getName();
        BeanPopulator.getDefaultInstance(ObjectStoreEnvironmentBean.class).setObjectStoreType(memory);
        for (String store : List.of("stateStore", "communicationStore")) {
            BeanPopulator.getNamedInstance(ObjectStoreEnvironmentBean.class, store).setObjectStoreType(memory);
        }
    }

    /** Enlists a resource in the transaction of this thread. Returns false if there is none. */
    static boolean enlist(XAResource resource) throws RollbackException, SystemException {
        Transaction transaction = manager().getTransaction();
        if (transaction == null) {
            return false;
        }
        if (!transaction.enlistResource(resource)) {
            throw new RollbackException("The transaction has refused the part, and will roll back");
        }
        return true;
    }

    /** Throws if the thread has a transaction that is not committed. That rolls back, also if the error is caught. */
    static void refuseInTransaction(String resource) throws SQLException {
        try {
            int status = manager().getStatus();
            if (status == Status.STATUS_NO_TRANSACTION || status == Status.STATUS_COMMITTED) {
                return;
            }
            if (status == Status.STATUS_ACTIVE) {
                manager().setRollbackOnly();
            }
        } catch (SystemException e) {
            throw new SQLException("cannot tell whether the thread has a transaction", e);
        }
        throw new SQLException(
                resource + " cannot participate in the transaction, which therefore rolls back. Work that a rollback"
                        + " need not undo belongs in @Transactional(NOT_SUPPORTED). All other work needs XA.",
                "25000");
    }

    private static TransactionManager manager() {
        return com.arjuna.ats.jta.TransactionManager.transactionManager();
    }
}
