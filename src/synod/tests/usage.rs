//! Version, help and usage errors of the binary. This test also makes `cargo test` build the binary for the end-to-end
//! tests.

use std::io;
use std::process::{Command, Output};

fn synod(arguments: &[&str]) -> io::Result<Output> {
    Command::new(env!("CARGO_BIN_EXE_synod")).args(arguments).output()
}

#[test]
fn version_and_help_print_version_and_commands() {
    let version = synod(&["--version"]).unwrap();
    // Of the profiles that tests run with, those that leave this crate unoptimized give it debug assertions.
    let note = if cfg!(debug_assertions) { " (unoptimized build)" } else { "" };
    let expected = format!("synod {}{note}{}\n", env!("CARGO_PKG_VERSION"), env!("COMMIT_NOTE"));
    assert_eq!(String::from_utf8(version.stdout).unwrap(), expected);
    let help = String::from_utf8(synod(&["--help"]).unwrap().stdout).unwrap();
    for command in ["dev", "node", "operator"] {
        assert!(help.lines().any(|line| line.trim_start().starts_with(command)), "{command}: {help}");
    }
}

#[test]
fn unknown_option_exits_with_2() {
    let output = synod(&["dev", "--nothing"]).unwrap();
    assert_eq!(output.status.code(), Some(2));
    let stderr = String::from_utf8(output.stderr).unwrap();
    assert!(stderr.contains("--nothing") && stderr.contains("--help"), "{stderr}");
}

#[test]
#[cfg(all(feature = "jemalloc", target_os = "linux"))]
fn allocator_has_the_options_of_the_program() {
    let mut command = Command::new(env!("CARGO_BIN_EXE_synod"));
    let output = command.arg("--version").env("_RJEM_MALLOC_CONF", "confirm_conf:true").output().unwrap();
    let stderr = String::from_utf8(output.stderr).unwrap();
    for option in ["thp:never", "dirty_decay_ms:1000", "oversize_threshold:1048576", "background_thread:true"]
    {
        assert!(stderr.contains(&format!("Set conf value: {option}")), "{option}: {stderr}");
    }
}
