//! The README's two commands share one unoptimized build.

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

#[test]
fn no_crate_of_the_workspace_is_optimized_for_the_short_tests() {
    let own = libraries(&["test"]).into_iter().filter(|[package, ..]| package.contains("path+file:"));
    assert_eq!(BTreeSet::from_iter(own.map(|[.., level]| level)), BTreeSet::from([r#""0""#.to_owned()]));
}
