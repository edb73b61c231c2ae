//! What a node reports about itself: metrics, health and the audit log.

pub(crate) mod accounts;
pub(crate) mod audit;
mod backlogs;
pub(crate) mod backup;
mod certificate;
pub(crate) mod health;
pub(crate) mod http;
pub(crate) mod log_output;
pub(crate) mod measurements;
pub(crate) mod metrics;
mod sampler;
pub(crate) mod slow_requests;
pub(crate) mod trace_id;
