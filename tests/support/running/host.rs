//! Isolated hosts for tests: network and mount namespaces, and a disk that can fail.

use std::io::{BufRead as _, BufReader};
use std::os::fd::AsFd as _;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::OnceLock;

use rustix::thread::{LinkNameSpaceType, move_into_link_name_space};

/// Mounts a volume if requested, prints `ready`, and runs until its standard input is closed.
const HOLDER_SCRIPT: &str = r#"
if [ -n "$2" ]; then mount -t tmpfs -o "size=$2,mode=755" synod "$1" || exit; fi
echo ready
exec cat
"#;

/// An isolated host: its processes have their own network and mounts. It leaves nothing behind, however the test ends,
/// because namespaces end with their last process.
#[derive(Debug)]
pub struct Host {
    dir: PathBuf,
    holder: Child,
}

impl Host {
    /// Creates a host with its data in `dir`. With `volume_bytes`, the data is on a volume of this size, which is lost
    /// with the host.
    ///
    /// # Panics
    /// If the system does not support this; the message names the missing requirement.
    pub fn start(dir: &Path, volume_bytes: Option<u64>) -> Self {
        assert!(
            rustix::process::geteuid().is_root(),
            "run this test as root: it creates network and mount namespaces"
        );
        std::fs::create_dir_all(dir.join("data")).unwrap();
        std::fs::create_dir_all(dir.join("faults")).unwrap();
        let mut command = Command::new("unshare");
        command.args(["--net", "--mount", "--propagation", "private", "sh", "-c", HOLDER_SCRIPT, "sh"]);
        command.arg(dir.join("data")).arg(volume_bytes.map_or(String::new(), |bytes| bytes.to_string()));
        command.stdin(Stdio::piped()).stdout(Stdio::piped());
        let spawned = command.spawn();
        let mut holder =
            spawned.unwrap_or_else(|error| panic!("cannot run `unshare` ({error}): install util-linux"));
        let mut line = String::new();
        BufReader::new(holder.stdout.take().unwrap()).read_line(&mut line).unwrap();
        assert_eq!(
            line, "ready\n",
            "cannot create namespaces: the kernel must allow `unshare --net --mount`"
        );
        Self { dir: dir.to_owned(), holder }
    }

    /// The data directory, as seen by processes on the host.
    pub fn data_dir(&self) -> PathBuf {
        self.dir.join("data")
    }

    /// A command that runs on the host. The started process is the program itself, so signals reach it.
    pub fn command(&self, program: &Path) -> Command {
        let mut command = Command::new("nsenter");
        for kind in ["net", "mount"] {
            let file = if kind == "mount" { "mnt" } else { kind };
            command.arg(format!("--{kind}={}", self.namespace(file).display()));
        }
        command.arg("--").arg(program);
        command.env("LD_PRELOAD", faulty_disk()).env("FAULTY_DISK", self.dir.join("faults"));
        command
    }

    /// Moves the calling thread permanently into the network of the host.
    ///
    /// # Panics
    /// If the system does not permit it.
    pub fn join_network(&self) {
        let network = std::fs::File::open(self.namespace("net")).unwrap();
        let moved = move_into_link_name_space(network.as_fd(), Some(LinkNameSpaceType::Network));
        moved.unwrap_or_else(|error| panic!("cannot join a network namespace: {error}"));
    }

    /// Activates a disk fault; see `faulty_disk.c`.
    pub fn inject_disk_fault(&self, fault: &str, how: &str) {
        // Rename the file into place, so that it is never read incomplete.
        let (new, file) = (self.dir.join("fault"), self.dir.join("faults").join(fault));
        std::fs::write(&new, how).unwrap();
        std::fs::rename(new, file).unwrap();
    }

    /// Removes all disk faults.
    pub fn clear_disk_faults(&self) {
        for fault in std::fs::read_dir(self.dir.join("faults")).unwrap() {
            std::fs::remove_file(fault.unwrap().path()).unwrap();
        }
    }

    /// A path on the host, as seen from outside.
    pub fn path(&self, path: &Path) -> PathBuf {
        let root = format!("/proc/{}/root", self.holder.id());
        Path::new(&root).join(path.strip_prefix("/").unwrap())
    }

    fn namespace(&self, kind: &str) -> PathBuf {
        PathBuf::from(format!("/proc/{}/ns/{kind}", self.holder.id()))
    }
}

impl Drop for Host {
    fn drop(&mut self) {
        drop(self.holder.stdin.take());
        let _ = self.holder.wait();
    }
}

/// The library that injects disk faults, built once per test process.
pub(super) fn faulty_disk() -> &'static Path {
    static BUILT: OnceLock<(tempfile::TempDir, PathBuf)> = OnceLock::new();
    let (_, library) = BUILT.get_or_init(|| {
        let dir = tempfile::tempdir().unwrap();
        let library = dir.path().join("faulty_disk.so");
        let source = concat!(env!("CARGO_MANIFEST_DIR"), "/support/running/faulty_disk.c");
        let mut command = Command::new("cc");
        command
            .args(["-shared", "-fPIC", "-O1", "-Wall", "-Werror", "-o"])
            .arg(&library)
            .arg(source)
            .arg("-ldl");
        let status = command.status().unwrap_or_else(|error| {
            panic!("cannot run `cc` ({error}): install a C compiler to build the faulty disk library")
        });
        assert!(status.success(), "{command:?} failed: {status}");
        (dir, library)
    });
    library
}
