package dev.triumvir.spring.internal.support;

import com.arjuna.ats.arjuna.common.CoreEnvironmentBean;
import com.arjuna.ats.arjuna.common.CoreEnvironmentBeanException;
import com.arjuna.ats.internal.jta.transaction.arjunacore.TransactionImple;
import com.arjuna.ats.jta.common.JTAEnvironmentBean;
import com.arjuna.common.internal.util.propertyservice.BeanPopulator;
import dev.triumvir.xa.internal.narayana.Logless;
import jakarta.transaction.RollbackException;
import jakarta.transaction.Status;
import jakarta.transaction.SystemException;
import jakarta.transaction.TransactionManager;
import jakarta.transaction.TransactionSynchronizationRegistry;
import jakarta.transaction.UserTransaction;
import javax.transaction.xa.XAResource;
import org.springframework.transaction.jta.JtaTransactionManager;

/** The JTA interfaces of a {@link Logless} Narayana. */
public final class Narayana {
    private static final JTAEnvironmentBean JTA = configure();

    private Narayana() {}

    public static TransactionManager manager() {
        return JTA.getTransactionManager();
    }

    public static UserTransaction userTransaction() {
        return JTA.getUserTransaction();
    }

    public static TransactionSynchronizationRegistry registry() {
        return JTA.getTransactionSynchronizationRegistry();
    }

    /** Whether one of Spring's transaction managers begins its transactions here. */
    public static boolean isBehind(Object springManager) {
        return springManager instanceof JtaTransactionManager jta && manager().equals(jta.getTransactionManager());
    }

    /** Whether this thread has a transaction that has not begun to end. */
    public static boolean isActive() {
        int status = registry().getTransactionStatus();
        return status == Status.STATUS_ACTIVE || status == Status.STATUS_MARKED_ROLLBACK;
    }

    /** Whether this thread works in a transaction, also in one that its timeout has rolled back. */
    public static boolean isInTransaction() {
        return switch (registry().getTransactionStatus()) {
            case Status.STATUS_ACTIVE, Status.STATUS_MARKED_ROLLBACK -> true;
            // The callbacks after a rollback see the same status.
            case Status.STATUS_ROLLING_BACK, Status.STATUS_ROLLEDBACK -> !isAfterCompletion();
            default -> false;
        };
    }

    private static boolean isAfterCompletion() {
        return StackWalker.getInstance()
                .walk(frames -> frames.anyMatch(frame -> frame.getMethodName().equals("afterCompletion")));
    }

    /** From now on, this thread's transaction can only roll back. Without one, it does nothing. */
    public static void doom() {
        if (isActive()) {
            registry().setRollbackOnly();
        }
    }

    /** What is left of the timeout of this thread's transaction. Zero means that none is known. */
    public static long remainingMillis() {
        TransactionImple transaction = TransactionImple.getTransaction();
        return transaction == null ? 0 : transaction.getRemainingTimeoutMills();
    }

    public static boolean enlist(XAResource resource) throws RollbackException, SystemException {
        return Logless.enlist(manager(), resource);
    }

    private static JTAEnvironmentBean configure() {
        CoreEnvironmentBean core = BeanPopulator.getDefaultInstance(CoreEnvironmentBean.class);
        try {
            // The same in all instances: Narayana's Xids never reach a resource.
            core.setNodeIdentifier("triumvir");
        } catch (CoreEnvironmentBeanException e) {
            throw new IllegalStateException(e);
        }
        Logless.configure();
        return BeanPopulator.getDefaultInstance(JTAEnvironmentBean.class);
    }
}
