//! The metrics of the certificates and revocations that a node uses at the moment.

use std::fmt;
use std::sync::Arc;

use parking_lot::Mutex;
use prometheus_client::encoding::{EncodeMetric, MetricEncoder};
use prometheus_client::metrics::MetricType;

use crate::net::tls::Tls;

/// The directories with TLS files of all ports.
#[derive(Clone, Debug, Default)]
pub(crate) struct TlsFiles(Arc<Mutex<Vec<Arc<Tls>>>>);

impl TlsFiles {
    pub(crate) fn add(&self, tls: Arc<Tls>) {
        self.0.lock().push(tls);
    }

    /// Why a port still uses earlier files.
    pub(crate) fn problem(&self) -> Option<String> {
        self.0.lock().iter().find_map(|tls| tls.problem())
    }
}

/// A gauge that is computed for each scrape.
pub(super) struct Computed<F>(pub(super) F);

impl<F> fmt::Debug for Computed<F> {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("Computed")
    }
}

impl<F: Fn() -> i64> EncodeMetric for Computed<F> {
    fn encode(&self, mut encoder: MetricEncoder<'_>) -> fmt::Result {
        encoder.encode_gauge(&(self.0)())
    }

    fn metric_type(&self) -> MetricType {
        MetricType::Gauge
    }
}
