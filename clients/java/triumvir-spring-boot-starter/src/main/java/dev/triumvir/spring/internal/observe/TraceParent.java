package dev.triumvir.spring.internal.observe;

import io.micrometer.tracing.TraceContext;
import io.micrometer.tracing.Tracer;
import java.util.function.Supplier;

/** Supplies the W3C {@code traceparent} of the current span, or null. */
public final class TraceParent implements Supplier<String> {
    private final Supplier<Tracer> tracer;

    public TraceParent(Supplier<Tracer> tracer) {
        this.tracer = tracer;
    }

    @Override
    public String get() {
        TraceContext context = tracer.get().currentTraceContext().context();
        if (context == null || context.traceId().isEmpty()) {
            return null;
        }
        // Brave's trace ids can have 64 bits.
        String padding = "0".repeat(Math.max(0, 32 - context.traceId().length()));
        String flags = Boolean.TRUE.equals(context.sampled()) ? "01" : "00";
        return "00-" + padding + context.traceId() + "-" + context.spanId() + "-" + flags;
    }
}
