//! Who can create, change and delete a Primitive.

use serde_json::{Value, json};
use synod_harness::eventually_blocking;

use crate::control_plane::ControlPlane;
use crate::test_cluster::TestCluster;

const POLICY: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../crds/primitives-policy.yaml");

fn manifest(name: &str, application: &str, mut spec: Value) -> String {
    spec["group"] = json!("sample");
    spec["application"] = json!(application);
    json!({"apiVersion": synod_api::API_VERSION, "kind": "Primitive", "metadata": {"name": name}, "spec": spec}).to_string()
}

/// Lets alice manage Primitives, write to the application `writable`, and also delete in `own`.
fn allow_alice(plane: &ControlPlane) {
    let data = "--resource=partitiongroups.synod.dev/data --resource-name=sample";
    for (role, rule) in [
        ("read", format!("--verb=get {data}")),
        ("write", format!("--verb=update {data}/writable")),
        ("own", format!("--verb=delete {data}/own")),
        (
            "declare",
            "--verb=get,list,create,patch,delete,deletecollection --resource=primitives.synod.dev".to_owned(),
        ),
    ] {
        let binding = format!("kubectl create rolebinding {role} --role={role} --user=alice");
        plane.shell(&format!("kubectl create role {role} {rule} && {binding}")).unwrap();
    }
    eventually_blocking("the roles are in effect", || plane.shell("kubectl --as=alice get primitives"));
}

/// Runs kubectl as alice, and checks that it fails with this text, or succeeds without one.
#[track_caller]
fn assert_outcome(plane: &ControlPlane, arguments: &str, input: &str, denial: Option<&str>) {
    let output =
        plane.run(&Vec::from_iter(["--as=alice"].into_iter().chain(arguments.split(' '))), Some(input));
    let errors = String::from_utf8(output.stderr).unwrap();
    assert_eq!(output.status.success(), denial.is_none(), "{arguments} {input}: {errors}");
    assert!(errors.contains(denial.unwrap_or_default()), "{arguments} {input}: {errors}");
}

#[test]
fn bug_author_needs_the_permission_for_the_application_and_delete_to_remove_data() {
    let plane = ControlPlane::from_pool();
    allow_alice(&plane);
    let create = |application: &str, spec: &Value, denial: Option<&str>| {
        assert_outcome(
            &plane,
            "create --dry-run=server -f -",
            &manifest("orders", application, spec.clone()),
            denial,
        );
    };
    for spec in [
        json!({"kind": "Map", "map": {}}),
        json!({"kind": "Queue", "queue": {"maxLen": 5}}),
        json!({"kind": "Stream", "stream": {}}),
    ] {
        let denial = "verb update for partitiongroups.synod.dev/data with the name sample or sample/foreign";
        create("foreign", &spec, Some(denial));
        create("writable", &spec, None);
    }
    for (field, spec) in [
        ("map.eviction", json!({"kind": "Map", "map": {"eviction": {"maxEntries": 2}}})),
        ("deletionPolicy", json!({"kind": "Map", "deletionPolicy": "Delete"})),
        ("set.defaultTtlMs", json!({"kind": "Set", "set": {"defaultTtlMs": 1}})),
        ("stream.retention", json!({"kind": "Stream", "stream": {"retention": "Interest"}})),
    ] {
        let denial = format!("spec.{field} removes data: you need the verb delete");
        create("foreign", &spec, Some(&denial));
        create("writable", &spec, Some(&denial));
        create("own", &spec, None);
    }
}

#[test]
fn bug_object_of_another_team_cannot_be_made_to_remove_data() {
    let plane = ControlPlane::from_pool();
    allow_alice(&plane);
    let deleting = json!({"kind": "Map", "deletionPolicy": "Delete"});
    plane.apply(&manifest("kept", "foreign", json!({"kind": "Map"})));
    plane.apply(&manifest("orders", "foreign", deleting.clone()));
    plane.apply(&manifest("own", "own", deleting));
    let owner = json!({"apiVersion": "v1", "kind": "ConfigMap", "name": "gone", "uid": "1"});
    let patch = |name: &str, patch: Value| format!("patch primitive/{name} --type=merge --patch={patch}");
    let adopt = patch("orders", json!({"metadata": {"ownerReferences": [owner]}}));
    let denied = Some("you need the verb delete");
    for (arguments, denial) in [
        (patch("kept", json!({"spec": {"map": {"eviction": {"maxEntries": 2}}}})).as_str(), denied),
        (&patch("orders", json!({"spec": {"deletionPolicy": "Retain"}})), Some("you need the verb update")),
        (&adopt, denied),
        ("delete primitive/orders", denied),
        ("label primitive/orders team=shop", None),
        ("delete primitive/kept primitive/own --wait=false", None),
        ("delete --raw /apis/synod.dev/v1alpha1/namespaces/default/primitives", denied),
    ] {
        assert_outcome(&plane, arguments, "", denial);
    }
    for controller in ["generic-garbage-collector", "namespace-controller"] {
        let account = format!("--as=system:serviceaccount:kube-system:{controller}");
        plane.kubectl(&[&account, "delete", "primitive/orders", "--dry-run=server"]);
    }
}

#[test]
fn without_the_policy_existing_primitives_stay_ready_and_changes_wait() {
    let cluster = TestCluster::start();
    let plane = &cluster.plane;
    let wait_for = |name: &str, reason: &str| {
        plane.wait(&format!("primitive/{name}"), |primitive| {
            let mut conditions = primitive["status"]["conditions"].as_array().into_iter().flatten();
            conditions.any(|condition| condition["type"] == "Ready" && condition["reason"] == reason)
        });
    };
    cluster.create_group();
    for name in ["existing", "edited", "deleted"] {
        plane.apply(&manifest(name, "shop", json!({"kind": "Map", "deletionPolicy": "Delete"})));
        wait_for(name, "Reconciled");
    }

    plane.kubectl(&["delete", "-f", POLICY]);
    // An equal object makes the operator reconcile the existing one, too.
    plane.apply(&manifest(
        "twin",
        "shop",
        json!({"kind": "Map", "name": "existing", "deletionPolicy": "Delete"}),
    ));
    plane.apply(&manifest("new", "shop", json!({"kind": "Map"})));
    plane.apply(&manifest("edited", "shop", json!({"kind": "Map", "map": {"eviction": {"maxEntries": 2}}})));
    plane.kubectl(&["delete", "primitive/deleted", "--wait=false"]);
    for name in ["twin", "new", "edited", "deleted"] {
        wait_for(name, "PolicyMissing");
    }
    wait_for("existing", "Reconciled");
    assert_eq!(cluster.simulation.members.take_created().get("default/sample new"), None);

    plane.kubectl(&["apply", "-f", POLICY]);
    for name in ["twin", "new", "edited"] {
        wait_for(name, "Reconciled");
    }
    eventually_blocking("the deletion completes", || plane.find("primitive/deleted").is_none());
}
