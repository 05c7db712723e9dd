package dev.triumvir.xa;

import java.time.Duration;
import java.util.LinkedHashMap;
import java.util.Map;

/**
 * Throw this to end an attempt without a failure. Its work rolls back, and the same visit gets its next attempt after
 * the delay. That counts towards the step's deadline, but not towards its attempts. As the cause of another exception,
 * it is an ordinary error.
 */
public final class LaterException extends RuntimeException {
    private static final long serialVersionUID = 1;

    private final transient Map<String, Object> fields = new LinkedHashMap<>();

    /** The delay is up to 100 years. The earlier {@link Attempt#progress} stays. */
    public LaterException(Duration delay) {
        super("ask again after " + delay);
        fields.put("after_millis", SagaValues.delayMillis(delay));
    }

    /** Also copies a value of 16 KiB at most, which the next attempt reads as {@link Attempt#progress}. */
    public LaterException(Duration delay, Object progress) {
        this(delay);
        fields.put("progress", SagaValues.progress(progress));
    }

    /** The object {@code later} of the abort. */
    Map<String, Object> fields() {
        return fields;
    }
}
