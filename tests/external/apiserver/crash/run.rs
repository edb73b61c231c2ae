//! One run of a scenario, with at most one crash of the operator.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use k8s_openapi::api::coordination::v1::Lease;
use k8s_openapi::api::core::v1::{Namespace, Pod, Secret};
use kube::api::{
    ApiResource, DeleteParams, DynamicObject, ListParams, ObjectMeta, Patch, PatchParams, PostParams,
};
use kube::{Api, Client, Resource, ResourceExt as _};
use serde_json::{Value, json};
use synod_api::v1alpha1::{PartitionGroup, Primitive};
use tokio::time::sleep;

use super::snapshot::{self, Snapshot, TRIGGER};
use crate::control_plane::ControlPlane;
use crate::kill_switch::{KillSwitch, Moment};
use crate::proxy::{Decision, Proxy};
use crate::simulation::Simulation;

/// The scenario of a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Scenario {
    /// A group is bootstrapped, scaled, updated and deleted.
    Lifecycle,
    /// The operator creates the certificates of a group and the objects for its bootstrap.
    Certificates,
}

/// Result of a run without a crash.
pub(super) struct Baseline {
    pub(super) steps: Vec<String>,
    /// The state at the end of each stage.
    pub(super) stages: Vec<Snapshot>,
}

pub(super) struct Run<'a> {
    plane: &'a ControlPlane,
    simulation: &'a Simulation,
    scenario: Scenario,
    crash: Option<(usize, Moment)>,
    namespace: String,
    kill_switch: Arc<KillSwitch>,
}

impl<'a> Run<'a> {
    pub(super) fn new(
        plane: &'a ControlPlane,
        simulation: &'a Simulation,
        scenario: Scenario,
        crash: Option<(usize, Moment)>,
    ) -> Self {
        let namespace =
            crash.map_or("baseline".to_owned(), |(step, moment)| format!("{moment:?}-{step}").to_lowercase());
        Self { plane, simulation, scenario, crash, namespace, kill_switch: Arc::new(KillSwitch::new(crash)) }
    }

    /// Runs the scenario without a crash.
    pub(super) async fn baseline(self) -> Baseline {
        let stages = self.run(None).await;
        Baseline { steps: self.kill_switch.steps(), stages }
    }

    /// Runs the scenario with a crash. Each stage must end in the same state as in the baseline. Returns false if the
    /// run was complete before the step of the crash.
    pub(super) async fn with_crash(self, stages: &[Snapshot]) -> bool {
        self.run(Some(stages)).await;
        !self.kill_switch.is_armed()
    }

    fn client(&self) -> Client {
        self.simulation.client.clone()
    }

    fn groups(&self) -> Api<PartitionGroup> {
        Api::namespaced(self.client(), &self.namespace)
    }

    fn primitives(&self) -> Api<Primitive> {
        Api::namespaced(self.client(), &self.namespace)
    }

    fn context(&self) -> String {
        let steps = self.kill_switch.steps();
        let (step, moment) = self.crash.unwrap_or((0, Moment::After));
        let name = step.checked_sub(1).and_then(|index| steps.get(index));
        let last = &steps[steps.len().saturating_sub(20)..];
        format!("crash {moment:?} step {step} ({name:?}) of {}; last steps: {last:#?}", steps.len(),)
    }

    async fn eventually<T>(&self, what: &str, check: impl AsyncFn() -> Result<T, String>) -> T {
        let attempt = async || check().await.map_err(|problem| format!("{problem}\n{}", self.context()));
        synod_harness::eventually(what, attempt).await
    }

    async fn run(&self, expected: Option<&[Snapshot]>) -> Vec<Snapshot> {
        let meta = ObjectMeta { name: Some(self.namespace.clone()), ..ObjectMeta::default() };
        let namespace = Namespace { metadata: meta, ..Namespace::default() };
        Api::all(self.client()).create(&PostParams::default(), &namespace).await.unwrap();
        self.simulation.members.count_steps(&self.namespace, self.kill_switch.clone());
        let proxy = Proxy::start(self.plane, &self.namespace).await;
        let kill_switch = self.kill_switch.clone();
        proxy.decide(move |request| {
            // Lease renewals depend on timing, so they do not count as steps.
            if !request.writes() || request.is_about_lease() && request.method != "POST" {
                return Decision::Forward;
            }
            let Some(step) = kill_switch.begin(&request.summary()) else { return Decision::Hang };
            let kill_switch = kill_switch.clone();
            Decision::ForwardThen(Box::new(move || kill_switch.end(step)))
        });
        self.start_operator(&proxy, "first");
        let stages = async {
            match self.scenario {
                Scenario::Lifecycle => self.lifecycle(expected).await,
                Scenario::Certificates => self.certificates(expected).await,
            }
        };
        let stages = tokio::select! {
            stages = stages => stages,
            () = self.replace(&proxy) => unreachable!("this loop never ends"),
        };
        self.kill_switch.stop();
        stages
    }

    fn start_operator(&self, proxy: &Proxy, name: &str) {
        let lease = format!("--namespace={}", self.namespace);
        let watched = format!("--watched-namespace={}", self.namespace);
        let name = format!("{}-{name}", self.namespace);
        let arguments = [lease.as_str(), &watched, "--controller-tls=none"];
        self.kill_switch.start(|| self.plane.start_operator_at(&proxy.kubeconfig, &name, &arguments));
    }

    /// Starts another operator when the active one is dead, and deletes the lease so that it can take over at once.
    async fn replace(&self, proxy: &Proxy) {
        let leases: Api<Lease> = Api::namespaced(self.client(), &self.namespace);
        loop {
            tokio::select! {
                () = self.kill_switch.triggered() => {}
                code = self.exit() => panic!("the operator has exited with {code}: {}", self.context()),
            }
            match leases.delete("synod-operator", &DeleteParams::default()).await {
                Err(kube::Error::Api(status)) if status.code == 404 => {}
                deleted => drop(deleted.unwrap()),
            }
            self.start_operator(proxy, "second");
        }
    }

    /// Waits until the operator exits by itself, which it must never do.
    async fn exit(&self) -> i32 {
        loop {
            match self.kill_switch.exit_code() {
                Some(code) => break code,
                None => sleep(Duration::from_millis(200)).await,
            }
        }
    }

    /// Waits until the state matches that of the baseline at the end of this stage. In the baseline run, this waits until
    /// the operator has nothing left to write, and records the state.
    async fn stage(&self, expected: Option<&[Snapshot]>, stages: &mut Vec<Snapshot>) {
        if expected.is_none() && self.scenario == Scenario::Lifecycle {
            self.settle().await;
        }
        let expected = expected.map(|expected| &expected[stages.len()]);
        let snapshot = self
            .eventually("the stage ends in the expected state", async || {
                let snapshot = snapshot::take(&self.client(), &self.namespace).await;
                match expected {
                    Some(expected) if *expected != snapshot => Err(snapshot::difference(expected, &snapshot)),
                    _ => Ok(snapshot),
                }
            })
            .await;
        stages.push(snapshot);
    }

    async fn lifecycle(&self, expected: Option<&[Snapshot]>) -> Vec<Snapshot> {
        let mut stages = Vec::new();
        self.create::<PartitionGroup>(
            "sample",
            json!({"partitions": 1, "security": {"tls": {"type": "PlainText"}}}),
        )
        .await;
        self.create::<Primitive>(
            "users",
            json!({"group": "sample", "kind": "Map", "deletionPolicy": "Delete"}),
        )
        .await;
        self.is_group_ready_with(3).await;
        self.primitive_is_ready().await;
        self.stage(expected, &mut stages).await;

        self.change(json!({"replicas": 5})).await;
        self.is_group_ready_with(5).await;
        self.stage(expected, &mut stages).await;

        self.change(json!({"pod": {"image": "localhost/synod:next"}})).await;
        self.pods_run("localhost/synod:next").await;
        self.is_group_ready_with(5).await;
        self.stage(expected, &mut stages).await;
        self.assert_no_writes().await;

        let group = format!("{}/sample", self.namespace);
        assert_eq!(self.simulation.members.bootstrap_variants(&group, 0), 1, "{}", self.context());
        assert!(self.simulation.members.primitives_exist(&group, 0), "{}", self.context());
        self.primitives().delete("users", &DeleteParams::default()).await.unwrap();
        self.eventually("the primitive is deleted", async || {
            match self.primitives().get_opt("users").await.unwrap() {
                Some(primitive) => Err(format!("{primitive:?}")),
                None => Ok(()),
            }
        })
        .await;
        assert!(!self.simulation.members.primitives_exist(&group, 0), "{}", self.context());
        self.assert_no_writes().await;
        self.delete_group().await;
        stages
    }

    /// Simulated replicas do not support TLS, so the operator cannot connect to them.
    async fn certificates(&self, expected: Option<&[Snapshot]>) -> Vec<Snapshot> {
        let mut stages = Vec::new();
        self.create::<PartitionGroup>("sample", json!({"partitions": 2})).await;
        let sets = async || {
            let group = self.groups().get("sample").await.unwrap();
            let generation = group.status.and_then(|status| status.observed_generation);
            let sets = snapshot::take(&self.client(), &self.namespace).await;
            let count = sets.keys().filter(|name| name.starts_with("StatefulSet")).count();
            if count == 2 && generation == group.metadata.generation {
                Ok(())
            } else {
                Err(format!("{count} StatefulSets, {generation:?}"))
            }
        };
        self.eventually("the StatefulSets exist", sets).await;
        self.stage(expected, &mut stages).await;
        self.assert_single_ca().await;
        stages
    }

    async fn create<K: Resource<DynamicType = ()>>(&self, name: &str, spec: Value) {
        let kind = ApiResource::erase::<K>(&());
        let object = DynamicObject::new(name, &kind).data(json!({"spec": spec}));
        let api: Api<DynamicObject> = Api::namespaced_with(self.client(), &self.namespace, &kind);
        api.create(&PostParams::default(), &object).await.unwrap();
    }

    async fn change(&self, spec: Value) {
        let patch = Patch::Merge(json!({"spec": spec}));
        // Without strict validation, the API server would silently drop unknown fields.
        let strict = PatchParams::default().validation_strict();
        self.groups().patch("sample", &strict, &patch).await.unwrap();
    }

    async fn is_group_ready_with(&self, count: usize) {
        self.eventually("the group is ready", async || {
            let group = self.groups().get("sample").await.unwrap();
            let status = group.status.clone().unwrap_or_default();
            let is = |what: &str, value: &str| {
                status.conditions.iter().any(|it| it.type_ == what && it.status == value)
            };
            let members: Vec<_> = status.partitions.iter().flat_map(|partition| &partition.members).collect();
            let is_expected = status.observed_generation == group.metadata.generation
                && is("Ready", "True")
                && is("Progressing", "False")
                && members.len() == count
                && members.iter().all(|member| member.ready);
            if is_expected { Ok(()) } else { Err(format!("{status:?}")) }
        })
        .await;
    }

    async fn primitive_is_ready(&self) {
        self.eventually("the primitive is ready", async || {
            let status = self.primitives().get("users").await.unwrap().status.unwrap_or_default();
            let is_ready = status.conditions.iter().any(|it| it.type_ == "Ready" && it.status == "True");
            if is_ready { Ok(()) } else { Err(format!("{status:?}")) }
        })
        .await;
    }

    async fn pods_run(&self, image: &str) {
        let api: Api<Pod> = Api::namespaced(self.client(), &self.namespace);
        self.eventually("the pods are replaced", async || {
            let pods = api.list(&ListParams::default()).await.unwrap().items;
            let images: BTreeMap<_, _> = pods
                .iter()
                .map(|pod| {
                    (pod.name_any(), pod.spec.as_ref().and_then(|spec| spec.containers[0].image.clone()))
                })
                .collect();
            let is_expected = images.len() == 5 && images.values().all(|it| it.as_deref() == Some(image));
            if is_expected { Ok(()) } else { Err(format!("{images:?}")) }
        })
        .await;
    }

    /// Triggers a reconciliation of the group and waits until it has started.
    async fn trigger_reconciliation(&self) {
        let node = format!("{}/sample-p0-0", self.namespace);
        let before = self.simulation.members.status_requests(&node);
        let patch = Patch::Merge(json!({"metadata": {"annotations": {TRIGGER: before.to_string()}}}));
        let sets: Api<k8s_openapi::api::apps::v1::StatefulSet> =
            Api::namespaced(self.client(), &self.namespace);
        sets.patch("sample-p0", &PatchParams::default(), &patch).await.unwrap();
        self.eventually("the operator reconciles the group", async || {
            if self.simulation.members.status_requests(&node) > before { Ok(()) } else { Err(String::new()) }
        })
        .await;
    }

    /// Checks that the operator writes nothing during a reconciliation.
    async fn assert_no_writes(&self) {
        self.trigger_reconciliation().await;
        self.trigger_reconciliation().await;
        let written = self.writes_of_a_reconciliation().await;
        assert_eq!(written, Vec::<String>::new(), "{}", self.context());
    }

    /// Waits until the operator writes nothing during a reconciliation.
    async fn settle(&self) {
        self.eventually("the operator has nothing left to write", async || {
            let written = self.writes_of_a_reconciliation().await;
            if written.is_empty() { Ok(()) } else { Err(format!("{written:#?}")) }
        })
        .await;
    }

    /// Triggers a reconciliation and returns what the operator has written until its end. Reconciliations of a group do not
    /// overlap: when one starts, all earlier ones are complete.
    async fn writes_of_a_reconciliation(&self) -> Vec<String> {
        let before = self.kill_switch.steps().len();
        self.trigger_reconciliation().await;
        self.trigger_reconciliation().await;
        self.kill_switch.steps().split_off(before)
    }

    /// Deletes the group and its objects, and checks that the operator does not create them again.
    async fn delete_group(&self) {
        let uid = self.groups().get("sample").await.unwrap().metadata.uid;
        self.groups().delete("sample", &DeleteParams::default()).await.unwrap();
        self.eventually("no object is created again", async || {
            self.collect_garbage(uid.as_ref()).await;
            let before = self.kill_switch.steps().len();
            // Longer than the interval between reconciliations of a group that is not settled.
            sleep(Duration::from_secs(1)).await;
            let (after, left) =
                (self.kill_switch.steps(), snapshot::take(&self.client(), &self.namespace).await);
            let is_complete = before == after.len() && left.is_empty();
            if is_complete { Ok(()) } else { Err(format!("{:?} {left:?}", &after[before..])) }
        })
        .await;
    }

    /// Deletes all objects in the namespace, which must belong to the group. This replaces the garbage collector of
    /// Kubernetes.
    async fn collect_garbage(&self, uid: Option<&String>) {
        for kind in snapshot::kinds() {
            let api: Api<DynamicObject> = Api::namespaced_with(self.client(), &self.namespace, &kind);
            for object in snapshot::list(&self.client(), &self.namespace, &kind).await {
                let owner = object.owner_references().first().map(|owner| &owner.uid);
                assert_eq!(owner, uid, "{} {} does not belong to the group", kind.kind, object.name_any());
                api.delete(&object.name_any(), &DeleteParams::default()).await.unwrap();
            }
        }
    }

    /// Checks that one CA signed all certificates, and that each Secret was written once.
    async fn assert_single_ca(&self) {
        let api: Api<Secret> = Api::namespaced(self.client(), &self.namespace);
        let secrets = api.list(&ListParams::default()).await.unwrap().items;
        let of = |name: &str, entry: &str| {
            let secret = secrets.iter().find(|secret| secret.name_any() == name)?;
            secret.data.as_ref()?.get(entry).map(|data| data.0.clone())
        };
        let ca = of("sample-ca", "ca.crt").expect("the CA certificate");
        for name in ["sample-admin-tls", "sample-p0-tls", "sample-p1-tls"] {
            assert_eq!(of(name, "ca.crt").as_ref(), Some(&ca), "{name}: {}", self.context());
        }
        let written = self.kill_switch.steps().into_iter().filter(|step| step.contains("/secrets"));
        let replaced: Vec<_> = written.filter(|step| step.starts_with("PUT")).collect();
        assert_eq!(replaced, Vec::<String>::new(), "{}", self.context());
    }
}
