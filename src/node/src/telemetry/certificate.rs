//! The metric for the expiry of the certificate that a node uses at the moment.

use std::fmt;
use std::sync::Arc;

use prometheus_client::encoding::{EncodeMetric, MetricEncoder};
use prometheus_client::metrics::MetricType;

use crate::net::tls::Tls;

/// Without certificates, it is 0.
#[derive(Debug)]
pub(super) struct Expiry(pub(super) Option<Arc<Tls>>);

impl EncodeMetric for Expiry {
    fn encode(&self, mut encoder: MetricEncoder<'_>) -> fmt::Result {
        encoder.encode_gauge(&self.0.as_ref().and_then(|tls| tls.current().expires_at()).unwrap_or(0))
    }

    fn metric_type(&self) -> MetricType {
        MetricType::Gauge
    }
}
