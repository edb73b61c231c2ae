//! The spans of requests, for programs that have enabled them.

use std::fmt::Debug;
use std::io::Write as _;

use tracing::Span;
use tracing::field::Empty;

use super::Handle;
use crate::error::Result;

/// Returns the trace ID of a span.
pub(crate) type TraceIdOf = fn(&Span) -> Option<[u8; 16]>;

impl Handle {
    /// The span of a request. Its fields are those that `tracing-opentelemetry` knows.
    pub(super) fn span(&self, operation: &dyn Debug) -> Span {
        if !self.group.is_traced() {
            return Span::none();
        }
        // The output ends when the buffer is full, before the values.
        let mut text = [0; 40];
        let _ = write!(&mut text[..], "{operation:?}");
        let name: String = text.into_iter().take_while(u8::is_ascii_alphanumeric).map(char::from).collect();
        tracing::info_span!(
            "synod",
            otel.name = name,
            otel.kind = "client",
            otel.status_code = Empty,
            db.system.name = "synod",
            db.collection.name = self.name(),
            "error.type" = Empty,
        )
    }
}

/// Records the error of a request in its span.
pub(super) fn record<T>(span: &Span, outcome: &Result<T>) {
    if let Err(error) = outcome {
        span.record("otel.status_code", "error").record("error.type", error.code().as_str());
    }
}
