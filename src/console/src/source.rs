//! Where the console gets its groups, and its creation.

use std::sync::Arc;

use futures::FutureExt as _;
use synod_api::v1alpha1::PartitionGroup;
use synod_controller::service::{Access, ControllerService, Directory, GroupKey, first_parts};
use synod_proto::controller::v1::controller_client::ControllerClient;
use tonic::service::Routes;

use crate::{Console, metrics, reads};

/// The groups with their status, which the console needs in addition to the directory of the controller.
pub trait Source: Send + Sync + 'static {
    /// All groups with their status, in any order.
    fn groups(&self) -> Vec<Arc<PartitionGroup>>;

    /// One group with its status.
    fn group(&self, key: &GroupKey) -> Option<Arc<PartitionGroup>>;

    /// The addresses (host:port) at which the nodes of a group serve `/metrics`, each once.
    fn metrics_addresses(&self, key: &GroupKey) -> Vec<String>;
}

/// Creates the console. `access` must be that of the controller service.
pub fn new_console<D: Directory>(directory: Arc<D>, access: Access, source: impl Source) -> Console {
    let service = ControllerService::server(directory.clone(), access.clone());
    Console {
        access,
        source: Arc::new(source),
        controller: ControllerClient::new(Routes::new(service)),
        list_primitives: Box::new(move |group, application, max| {
            let directory = directory.clone();
            async move { first_parts(&*directory, &group, &application, max).await }.boxed()
        }),
        nodes: reads::Nodes::new(),
        histories: metrics::Histories::default(),
    }
}
