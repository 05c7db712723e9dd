package dev.triumvir.xa;

import java.util.Optional;

/** The cluster has refused a call about a saga, or has not answered it. A retry is safe, but see {@link Saga#cancel}. */
public final class SagaException extends RuntimeException {
    private static final long serialVersionUID = 1;

    private final String code;
    private final String reason;
    private final boolean isInDoubt;

    /** For the library, and for tests of an application's error handling. The code may be null. */
    public SagaException(String message, String code, boolean isInDoubt) {
        this(message, code, null, isInDoubt);
    }

    /** The same with a {@link #reason}, which may be null. */
    public SagaException(String message, String code, String reason, boolean isInDoubt) {
        super(isInDoubt ? "it is not known whether the saga was changed: " + message : message);
        this.code = code;
        this.reason = reason;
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

    /** The cluster's word for its refusal, such as {@code other-input}. Empty if it has given none. */
    public Optional<String> reason() {
        return Optional.ofNullable(reason);
    }
}
