package dev.triumvir.xa.internal.cluster;

import dev.triumvir.xa.AttemptTracer;
import dev.triumvir.xa.internal.support.Log;
import java.util.function.Supplier;
import java.util.regex.Pattern;

/** The application's trace context. */
public final class Traces {
    private static final Pattern TRACEPARENT = Pattern.compile("[0-9a-f]{2}-[0-9a-f]{32}-[0-9a-f]{16}-[0-9a-f]{2}");

    private Traces() {}

    /** Null unless the application supplies a valid one. */
    public static String parent(Supplier<String> supplier) {
        try {
            String value = supplier.get();
            return value != null && TRACEPARENT.matcher(value).matches() ? value : null;
        } catch (RuntimeException e) {
            Log.warn("the supplier of traceparent has failed: " + Log.describe(e));
            return null;
        }
    }

    /** Makes a saga's trace context the current one, if it has one. Close the result in the same thread. */
    public static AutoCloseable enter(AttemptTracer tracer, String name, String traceparent) {
        AutoCloseable entered = null;
        try {
            entered = TRACEPARENT.matcher(traceparent).matches() ? tracer.enter(name, traceparent) : null;
        } catch (RuntimeException | LinkageError e) {
            Log.warn("the tracer of attempts has failed: " + Log.describe(e));
        }
        return entered == null ? () -> {} : entered;
    }
}
