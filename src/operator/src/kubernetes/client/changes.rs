//! Detects the changes of other objects after which clients must be reconciled.

use std::collections::HashMap;
use std::sync::Arc;

use k8s_openapi::api::core::v1::Secret;
use kube::ResourceExt as _;
use kube::runtime::reflector::{ObjectRef, Store};
use kube::runtime::watcher::Event;
use serde_json::json;
use synod_api::v1alpha1::{GroupClient, PartitionGroup};
use synod_api::{labels, names};
use synod_types::PartitionId;
use xxhash_rust::xxh3::xxh3_64;

use crate::kubernetes::work_queue::WorkQueue;

/// Queues the clients that an event affects.
#[derive(Clone)]
pub(crate) struct ClientChanges {
    clients: Store<GroupClient>,
    queue: Arc<WorkQueue<ObjectRef<GroupClient>>>,
    /// For each group, a hash of what its clients depend on. An election does not change it.
    groups: HashMap<ObjectRef<PartitionGroup>, u64>,
}

impl ClientChanges {
    pub(crate) fn new(clients: Store<GroupClient>, queue: Arc<WorkQueue<ObjectRef<GroupClient>>>) -> Self {
        Self { clients, queue, groups: HashMap::new() }
    }

    pub(crate) fn of_group(&mut self, event: &Event<PartitionGroup>) {
        match event {
            Event::Apply(group) => {
                let status = group.status.as_ref().map(|it| (&it.ca_pem, &it.service, &it.version));
                let hash =
                    xxh3_64(json!((group.uid(), group.metadata.generation, status)).to_string().as_bytes());
                if self.groups.insert(ObjectRef::from_obj(group), hash) != Some(hash) {
                    self.push_group(group.namespace(), &group.name_any());
                }
            }
            Event::Delete(group) => {
                self.groups.remove(&ObjectRef::from_obj(group));
                self.push_group(group.namespace(), &group.name_any());
            }
            Event::InitDone => {
                self.groups.clear();
                self.push(|_| true);
            }
            Event::Init | Event::InitApply(_) => {}
        }
    }

    pub(crate) fn of_secret(&self, event: &Event<Secret>) {
        match event {
            Event::Apply(secret) | Event::Delete(secret) => {
                if let Some((client, namespace)) =
                    secret.annotations().get(labels::CLIENT).zip(secret.namespace())
                {
                    self.queue.push(ObjectRef::new(client).within(&namespace));
                } else if let Some(group) = secret.labels().get(labels::GROUP)
                    && [names::ca_secret(group), names::tls_secret(group, PartitionId(0))]
                        .contains(&secret.name_any())
                {
                    self.push_group(secret.namespace(), group);
                }
            }
            Event::InitDone => self.push(|_| true),
            Event::Init | Event::InitApply(_) => {}
        }
    }

    fn push_group(&self, namespace: Option<String>, group: &str) {
        self.push(move |client| client.metadata.namespace == namespace && client.spec.group == group);
    }

    fn push(&self, is_affected: impl Fn(&GroupClient) -> bool) {
        for client in self.clients.state().iter().filter(|client| is_affected(client)) {
            self.queue.push(ObjectRef::from_obj(&**client));
        }
    }
}
