package dev.triumvir.xa.internal.narayana;

import com.arjuna.ats.arjuna.common.CoordinatorEnvironmentBean;
import com.arjuna.ats.arjuna.common.CoreEnvironmentBean;
import com.arjuna.ats.arjuna.common.ObjectStoreEnvironmentBean;
import com.arjuna.ats.internal.arjuna.objectstore.VolatileStore;
import com.arjuna.ats.internal.arjuna.utils.UuidProcessId;
import com.arjuna.ats.jta.xa.XidImple;
import com.arjuna.common.internal.util.propertyservice.BeanPopulator;
import dev.triumvir.xa.internal.commit.Synchronizations;
import jakarta.transaction.RollbackException;
import jakarta.transaction.SystemException;
import jakarta.transaction.Transaction;
import jakarta.transaction.TransactionManager;
import java.util.List;
import javax.transaction.xa.XAResource;

/**
 * Narayana as the JTA interface: without log, recovery, directory or port. Its settings belong to the JVM.
 *
 * <p>It sees all wrapped resources as one, and commits that in one phase. In this call, the XA core does the rest.
 */
public final class Logless {
    private Logless() {}

    /** Must run before the first transaction. */
    public static void configure() {
        Synchronizations.check(XidImple.class);
        BeanPopulator.getDefaultInstance(CoreEnvironmentBean.class)
                .setProcessImplementationClassName(UuidProcessId.class.getName());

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
    }

    /** Enlists a resource in the transaction of this thread. Returns false if there is none. */
    public static boolean enlist(TransactionManager manager, XAResource resource)
            throws RollbackException, SystemException {
        Transaction transaction = manager.getTransaction();
        if (transaction == null) {
            return false;
        }
        if (!transaction.enlistResource(resource)) {
            throw new RollbackException("The transaction has refused the part, and will roll back");
        }
        return true;
    }
}
