//! Locates the binaries, and builds them if necessary.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::OnceLock;
use std::time::SystemTime;

/// The `synod` binary, built from the current sources with the profile of the calling test.
///
/// `cargo test --workspace` builds it before any test runs. With a narrower command, this function builds it.
/// `SYNOD_BINARY` names another one, such as an optimized one for a measurement.
///
/// # Panics
/// If the build fails.
pub fn binary() -> &'static Path {
    static BINARY: OnceLock<PathBuf> = OnceLock::new();
    BINARY.get_or_init(|| {
        if let Some(path) = std::env::var_os("SYNOD_BINARY") {
            return path.into();
        }
        let profile = profile();
        // The test `usage` needs the binary. This command selects the same features of all dependencies as
        // `cargo test --workspace`, so nothing is compiled twice.
        build(&profile, &["test", "--workspace", "--test", "usage", "--no-run"]);
        profile.join("synod")
    })
}

/// The binary of an example of the client crate, built in the same way.
///
/// # Panics
/// If the build fails.
pub fn example(name: &str) -> PathBuf {
    built(&format!("examples/{name}"), &["build", "--workspace", "--example", name])
}

fn built(name: &str, command: &[&str]) -> PathBuf {
    let profile = profile();
    let binary = profile.join(name);
    if !is_fresh(&binary) {
        build(&profile, command);
    }
    assert!(binary.exists(), "\"{}\" is missing: run cargo {}", binary.display(), command.join(" "));
    binary
}

/// The directory of the profile that the calling test was built with.
fn profile() -> PathBuf {
    let test = std::env::current_exe().unwrap();
    test.ancestors().nth(2).unwrap().to_owned()
}

fn build(profile: &Path, arguments: &[&str]) {
    let name = match profile.file_name().unwrap().to_str().unwrap() {
        "debug" => "dev",
        name => name,
    };
    let cargo = std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into());
    let mut command = Command::new(cargo);
    command
        .args(arguments)
        .args(["--quiet", "--profile", name, "--target-dir"])
        .arg(profile.parent().unwrap())
        .current_dir(env!("CARGO_MANIFEST_DIR"));
    // Cargo sets these for the test. The build script of `ring` runs again if they change, and most crates depend on it.
    let describes_test = |name: &str| name.starts_with("CARGO_PKG_") || name.starts_with("CARGO_MANIFEST_");
    for (name, _) in std::env::vars_os().filter(|(name, _)| name.to_str().is_some_and(describes_test)) {
        command.env_remove(name);
    }
    let output = command.output().unwrap_or_else(|error| panic!("{command:?} cannot be run: {error}"));
    let errors = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{command:?} failed: {}\n{errors}", output.status);
}

/// Whether the binary is newer than all its sources, which cargo lists in the `.d` file next to it.
fn is_fresh(binary: &Path) -> bool {
    let Some(built) = modified(binary) else { return false };
    let Ok(sources) = std::fs::read_to_string(binary.with_extension("d")) else { return false };
    let Some((_, sources)) = sources.split_once(": ") else { return false };
    // Spaces in a path are escaped.
    let sources = sources.trim().replace("\\ ", "\0");
    let mut sources = sources.split(' ').map(|source| PathBuf::from(source.replace('\0', " ")));
    sources.all(|source| modified(&source).is_some_and(|modified| modified <= built))
}

fn modified(path: &Path) -> Option<SystemTime> {
    std::fs::metadata(path).ok()?.modified().ok()
}
