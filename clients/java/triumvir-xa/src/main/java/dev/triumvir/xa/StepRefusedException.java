package dev.triumvir.xa;

/**
 * Throw this from a step or a call when the business says no. The step rolls back, and the saga is undone. In a
 * compensation or after the pivot, the saga is stuck. As the cause of another exception, it is an ordinary error.
 */
public class StepRefusedException extends RuntimeException {
    private static final long serialVersionUID = 1;

    /** The reason appears in {@link SagaStatus#cause}. */
    public StepRefusedException(String reason) {
        super(reason);
    }
}
