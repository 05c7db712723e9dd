package dev.triumvir.xa;

/** {@link Attempt#heartbeat} has learned that the call must stop. Let this exception end your code. */
public final class AttemptStoppedException extends RuntimeException {
    private static final long serialVersionUID = 1;

    private final boolean isCancelled;

    /** For the library, and for tests of an application's error handling. */
    public AttemptStoppedException(String message, boolean isCancelled) {
        super(message);
        this.isCancelled = isCancelled;
    }

    /** True if the saga is to be undone. False if the attempt was taken back, or its worker is stopping. */
    public boolean isCancelled() {
        return isCancelled;
    }
}
