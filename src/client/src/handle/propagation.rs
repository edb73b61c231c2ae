//! Passes the trace context from the producer of a message to its worker.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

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

/// How long the client omits an optional field that a partition does not support.
pub(crate) const OMISSION: Duration = Duration::from_secs(60);

/// The functions of [`ClientBuilder::trace_propagation`](crate::ClientBuilder::trace_propagation).
#[derive(Clone, Copy, Debug)]
pub(crate) struct Propagator {
    pub(crate) traceparent: fn(&Span) -> Option<String>,
    pub(crate) set_parent: fn(&Span, &str),
}

/// The propagation in one group.
#[derive(Debug)]
pub(crate) struct Propagation {
    propagator: Option<Propagator>,
    paused_until_nanos: AtomicU64,
}

impl Propagation {
    pub(crate) const fn new(propagator: Option<Propagator>) -> Self {
        Self { propagator, paused_until_nanos: AtomicU64::new(0) }
    }

    /// The header for the current span.
    fn traceparent(&self) -> Option<String> {
        let Propagator { traceparent, .. } = self.propagator?;
        if clock::now().as_nanos() < self.paused_until_nanos.load(Ordering::Relaxed) {
            return None;
        }
        traceparent(&Span::current())
    }

    /// Omits the header for a while, because a partition does not support it.
    fn pause(&self) {
        self.paused_until_nanos.store((clock::now() + OMISSION).as_nanos(), Ordering::Relaxed);
    }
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
        let (partition, propagation) = (self.name_partition(), self.group.propagation());
        if let Some(parent) = propagation.traceparent() {
            let (mut traced, deadline) = (request.clone(), self.deadline());
            add(&mut traced, &parent);
            match self.write(partition, wrap(traced)).await {
                Err(error) if error.may_have_happened() => return Err(error),
                Err(error) if error.code() == ErrorCode::NotSupported => propagation.pause(),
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
        let propagator = self.group.propagation().propagator;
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
