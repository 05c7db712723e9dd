"""Commits an order inside a span of OpenTelemetry, and prints the ids of both."""

from opentelemetry.sdk.trace import TracerProvider
from opentelemetry.trace import format_span_id
from triumvir import Triumvir

with TracerProvider().get_tracer("shop").start_as_current_span("request") as span:
    with Triumvir().begin() as transaction:
        transaction.add("orders", operations=[{"put": {"key": "3", "value": "book"}}])
        transaction.add("stock", operations=[{"add": {"key": "book", "delta": 1}}])
print(format_span_id(span.get_span_context().span_id), transaction.id)
