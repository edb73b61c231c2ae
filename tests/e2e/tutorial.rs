//! Runs the commands of `docs/tutorial.md` as they are written there, and compares their output.
//!
//! The README's commands have installed the chart, so the first command changes nothing.

use std::path::Path;
use std::process::{Command, Stdio};

use synod_tests::manual::output;
use synod_tests::running::binary;

use crate::kubectl::{kubectl, wait_until};
use crate::turn::Turn;

const PAGE: &str = include_str!("../../docs/tutorial.md");

/// These commands only read, so a reader repeats them until the output is as shown. All others run once.
const REPEATABLE: [&str; 3] = ["kubectl get ", "kubectl synod election leader ", "kubectl synod set len "];

/// The commands of the page, each with the output that it shows.
fn commands() -> Vec<(&'static str, &'static str)> {
    let blocks = PAGE.split("```console\n$ ").skip(1).map(|rest| rest.split_once("\n```").unwrap().0);
    let steps = blocks.flat_map(|block| block.split("\n$ "));
    steps.map(|step| step.split_once('\n').unwrap_or((step, ""))).collect()
}

/// Runs a command in the checkout, as a user with this home directory.
fn run(home: &Path, command: &str, shown: &str) -> Result<(), String> {
    let programs = binary().parent().unwrap().display().to_string();
    let path = format!("{}/.local/bin:{programs}:{}", home.display(), std::env::var("PATH").unwrap());
    let ended = Command::new("timeout")
        .args(["660", "bash", "-euo", "pipefail", "-c", command])
        .env("HOME", home)
        .env("PATH", path)
        .env("KUBECONFIG", home.join("kubeconfig"))
        .current_dir(Path::new(env!("CARGO_MANIFEST_DIR")).join(".."))
        .stdin(Stdio::null())
        .output()
        .unwrap();
    let (out, err) = (String::from_utf8_lossy(&ended.stdout), String::from_utf8_lossy(&ended.stderr));
    if ended.status.success() && output::matches(shown, &out) {
        return Ok(());
    }
    Err(format!("{}\nshown:\n{shown}\nprinted:\n{out}{err}", ended.status))
}

#[test]
fn commands_of_the_tutorial_print_what_it_shows() {
    let (_turn, home) = (Turn::exclusive(), tempfile::tempdir().unwrap());
    kubectl(&["delete", "namespace", "tutorial", "--ignore-not-found"]);
    // The tutorial changes the namespace of the context.
    let config = kubectl(&["config", "view", "--minify", "--flatten"]);
    std::fs::write(home.path().join("kubeconfig"), config).unwrap();
    let commands = commands();
    assert!(commands.len() > 20, "only {} commands were found", commands.len());
    for (command, shown) in commands {
        println!("$ {command}");
        if REPEATABLE.iter().any(|start| command.starts_with(start)) {
            wait_until(command, || run(home.path(), command, shown));
        } else if let Err(problem) = run(home.path(), command, shown) {
            let state =
                kubectl(&["--namespace=tutorial", "get", "partitiongroups,pods,pvc", "--output=wide"]);
            panic!("`{command}`: {problem}\n{state}");
        }
    }
}
