//! Passes the trace context from the producer of a message to its worker.

use prost::Message;
use synod_proto::primitive::v1::command::Operation as Write;
use synod_types::ErrorCode;
use tracing::Span;
use tracing::field::Empty;

use super::Handle;
use crate::clock;
use crate::error::Result;

/// The header of W3C Trace Context.
pub(crate) const TRACEPARENT: &str = "traceparent";

/// The functions of [`ClientBuilder::trace_propagation`](crate::ClientBuilder::trace_propagation).
#[derive(Clone, Copy, Debug)]
pub(crate) struct Propagator {
    pub(crate) traceparent: fn(&Span) -> Option<String>,
    pub(crate) set_parent: fn(&Span, &str),
}

impl Handle {
    /// Writes messages with the header of the current trace, which `add` gives to them. A trace must not fail a write, so this
    /// repeats the write without the header if that can have caused a rejection.
    pub(crate) async fn write_traced<Q: Clone, R: Message + Default>(
        &self,
        request: Q,
        wrap: fn(Q) -> Write,
        add: fn(&mut Q, &str),
    ) -> Result<R> {
        let partition = self.name_partition();
        if let Some(propagator) = self.group.propagator()
            && let Some(parent) = (propagator.traceparent)(&Span::current())
        {
            let deadline = self.deadline();
            let mut traced = request.clone();
            add(&mut traced, &parent);
            match self.write(partition, wrap(traced)).await {
                Err(error) if error.may_have_happened() => return Err(error),
                Err(error) if error.code() == ErrorCode::Invalid => {}
                // A limit is reported at once, and an overload only at the deadline.
                Err(error) if error.code() == ErrorCode::ResourceExhausted && clock::now() < deadline => {}
                response => return response,
            }
        }
        self.write(partition, wrap(request)).await
    }

    /// The span of the job for a message with these headers.
    pub(crate) fn job_span(&self, headers: &[(String, String)]) -> Span {
        let propagator = self.group.propagator();
        if propagator.is_none() && !self.group.is_traced() {
            return Span::none();
        }
        let name = format!("process {}", self.name());
        let span = tracing::info_span!(
            "synod job",
            otel.name = name,
            otel.kind = "consumer",
            otel.status_code = Empty,
            messaging.system = "synod",
            messaging.destination.name = self.name(),
        );
        if let Some(Propagator { set_parent, .. }) = propagator
            && let Some((_, parent)) = headers.iter().find(|header| header.0 == TRACEPARENT)
        {
            set_parent(&span, parent);
        }
        span
    }
}
