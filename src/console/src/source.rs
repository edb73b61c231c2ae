//! Where the console gets its groups.

use std::sync::Arc;

use synod_api::v1alpha1::PartitionGroup;
use synod_controller::service::GroupKey;

/// The groups with their status, which the console needs in addition to the directory of the controller.
pub trait Source: Send + Sync + 'static {
    /// All groups with their status, in any order.
    fn groups(&self) -> Vec<Arc<PartitionGroup>>;

    /// One group with its status.
    fn group(&self, key: &GroupKey) -> Option<Arc<PartitionGroup>>;

    /// The addresses (host:port) at which the nodes of a group serve `/metrics`, each once.
    fn metrics_addresses(&self, key: &GroupKey) -> Vec<String>;
}
