//! Items for the other crates of Synod. They can change in any release.

pub use synod_service_macro::service;

pub use crate::corked::Corked;
#[cfg(feature = "grpc")]
pub use crate::etcd_permission::{etcd_permission_limit, limit_etcd_permission};
pub use crate::older_errors::{is_blocked, restore_progress};
