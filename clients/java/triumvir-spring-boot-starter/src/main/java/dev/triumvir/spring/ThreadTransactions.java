package dev.triumvir.spring;

import java.util.List;
import javax.sql.DataSource;
import org.springframework.jdbc.datasource.ConnectionHolder;
import org.springframework.jdbc.datasource.DataSourceTransactionManager;
import org.springframework.transaction.NoTransactionException;
import org.springframework.transaction.interceptor.TransactionAspectSupport;
import org.springframework.transaction.support.TransactionSynchronizationManager;
import org.springframework.transaction.support.TransactionSynchronizationUtils;
import org.springframework.transaction.support.TransactionTemplate;

/**
 * What Spring's transaction managers have begun on this thread. Their connections stay bound, and their transactions
 * count as active, until the callbacks after the commit or rollback have run. Only the stack shows such a callback.
 */
final class ThreadTransactions {
    /** These work on the connection of a data source, which is bound beside them. */
    private static final List<String> MAPPERS = List.of("org.springframework.orm.", "org.mybatis.spring.");

    private static final String ANNOTATION = TransactionAspectSupport.class.getName() + ".invokeWithinTransaction";
    private static final String TEMPLATE = TransactionTemplate.class.getName() + ".execute";

    private ThreadTransactions() {}

    /** Whether a manager without JTA has bound its connection. Nobody commits one that a mere query has bound. */
    static boolean manages(DataSource source) {
        // The managers of JPA and Hibernate set neither flag.
        return TransactionSynchronizationManager.getResource(source) instanceof ConnectionHolder holder
                && (!holder.isSynchronizedWithTransaction() || new Probe(source).hasTransaction());
    }

    /** Whether the manager of anything else may have a transaction, too. */
    static boolean hasOtherThan(DataSource source) {
        Object own = TransactionSynchronizationManager.getResource(source);
        return TransactionSynchronizationManager.getResourceMap().entrySet().stream()
                .filter(bound -> bound.getValue() != own)
                .anyMatch(bound -> bound.getKey() instanceof DataSource other
                        ? manages(other)
                        : MAPPERS.stream().noneMatch(bound.getValue().getClass().getName()::startsWith));
    }

    /** Whether a callback after a commit or a rollback is running. */
    static boolean isInCallback() {
        return StackWalker.getInstance().walk(frames -> frames.anyMatch(ThreadTransactions::callsBack));
    }

    /** Whether that callback may have a new transaction. Spring tells that only of the innermost annotated method. */
    static boolean isCallbackTransactional() {
        List<String> requests = StackWalker.getInstance().walk(frames -> frames.takeWhile(frame -> !callsBack(frame))
                .map(frame -> frame.getClassName() + "." + frame.getMethodName())
                .filter(List.of(ANNOTATION, TEMPLATE)::contains)
                .toList());
        try {
            return requests.equals(List.of(ANNOTATION))
                    ? TransactionAspectSupport.currentTransactionStatus().isNewTransaction()
                    : !requests.isEmpty();
        } catch (NoTransactionException e) {
            // The method has returned, and its transaction is about to commit.
            return true;
        }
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
