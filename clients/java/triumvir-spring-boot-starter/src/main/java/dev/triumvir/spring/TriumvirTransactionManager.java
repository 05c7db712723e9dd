package dev.triumvir.spring;

import dev.triumvir.xa.Outcome;
import dev.triumvir.xa.TriumvirException;
import org.springframework.transaction.HeuristicCompletionException;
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
    protected void doCommit(DefaultTransactionStatus status) {
        try {
            super.doCommit(status);
        } catch (HeuristicCompletionException e) {
            throw new UnknownOutcomeException(reason(e, Outcome.UNKNOWN));
        } catch (UnexpectedRollbackException e) {
            TriumvirException reason = reason(e, Outcome.ROLLED_BACK);
            throw new UnexpectedRollbackException(reason.getMessage(), reason);
        }
    }

    /** Throws the error itself if Triumvir is not its reason. */
    private static TriumvirException reason(RuntimeException error, Outcome outcome) {
        return TriumvirException.find(error)
                .filter(reason -> reason.outcome() == outcome)
                .orElseThrow(() -> error);
    }
}
