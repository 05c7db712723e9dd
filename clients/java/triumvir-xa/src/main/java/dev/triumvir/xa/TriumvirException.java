package dev.triumvir.xa;

import java.util.Optional;

/**
 * Says why a transaction was not committed, or why a call has failed.
 *
 * <p>The transaction manager throws its own exceptions from a commit. {@link #find} looks for this one inside them.
 */
public final class TriumvirException extends RuntimeException {
    private static final long serialVersionUID = 1;

    private final String transactionId;
    private final String reason;
    private final Outcome outcome;
    private final boolean isTransient;

    /** For the library, and for tests of an application's error handling. The id and the cause may be null. */
    public TriumvirException(
            String message, String transactionId, Outcome outcome, boolean isTransient, Throwable cause) {
        this(message, transactionId, outcome, isTransient, cause, null);
    }

    /** The same with a {@link #reason}, which may be null. */
    public TriumvirException(
            String message,
            String transactionId,
            Outcome outcome,
            boolean isTransient,
            Throwable cause,
            String reason) {
        super(transactionId == null ? message : message + " (transaction " + transactionId + ")", cause);
        this.transactionId = transactionId;
        this.outcome = outcome;
        this.reason = reason;
        this.isTransient = isTransient;
    }

    /** Searches an exception, its causes and their suppressed exceptions. */
    public static Optional<TriumvirException> find(Throwable error) {
        return find(error, 20);
    }

    private static Optional<TriumvirException> find(Throwable error, int depth) {
        if (error == null || depth == 0) {
            return Optional.empty();
        }
        if (error instanceof TriumvirException found) {
            return Optional.of(found);
        }
        Optional<TriumvirException> found = find(error.getCause(), depth - 1);
        for (Throwable suppressed : error.getSuppressed()) {
            found = found.or(() -> find(suppressed, depth - 1));
        }
        return found;
    }

    /** The id of the transaction, if it has one. */
    public Optional<String> transactionId() {
        return Optional.ofNullable(transactionId);
    }

    /** {@link Outcome#ROLLED_BACK}, or {@link Outcome#UNKNOWN}: then ask {@link Triumvir#abort}. */
    public Outcome outcome() {
        return outcome;
    }

    /** Whether nothing is committed, and a retry of the work in a new transaction can succeed. */
    public boolean isTransient() {
        return isTransient;
    }

    /** The cluster's word for its refusal, such as {@code malformed}. Empty if it has given none. */
    public Optional<String> reason() {
        return Optional.ofNullable(reason);
    }
}
