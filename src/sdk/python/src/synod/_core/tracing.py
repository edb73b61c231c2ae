"""Spans for OpenTelemetry, which is imported only if the program passes a tracer."""

from typing import TYPE_CHECKING, Any

from synod._core.schema import Request
from synod._errors import Code

if TYPE_CHECKING:
    from opentelemetry.trace import Tracer


class Span:
    """The span of one operation."""

    def __init__(self, tracer: "Tracer", request: Request[Any]) -> None:
        """Starts a child of the current span, and adds its ID to the request."""
        from opentelemetry import trace

        attributes = {"db.system.name": "synod"}
        if name := request.primitive():
            attributes["db.collection.name"] = name
        self._span = tracer.start_span(request.path[1:], kind=trace.SpanKind.CLIENT, attributes=attributes)
        self._error = trace.StatusCode.ERROR
        if (context := self._span.get_span_context()).is_valid:
            request.trace_id = context.trace_id.to_bytes(16, "big")
            request.traceparent = f"00-{context.trace_id:032x}-{context.span_id:016x}-{context.trace_flags:02x}"

    def end(self, failure: Code | None) -> None:
        """Ends the span."""
        if failure is not None:
            self._span.set_attribute("error.type", failure.value)
            self._span.set_status(self._error)
        self._span.end()
