package dev.triumvir.spring;

import dev.triumvir.spring.internal.pools.DataSourcePools;
import dev.triumvir.spring.internal.pools.Deadlocks;
import dev.triumvir.spring.internal.support.Narayana;
import dev.triumvir.xa.Outcome;
import dev.triumvir.xa.Triumvir;
import dev.triumvir.xa.TriumvirException;
import dev.triumvir.xa.internal.commit.Coordinator;
import dev.triumvir.xa.internal.commit.Turn;
import jakarta.transaction.Status;
import jakarta.transaction.SystemException;
import java.util.Map;
import java.util.Optional;
import java.util.concurrent.ConcurrentHashMap;
import java.util.function.Consumer;
import java.util.function.Predicate;
import java.util.function.Supplier;
import org.springframework.beans.factory.config.ConfigurableListableBeanFactory;
import org.springframework.transaction.HeuristicCompletionException;
import org.springframework.transaction.TransactionDefinition;
import org.springframework.transaction.UnexpectedRollbackException;
import org.springframework.transaction.jta.JtaTransactionManager;
import org.springframework.transaction.support.DefaultTransactionStatus;
import org.springframework.util.function.SingletonSupplier;

/** Says why a commit has failed. Narayana hides that in a suppressed exception, and calls an unknown outcome mixed. */
class TriumvirTransactionManager extends JtaTransactionManager {
    private static final long serialVersionUID = 1;

    /** It is looked up late, because the application's own bean may depend on this manager. */
    final transient Supplier<Coordinator> coordinator;

    private final transient ConfigurableListableBeanFactory beans;
    /** By Spring's object for the transaction. */
    private final transient Map<Object, Turn> turns = new ConcurrentHashMap<>();

    TriumvirTransactionManager(ConfigurableListableBeanFactory beans) {
        super(Narayana.userTransaction(), Narayana.manager());
        setTransactionSynchronizationRegistry(Narayana.registry());
        this.beans = beans;
        coordinator = SingletonSupplier.of(() -> Coordinator.of.apply(beans.getBean(Triumvir.class)));
    }

    @Override
    protected void doBegin(Object transaction, TransactionDefinition definition) {
        if (beans.containsSingleton(DataSourcePools.BEAN)) {
            turns.put(transaction, coordinator.get().turns.beginCall(() -> workOf(definition)));
        }
        try {
            super.doBegin(transaction, definition);
        } catch (RuntimeException | Error e) {
            endTurn(transaction, false);
            throw e;
        }
    }

    @Override
    protected void doCommit(DefaultTransactionStatus status) {
        Consumer<Exception> explainTimeout = Deadlocks.beforeCommit();
        try {
            super.doCommit(status);
            endTurn(status.getTransaction(), true);
        } catch (HeuristicCompletionException e) {
            throw new UnknownOutcomeException(reason(e, Outcome.UNKNOWN));
        } catch (UnexpectedRollbackException e) {
            if (TriumvirException.find(e).isEmpty()) {
                explainTimeout.accept(e);
                throw e;
            }
            TriumvirException reason = reason(e, Outcome.ROLLED_BACK);
            throw new UnexpectedRollbackException(reason.getMessage(), reason);
        }
    }

    /**
     * Spring does not end the transaction if {@code beforeCommit} throws a {@code TransactionException}, as an inner
     * transaction can. The thread's later transactions would join it, and seem to commit.
     */
    @Override
    protected void doCleanupAfterCompletion(Object transaction) {
        try {
            if (Narayana.manager().getStatus() != Status.STATUS_NO_TRANSACTION) {
                Narayana.manager().rollback();
            }
        } catch (SystemException | IllegalStateException e) {
            logger.warn("Cannot roll back a transaction that Spring has left open", e);
        }
        endTurn(transaction, false);
        super.doCleanupAfterCompletion(transaction);
    }

    private void endTurn(Object transaction, boolean isCommitted) {
        Optional.ofNullable(turns.remove(transaction)).ifPresent(turn -> turn.end(isCommitted));
    }

    /** The transaction's name. That of a template has none, so the class that has called Spring stands for it. */
    private static String workOf(TransactionDefinition definition) {
        if (definition.getName() != null) {
            return definition.getName();
        }
        Predicate<String> isSpring = name -> name.startsWith("org.springframework.");
        return StackWalker.getInstance().walk(frames -> frames.map(StackWalker.StackFrame::getClassName)
                .dropWhile(isSpring.negate())
                .dropWhile(isSpring)
                .findFirst()
                .orElse(""));
    }

    /** Throws the error itself if Triumvir is not its reason. */
    private static TriumvirException reason(RuntimeException error, Outcome outcome) {
        return TriumvirException.find(error)
                .filter(reason -> reason.outcome() == outcome)
                .orElseThrow(() -> error);
    }
}
