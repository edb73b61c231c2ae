//! What a node reports about itself: metrics, health and the audit log.

pub(crate) mod audit;
pub(crate) mod http;
pub(crate) mod metrics;
