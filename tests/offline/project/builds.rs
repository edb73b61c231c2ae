//! The README's two commands share one build, which optimizes few crates.

use std::collections::BTreeSet;
use std::process::Command;

use serde_json::Value;

use super::root;

/// The libraries that a command of Cargo compiles, each with its features and its level of optimization.
fn libraries(command: &[&str]) -> BTreeSet<[String; 3]> {
    let mut cargo = Command::new(env!("CARGO"));
    // Only this unstable option tells the libraries of build scripts from those of the program. It compiles nothing.
    cargo.args(command).args(["--offline", "-Zunstable-options", "--unit-graph"]).env("RUSTC_BOOTSTRAP", "1");
    let output = cargo.current_dir(root()).output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    let graph: Value = serde_json::from_slice(&output.stdout).unwrap();
    let units = graph["units"].as_array().unwrap().iter().filter(|unit| unit["mode"] == "build");
    units
        .map(|unit| [&unit["pkg_id"], &unit["features"], &unit["profile"]["opt_level"]].map(Value::to_string))
        .collect()
}

#[test]
fn tests_reuse_all_that_the_program_has_compiled() {
    let (program, tests) = (libraries(&["build", "--bin", "synod"]), libraries(&["test"]));
    let changed: BTreeSet<_> = program.difference(&tests).map(|[package, ..]| package).collect();
    let again: Vec<_> = tests.difference(&program).filter(|[name, ..]| changed.contains(name)).collect();
    assert!(changed.is_empty(), "enable these features in src/workspace-hack: {again:#?}");
}

/// Each further crate would delay the first start by minutes.
#[test]
fn of_the_workspace_only_the_replica_and_its_parts_are_optimized() {
    let is_optimized =
        |[package, _, level]: &[String; 3]| package.contains("path+file:") && level != r#""0""#;
    // The ID of a package ends with `FOLDER#NAME@VERSION`.
    let name = |[package, ..]: [String; 3]| package.rsplit(['#', '@']).nth(1).unwrap().to_owned();
    let optimized = BTreeSet::from_iter(libraries(&["test"]).into_iter().filter(is_optimized).map(name));
    assert_eq!(
        Vec::from_iter(optimized),
        ["synod-protocol", "synod-replica", "synod-storage", "synod-types"]
    );
}
