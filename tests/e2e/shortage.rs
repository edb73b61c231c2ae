//! Missing quota, storage classes and permissions. The status names the cause, and the group recovers when it is fixed.

use serde_json::{Value, json};

use crate::SMALL;
use crate::kubectl::{Namespace, condition, kubectl};
use crate::workload::under_load;

/// Cluster-scoped objects that are deleted on drop.
pub(crate) struct ClusterObjects(Vec<String>);

impl ClusterObjects {
    pub(crate) fn apply(namespace: &Namespace, objects: &[Value]) -> Self {
        let name = |object: &Value| {
            let of = |value: &Value| value.as_str().unwrap().to_lowercase();
            format!("{}/{}", of(&object["kind"]), of(&object["metadata"]["name"]))
        };
        let applied = Self(objects.iter().map(name).collect());
        for object in objects {
            namespace.apply(&object.to_string());
        }
        applied
    }
}

impl Drop for ClusterObjects {
    fn drop(&mut self) {
        for object in &self.0 {
            kubectl(&["delete", object, "--ignore-not-found", "--wait=false"]);
        }
    }
}

pub(crate) fn storage_class(name: &str, provisioner: &str) -> Value {
    json!({
        "apiVersion": "storage.k8s.io/v1", "kind": "StorageClass", "metadata": {"name": name},
        "provisioner": provisioner, "volumeBindingMode": "WaitForFirstConsumer",
    })
}

fn of_class(class: &str) -> String {
    SMALL.replace("{whenDeleted: Retain}", &format!("{{storageClassName: {class}}}"))
}

/// Applies the group `small` under the quota `few`. Returns `None` if Kubernetes admits more than the quota: its
/// controller can overwrite the usage with a count from an outdated cache.
fn group_above_quota(name: &str, limit: &str) -> Option<Namespace> {
    let namespace = Namespace::new(name);
    namespace.kubectl(&["create", "quota", "few", &format!("--hard={limit}")]);
    namespace.wait("resourcequota/few", |quota| !quota["status"]["used"].is_null());
    namespace.apply(SMALL);
    let (resource, hard) = limit.split_once('=').unwrap();
    let is_overrun = || {
        let kind = resource.trim_start_matches("count/");
        namespace.kubectl(&["get", kind, "--output=name"]).lines().count() > hard.parse().unwrap()
    };
    namespace.wait("partitiongroup/small", |group| {
        group["status"].to_string().contains("exceeded quota") || is_overrun()
    });
    (!is_overrun()).then_some(namespace)
}

#[test]
fn exceeded_quota_is_reported_and_the_group_recovers_without_it() {
    for (name, limit, type_, status, text) in [
        ("pods", "pods=2", "Ready", "False", "exceeded quota: few, requested: pods=1"),
        (
            "claims",
            "persistentvolumeclaims=2",
            "Ready",
            "False",
            "exceeded quota: few, requested: persistentvolumeclaims=1",
        ),
        (
            "services",
            "count/services=1",
            "Degraded",
            "True",
            "exceeded quota: few, requested: count/services=1",
        ),
    ] {
        let namespace = (1..=3)
            .find_map(|attempt| group_above_quota(&format!("quota-{name}-{attempt}"), limit))
            .expect("Kubernetes enforces the quota");
        namespace.wait_for_message("small", type_, status, text);
        namespace.kubectl(&["delete", "quota", "few"]);
        let recovered = namespace.wait_ready("small");
        println!("{name}: recovered after {:.1} s", recovered.as_secs_f64());
        assert_eq!(condition(&namespace.get("partitiongroup/small"), "Degraded").0, "False");
    }
}

#[test]
fn bug_effects_of_a_quota_end_with_it() {
    let (namespace, group) = (Namespace::new("quota-effects"), "partitiongroup/small");
    namespace.apply(SMALL);
    namespace.wait_ready("small");
    namespace.kubectl(&["create", "quota", "few", "--hard=pods=3"]);
    namespace.wait("resourcequota/few", |quota| quota["status"]["used"]["pods"] == "3");
    let scale_up = || {
        namespace.kubectl(&["scale", group, "--replicas=5"]);
        namespace.wait(group, |group| condition(group, "Ready").2.contains("exceeded quota"));
    };
    scale_up();
    // Kubernetes computes the status of a budget when a pod changes.
    namespace.kubectl(&["annotate", "pod/small-p0-0", "changed=yes"]);
    namespace.wait("poddisruptionbudget/small-p0", |budget| budget["status"]["disruptionsAllowed"] == 0);
    namespace.kubectl(&["scale", group, "--replicas=3"]);
    namespace.wait_ready("small");
    namespace.wait("poddisruptionbudget/small-p0", |budget| budget["status"]["disruptionsAllowed"] == 1);

    scale_up();
    // By then, Kubernetes waits for more than a minute between its attempts.
    let retried =
        || namespace.get("statefulset/small-p0")["metadata"]["annotations"]["synod.dev/retried-at"].clone();
    for _ in 0..3 {
        let before = retried();
        namespace.wait("statefulset/small-p0", |_| retried() != before);
    }
    namespace.kubectl(&["delete", "quota", "few"]);
    let created = namespace.wait("pod/small-p0-4", Value::is_object);
    println!("figure: the denied pods existed {created:.1?} after the end of the quota");
    namespace.wait_ready("small");
}

#[test]
fn bug_volumes_stay_for_a_misspelled_class() {
    let (namespace, group) = (Namespace::new("misspelled-class"), "partitiongroup/small");
    namespace.apply(&SMALL.replace("whenDeleted: Retain", "whenScaled: Delete"));
    namespace.wait_ready("small");
    let volumes = || namespace.kubectl(&["get", "pvc", "--output=jsonpath={.items[*].spec.volumeName}"]);
    let before = volumes();
    namespace.kubectl(&["create", "quota", "few", "--hard=persistentvolumeclaims=3"]);
    namespace.wait("resourcequota/few", |quota| quota["status"]["used"]["persistentvolumeclaims"] == "3");
    namespace.patch(group, &json!({"spec": {"storage": {"storageClassName": "locall"}}}));
    namespace.wait(group, |group| condition(group, "Ready").1 == "UnknownStorageClass");
    namespace.patch(group, &json!({"spec": {"storage": {"storageClassName": "local"}}}));
    namespace.wait_ready("small");
    assert_eq!(volumes(), before);
}

#[test]
fn bug_correction_of_a_misspelled_class_restarts_no_member() {
    let (namespace, group) = (Namespace::new("corrected-class"), "partitiongroup/small");
    namespace.apply(&SMALL.replace("whenDeleted: Retain", "whenScaled: Delete"));
    namespace.wait_ready("small");
    let pods = || namespace.kubectl(&["get", "pods", "--output=jsonpath={.items[*].metadata.uid}"]);
    let before = pods();
    for _ in 0..3 {
        namespace.patch(group, &json!({"spec": {"storage": {"storageClassName": "locall"}}}));
        namespace.wait("pod/small-p0-5", Value::is_object);
        namespace.patch(group, &json!({"spec": {"storage": {"storageClassName": "local"}}}));
        namespace.wait_ready("small");
        namespace.wait("pods", |pods| pods["items"].as_array().is_some_and(|pods| pods.len() == 3));
        assert_eq!(pods(), before);
        namespace.wait("persistentvolumeclaims", |claims| {
            claims["items"].as_array().is_some_and(|claims| claims.len() == 3)
        });
    }
}

#[test]
fn bug_volumes_move_after_the_correction_of_a_misspelled_class() {
    let (namespace, group) = (Namespace::new("new-class"), "partitiongroup/small");
    let _class = ClusterObjects::apply(&namespace, &[storage_class("e2e-fast", "cluster/local-storage")]);
    namespace.apply(&SMALL.replace("whenDeleted: Retain", "whenScaled: Delete"));
    namespace.wait_ready("small");
    namespace.patch(group, &json!({"spec": {"storage": {"storageClassName": "e2e-fsat"}}}));
    namespace.wait("pod/small-p0-5", Value::is_object);
    namespace.patch(group, &json!({"spec": {"storage": {"storageClassName": "e2e-fast"}}}));
    namespace.wait_ready("small");
    namespace.wait("persistentvolumeclaims", |claims| {
        let classes = claims["items"].as_array().into_iter().flatten();
        Vec::from_iter(classes.map(|claim| &claim["spec"]["storageClassName"])) == ["e2e-fast"; 3]
    });
}

#[test]
fn missing_storage_class_is_reported_and_used_once_it_exists() {
    let namespace = Namespace::new("class");
    namespace.apply(&of_class("e2e-later"));
    namespace.wait_for_message(
        "small",
        "Ready",
        "False",
        "storageclass.storage.k8s.io \"e2e-later\" not found",
    );
    let _class = ClusterObjects::apply(&namespace, &[storage_class("e2e-later", "cluster/local-storage")]);
    let recovered = namespace.wait_ready("small");
    println!("recovered after {:.1} s", recovered.as_secs_f64());
}

/// Removes a permission from the operator until it is dropped.
struct ReducedPermissions(Value);

impl ReducedPermissions {
    const ROLE: &str = "clusterrole/synod-operator-groups";

    fn without(namespace: &Namespace, resource: &str) -> Self {
        let role: Value = serde_json::from_str(&kubectl(&["get", Self::ROLE, "--output=json"])).unwrap();
        let of_others = |rule: &&Value| !rule["resources"].as_array().unwrap().contains(&json!(resource));
        let rules: Vec<_> = role["rules"].as_array().unwrap().iter().filter(of_others).cloned().collect();
        let read = json!({"apiGroups": [""], "resources": [resource], "verbs": ["get", "list", "watch"]});
        let rules = [rules, vec![read]].concat();
        namespace.patch(Self::ROLE, &json!({"rules": rules}));
        Self(role["rules"].clone())
    }
}

impl Drop for ReducedPermissions {
    fn drop(&mut self) {
        kubectl(&["patch", Self::ROLE, "--type=merge", "--patch", &json!({"rules": self.0}).to_string()]);
    }
}

#[test]
fn missing_permission_is_reported_and_the_group_stays_available() {
    let namespace = Namespace::exclusive("permissions");
    namespace.apply(SMALL);
    namespace.wait_ready("small");
    under_load(&namespace, "removing a permission from the operator", || {
        let permissions = ReducedPermissions::without(&namespace, "services");
        namespace.kubectl(&["delete", "service", "small"]);
        let text = "cannot patch resource \"services\"";
        namespace.wait_for_message("small", "Degraded", "True", text);
        assert_eq!(condition(&namespace.get("partitiongroup/small"), "Ready").0, "True");
        drop(permissions);
    });
    namespace.wait("service/small", |service| service["spec"]["ports"][0]["port"] == 5678);
    namespace.wait("partitiongroup/small", |group| condition(group, "Degraded").0 == "False");
}

#[test]
fn volume_expansion_is_reported_if_forbidden_and_done_once_allowed() {
    let namespace = Namespace::new("grow");
    let class = |can_grow: bool| {
        let mut class = storage_class("e2e-growing", "cluster/local-storage");
        class["allowVolumeExpansion"] = json!(can_grow);
        class
    };
    let _class = ClusterObjects::apply(&namespace, &[class(false)]);
    namespace.apply(&of_class("e2e-growing"));
    namespace.wait_ready("small");
    namespace.patch("partitiongroup/small", &json!({"spec": {"storage": {"size": "20Gi"}}}));
    namespace.wait_for_message("small", "Degraded", "True", "must support resize");
    let group = namespace.get("partitiongroup/small");
    assert_eq!(condition(&group, "Ready").1, "NotApplied");
    assert_eq!(group["status"]["readyMembers"], 3, "the group stays available");
    namespace.apply(&class(true).to_string());
    namespace.wait("persistentvolumeclaims", |claims| {
        claims["items"]
            .as_array()
            .unwrap()
            .iter()
            .all(|claim| claim["spec"]["resources"]["requests"]["storage"] == "20Gi")
    });
    namespace.wait("partitiongroup/small", |group| condition(group, "Degraded").0 == "False");
}
