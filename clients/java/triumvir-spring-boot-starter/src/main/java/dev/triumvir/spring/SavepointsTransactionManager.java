package dev.triumvir.spring;

import dev.triumvir.spring.internal.support.Narayana;
import java.sql.SQLException;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.concurrent.ConcurrentHashMap;
import org.springframework.beans.factory.config.ConfigurableListableBeanFactory;
import org.springframework.transaction.IllegalTransactionStateException;
import org.springframework.transaction.TransactionDefinition;
import org.springframework.transaction.support.DefaultTransactionStatus;
import org.springframework.transaction.support.TransactionSynchronizationUtils;

/**
 * The manager for a {@code TestServer} with savepoints. The application's transactions do not join that of a
 * {@code @Transactional} test. So the cluster gets their commits, and the databases get only savepoints.
 */
@SuppressWarnings("serial")
class SavepointsTransactionManager extends TriumvirTransactionManager {
    /** With an address after it, the system property that the fixture sets. */
    private static final String MARK = "dev.triumvir.junit.savepoints.";

    private static final String SPRING_TEST = "org.springframework.test.context.transaction.TransactionContext";

    /** The test's suspended transaction, by the application's transaction that runs in its place. */
    private final Map<Object, Object> suspended = new ConcurrentHashMap<>();

    private volatile Object ofTest;
    private volatile Object keyOfTest;

    SavepointsTransactionManager(ConfigurableListableBeanFactory beans) {
        super(beans);
    }

    static boolean isWanted(List<String> replicas) {
        return Boolean.getBoolean(MARK + String.join(",", replicas));
    }

    private boolean isInTest() {
        Object key = Narayana.registry().getTransactionKey();
        return key != null && key.equals(keyOfTest);
    }

    @Override
    protected boolean isExistingTransaction(Object transaction) {
        if (!isInTest()) {
            return super.isExistingTransaction(transaction);
        }
        // The application gets an entity manager of its own, and must see what the test has persisted.
        TransactionSynchronizationUtils.triggerFlush();
        return false;
    }

    @Override
    protected void doBegin(Object transaction, TransactionDefinition definition) {
        if (isInTest()) {
            suspended.put(transaction, doSuspend(transaction));
        }
        boolean beginsTest = StackWalker.getInstance()
                .walk(frames -> frames.anyMatch(frame -> frame.getClassName().equals(SPRING_TEST)));
        if (beginsTest) {
            rollBackDatabases();
        }
        try {
            super.doBegin(transaction, definition);
        } catch (RuntimeException e) {
            resumeTest(transaction);
            throw e;
        }
        if (beginsTest) {
            ofTest = transaction;
            keyOfTest = Narayana.registry().getTransactionKey();
        }
    }

    @Override
    protected void doCommit(DefaultTransactionStatus status) {
        if (isInTest()) {
            throw new IllegalTransactionStateException("A test cannot commit if its TestServer has savepoints()");
        }
        super.doCommit(status);
    }

    @Override
    @SuppressWarnings("ReferenceEquality") // Spring passes the very object that began the test's transaction.
    protected void doCleanupAfterCompletion(Object transaction) {
        super.doCleanupAfterCompletion(transaction);
        resumeTest(transaction);
        if (transaction == ofTest) {
            rollBackDatabases();
        }
    }

    private void resumeTest(Object transaction) {
        Optional.ofNullable(suspended.remove(transaction)).ifPresent(test -> doResume(transaction, test));
    }

    private void rollBackDatabases() {
        try {
            coordinator.get().restartOuterTransaction(this::isInTest);
        } catch (SQLException e) {
            throw new IllegalTransactionStateException("Cannot roll back the work of the test", e);
        }
    }
}
