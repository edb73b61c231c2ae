//! Tells the crate its commit, for `--version`: the variable `SYNOD_COMMIT`, or else the head of the checkout.

use std::env;
use std::path::Path;
use std::process::Command;

fn main() {
    println!("cargo::rerun-if-env-changed=SYNOD_COMMIT");
    let given = env::var("SYNOD_COMMIT").ok().filter(|commit| !commit.is_empty());
    let note = given.or_else(head).map(|commit| format!(" ({commit:.8})"));
    println!("cargo::rustc-env=COMMIT_NOTE={}", note.unwrap_or_default());
}

fn head() -> Option<String> {
    // The test programs depend on this crate, and Cargo would compile them again after each commit.
    if env::var("PROFILE").is_ok_and(|profile| profile == "debug") {
        return None;
    }
    // Each commit and checkout changes the log of the head. For a missing file, Cargo would run this script in every build.
    for name in ["HEAD", "logs/HEAD"] {
        if let Some(file) = rev_parse(&["--git-path", name]).filter(|file| Path::new(file).exists()) {
            println!("cargo::rerun-if-changed={file}");
        }
    }
    rev_parse(&["HEAD"])
}

fn rev_parse(arguments: &[&str]) -> Option<String> {
    // Git must not search for the repository: a copy of the sources can be inside another one.
    let output =
        Command::new("git").args(["--git-dir=../../.git", "rev-parse"]).args(arguments).output().ok()?;
    output.status.success().then(|| String::from_utf8_lossy(&output.stdout).trim().to_owned())
}
