//! The [registers](synod_controller::membership::register) of groups with protocol `Log`, in `status.configurations`.
//!
//! - Only this module writes the field, on the condition that the group has the version that it has just read from the API
//!   server. The reconciliation applies the rest of the status without the field, so it cannot overwrite it.
//! - Every operator does this, with or without the lease. So a failover does not wait for a reconciliation, nor for the
//!   lease of an operator that has failed together with the primary.

use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::fmt::Debug;
use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use k8s_openapi::jiff::Timestamp;
use kube::api::{ApiResource, DynamicObject, ObjectMeta, Patch, PatchParams};
use kube::runtime::events::{Event, EventType};
use kube::runtime::reflector::ObjectRef;
use kube::{Api, Resource as _, ResourceExt as _};
use parking_lot::{Mutex, MutexGuard};
use serde_json::json;
use synod_api::conditions::reasons;
use synod_api::v1alpha1::{Configuration, PartitionGroup, ProtocolType};
use synod_controller::membership::Nodes;
use synod_controller::membership::register::{self, Poller, Verified};
use tokio::time::{interval, sleep, timeout};

use super::apply::certificates;
use super::observe::lookup::find_sets;
use super::observe::reports::{Connections, connect};
use super::plan::layout;
use super::{Context, Scope};
use crate::kubernetes::cache::GroupQueue;

/// Owner of the field. It must differ from that of the other fields.
const FIELD_MANAGER: &str = "synod-configurations";

/// The problem if the API server accepts a write, but drops the field.
const OUTDATED_CRD: &str =
    "the API server does not store status.configurations: apply the CRDs of this version of Synod";

/// Interval of the search for new groups, and delay after an error.
const PAUSE: Duration = Duration::from_secs(1);

/// Number of polls after which the pods and certificates of a group are read from the cache again.
const POLLS_PER_LOOKUP: usize = 5;

/// Timeout of a compare-and-swap.
const SWAP_TIMEOUT: Duration = Duration::from_secs(10);

/// The verified partitions of each group, by UID. The reconciliation reports the others if they have no primary.
#[derive(Debug, Default)]
pub(crate) struct VerifiedGroups(Mutex<BTreeMap<String, Verified>>);

impl VerifiedGroups {
    pub(crate) fn of(&self, group: &PartitionGroup) -> Verified {
        self.lock().get(&group.uid().unwrap_or_default()).cloned().unwrap_or_default()
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<String, Verified>> {
        self.0.lock()
    }
}

/// Serves the registers of all groups. A group whose register has changed is added to `queue`.
pub(crate) async fn serve(context: &Context, queue: &GroupQueue) -> Infallible {
    let (mut served, mut running) = (BTreeSet::new(), FuturesUnordered::new());
    let mut search = interval(PAUSE);
    loop {
        tokio::select! {
            Some(uid) = running.next() => drop(served.remove(&uid)),
            _ = search.tick() => {
                for group in context.cache.groups.state() {
                    let is_log = group.spec.protocol.protocol == ProtocolType::Log;
                    if is_log && served.insert(group.uid().unwrap_or_default()) {
                        running.push(Register::new(context, queue, &group).serve());
                    }
                }
            }
        }
    }
}

/// The content of the register of a group.
pub(crate) fn configurations(group: &PartitionGroup) -> &[Configuration] {
    group.status.as_ref().map_or(&[], |status| &status.configurations)
}

/// The content of the register, even if this version cannot decode the rest of the group.
fn decode(group: &DynamicObject) -> Result<Vec<Configuration>, kube::Error> {
    let content = group.data.pointer("/status/configurations").cloned().unwrap_or_else(|| json!([]));
    serde_json::from_value(content).map_err(kube::Error::SerdeError)
}

/// The register of one group.
struct Register<'a> {
    context: &'a Context,
    queue: &'a GroupQueue,
    scope: Scope,
    object: ObjectRef<PartitionGroup>,
    /// The content that the API server has last confirmed.
    stored: Vec<Configuration>,
    poller: Poller,
}

impl<'a> Register<'a> {
    fn new(context: &'a Context, queue: &'a GroupQueue, group: &PartitionGroup) -> Self {
        let (scope, object) = (Scope::of(group), ObjectRef::from_obj(group));
        Self { context, queue, scope, object, stored: Vec::new(), poller: Poller::default() }
    }

    fn cached(&self) -> Option<Arc<PartitionGroup>> {
        self.context.cache.groups.get(&self.object).filter(|group| self.is_of(&group.metadata))
    }

    fn is_of(&self, metadata: &ObjectMeta) -> bool {
        metadata.uid.as_ref() == Some(&self.scope.uid)
    }

    /// Serves the register until its group is deleted. Returns the UID of the group.
    async fn serve(mut self) -> String {
        let connections = Connections::default();
        while let Some(group) = self.cached() {
            let now = Timestamp::now().as_second();
            let certificates = certificates::reconcile(self.context, &self.scope, &group, true, now).await;
            let sets = find_sets(&self.context.cache, &group);
            let connect = |sets| connect(&self.scope, &connections, sets, &certificates);
            // For each partition, the nodes that can have a replica.
            let nodes: Vec<_> = match layout::of(&group) {
                Some(_) => vec![connect(&sets); group.spec.partitions as usize],
                None => sets.chunks(1).map(connect).collect(),
            };
            for _ in 0..POLLS_PER_LOOKUP {
                self.poll(&nodes).await;
            }
        }
        self.context.verified.lock().remove(&self.scope.uid);
        self.scope.uid
    }

    /// Stores what the replicas propose, and reports the result. Sends no request to the API server if nothing changes.
    async fn poll(&mut self, nodes: &[Nodes]) {
        let group = self.scope.label();
        let observations = self.poller.poll(&group, nodes).await;
        let uid = self.scope.uid.clone();
        let next = self.context.verified.lock().entry(uid).or_default().next(&self.stored, &observations);
        let Some(cached) = self.cached() else { return };
        let mut has_changed = false;
        if next != self.stored || configurations(&cached) != self.stored {
            let swapped = timeout(SWAP_TIMEOUT, self.swap(next)).await;
            match swapped.unwrap_or_else(|elapsed| Err(kube::Error::Service(elapsed.into()))) {
                Ok(stored) => (has_changed, self.stored) = (stored != self.stored, stored),
                // The next poll reads the group again.
                Err(kube::Error::Api(response)) if matches!(response.code, 404 | 409) => {}
                Err(error) => {
                    tracing::warn!(group, %error, "cannot change primaries or followers, will retry");
                    sleep(PAUSE).await;
                }
            }
        }
        register::report(&group, &self.stored, &observations, nodes).await;
        if has_changed {
            self.poller = Poller::default();
            self.queue.push(self.object.clone());
        }
    }

    /// Writes `next` if the register still has the content on which it is based, and revokes content that was
    /// restored from a backup. Returns the content afterwards.
    async fn swap(&self, next: Vec<Configuration>) -> Result<Vec<Configuration>, kube::Error> {
        let (client, kind) = (self.context.client.clone(), ApiResource::erase::<PartitionGroup>(&()));
        let api: Api<DynamicObject> = Api::namespaced_with(client, &self.scope.namespace, &kind);
        let group = api.get(&self.scope.name).await?;
        if !self.is_of(&group.metadata) {
            return Ok(Vec::new());
        }
        let current = decode(&group)?;
        let next =
            if current == self.stored { next } else { register::without_rollbacks(&current, &self.stored) };
        if current == next {
            return Ok(next);
        }
        let patch = json!({
            "metadata": {"resourceVersion": group.resource_version()},
            "status": {"configurations": next},
        });
        let parameters =
            PatchParams { field_manager: Some(FIELD_MANAGER.to_owned()), ..PatchParams::default() };
        let written = api.patch_status(&self.scope.name, &parameters, &Patch::Merge(&patch)).await?;
        if decode(&written)? != next {
            let event = Event {
                type_: EventType::Warning,
                reason: reasons::CANNOT_WRITE.to_owned(),
                note: Some(OUTDATED_CRD.to_owned()),
                action: "Configure".to_owned(),
                secondary: None,
            };
            // Events are best effort.
            drop(self.context.recorder.publish(&event, &written.object_ref(&kind)).await);
            return Err(kube::Error::Service(OUTDATED_CRD.into()));
        }
        for configuration in next.iter().filter(|it| !self.stored.contains(it)) {
            tracing::info!(group = self.scope.label(), ?configuration, "changed primary or followers");
        }
        Ok(next)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn register_is_read_from_a_group_that_cannot_be_decoded() {
        let content = [Configuration { epoch: 3, ..Configuration::default() }];
        let group = DynamicObject::new("a", &ApiResource::erase::<PartitionGroup>(&()));
        assert!(decode(&group).unwrap().is_empty());
        let group = group.data(json!({"spec": {"replicas": "three"}, "status": {"configurations": content}}));
        assert_eq!(decode(&group).unwrap(), content);
    }
}
