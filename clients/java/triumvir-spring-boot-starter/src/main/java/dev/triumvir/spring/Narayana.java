package dev.triumvir.spring;

import com.arjuna.ats.arjuna.common.CoordinatorEnvironmentBean;
import com.arjuna.ats.arjuna.common.CoreEnvironmentBean;
import com.arjuna.ats.arjuna.common.CoreEnvironmentBeanException;
import com.arjuna.ats.arjuna.common.ObjectStoreEnvironmentBean;
import com.arjuna.ats.internal.arjuna.objectstore.VolatileStore;
import com.arjuna.ats.internal.arjuna.utils.UuidProcessId;
import com.arjuna.ats.jta.common.JTAEnvironmentBean;
import com.arjuna.common.internal.util.propertyservice.BeanPopulator;
import jakarta.transaction.RollbackException;
import jakarta.transaction.Status;
import jakarta.transaction.SystemException;
import jakarta.transaction.Transaction;
import jakarta.transaction.TransactionManager;
import jakarta.transaction.TransactionSynchronizationRegistry;
import jakarta.transaction.UserTransaction;
import java.util.List;
import javax.transaction.xa.XAResource;
import org.springframework.transaction.jta.JtaTransactionManager;

/**
 * Narayana as the JTA interface: without log, recovery, directory or port. Its settings belong to the JVM.
 *
 * <p>It sees all wrapped resources as one, and commits that in one phase. In this call, the XA core does the rest.
 */
final class Narayana {
    private static final JTAEnvironmentBean JTA = configure();

    private Narayana() {}

    static TransactionManager manager() {
        return JTA.getTransactionManager();
    }

    static UserTransaction userTransaction() {
        return JTA.getUserTransaction();
    }

    static TransactionSynchronizationRegistry registry() {
        return JTA.getTransactionSynchronizationRegistry();
    }

    /** Whether one of Spring's transaction managers begins its transactions here. */
    static boolean isBehind(Object springManager) {
        return springManager instanceof JtaTransactionManager jta && manager().equals(jta.getTransactionManager());
    }

    /** Whether this thread has a transaction that has not begun to end. */
    static boolean isActive() {
        int status = registry().getTransactionStatus();
        return status == Status.STATUS_ACTIVE || status == Status.STATUS_MARKED_ROLLBACK;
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

    private static JTAEnvironmentBean configure() {
        CoreEnvironmentBean core = BeanPopulator.getDefaultInstance(CoreEnvironmentBean.class);
        try {
            // The same in all instances: Narayana's Xids never reach a resource.
            core.setNodeIdentifier("triumvir");
        } catch (CoreEnvironmentBeanException e) {
            throw new IllegalStateException(e);
        }
        core.setProcessImplementationClassName(UuidProcessId.class.getName());

        CoordinatorEnvironmentBean coordinator = BeanPopulator.getDefaultInstance(CoordinatorEnvironmentBean.class);
        coordinator.setTransactionStatusManagerEnable(false);
        // These overrule a jbossts-properties.xml from the time before a migration.
        coordinator.setCommitOnePhase(true);
        coordinator.setAsyncCommit(false);

        String memory = VolatileStore.class.getName();
        BeanPopulator.getDefaultInstance(ObjectStoreEnvironmentBean.class).setObjectStoreType(memory);
        for (String store : List.of("stateStore", "communicationStore")) {
            BeanPopulator.getNamedInstance(ObjectStoreEnvironmentBean.class, store).setObjectStoreType(memory);
        }
        return BeanPopulator.getDefaultInstance(JTAEnvironmentBean.class);
    }
}
