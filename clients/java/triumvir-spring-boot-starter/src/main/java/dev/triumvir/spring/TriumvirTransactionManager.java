package dev.triumvir.spring;

import dev.triumvir.spring.internal.pools.Deadlocks;
import dev.triumvir.spring.internal.pools.Turns;
import dev.triumvir.spring.internal.support.Narayana;
import dev.triumvir.xa.Outcome;
import dev.triumvir.xa.TriumvirException;
import jakarta.transaction.Status;
import jakarta.transaction.SystemException;
import java.util.function.Consumer;
import org.springframework.transaction.HeuristicCompletionException;
import org.springframework.transaction.TransactionDefinition;
import org.springframework.transaction.UnexpectedRollbackException;
import org.springframework.transaction.jta.JtaTransactionManager;
import org.springframework.transaction.support.DefaultTransactionStatus;

/** Says why a commit has failed. Narayana hides that in a suppressed exception, and calls an unknown outcome mixed. */
class TriumvirTransactionManager extends JtaTransactionManager {
    private static final long serialVersionUID = 1;

    TriumvirTransactionManager() {
        super(Narayana.userTransaction(), Narayana.manager());
        setTransactionSynchronizationRegistry(Narayana.registry());
    }

    @Override
    protected void doBegin(Object transaction, TransactionDefinition definition) {
        Turns.beforeBegin(transaction);
        try {
            super.doBegin(transaction, definition);
        } catch (RuntimeException | Error e) {
            Turns.afterEnd(transaction, false);
            throw e;
        }
    }

    @Override
    protected void doCommit(DefaultTransactionStatus status) {
        Consumer<Exception> explainTimeout = Deadlocks.beforeCommit();
        try {
            super.doCommit(status);
            Turns.afterEnd(status.getTransaction(), true);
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
        Turns.afterEnd(transaction, false);
        super.doCleanupAfterCompletion(transaction);
    }

    /** Throws the error itself if Triumvir is not its reason. */
    private static TriumvirException reason(RuntimeException error, Outcome outcome) {
        return TriumvirException.find(error)
                .filter(reason -> reason.outcome() == outcome)
                .orElseThrow(() -> error);
    }
}
