package dev.triumvir.spring;

import dev.triumvir.xa.Triumvir;
import dev.triumvir.xa.TriumvirException;
import java.util.Optional;
import org.springframework.transaction.HeuristicCompletionException;

/**
 * All of a transaction is committed or none, but this instance cannot tell which. Recovery finishes it.
 *
 * <p>Do not retry the work before {@link Triumvir#abort} has said that it is rolled back.
 */
public final class UnknownOutcomeException extends HeuristicCompletionException {
    private static final long serialVersionUID = 1;

    private final TriumvirException reason;

    UnknownOutcomeException(TriumvirException reason) {
        super(STATE_UNKNOWN, reason);
        this.reason = reason;
    }

    /** The id to pass to {@link Triumvir#abort}. If it is empty, the cluster was not involved, and cannot tell. */
    public Optional<String> transactionId() {
        return reason.transactionId();
    }

    @Override
    public String getMessage() {
        return reason.getMessage();
    }
}
