//! Checks the dependencies between crates against a table.
//!
//! The test fails if a crate is missing in the table or has a dependency that the table does not allow. If you change
//! the table, give the reason in the commit.

use std::collections::BTreeMap;
use std::process::Command;

use cargo_metadata::{DependencyKind, MetadataCommand, Package};

use super::root;

/// The allowed dependencies of each crate. `client` can use `node` only through an optional feature, to run a group
/// inside the caller's process.
const ALLOWED: [(&str, &[&str]); 30] = [
    ("types", &[]),
    ("effort", &[]),
    ("workspace-hack", &["client?"]),
    ("api", &["types"]),
    ("service-macro", &[]),
    ("proto", &["types", "service-macro"]),
    ("grants", &["types", "proto"]),
    ("transactions", &["types", "proto"]),
    ("etcd-file", &["proto"]),
    ("protocol", &["types"]),
    // Its tests depend on the crate itself, to enable a feature.
    ("paxos", &["types", "paxos"]),
    ("storage", &["types"]),
    ("primitives", &["types", "proto", "storage"]),
    ("replica", &["types", "proto", "transactions", "protocol", "storage", "primitives"]),
    ("backup", &["types", "proto", "protocol", "storage", "primitives", "replica"]),
    (
        "node",
        &[
            "backup",
            "types",
            "proto",
            "grants",
            "transactions",
            "protocol",
            "storage",
            "primitives",
            "replica",
        ],
    ),
    ("gateways", &["types", "proto", "etcd-file", "node", "client"]),
    ("client", &["types", "proto", "transactions", "node?"]),
    ("controller", &["api", "backup", "types", "proto", "grants"]),
    ("console", &["api", "types", "proto", "controller"]),
    ("operator", &["api", "types", "proto", "grants", "controller", "console"]),
    ("dev", &["api", "backup", "types", "proto", "storage", "node", "controller", "console", "cli"]),
    ("machines", &["api", "types", "proto", "grants", "controller"]),
    ("cli", &["api", "backup", "types", "proto", "grants", "etcd-file", "client", "machines"]),
    (
        "testkit",
        &[
            "types",
            "api",
            "proto",
            "protocol",
            "storage",
            "primitives",
            "replica",
            "node",
            "client",
            "controller",
            "transactions",
        ],
    ),
    (
        "synod",
        &[
            "api", "backup", "types", "protocol", "replica", "node", "gateways", "client", "operator", "dev",
            "cli", "machines", "proto",
        ],
    ),
    ("harness", &["types", "proto", "node"]),
    ("cost", &["types", "proto", "grants", "node", "gateways", "harness"]),
    ("xtask", &["types", "api", "proto", "node", "gateways", "operator"]),
    (
        "tests",
        &[
            "types",
            "api",
            "proto",
            "etcd-file",
            "grants",
            "protocol",
            "storage",
            "primitives",
            "replica",
            "node",
            "gateways",
            "client",
            "controller",
            "machines",
            "testkit",
            "harness",
            "effort",
        ],
    ),
];

/// Additional dependencies allowed for tests.
const ALLOWED_IN_TESTS: [&str; 6] = ["effort", "harness", "testkit", "node", "grants", "transactions"];

pub(super) fn packages() -> Vec<Package> {
    let metadata = MetadataCommand::new().manifest_path(root().join("Cargo.toml")).no_deps().exec().unwrap();
    metadata.packages
}

fn short(name: &str) -> Option<&str> {
    name.strip_prefix("synod-")
}

#[test]
fn crates_have_only_allowed_dependencies() {
    let table: BTreeMap<_, _> = ALLOWED.into_iter().collect();
    let mut problems = Vec::new();
    for package in packages() {
        let name = short(&package.name).unwrap_or(&package.name);
        let Some(allowed) = table.get(name) else {
            problems.push(format!("{name} is not in the table"));
            continue;
        };
        for dependency in &package.dependencies {
            let Some(used) = short(&dependency.name) else { continue };
            let optional = format!("{used}?");
            let fits = match dependency.kind {
                DependencyKind::Development => ALLOWED_IN_TESTS.contains(&used) || allowed.contains(&used),
                _ if dependency.optional => allowed.contains(&optional.as_str()) || allowed.contains(&used),
                _ => allowed.contains(&used),
            };
            if !fits {
                problems.push(format!("{name} must not depend on {used}"));
            }
        }
    }
    assert!(problems.is_empty(), "{problems:#?}");
}

#[test]
fn every_row_of_the_table_is_a_crate() {
    let packages = packages();
    let names: Vec<_> =
        packages.iter().map(|package| short(&package.name).unwrap_or(&package.name)).collect();
    for (name, _) in ALLOWED {
        assert!(names.contains(&name), "{name} is in the table, but the crate does not exist");
    }
}

/// The replicated core must run in the simulator, so it must not depend on an async runtime or a network stack.
#[test]
fn core_crates_have_no_runtime_dependencies() {
    for package in ["synod-protocol", "synod-primitives", "synod-replica", "synod-storage"] {
        let listed = Command::new(env!("CARGO"))
            .args(["tree", "--offline", "--edges", "normal", "--prefix", "none", "--package", package])
            .current_dir(root())
            .output()
            .unwrap();
        assert!(listed.status.success(), "{}", String::from_utf8_lossy(&listed.stderr));
        let tree = String::from_utf8(listed.stdout).unwrap();
        assert!(tree.contains("synod-types"), "{tree}");
        for banned in ["tokio v", "tonic v", "hyper v", "mio v"] {
            assert!(!tree.contains(banned), "{package} depends on {banned}:\n{tree}");
        }
    }
}

#[test]
fn every_crate_uses_the_workspace_lints() {
    for package in packages() {
        let manifest = std::fs::read_to_string(&package.manifest_path).unwrap();
        let own = short(&package.name) == Some("tests");
        assert!(own || manifest.contains("[lints]\nworkspace = true"), "{} has no [lints]", package.name);
    }
}

#[test]
fn every_crate_has_the_name_of_its_folder_and_a_row_in_the_map() {
    let map = std::fs::read_to_string(root().join("src/README.md")).unwrap();
    for package in packages() {
        let name = short(&package.name).unwrap_or(&package.name);
        let folder = package.manifest_path.parent().unwrap().strip_prefix(root()).unwrap();
        assert_eq!(folder.file_name(), Some(name));
        let link = format!(
            "[`{name}`]({})",
            folder.strip_prefix("src").map_or(format!("../{folder}"), |path| path.to_string())
        );
        assert!(map.contains(&link), "add {link} to src/README.md");
    }
}
