//! The archives in `data/`, and `synod dev` on their contents.

use std::collections::BTreeMap;
use std::fs::File;
use std::path::{Path, PathBuf};
use std::process::{Command, Output, Stdio};

use synod_tests::running::{Dev, Host, binary};
use tempfile::TempDir;

pub(crate) fn data_dir() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("compat/data")
}

/// Unpacks an archive into a temporary directory.
pub(crate) fn unpack(name: &str) -> TempDir {
    let (dir, file) = (tempfile::tempdir().unwrap(), data_dir().join(format!("{name}.tar.xz")));
    let decoder = liblzma::read::XzDecoder::new(File::open(file).unwrap());
    tar::Archive::new(decoder).unpack(dir.path()).unwrap();
    dir
}

/// The contents of all files below a directory, by relative path.
pub(crate) fn files(dir: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let mut found = BTreeMap::new();
    for entry in std::fs::read_dir(dir).unwrap().map(Result::unwrap) {
        let name = PathBuf::from(entry.file_name());
        if entry.path().is_dir() {
            found.extend(files(&entry.path()).into_iter().map(|(path, bytes)| (name.join(path), bytes)));
        } else {
            found.insert(name, std::fs::read(entry.path()).unwrap());
        }
    }
    found
}

/// Runs a test where the standard ports are free, because the archives have them in the addresses of their members. It gets
/// a network namespace if the user can create one. Otherwise the tests take turns on the ports of the host.
pub(crate) fn with_standard_ports(test: impl AsyncFnOnce() + Send) {
    binary();
    let dir = tempfile::tempdir().unwrap();
    let probe = Command::new("unshare").args(["--net", "--mount", "ip", "link", "set", "lo", "up"]).output();
    let host = probe.is_ok_and(|probe| probe.status.success()).then(|| Host::start(dir.path(), None));
    let run = || {
        let turn = File::create(Path::new(env!("CARGO_TARGET_TMPDIR")).join("standard-ports.lock")).unwrap();
        if let Some(host) = &host {
            host.join_network();
            assert!(Command::new("ip").args(["link", "set", "lo", "up"]).status().unwrap().success());
        } else {
            turn.lock().unwrap();
        }
        tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap().block_on(test());
    };
    // A thread cannot leave a network namespace that it has joined.
    std::thread::scope(|scope| scope.spawn(run).join())
        .unwrap_or_else(|panic| std::panic::resume_unwind(panic));
}

/// Starts `synod dev` on an unpacked archive.
pub(crate) fn start(dir: &Path) -> Dev {
    Dev::start_with_arguments(&dir.join(".synod"), &[dir.join("group.yaml").to_str().unwrap()])
}

/// Runs a shell command in which `synod` is the current build.
pub(crate) async fn shell(dir: &Path, script: &str) -> Output {
    let mut command = tokio::process::Command::new("sh");
    command.args(["-c", &format!("synod() {{ \"$0\" \"$@\"; }}; {script}")]).arg(binary());
    command.env("SYNOD_TIMEOUT", "60s").current_dir(dir).stdin(Stdio::null()).output().await.unwrap()
}

/// The output of a shell command that must succeed.
pub(crate) async fn stdout(dir: &Path, script: &str) -> String {
    let output = shell(dir, script).await;
    assert!(output.status.success(), "{script}: {}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).unwrap()
}
