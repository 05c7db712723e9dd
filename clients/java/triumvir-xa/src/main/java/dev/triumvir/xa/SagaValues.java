package dev.triumvir.xa;

import dev.triumvir.xa.internal.cluster.Json;
import dev.triumvir.xa.internal.cluster.Parts;
import java.time.Duration;

/** Checks the values and times of sagas against the limits of the cluster. */
final class SagaValues {
    static final int BYTES_MAX = 16 << 10;
    static final Duration TIME_MAX = Duration.ofDays(100 * 365);

    private SagaValues() {}

    static Object copy(String what, Object value) {
        Object copy = Parts.value(value);
        int bytes = Json.write(copy).length;
        if (bytes > BYTES_MAX) {
            throw new IllegalArgumentException(what + " has " + bytes + " bytes, and may have " + BYTES_MAX
                    + ": store it elsewhere, and pass its id");
        }
        return copy;
    }

    static Object progress(Object value) {
        try {
            return copy("it", value);
        } catch (IllegalArgumentException e) {
            throw new AttemptFailure.BadResult("the progress cannot be stored: " + e.getMessage());
        }
    }

    static long delayMillis(Duration delay) {
        if (delay == null || delay.compareTo(TIME_MAX) > 0) {
            throw new AttemptFailure.BadResult("a delay is up to 100 years, not " + delay);
        }
        return delay.isNegative() ? 0 : delay.toMillis();
    }
}
