package dev.triumvir.xa;

import java.util.Optional;

/** The cluster has refused a call about a saga, or has not answered it. A retry is always safe. */
public final class SagaException extends RuntimeException {
    private static final long serialVersionUID = 1;

    private final String code;
    private final boolean isInDoubt;

    /** For the library, and for tests of an application's error handling. The code may be null. */
    public SagaException(String message, String code, boolean isInDoubt) {
        super(isInDoubt ? "it is not known whether the saga was changed: " + message : message);
        this.code = code;
        this.isInDoubt = isInDoubt;
    }

    /** The code of the refusal, such as {@code TV0063} for an unknown saga. Empty if there was no answer. */
    public Optional<String> code() {
        return Optional.ofNullable(code);
    }

    /** Whether the call may have changed the saga. */
    public boolean isInDoubt() {
        return isInDoubt;
    }
}
