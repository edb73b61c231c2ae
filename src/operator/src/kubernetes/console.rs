//! The groups of the cluster for the web console. Every operator serves it, not only the active one.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::sync::Arc;

use futures::FutureExt as _;
use futures::future::BoxFuture;
use kube::runtime::reflector::{ObjectRef, Store};
use synod_api::v1alpha1::PartitionGroup;
use synod_console::{Console, Source};
use synod_controller::service::{Access, GroupKey};

use super::directory::ClusterDirectory;
use super::group::METRICS_PORT;
use super::{OperatorError, listen};

/// Opens the port, if there is one, and returns the task that serves it. Start the task when the caches are synced: until then,
/// the console would report that groups do not exist.
pub(super) async fn server(
    address: Option<SocketAddr>,
    directory: &Arc<ClusterDirectory>,
    access: &Access,
    groups: &Store<PartitionGroup>,
) -> Result<BoxFuture<'static, ()>, OperatorError> {
    let Some(address) = address else { return Ok(Box::pin(async {})) };
    let console = Console::new(directory.clone(), access.clone(), ClusterGroups(groups.clone()));
    Ok(console.serve(listen(address).await?).map(|never| match never {}).boxed())
}

struct ClusterGroups(Store<PartitionGroup>);

impl Source for ClusterGroups {
    fn groups(&self) -> Vec<Arc<PartitionGroup>> {
        self.0.state()
    }

    fn group(&self, (namespace, name): &GroupKey) -> Option<Arc<PartitionGroup>> {
        self.0.get(&ObjectRef::new(name).within(namespace))
    }

    fn metrics_addresses(&self, key: &GroupKey) -> Vec<String> {
        let group = self.group(key);
        let partitions = group.iter().flat_map(|group| &group.status).flat_map(|status| &status.partitions);
        let endpoints =
            partitions.flat_map(|partition| &partition.members).flat_map(|member| &member.endpoint);
        let hosts: BTreeSet<_> =
            endpoints.filter_map(|endpoint| Some(endpoint.rsplit_once(':')?.0)).collect();
        hosts.into_iter().map(|host| format!("{host}:{METRICS_PORT}")).collect()
    }
}
