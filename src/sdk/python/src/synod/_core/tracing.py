"""Spans for OpenTelemetry, which is imported only if the program passes a tracer."""

import contextlib
from collections.abc import Iterator
from typing import TYPE_CHECKING, Any

from synod._answers import Later
from synod._core.exceptions import causes
from synod._core.schema import Request
from synod._core.scope import Cause, Scope
from synod._errors import Code

if TYPE_CHECKING:
    from opentelemetry.trace import Tracer


class Span:
    """The span of one operation."""

    def __init__(self, tracer: Tracer, request: Request[Any]) -> None:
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
            # For most programs, missing data is a result.
            if failure is not Code.NOT_FOUND:
                self._span.set_status(self._error)
        self._span.end()


@contextlib.contextmanager
def processing(tracer: Tracer, name: str, traceparent: str, scope: Scope) -> Iterator[None]:
    """Makes a child of the producer's span the current one, while the function of a worker runs."""
    from opentelemetry import trace
    from opentelemetry.trace.propagation.tracecontext import TraceContextTextMapPropagator

    parent = TraceContextTextMapPropagator().extract({"traceparent": traceparent})
    attributes = {"messaging.system": "synod", "messaging.destination.name": name}
    span = tracer.start_span(f"process {name}", parent, kind=trace.SpanKind.CONSUMER, attributes=attributes)
    with trace.use_span(span, end_on_exit=True):
        yield
        failure = None
        if scope.cause is not Cause.FINISHED:
            failure = Code.CANCELLED.value
        elif scope.error is not None and not any(isinstance(cause, Later) for cause in causes(scope.error)):
            failure = type(scope.error).__name__
        if failure is not None:
            span.set_attribute("error.type", failure)
            span.set_status(trace.StatusCode.ERROR)
