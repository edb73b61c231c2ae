//! The ID of a client's trace, as in W3C Trace Context. The node only passes it to the log of slow requests.

use std::fmt;
use std::num::NonZeroU128;

use axum::http::{HeaderMap, HeaderName};
use bytes::Bytes;
use tonic::Extensions;
use tonic::metadata::MetadataMap;

/// A valid trace ID. Invalid ones are ignored, because a request must not fail for its trace.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct TraceId(NonZeroU128);

impl TraceId {
    /// The ID of a call in a batch, or the one in the metadata `traceparent`.
    pub(crate) fn of_call(metadata: &MetadataMap, extensions: &Extensions) -> Option<Self> {
        static NAME: HeaderName = HeaderName::from_static("traceparent");
        let headers: &HeaderMap = metadata.as_ref();
        extensions.get().copied().or_else(|| Self::of_header(headers.get(&NAME)?.to_str().ok()?))
    }

    fn of_header(header: &str) -> Option<Self> {
        let digits = header.split('-').nth(1).filter(|id| id.len() == 32 && !id.starts_with('+'))?;
        NonZeroU128::new(u128::from_str_radix(digits, 16).ok()?).map(Self)
    }

    pub(crate) fn of_bytes(bytes: &[u8]) -> Option<Self> {
        NonZeroU128::new(u128::from_be_bytes(bytes.try_into().ok()?)).map(Self)
    }

    pub(crate) fn to_bytes(self) -> Bytes {
        Bytes::copy_from_slice(&self.0.get().to_be_bytes())
    }
}

impl fmt::Display for TraceId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:032x}", self.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_valid_id_is_taken_from_the_header() {
        let id = "0af7651916cd43dd8448eb211c80319c";
        let parsed = TraceId::of_header(&format!("00-{id}-b7ad6b7169203331-01")).unwrap();
        assert_eq!(TraceId::of_bytes(&parsed.to_bytes()).unwrap().to_string(), id);
        for invalid in ["", id, "00-0af7-b7ad6b7169203331-01", &format!("00-{}-1-01", "0".repeat(32))] {
            assert_eq!(TraceId::of_header(invalid), None, "{invalid}");
        }
    }
}
