package dev.triumvir.spring.internal.outbox;

import javax.sql.DataSource;
import org.springframework.jdbc.datasource.ConnectionHolder;
import org.springframework.jdbc.datasource.DataSourceTransactionManager;
import org.springframework.transaction.support.TransactionSynchronizationManager;
import org.springframework.transaction.support.TransactionSynchronizationUtils;

/**
 * What Spring's transaction managers have begun on this thread. Their connections stay bound, and their transactions
 * count as active, until the callbacks after the commit or rollback have run. Only the stack shows such a callback.
 */
public final class ThreadTransactions {
    private ThreadTransactions() {}

    /** Whether a manager without JTA has bound its connection. Nobody commits one that a mere query has bound. */
    public static boolean manages(DataSource source) {
        // The managers of JPA and Hibernate set neither flag.
        return TransactionSynchronizationManager.getResource(source) instanceof ConnectionHolder holder
                && (!holder.isSynchronizedWithTransaction() || new Probe(source).hasTransaction());
    }

    /** Whether a callback after a commit or a rollback is running. */
    public static boolean isInCallback() {
        return StackWalker.getInstance().walk(frames -> frames.anyMatch(ThreadTransactions::callsBack));
    }

    private static boolean callsBack(StackWalker.StackFrame frame) {
        return frame.getClassName().equals(TransactionSynchronizationUtils.class.getName())
                && frame.getMethodName().startsWith("invokeAfter");
    }

    @SuppressWarnings("serial")
    private static final class Probe extends DataSourceTransactionManager {
        Probe(DataSource source) {
            super(source);
        }

        boolean hasTransaction() {
            return isExistingTransaction(doGetTransaction());
        }
    }
}
