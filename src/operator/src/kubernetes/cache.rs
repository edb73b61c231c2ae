//! Local copy of the cluster state, kept up to date by watches.
//!
//! The cache can be slightly out of date, so correctness must not depend on it. An action that must happen only once
//! relies on the API server instead: a create, or an update with a precondition. While a watch is [stale](Freshness),
//! nothing is destroyed.

use std::any::Any;
use std::collections::BTreeSet;
use std::fmt::Debug;
use std::sync::Arc;

use futures::{Stream, StreamExt as _};
use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::{
    ConfigMap, LimitRange, Node, NodeSpec, PersistentVolumeClaim, Secret, Service, ServiceAccount,
};
use k8s_openapi::api::networking::v1::NetworkPolicy;
use k8s_openapi::api::policy::v1::PodDisruptionBudget;
use kube::api::{ApiResource, DynamicObject, ObjectMeta};
use kube::runtime::reflector::store::Writer;
use kube::runtime::reflector::{self, ObjectRef, Store};
use kube::runtime::watcher::{self, Event};
use kube::runtime::{WatchStreamExt as _, reflector as reflect};
use kube::{Api, Client, Resource, ResourceExt as _};
use serde::de::DeserializeOwned;
use synod_api::labels;
use synod_api::v1alpha1::{GroupClient, PartitionGroup, Primitive};
use tokio::task::JoinSet;

use super::client::changes::ClientChanges;
use super::directory::ClusterDirectory;
use super::group_changes::GroupChanges;
use super::namespaces::watch_each;
use super::pod::Pod;
use super::primitive::standing::declares_too;
use super::unreadable::{Unreadable, without_unreadable};
use super::watch::{Freshness, Selection, Subject, watch};
use super::work_queue::WorkQueue;

/// Label of a Kubernetes node with its zone.
pub(crate) const ZONE: &str = "topology.kubernetes.io/zone";

/// Label of a Kubernetes node with its name.
pub(crate) const HOSTNAME: &str = "kubernetes.io/hostname";

/// Groups to reconcile.
pub(crate) type GroupQueue = Arc<WorkQueue<ObjectRef<PartitionGroup>>>;
/// Primitives to reconcile.
pub(crate) type PrimitiveQueue = Arc<WorkQueue<ObjectRef<Primitive>>>;
/// Clients to reconcile.
pub(crate) type ClientQueue = Arc<WorkQueue<ObjectRef<GroupClient>>>;

/// The watched objects, by kind.
pub(crate) struct Cache {
    pub(crate) groups: Store<PartitionGroup>,
    pub(crate) primitives: Store<Primitive>,
    /// Empty if the cluster lacks their definition, or the operator the permission.
    pub(crate) clients: Store<GroupClient>,
    pub(crate) accounts: Store<ServiceAccount>,
    pub(crate) services: Store<Service>,
    pub(crate) budgets: Store<PodDisruptionBudget>,
    pub(crate) policies: Store<NetworkPolicy>,
    pub(crate) configurations: Store<ConfigMap>,
    /// Only Secrets that the operator created.
    pub(crate) secrets: Store<Secret>,
    pub(crate) sets: Store<StatefulSet>,
    pub(crate) pods: Store<Pod>,
    pub(crate) claims: Store<PersistentVolumeClaim>,
    pub(crate) limit_ranges: Store<LimitRange>,
    /// Only their names, their zones, and whether they are cordoned.
    nodes: Store<Node>,
    pub(crate) freshness: Freshness,
}

/// Receivers of watch events.
pub(crate) struct Listeners {
    pub(crate) groups: GroupQueue,
    pub(crate) primitives: PrimitiveQueue,
    pub(crate) clients: ClientQueue,
    /// Custom resources that cannot be decoded.
    pub(crate) unreadable: Arc<WorkQueue<Unreadable>>,
    pub(crate) directory: Arc<ClusterDirectory>,
}

impl Cache {
    /// Starts the watches. They run in `tasks` and never end.
    pub(crate) fn start(
        client: &Client,
        namespace: Option<&str>,
        listeners: Listeners,
        tasks: &mut JoinSet<()>,
    ) -> Arc<Self> {
        let Listeners { groups, primitives, clients, unreadable, directory } = listeners;
        let mut watches = Watches { client, namespace, tasks, freshness: Freshness::default() };
        let own = Selection { label: Some(labels::GROUP), is_optional: false };
        let queue = primitives.clone();
        let primitive_store =
            watches.custom_resources(Selection::default(), &unreadable, move |event, store| {
                for_each_changed(event, store, |primitive| queue.push(ObjectRef::from_obj(primitive)));
                // An edit can overrule an object that was equal. An object that comes or goes can retain the data of another one.
                if let Event::Apply(edited) | Event::Delete(edited) = event
                    && (matches!(event, Event::Delete(_))
                        || edited.metadata.generation > edited.observed_generation())
                {
                    let twins = store.state_filter(|other| declares_too(other, edited));
                    twins.iter().for_each(|twin| queue.push(ObjectRef::from_obj(&**twin)));
                }
            });
        let client_store = watches.clients(&unreadable, clients.clone(), groups.clone());
        let mut of_groups = ClientChanges::new(client_store.clone(), clients);
        let of_secrets = of_groups.clone();
        let (queue, declared, mut changes) =
            (groups.clone(), primitive_store.clone(), GroupChanges::default());
        let group_store = watches.custom_resources(Selection::default(), &unreadable, move |event, store| {
            directory.update(event, store);
            of_groups.of_group(event);
            for_each_changed(event, store, |group| queue.push(ObjectRef::from_obj(group)));
            for primitive in changes.affected_primitives(event, store, &declared) {
                primitives.push(ObjectRef::from_obj(&*primitive));
            }
        });
        let queue_group = queue_owner(&groups, &group_store);
        Arc::new(Self {
            primitives: primitive_store,
            clients: client_store,
            accounts: watches.owned_objects(own, &groups, &group_store),
            services: watches.owned_objects(own, &groups, &group_store),
            // A cluster can forbid them.
            budgets: watches.owned_objects(Selection { is_optional: true, ..own }, &groups, &group_store),
            policies: watches.owned_objects(own, &groups, &group_store),
            configurations: watches.owned_objects(own, &groups, &group_store),
            secrets: watches.in_namespaces(own, move |event, _| {
                queue_group(event);
                of_secrets.of_secret(event);
            }),
            sets: watches.owned_objects(own, &groups, &group_store),
            pods: watches.owned_objects(own, &groups, &group_store),
            claims: watches.owned_objects(own, &groups, &group_store),
            limit_ranges: watches.in_namespaces(Selection::default(), |_, _| {}),
            nodes: watches.all(),
            groups: group_store,
            freshness: watches.freshness,
        })
    }

    /// A Kubernetes node, if it is known.
    pub(crate) fn node(&self, name: &str) -> Option<Arc<Node>> {
        self.nodes.get(&ObjectRef::new(name))
    }

    /// The number of zones that have a node.
    pub(crate) fn zones(&self) -> usize {
        self.nodes.state().iter().filter_map(|node| node.labels().get(ZONE)).collect::<BTreeSet<_>>().len()
    }

    /// Waits until every kind has been listed. If a kind cannot be listed, this waits forever and the log has the
    /// cause.
    pub(crate) async fn ready(&self) {
        let Self {
            groups,
            primitives,
            clients,
            accounts,
            services,
            budgets,
            policies,
            configurations,
            secrets,
            sets,
            pods,
            claims,
            limit_ranges,
            nodes,
            freshness: _,
        } = self;
        // This cannot fail: the tasks that own the writers never end.
        let _ = tokio::join!(
            groups.wait_until_ready(),
            primitives.wait_until_ready(),
            clients.wait_until_ready(),
            accounts.wait_until_ready(),
            services.wait_until_ready(),
            budgets.wait_until_ready(),
            policies.wait_until_ready(),
            configurations.wait_until_ready(),
            secrets.wait_until_ready(),
            sets.wait_until_ready(),
            pods.wait_until_ready(),
            claims.wait_until_ready(),
            limit_ranges.wait_until_ready(),
            nodes.wait_until_ready(),
        );
    }
}

/// A custom resource that users write.
trait CustomResource {
    /// Generation of the spec that the operator last reconciled.
    fn observed_generation(&self) -> Option<i64>;
}

impl CustomResource for PartitionGroup {
    fn observed_generation(&self) -> Option<i64> {
        self.status.as_ref().and_then(|status| status.observed_generation)
    }
}

impl CustomResource for Primitive {
    fn observed_generation(&self) -> Option<i64> {
        self.status.as_ref().and_then(|status| status.observed_generation)
    }
}

impl CustomResource for GroupClient {
    fn observed_generation(&self) -> Option<i64> {
        self.status.as_ref().and_then(|status| status.observed_generation)
    }
}

/// Visits the objects of an event whose spec changed since the operator last reconciled them. Its own status updates do
/// not count. After a complete list this visits all objects, because the store is up to date only then.
fn for_each_changed<K>(event: &Event<K>, store: &Store<K>, mut visit: impl FnMut(&K))
where
    K: CustomResource + Resource<DynamicType = ()> + Clone + 'static,
{
    match event {
        Event::InitDone => store.state().iter().for_each(|object| visit(object)),
        Event::Apply(object) => {
            let is_changed = object.observed_generation() != object.meta().generation;
            if is_changed || object.meta().deletion_timestamp.is_some() {
                visit(object);
            }
        }
        Event::Delete(_) | Event::Init | Event::InitApply(_) => {}
    }
}

/// Drops fields that the operator does not read, to save memory. Managed fields are the larger part of an object.
fn drop_unused_fields<K: Resource + 'static>(object: &mut K) {
    object.meta_mut().managed_fields = None;
    if let Some(node) = (object as &mut dyn Any).downcast_mut::<Node>() {
        node.labels_mut().retain(|label, _| label == ZONE);
        let ObjectMeta { name, labels, .. } = std::mem::take(&mut node.metadata);
        let spec =
            node.spec.take().map(|it| NodeSpec { unschedulable: it.unschedulable, ..NodeSpec::default() });
        *node = Node { metadata: ObjectMeta { name, labels, ..ObjectMeta::default() }, spec, status: None };
    }
}

fn subject<K: Resource<DynamicType = ()>>(namespace: Option<&str>) -> Subject {
    Subject { namespace: namespace.map(str::to_owned), resource: K::plural(&()).into_owned() }
}

struct Watches<'a> {
    client: &'a Client,
    /// The managed namespaces, separated by commas.
    namespace: Option<&'a str>,
    tasks: &'a mut JoinSet<()>,
    freshness: Freshness,
}

impl Watches<'_> {
    /// Watches the objects of one kind in the managed namespaces.
    fn in_namespaces<K>(
        &mut self,
        selection: Selection,
        listen: impl FnMut(&Event<K>, &Store<K>) + Send + 'static,
    ) -> Store<K>
    where
        K: Resource<DynamicType = (), Scope = k8s_openapi::NamespaceResourceScope>,
        K: Clone + Debug + DeserializeOwned + Send + Sync + 'static,
    {
        let (reader, writer) = reflector::store();
        let events = watch_each(self.namespace, &reader, |namespace| {
            let api = |client| match namespace {
                Some(namespace) => Api::<K>::namespaced(client, namespace),
                None => Api::all(client),
            };
            watch(self.client, api, subject::<K>(namespace), selection, &self.freshness)
        });
        self.run(reader, writer, events, listen)
    }

    /// Watches the custom resources of one kind. One that cannot be decoded does not affect the others.
    fn custom_resources<K>(
        &mut self,
        selection: Selection,
        unreadable: &Arc<WorkQueue<Unreadable>>,
        listen: impl FnMut(&Event<K>, &Store<K>) + Send + 'static,
    ) -> Store<K>
    where
        K: Resource<DynamicType = (), Scope = k8s_openapi::NamespaceResourceScope>,
        K: Clone + Debug + DeserializeOwned + Send + Sync + 'static,
    {
        let (reader, writer) = reflector::store();
        let events = watch_each(self.namespace, &reader, |namespace| {
            let (unreadable, store) = (unreadable.clone(), reader.clone());
            let kind = ApiResource::erase::<K>(&());
            let api = |client| match namespace {
                Some(namespace) => Api::<DynamicObject>::namespaced_with(client, namespace, &kind),
                None => Api::all_with(client, &kind),
            };
            let events = watch(self.client, api, subject::<K>(namespace), selection, &self.freshness);
            let events = events.filter_map(move |event| {
                let report = |object| unreadable.push(object);
                let event = event.map(|event| without_unreadable(event, &store, report)).transpose();
                futures::future::ready(event)
            });
            events.boxed()
        });
        self.run(reader, writer, events, listen)
    }

    /// Watches the clients. A change also enqueues the group, which has the ledger.
    fn clients(
        &mut self,
        unreadable: &Arc<WorkQueue<Unreadable>>,
        clients: ClientQueue,
        groups: GroupQueue,
    ) -> Store<GroupClient> {
        let selection = Selection { label: None, is_optional: true };
        self.custom_resources(selection, unreadable, move |event, store| {
            let group_of =
                |it: &GroupClient| ObjectRef::new(&it.spec.group).within(&it.namespace().unwrap_or_default());
            for_each_changed(event, store, |client| {
                clients.push(ObjectRef::from_obj(client));
                groups.push(group_of(client));
            });
            if let Event::Delete(client) = event {
                groups.push(group_of(client));
            }
        })
    }

    /// Watches all objects of a kind. A change takes effect at the next periodic reconciliation. Without the permission, there
    /// are none.
    fn all<K>(&mut self) -> Store<K>
    where
        K: Resource<DynamicType = ()> + Clone + Debug + DeserializeOwned + Send + Sync + 'static,
    {
        let selection = Selection { label: None, is_optional: true };
        let events = watch(self.client, Api::all, subject::<K>(None), selection, &self.freshness);
        let (reader, writer) = reflector::store();
        self.run(reader, writer, events, |_, _| {})
    }

    /// Updates the store from the events of a watch.
    fn run<K>(
        &mut self,
        reader: Store<K>,
        writer: Writer<K>,
        events: impl Stream<Item = watcher::Result<Event<K>>> + Send + 'static,
        mut listen: impl FnMut(&Event<K>, &Store<K>) + Send + 'static,
    ) -> Store<K>
    where
        K: Resource<DynamicType = ()> + Clone + Send + Sync + 'static,
    {
        let store = reader.clone();
        let mut events = Box::pin(reflect(writer, events.modify(drop_unused_fields)));
        self.tasks.spawn(async move {
            while let Some(event) = events.next().await {
                match event {
                    Ok(event) => listen(&event, &store),
                    Err(error) => {
                        tracing::warn!(kind = %K::kind(&()), %error, "watch interrupted, will retry")
                    }
                }
            }
        });
        reader
    }

    /// Watches the objects of one kind that the operator created.
    fn owned_objects<K>(
        &mut self,
        selection: Selection,
        groups: &GroupQueue,
        group_store: &Store<PartitionGroup>,
    ) -> Store<K>
    where
        K: Resource<DynamicType = (), Scope = k8s_openapi::NamespaceResourceScope>,
        K: Clone + Debug + DeserializeOwned + Send + Sync + 'static,
    {
        let queue_group = queue_owner(groups, group_store);
        self.in_namespaces(selection, move |event, _| queue_group(event))
    }
}

/// A change of an object enqueues its group. A complete list enqueues all groups, because objects of any group might have been deleted.
fn queue_owner<K: Resource>(
    groups: &GroupQueue,
    group_store: &Store<PartitionGroup>,
) -> impl Fn(&Event<K>) + use<K> {
    let (groups, group_store) = (groups.clone(), group_store.clone());
    move |event| match event {
        Event::Apply(object) | Event::Delete(object) => {
            let group = object.labels().get(labels::GROUP).zip(object.namespace());
            if let Some((name, namespace)) = group {
                groups.push(ObjectRef::new(name).within(&namespace));
            }
        }
        Event::InitDone => {
            group_store.state().iter().for_each(|group| groups.push(ObjectRef::from_obj(&**group)))
        }
        Event::Init | Event::InitApply(_) => {}
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn drop_unused_fields_keeps_the_fields_that_the_operator_reads() {
        let metadata = json!({"name": "a", "managedFields": [{"manager": "kubelet"}]});
        let resources = json!({"limits": {"memory": "1Gi"}});
        let mut pod: Pod = serde_json::from_value(json!({
            "metadata": metadata,
            "spec": {
                "nodeName": "m", "readinessGates": [{"conditionType": "c"}],
                "containers": [{"name": "synod", "image": "i", "resources": resources}],
            },
            "status": {"podIP": "10.0.0.1"},
        }))
        .unwrap();
        drop_unused_fields(&mut pod);
        assert_eq!(json!(pod.metadata), json!({"name": "a"}));
        assert_eq!(json!(pod.status), json!({"podIP": "10.0.0.1"}));
        assert_eq!(
            json!((pod.spec.node_name, pod.spec.readiness_gates)),
            json!(["m", [{"conditionType": "c"}]])
        );
        let container = &pod.spec.containers[0];
        assert_eq!(
            json!([container.name, container.image, container.resources]),
            json!(["synod", "i", resources])
        );

        let spec = json!({"selector": {"a": "b"}});
        let service = json!({"metadata": metadata, "spec": spec});
        let mut service: Service = serde_json::from_value(service).unwrap();
        drop_unused_fields(&mut service);
        let left = json!({"apiVersion": "v1", "kind": "Service", "metadata": {"name": "a"}, "spec": spec});
        assert_eq!(serde_json::to_value(&service).unwrap(), left);
    }

    #[tokio::test(start_paused = true)]
    async fn object_that_cannot_be_decoded_does_not_affect_the_others() {
        let group = |name: &str, partitions: serde_json::Value| {
            json!({
                "apiVersion": "synod.dev/v1alpha1", "kind": "PartitionGroup",
                "metadata": {"name": name, "namespace": "default", "resourceVersion": "1"},
                "spec": {"partitions": partitions},
            })
        };
        let list = json!({
            "apiVersion": "synod.dev/v1alpha1", "kind": "PartitionGroupList", "metadata": {"resourceVersion": "1"},
            "items": [group("bad", json!("many")), group("good", json!(3))],
        });
        let server = tower::service_fn(move |request: axum::http::Request<kube::client::Body>| {
            let is_watch = request.uri().query().is_some_and(|query| query.contains("watch=true"));
            let body = list.to_string().into_bytes();
            async move {
                if is_watch {
                    return std::future::pending().await;
                }
                Ok::<_, std::convert::Infallible>(axum::http::Response::new(kube::client::Body::from(body)))
            }
        });
        let client = Client::new(server, "default");
        let (unreadable, mut tasks) = (WorkQueue::new(), JoinSet::new());
        let mut watches =
            Watches { client: &client, namespace: None, tasks: &mut tasks, freshness: Freshness::default() };
        let store = watches.custom_resources::<PartitionGroup>(Selection::default(), &unreadable, |_, _| {});
        let ready = tokio::time::timeout(std::time::Duration::from_secs(600), store.wait_until_ready());
        ready.await.expect("the list is complete").unwrap();
        let names: Vec<_> = store.state().iter().map(|group| group.name_any()).collect();
        assert_eq!(names, ["good"]);
        let reported = std::pin::pin!(unreadable.stream()).next().await.unwrap();
        assert!(format!("{reported:?}").contains("name: \"bad\""), "{reported:?}");
    }
}
