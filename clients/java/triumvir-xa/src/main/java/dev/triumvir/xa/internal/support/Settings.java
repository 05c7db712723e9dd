package dev.triumvir.xa.internal.support;

import dev.triumvir.xa.AttemptTracer;
import dev.triumvir.xa.Listener;
import dev.triumvir.xa.Triumvir;
import java.time.Duration;
import java.util.function.Consumer;
import java.util.function.Supplier;

/** What {@link Triumvir.Builder} has checked. */
public record Settings(
        String applicationName,
        String instanceName,
        Duration commitTimeout,
        Duration recoveryDelay,
        Duration scanInterval,
        Duration owedInterval,
        Listener listener,
        Supplier<String> traceparent,
        AttemptTracer attemptTracer) {

    /** A listener that fails must not change an outcome. */
    public void tell(Consumer<Listener> event) {
        try {
            event.accept(listener);
        } catch (RuntimeException | Error e) {
            Log.warn("the listener has failed: " + Log.describe(e));
        }
    }
}
