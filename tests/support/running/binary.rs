//! Locates the binaries, and builds them if necessary.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::OnceLock;
use std::time::SystemTime;

/// The `synod` binary, built from the current sources with the profile of the calling test.
///
/// `cargo test --workspace` builds it before any test runs. With a narrower command, this function builds it if it is stale.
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
        built("synod", "synod", "synod/src/main.rs", &["build", "--workspace", "--bin", "synod"])
    })
}

/// The binary of an example of the client crate, built in the same way.
///
/// # Panics
/// If the build fails.
pub fn example(name: &str) -> PathBuf {
    let (binary, source) = (format!("examples/{name}"), format!("client/examples/{name}.rs"));
    built(&binary, "synod-client", &source, &["build", "--workspace", "--example", name])
}

/// The conformance driver of the Rust client, built in the same way.
///
/// # Panics
/// If the build fails.
pub fn rust_driver() -> &'static Path {
    static DRIVER: OnceLock<PathBuf> = OnceLock::new();
    let command = ["build", "--workspace", "--example", "rust_driver"];
    DRIVER.get_or_init(|| {
        built("examples/rust_driver", "synod-client", "../tests/system/sdk/rust_driver.rs", &command)
    })
}

/// A binary that consists of a library and one source file. The tests depend on the library, so Cargo has compiled it after the
/// last change of any of its inputs. The binary is current if it was linked later.
fn built(name: &str, package: &str, source: &str, command: &[&str]) -> PathBuf {
    let profile = profile();
    let binary = profile.join(name);
    let outputs = entries(profile.join("build").join(package)).flat_map(|unit| entries(unit.join("out")));
    let libraries = outputs.filter(|file| file.extension().is_some_and(|extension| extension == "rlib"));
    let compiled = libraries.filter_map(|file| modified(&file)).max();
    let edited = modified(&Path::new(env!("CARGO_MANIFEST_DIR")).join("../src").join(source));
    if compiled.is_none() || modified(&binary) < compiled.max(edited) {
        build(&profile, command);
    }
    assert!(binary.exists(), "\"{}\" is missing: run cargo {}", binary.display(), command.join(" "));
    binary
}

/// The directory of the profile that the calling test was built with. Cargo puts a test into `build/PACKAGE/HASH/out` there.
fn profile() -> PathBuf {
    let test = std::env::current_exe().unwrap();
    let build = test.ancestors().find(|directory| directory.ends_with("build"));
    build
        .and_then(Path::parent)
        .expect("the test must run from the directory in which Cargo has built it")
        .to_owned()
}

fn entries(directory: PathBuf) -> impl Iterator<Item = PathBuf> {
    std::fs::read_dir(directory).into_iter().flatten().flatten().map(|entry| entry.path())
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
    // Cargo sets these for the test. The build script of `aws-lc-sys` runs again if they change, and most crates depend on it.
    let describes_test =
        |name: &str| ["CARGO_PKG_", "CARGO_MANIFEST_", "OUT_DIR"].iter().any(|start| name.starts_with(start));
    for (name, _) in std::env::vars_os().filter(|(name, _)| name.to_str().is_some_and(describes_test)) {
        command.env_remove(name);
    }
    // A runner can set this for the options of the test. With it, most dependencies would compile again.
    command.env_remove("RUSTC_BOOTSTRAP");
    let output = command.output().unwrap_or_else(|error| panic!("{command:?} cannot be run: {error}"));
    let errors = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{command:?} failed: {}\n{errors}", output.status);
}

fn modified(path: &Path) -> Option<SystemTime> {
    std::fs::metadata(path).ok()?.modified().ok()
}
