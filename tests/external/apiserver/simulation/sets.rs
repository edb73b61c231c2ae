//! Simulated StatefulSet controller, disruption controller, scheduler and kubelets. Pods start and terminate immediately,
//! except that an image with the tag `broken` never starts, nor does a pod whose claim has the label `wiped`. A claim of the
//! class `missing` gets no volume. The replicas of an image with the tag `0.1.2` support only feature level 4.
//!
//! Pod N runs on the Kubernetes node `worker-N`, or on `reserve` if that is cordoned. It gets no node if its claim has selected
//! one that does not exist, or if it must be spread over zones and `worker-N` has the label `crowded`.

use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt as _;
use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::{Event, Node, PersistentVolumeClaim, Pod};
use k8s_openapi::api::policy::v1::PodDisruptionBudget;
use k8s_openapi::apimachinery::pkg::util::intstr::IntOrString;
use kube::api::{DeleteParams, ObjectMeta, Patch, PatchParams, PostParams};
use kube::runtime::controller::{Action, Config, Controller};
use kube::runtime::reflector::ObjectRef;
use kube::runtime::watcher;
use kube::{Api, Client, Resource as _, ResourceExt as _};
use serde_json::json;

use super::members::Members;

/// Label of a pod with the revision of its template.
const REVISION: &str = "controller-revision-hash";

struct Context {
    client: Client,
    members: Arc<Members>,
}

/// Reconciles all StatefulSets. Never returns.
pub(super) async fn run(client: Client, members: Arc<Members>) {
    let context = Arc::new(Context { client: client.clone(), members });
    let sets: Api<StatefulSet> = Api::all(client.clone());
    let pods: Api<Pod> = Api::all(client.clone());
    let budgets: Api<PodDisruptionBudget> = Api::all(client);
    Controller::new(sets, watcher::Config::default())
        .owns(pods, watcher::Config::default())
        .watches(budgets, watcher::Config::default(), |budget: PodDisruptionBudget| {
            let observed = budget.status.as_ref().and_then(|status| status.observed_generation);
            let set = ObjectRef::<StatefulSet>::new(&budget.name_any())
                .within(&budget.namespace().unwrap_or_default());
            (observed != budget.metadata.generation).then_some(set)
        })
        .with_config(Config::default().debounce(Duration::from_millis(50)).concurrency(16))
        .run(
            async |set, context| reconcile(&set, &context).await.map(|()| Action::await_change()),
            |_, _, _| Action::requeue(Duration::from_millis(200)),
            context,
        )
        .for_each(|_| futures::future::ready(()))
        .await;
}

async fn reconcile(set: &StatefulSet, context: &Context) -> Result<(), kube::Error> {
    let reconciler = Reconciler { set, context, namespace: set.namespace().unwrap_or_default() };
    let replicas = set.spec.replicas.unwrap_or(1);
    if set.metadata.deletion_timestamp.is_some() {
        return reconciler.orphan_pods(replicas).await;
    }
    let mut running = 0;
    for ordinal in 0..replicas {
        let started = reconciler.pod(ordinal).await;
        if let Err(kube::Error::Api(status)) = &started
            && status.code == 403
        {
            reconciler.report_denial(ordinal, &status.message).await?;
        }
        running += i32::from(started?);
    }
    let mut surplus = replicas;
    while reconciler.delete_pod(surplus).await? {
        surplus += 1;
    }
    reconciler.update_budget(running, replicas).await?;
    reconciler.update_status().await
}

struct Reconciler<'a> {
    set: &'a StatefulSet,
    context: &'a Context,
    namespace: String,
}

impl Reconciler<'_> {
    fn pods(&self) -> Api<Pod> {
        Api::namespaced(self.context.client.clone(), &self.namespace)
    }

    fn claims(&self) -> Api<PersistentVolumeClaim> {
        Api::namespaced(self.context.client.clone(), &self.namespace)
    }

    async fn report_denial(&self, ordinal: i32, error: &str) -> Result<(), kube::Error> {
        let (pod, set) = (self.name(ordinal), self.set.name_any());
        let event = json!({
            "apiVersion": "v1", "kind": "Event", "type": "Warning", "reason": "FailedCreate", "metadata": {"name": pod},
            "involvedObject": {"kind": "StatefulSet", "namespace": self.namespace, "name": set},
            "message": format!("create Pod {pod} in StatefulSet {set} failed error: {error}"),
        });
        let events: Api<Event> = Api::namespaced(self.context.client.clone(), &self.namespace);
        events.patch(&pod, &PatchParams::apply("simulation"), &Patch::Apply(event)).await.map(drop)
    }

    /// The claim for a new pod. One that was deleted ends now, with its data.
    async fn claim(&self, ordinal: i32) -> Result<PersistentVolumeClaim, kube::Error> {
        let Some(claim) = self.claims().get_opt(&format!("data-{}", self.name(ordinal))).await? else {
            return self.create_claim(ordinal).await;
        };
        if claim.metadata.deletion_timestamp.is_none() {
            return Ok(claim);
        }
        self.context.members.lose_volumes(&[&format!("{}/{}", self.namespace, self.name(ordinal))]);
        let patch = Patch::Merge(json!({"metadata": {"finalizers": null}}));
        self.claims().patch(&claim.name_any(), &PatchParams::default(), &patch).await?;
        self.create_claim(ordinal).await
    }

    fn name(&self, ordinal: i32) -> String {
        format!("{}-{ordinal}", self.set.name_any())
    }

    /// A hash of the pod template.
    fn revision(&self) -> String {
        let template = serde_json::to_vec(&self.set.spec.template).unwrap();
        format!("{:08x}", crc32c::crc32c(&template))
    }

    async fn create_claim(&self, ordinal: i32) -> Result<PersistentVolumeClaim, kube::Error> {
        let template = self.set.spec.volume_claim_templates.iter().flatten().next();
        let mut claim = template.cloned().unwrap_or_default();
        let name = claim.name_any();
        claim.labels_mut().extend(self.set.spec.selector.match_labels.clone().unwrap_or_default());
        claim.metadata = ObjectMeta {
            name: Some(format!("{name}-{}", self.name(ordinal))),
            labels: claim.metadata.labels,
            annotations: claim.metadata.annotations,
            ..ObjectMeta::default()
        };
        claim.status = None;
        if let Some(spec) =
            claim.spec.as_mut().filter(|spec| spec.storage_class_name.as_deref() != Some("missing"))
        {
            spec.volume_name = claim.metadata.name.clone();
        }
        self.claims().create(&PostParams::default(), &claim).await
    }

    async fn create_pod(&self, ordinal: i32) -> Result<Pod, kube::Error> {
        let (claim, mut pod) = (self.claim(ordinal).await?, self.template(ordinal));
        let nodes: Api<Node> = Api::all(self.context.client.clone());
        let is_stranded = match claim.annotations().get("volume.kubernetes.io/selected-node") {
            Some(selected) => nodes.get_opt(selected).await?.is_none(),
            None => false,
        };
        let spec = pod.spec.as_mut().unwrap();
        let must_spread = spec.topology_spread_constraints.iter().flatten().any(|it| {
            it.when_unsatisfiable == "DoNotSchedule" && it.topology_key != "kubernetes.io/hostname"
        });
        let host = &mut spec.node_name;
        let node = nodes.get_opt(host.as_deref().unwrap()).await?;
        let is_crowded =
            must_spread && node.as_ref().is_some_and(|node| node.labels().contains_key("crowded"));
        let mismatch = is_stranded
            .then_some("PersistentVolume's node affinity")
            .or(is_crowded.then_some("pod topology spread constraints"));
        if mismatch.is_some() || claim.spec.is_none_or(|spec| spec.volume_name.is_none()) {
            *host = None;
        } else if node.and_then(|node| node.spec?.unschedulable) == Some(true) {
            *host = Some("reserve".to_owned());
        }
        let pod = self.pods().create(&PostParams::default(), &pod).await?;
        let Some(mismatch) = mismatch else { return Ok(pod) };
        let message = format!("0/2 nodes are available: 2 node(s) didn't match {mismatch}.");
        let condition = json!({"type": "PodScheduled", "status": "False", "message": message});
        let patch = Patch::Merge(json!({"status": {"conditions": [condition]}}));
        self.pods().patch_status(&pod.name_any(), &PatchParams::default(), &patch).await
    }

    /// Creates a pod if it is missing. Returns whether it is running.
    async fn pod(&self, ordinal: i32) -> Result<bool, kube::Error> {
        let name = self.name(ordinal);
        let node = format!("{}/{name}", self.namespace);
        let pod = match self.pods().get_opt(&name).await? {
            Some(_) if self.context.members.is_node_down(&node) => return Ok(false),
            Some(pod) if pod.metadata.deletion_timestamp.is_some() => {
                return self.delete_pod(ordinal).await.map(|_| false);
            }
            Some(pod) => pod,
            None => self.create_pod(ordinal).await?,
        };
        if pod.owner_references().is_empty() {
            self.adopt(&name).await?;
        }
        if pod.status.as_ref().and_then(|status| status.phase.as_deref()) == Some("Running") {
            return Ok(true);
        }
        let images = pod.spec.iter().flat_map(|spec| &spec.containers).filter_map(|it| it.image.as_ref());
        let is_scheduled = pod.spec.as_ref().is_some_and(|spec| spec.node_name.is_some());
        if !is_scheduled
            || images.into_iter().any(|image| image.ends_with(":broken"))
            || self.lacks_volume(&name).await?
        {
            return Ok(false);
        }
        let container = &pod.spec.as_ref().unwrap().containers[0];
        self.context.members.set_image(&node, container.image.as_deref().unwrap_or_default());
        let is_in_set = container.env.iter().flatten().any(|variable| variable.name == "SYNOD_IN_SET");
        let address = self.context.members.start(&node, is_in_set).to_string();
        let status = json!({
            "phase": "Running",
            "podIP": address,
            "podIPs": [{"ip": address}],
            "conditions": [{"type": "PodScheduled", "status": "True"}, {"type": "Ready", "status": "True"}],
        });
        let patch = Patch::Merge(json!({"status": status}));
        self.pods().patch_status(&name, &PatchParams::default(), &patch).await.map(|_| true)
    }

    async fn lacks_volume(&self, pod: &str) -> Result<bool, kube::Error> {
        Ok(self
            .claims()
            .get_opt(&format!("data-{pod}"))
            .await?
            .is_some_and(|claim| claim.labels().contains_key("wiped")))
    }

    fn sets(&self) -> Api<StatefulSet> {
        Api::namespaced(self.context.client.clone(), &self.namespace)
    }

    async fn adopt(&self, pod: &str) -> Result<(), kube::Error> {
        let current = self.sets().get(&self.set.name_any()).await?;
        if current.uid() != self.set.uid() || current.metadata.deletion_timestamp.is_some() {
            return Ok(());
        }
        let patch = json!({"metadata": {"ownerReferences": [self.set.controller_owner_ref(&())]}});
        self.pods().patch(pod, &PatchParams::default(), &Patch::Merge(patch)).await.map(drop)
    }

    /// Completes a deletion with the propagation policy `Orphan`, as the garbage collector does.
    async fn orphan_pods(&self, replicas: i32) -> Result<(), kube::Error> {
        let parameters = PatchParams::default();
        for ordinal in 0..replicas {
            let patch = Patch::Merge(json!({"metadata": {"ownerReferences": null}}));
            match self.pods().patch(&self.name(ordinal), &parameters, &patch).await {
                Err(kube::Error::Api(status)) if status.code == 404 => {}
                patched => drop(patched?),
            }
        }
        let patch = Patch::Merge(json!({"metadata": {"finalizers": null, "uid": self.set.uid()}}));
        self.sets().patch(&self.set.name_any(), &parameters, &patch).await.map(drop)
    }

    /// Allows the eviction of one pod if all pods are running, as the disruption controller of Kubernetes does. Without
    /// this status, the API server rejects evictions.
    async fn update_budget(&self, running: i32, pods: i32) -> Result<(), kube::Error> {
        let budgets: Api<PodDisruptionBudget> = Api::namespaced(self.context.client.clone(), &self.namespace);
        let Some(budget) = budgets.get_opt(&self.set.name_any()).await? else { return Ok(()) };
        let allows_one =
            budget.spec.as_ref().is_some_and(|it| it.max_unavailable == Some(IntOrString::Int(1)));
        let is_allowed = allows_one && running == pods && !self.context.members.are_evictions_blocked();
        let is_current = |status: &k8s_openapi::api::policy::v1::PodDisruptionBudgetStatus| {
            status.observed_generation == budget.metadata.generation
                && status.disruptions_allowed == Some(i32::from(is_allowed))
        };
        if budget.status.as_ref().is_some_and(is_current) {
            return Ok(());
        }
        let status = json!({
            "observedGeneration": budget.metadata.generation,
            "currentHealthy": running,
            "desiredHealthy": (pods - 1).max(0),
            "expectedPods": pods,
            "disruptionsAllowed": i32::from(is_allowed),
            "disruptedPods": null,
        });
        let patch = Patch::Merge(json!({"status": status}));
        budgets.patch_status(&self.set.name_any(), &PatchParams::default(), &patch).await.map(drop)
    }

    fn template(&self, ordinal: i32) -> Pod {
        let template = self.set.spec.template.clone();
        let mut labels = template.metadata.as_ref().and_then(|it| it.labels.clone()).unwrap_or_default();
        labels.insert(REVISION.to_owned(), self.revision());
        labels.insert("statefulset.kubernetes.io/pod-name".to_owned(), self.name(ordinal));
        let metadata = ObjectMeta {
            name: Some(self.name(ordinal)),
            labels: Some(labels),
            annotations: template.metadata.and_then(|metadata| metadata.annotations),
            owner_references: self.set.controller_owner_ref(&()).map(|owner| vec![owner]),
            ..ObjectMeta::default()
        };
        let mut spec = template.spec.unwrap_or_default();
        let selected =
            spec.node_selector.as_ref().and_then(|labels| labels.get("kubernetes.io/hostname")).cloned();
        spec.node_name = selected.or(Some(format!("worker-{ordinal}")));
        let claim = format!("data-{}", self.name(ordinal));
        let claim = json!({"name": "data", "persistentVolumeClaim": {"claimName": claim}});
        // Simulated replicas have no TLS: without its volume, the API server rejects their pod.
        let volumes = spec.volumes.get_or_insert_default();
        volumes.retain(|volume| volume.name.starts_with("backup-"));
        volumes.push(serde_json::from_value(claim).unwrap());
        Pod { metadata, spec: Some(spec), status: None }
    }

    /// Deletes a pod. Returns whether it existed.
    async fn delete_pod(&self, ordinal: i32) -> Result<bool, kube::Error> {
        let name = self.name(ordinal);
        let now = DeleteParams { grace_period_seconds: Some(0), ..DeleteParams::default() };
        match self.pods().delete(&name, &now).await {
            Ok(_) => {
                self.context.members.stop(&format!("{}/{name}", self.namespace));
                Ok(true)
            }
            Err(kube::Error::Api(status)) if status.code == 404 => Ok(false),
            Err(error) => Err(error),
        }
    }

    async fn update_status(&self) -> Result<(), kube::Error> {
        let revision = self.revision();
        let status = self.set.status.as_ref();
        let is_current = |status: &&k8s_openapi::api::apps::v1::StatefulSetStatus| {
            status.update_revision.as_ref() == Some(&revision)
                && status.observed_generation == self.set.metadata.generation
        };
        if status.filter(is_current).is_some() {
            return Ok(());
        }
        let status = json!({
            "observedGeneration": self.set.metadata.generation,
            "replicas": self.set.spec.replicas,
            "updateRevision": revision,
        });
        let patch = Patch::Merge(json!({"status": status}));
        match self.sets().patch_status(&self.set.name_any(), &PatchParams::default(), &patch).await {
            Err(kube::Error::Api(status)) if status.code == 404 => Ok(()),
            done => done.map(drop),
        }
    }
}
