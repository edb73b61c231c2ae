//! Runs the commands of `docs/security.md`.

use crate::control_plane::ControlPlane;

const PAGE: &str = include_str!("../../../docs/security.md");

/// The code blocks in this language.
fn blocks(language: &str) -> Vec<&'static str> {
    let fence = format!("{language}\n");
    PAGE.split("```").skip(1).step_by(2).filter_map(|block| block.strip_prefix(&fence)).collect()
}

/// Whether a ServiceAccount has a permission for data.
fn can(plane: &ControlPlane, account: &str, verb: &str, object: &str) -> bool {
    let account = format!("--as=system:serviceaccount:default:{account}");
    let object = format!("partitiongroups.synod.dev/{object}");
    plane.shell(&format!("kubectl auth can-i {verb} {object} --subresource=data {account}")).is_ok()
}

#[test]
fn commands_of_the_page_grant_exactly_the_permissions_that_it_describes() {
    let plane = ControlPlane::from_pool();
    plane.apply(include_str!("../../../config/rbac/user-roles.yaml"));
    // The page declares a client of this group.
    let _operator = plane.start_operator("only");
    plane.apply(include_str!("../../../config/samples/partitiongroup.yaml"));
    plane.wait("secret/sample-ca", |secret| secret["data"]["ca.key"].is_string());
    let dir = tempfile::tempdir().unwrap();
    for command in blocks("sh").concat().replace("\\\n", "").lines() {
        let in_dir = format!("cd '{}' || exit; {command}", dir.path().display());
        plane.shell(&in_dir).unwrap_or_else(|error| panic!("{command}: {error}"));
    }
    for block in blocks("console") {
        let (command, expected) = block.strip_prefix("$ ").unwrap().split_once('\n').unwrap();
        assert_eq!(plane.shell(command).as_deref(), Ok(expected), "{command}");
    }
    // This cluster has no controller that creates it.
    plane.kubectl(&["create", "serviceaccount", "default"]);
    // The tests of the manual validate the blocks that have only a part of a group.
    for manifest in blocks("yaml").into_iter().filter(|block| !block.starts_with("spec:")) {
        plane.apply(manifest);
    }
    plane.wait("secret/shipping", |secret| secret["data"]["addresses"].is_string());
    let expected = [
        ("checkout", "get", "sample", true),
        ("checkout", "update", "sample", true),
        ("checkout", "delete", "sample", false),
        ("cart", "get", "sample", false),
        ("cart", "update", "sample/orders", true),
        ("cart", "get", "sample/prices", true),
        ("cart", "update", "sample/prices", false),
        ("stranger", "get", "sample/orders", false),
    ];
    for (account, verb, object, is_allowed) in expected {
        assert_eq!(can(&plane, account, verb, object), is_allowed, "{account} {verb} {object}");
    }
}
