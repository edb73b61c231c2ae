//! Validation rules of the CRDs. The API server must accept and reject the same cases as the offline check.

use serde::Deserialize;
use serde_json::{Value, json};

use crate::control_plane::ControlPlane;

#[derive(Deserialize)]
struct Rule {
    accepts: Vec<Case>,
    rejects: Vec<Case>,
}

#[derive(Deserialize)]
struct Case {
    name: Option<String>,
    spec: Value,
    old: Option<Value>,
    message: Option<String>,
    /// Why the API server cannot check this case.
    offline: Option<String>,
}

fn manifest(kind: &str, case: &Case, spec: &Value) -> Value {
    let name = case.name.as_deref().unwrap_or("sample");
    json!({"apiVersion": "synod.dev/v1alpha1", "kind": kind, "metadata": {"name": name}, "spec": spec})
}

/// Creates objects in a dry run. Returns the names of the accepted objects and the error messages for the others.
fn create(plane: &ControlPlane, kind: &str, cases: &[&Case]) -> (String, String) {
    let manifests: Vec<_> = cases.iter().map(|case| manifest(kind, case, &case.spec)).collect();
    let list = json!({"apiVersion": "v1", "kind": "List", "items": manifests}).to_string();
    let output = plane
        .run(&["create", "--dry-run=server", "--validate=false", "--output=name", "-f", "-"], Some(&list));
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    (text(&output.stdout), text(&output.stderr))
}

/// Updates an object in a dry run. Returns the error message, which is empty if the API server accepts the update.
fn update(plane: &ControlPlane, kind: &str, case: &Case, old: &Value) -> String {
    plane.apply(&manifest(kind, case, old).to_string());
    let new = manifest(kind, case, &case.spec).to_string();
    let output = plane.run(&["replace", "--dry-run=server", "-f", "-"], Some(&new));
    plane.kubectl(&["delete", kind, "--all"]);
    if output.status.success() { String::new() } else { String::from_utf8_lossy(&output.stderr).into_owned() }
}

fn creations<'a>(cases: &[&'a Case]) -> Vec<&'a Case> {
    cases.iter().copied().filter(|case| case.old.is_none()).collect()
}

fn check(plane: &ControlPlane, kind: &str, table: &str) {
    let rules: Vec<Rule> = serde_yaml::from_str(table).unwrap();
    let online = |case: &&Case| case.offline.is_none();
    let accepts: Vec<_> = rules.iter().flat_map(|rule| &rule.accepts).filter(online).collect();
    let rejects: Vec<_> = rules.iter().flat_map(|rule| &rule.rejects).filter(online).collect();
    let (accepted, rejected) = (creations(&accepts), creations(&rejects));
    assert!(!accepted.is_empty() && !rejected.is_empty());

    let (created, errors) = create(plane, kind, &accepted);
    assert_eq!(
        (created.lines().count(), errors.as_str()),
        (accepted.len(), ""),
        "{kind}: all cases must be accepted"
    );
    let (created, errors) = create(plane, kind, &rejected);
    assert_eq!(created, "", "{kind}: all cases must be rejected");
    for case in rejected {
        let message = case.message.as_deref().unwrap();
        assert!(errors.contains(message), "{kind}: {}: no error contains: {message}\n{errors}", case.spec);
    }
    for case in accepts {
        let Some(old) = &case.old else { continue };
        assert_eq!(update(plane, kind, case, old), "", "{kind}: {old} to {}", case.spec);
    }
    for case in rejects {
        let (Some(old), Some(message)) = (&case.old, &case.message) else { continue };
        let error = update(plane, kind, case, old);
        assert!(
            error.contains(message),
            "{kind}: {old} to {}: {error:?} does not contain: {message}",
            case.spec
        );
    }
}

#[test]
fn api_server_enforces_every_rule() {
    let plane = ControlPlane::from_pool();
    check(&plane, "PartitionGroup", include_str!("../../../src/api/testdata/partition_group_rules.yaml"));
    check(&plane, "Primitive", include_str!("../../../src/api/testdata/primitive_rules.yaml"));
    check(&plane, "GroupClient", include_str!("../../../src/api/testdata/group_client_rules.yaml"));
}
