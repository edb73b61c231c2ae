//! The source of earlier releases, and the constructor that takes it.
#![expect(deprecated)]

use std::sync::Arc;

use synod_api::{PartitionGroup, v1alpha1};
use synod_controller::service::{Access, Directory, GroupKey};

use crate::{Console, internal};

/// The groups with their status, which the console needs in addition to the directory of the controller.
pub trait Source: Send + Sync + 'static {
    /// All groups with their status, in any order.
    fn groups(&self) -> Vec<Arc<PartitionGroup>>;

    /// One group with its status.
    fn group(&self, key: &GroupKey) -> Option<Arc<PartitionGroup>>;

    /// The addresses (host:port) at which the nodes of a group serve `/metrics`, each once.
    fn metrics_addresses(&self, key: &GroupKey) -> Vec<String>;
}

impl Console {
    /// Creates the console. `access` must be that of the controller service.
    pub fn new<D: Directory>(directory: Arc<D>, access: Access, source: impl Source) -> Self {
        internal::new_console(directory, access, source)
    }
}

impl<S: Source> internal::Source for S {
    fn groups(&self) -> Vec<Arc<v1alpha1::PartitionGroup>> {
        Source::groups(self).into_iter().map(complete).collect()
    }

    fn group(&self, key: &GroupKey) -> Option<Arc<v1alpha1::PartitionGroup>> {
        Source::group(self, key).map(complete)
    }

    fn metrics_addresses(&self, key: &GroupKey) -> Vec<String> {
        Source::metrics_addresses(self, key)
    }
}

fn complete(group: Arc<PartitionGroup>) -> Arc<v1alpha1::PartitionGroup> {
    Arc::new(Arc::unwrap_or_clone(group).into())
}
