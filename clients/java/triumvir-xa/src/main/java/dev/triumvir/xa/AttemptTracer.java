package dev.triumvir.xa;

/** Continues the trace in which a saga was started. With Micrometer Tracing, the Spring Boot starter provides one. */
@FunctionalInterface
public interface AttemptTracer {
    /**
     * Makes a trace context the current one of the worker's thread. An exception is logged, and does not fail the attempt.
     *
     * @param name for a span: {@code KIND/STEP}, or {@code undo KIND/STEP}
     * @param traceparent the W3C trace context of the saga's start
     * @return what the same thread closes after the attempt's commit or abort
     */
    AutoCloseable enter(String name, String traceparent);
}
