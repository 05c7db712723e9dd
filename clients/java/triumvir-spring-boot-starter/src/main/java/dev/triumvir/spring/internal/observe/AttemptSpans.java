package dev.triumvir.spring.internal.observe;

import dev.triumvir.xa.AttemptTracer;
import io.micrometer.tracing.Span;
import io.micrometer.tracing.TraceContext;
import io.micrometer.tracing.Tracer;
import java.util.function.Supplier;

/** Runs each attempt in a span below the one that has started its saga. */
public final class AttemptSpans implements AttemptTracer {
    private final Supplier<Tracer> tracers;

    public AttemptSpans(Supplier<Tracer> tracers) {
        this.tracers = tracers;
    }

    @Override
    public AutoCloseable enter(String name, String traceparent) {
        Tracer tracer = tracers.get();
        String[] fields = traceparent.split("-", -1);
        TraceContext parent = tracer.traceContextBuilder()
                .traceId(fields[1])
                .spanId(fields[2])
                .sampled((Integer.parseInt(fields[3], 16) & 1) == 1)
                .build();
        Span span = tracer.spanBuilder().setParent(parent).name(name).start();
        Tracer.SpanInScope scope = tracer.withSpan(span);
        return () -> {
            scope.close();
            span.end();
        };
    }
}
