//! An API server, an operator behind a proxy, and simulated replicas.

use std::time::{Duration, Instant};

use k8s_openapi::api::core::v1::ConfigMap;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;
use kube::api::{DeleteParams, Patch, PatchParams, PostParams};
use kube::{Api, ResourceExt as _};
use serde_json::{Value, json};
use synod_api::v1alpha1::{PartitionGroup, Primitive};
use synod_harness::eventually_blocking;

use crate::control_plane::{ControlPlane, Operator};
use crate::pool::Pooled;
use crate::proxy::{Proxy, RecordedRequest};
use crate::simulation::Simulation;

/// A replica that gets a status request in each reconciliation.
const NODE: &str = "default/sample-p0-0";

pub(crate) struct TestCluster {
    // Fields are dropped in this order, dependents first.
    pub(crate) operator: Operator,
    pub(crate) proxy: Proxy,
    pub(crate) simulation: Simulation,
    pub(crate) plane: Pooled,
}

impl TestCluster {
    /// Starts a cluster without groups.
    pub(crate) fn start() -> Self {
        let plane = ControlPlane::from_pool();
        let simulation = Simulation::start(&plane.kubeconfig("admin"));
        let proxy = simulation.runtime.block_on(Proxy::start(&plane, "first"));
        let arguments = ["--namespace=synod-system", "--controller-tls=none"];
        let operator = plane.start_operator_at(&proxy.kubeconfig, "first", &arguments);
        Self { operator, proxy, simulation, plane }
    }

    pub(crate) fn groups(&self) -> Api<PartitionGroup> {
        Api::default_namespaced(self.simulation.client.clone())
    }

    pub(crate) fn primitives(&self) -> Api<Primitive> {
        Api::default_namespaced(self.simulation.client.clone())
    }

    pub(crate) fn create_group(&self) {
        self.create_group_with(json!({}));
    }

    /// Creates the group with these further fields of the spec.
    pub(crate) fn create_group_with(&self, mut spec: Value) {
        spec["partitions"] = json!(spec["partitions"].as_u64().unwrap_or(1));
        spec["security"] = json!({"tls": {"type": "PlainText"}});
        let group = json!({
            "apiVersion": synod_api::API_VERSION,
            "kind": "PartitionGroup",
            "metadata": {"name": "sample"},
            "spec": spec,
        });
        let group = serde_json::from_value(group).unwrap();
        self.simulation.runtime.block_on(self.groups().create(&PostParams::default(), &group)).unwrap();
    }

    /// Creates the group with certificates. It never gets pods, because simulated replicas have no TLS.
    pub(crate) fn create_group_with_tls(&self) {
        self.plane.apply("apiVersion: synod.dev/v1alpha1\nkind: PartitionGroup\nmetadata: {name: sample}\nspec: {partitions: 1}");
    }

    pub(crate) fn create_primitive(&self, name: &str) {
        let primitive = json!({
            "apiVersion": synod_api::API_VERSION,
            "kind": "Primitive",
            "metadata": {"name": name},
            "spec": {"group": "sample", "kind": "Map"},
        });
        let primitive = serde_json::from_value(primitive).unwrap();
        self.simulation
            .runtime
            .block_on(self.primitives().create(&PostParams::default(), &primitive))
            .unwrap();
    }

    pub(crate) fn patch_group(&self, patch: Value) {
        let (api, patch, parameters) = (self.groups(), Patch::Merge(patch), PatchParams::default());
        self.simulation.runtime.block_on(api.patch("sample", &parameters, &patch)).unwrap();
    }

    /// Whether the group is ready with its current spec and this number of members.
    pub(crate) fn is_group_ready_with(&self, count: usize) -> bool {
        let group = self.simulation.runtime.block_on(self.groups().get("sample")).unwrap();
        let status = group.status.unwrap_or_default();
        let is = |what: &str, value: &str| {
            status.conditions.iter().any(|it| it.type_ == what && it.status == value)
        };
        let mut members = status.partitions.iter().flat_map(|partition| &partition.members);
        status.observed_generation == group.metadata.generation
            && is("Ready", "True")
            && is("Progressing", "False")
            && members.clone().count() == count
            && members.all(|member| member.ready)
    }

    pub(crate) fn group(&self) -> PartitionGroup {
        self.simulation.runtime.block_on(self.groups().get("sample")).unwrap()
    }

    /// Waits until a condition of the current generation has this reason and a message that contains a text.
    pub(crate) fn wait_for(&self, type_: &str, reason: &str, text: &str) -> Condition {
        eventually_blocking(&format!("{type_} is {reason} with {text:?}"), || {
            let group = self.group();
            let conditions = group.status.unwrap_or_default().conditions;
            let is_expected = |it: &&Condition| {
                (it.type_.as_str(), it.reason.as_str()) == (type_, reason)
                    && it.message.contains(text)
                    && it.observed_generation == group.metadata.generation
            };
            conditions.iter().find(is_expected).cloned().ok_or(conditions)
        })
    }

    /// Waits until the message of a condition of the current generation contains a text. Skips the delays of the operator.
    pub(crate) fn wait_for_text(&self, type_: &str, text: &str) -> Condition {
        self.wait_with_retries(type_, text, || {})
    }

    fn wait_with_retries(&self, type_: &str, text: &str, before_retry: impl Fn()) -> Condition {
        let mut next_retry = Instant::now();
        eventually_blocking(&format!("{type_} has {text:?}"), || {
            if Instant::now() >= next_retry {
                before_retry();
                self.enqueue_group();
                next_retry = Instant::now() + Duration::from_secs(1);
            }
            let group = self.group();
            let conditions = group.status.unwrap_or_default().conditions;
            let is_expected = |it: &&Condition| {
                it.type_ == type_
                    && it.message.contains(text)
                    && it.observed_generation == group.metadata.generation
            };
            conditions.iter().find(is_expected).cloned().ok_or(conditions)
        })
    }

    /// Moves a time in `status.progress` into the past, and waits until the group is stalled with a text. Returns the reason.
    pub(crate) fn stall(&self, time: &str, text: &str) -> String {
        let age = || {
            let group = self.group();
            let mut patch = json!({
                "apiVersion": synod_api::API_VERSION, "kind": "PartitionGroup",
                "metadata": {"resourceVersion": group.resource_version()}, "status": group.status,
            });
            patch["status"]["progress"][time] = json!("2020-01-01T00:00:00Z");
            // The operator could not remove the field of another manager.
            let parameters = PatchParams::apply(synod_api::names::PARTITION_GROUP_FIELD_MANAGER).force();
            let (api, patch) = (self.groups(), Patch::Apply(patch));
            match self.simulation.runtime.block_on(api.patch_status("sample", &parameters, &patch)) {
                Err(kube::Error::Api(status)) if status.code == 409 => {}
                patched => drop(patched.unwrap()),
            }
        };
        let stalled = self.wait_with_retries("Stalled", text, age);
        assert_eq!(stalled.status, "True");
        stalled.reason
    }

    /// Runs the first command in the message of a condition, as soon as that contains a text. Returns the reason.
    pub(crate) fn follow(&self, type_: &str, text: &str) -> String {
        let Condition { reason, message, .. } = self.wait_for_text(type_, text);
        self.plane.shell(message.split('`').nth(1).expect(&message)).unwrap();
        reason
    }

    /// Waits until the group is ready with this number of members, and is not degraded.
    pub(crate) fn wait_until_healthy(&self, members: usize) {
        self.enqueue_group();
        eventually_blocking("the group is ready and not degraded", || {
            let conditions = self.group().status.unwrap_or_default().conditions;
            let is_sound = conditions.iter().any(|it| it.type_ == "Degraded" && it.status == "False");
            (is_sound && self.is_group_ready_with(members)).then_some(()).ok_or(conditions)
        });
    }

    /// Changes the status of an object, as its controller would.
    pub(crate) fn patch_status(&self, object: &str, status: Value) {
        let patch = json!({"status": status}).to_string();
        self.plane.kubectl(&["patch", object, "--subresource=status", "--type=merge", "--patch", &patch]);
    }

    /// Creates the Kubernetes node of the pods with this ordinal.
    pub(crate) fn create_node(&self, ordinal: u32) {
        let name = format!("worker-{ordinal}");
        self.plane
            .apply(&json!({"apiVersion": "v1", "kind": "Node", "metadata": {"name": name}}).to_string());
    }

    /// A field of each object of a kind, in the order of their names.
    pub(crate) fn each(&self, kind: &str, pointer: &str) -> Vec<Value> {
        let list = self.plane.find(kind).unwrap();
        list["items"]
            .as_array()
            .unwrap()
            .iter()
            .map(|it| it.pointer(pointer).cloned().unwrap_or_default())
            .collect()
    }

    /// Whether the `Ready` condition of each primitive has this reason for its current generation.
    pub(crate) fn primitives_have_reason(&self, reason: &str) -> bool {
        let list = self.primitives();
        let list = self.simulation.runtime.block_on(list.list(&kube::api::ListParams::default())).unwrap();
        list.items.iter().all(|primitive| {
            let conditions = primitive.status.iter().flat_map(|status| &status.conditions);
            let mut current = conditions.filter(|it| it.observed_generation == primitive.metadata.generation);
            current.any(|it| it.type_ == "Ready" && it.reason == reason)
        })
    }

    /// Makes a reconciliation due without a change to the objects of the group.
    fn enqueue_group(&self) {
        let object = json!({"metadata": {"name": "trigger", "labels": {"synod.dev/group": "sample", "team": "tests"}}});
        let object: ConfigMap = serde_json::from_value(object).unwrap();
        let api: Api<ConfigMap> = Api::default_namespaced(self.simulation.client.clone());
        self.simulation.runtime.block_on(async {
            api.create(&PostParams::default(), &object).await.unwrap();
            api.delete("trigger", &DeleteParams::default()).await.unwrap();
        });
    }

    /// Triggers a reconciliation of the group and waits until it has started.
    pub(crate) fn trigger_reconciliation(&self) {
        let before = self.simulation.members.status_requests(NODE);
        self.enqueue_group();
        eventually_blocking("the operator reconciles the group", || {
            self.simulation.members.status_requests(NODE) > before
        });
    }

    /// Checks that the operator writes nothing during a reconciliation. Reconciliations of a group do not overlap: when
    /// one starts, all earlier ones are complete. Primitives are reconciled separately, so first wait for their status.
    pub(crate) fn assert_no_writes(&self) {
        self.trigger_reconciliation();
        self.trigger_reconciliation();
        let since = tokio::time::Instant::now();
        self.trigger_reconciliation();
        self.trigger_reconciliation();
        let written =
            self.proxy.requests_since(since, |request| request.writes() && !request.is_about_lease());
        assert!(
            written.is_empty(),
            "{:#?}",
            written.iter().map(RecordedRequest::summary).collect::<Vec<_>>()
        );
    }
}
