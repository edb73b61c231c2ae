//! What a node protects at its start: its data directory, and its ports without TLS.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::process::Command;

use synod_harness::{NodeCommand, NodeProcess, ProcessGroup, eventually, soon};
use synod_tests::running::{Dev, binary};

/// A group of real processes with TLS, which has not started yet.
pub(super) fn process_group() -> ProcessGroup {
    ProcessGroup::default().with_tls("synod://default/sample/0").with_config(|node| {
        node.program = Command::new(binary());
        node.arguments = vec!["--wal-segment-bytes=8Mi".into()];
    })
}

/// The output of a node that must not start.
pub(super) async fn refusal(command: NodeCommand) -> String {
    let log = command.place.data_dir.with_extension("log");
    fs::write(&log, "").unwrap();
    let mut node = NodeProcess::spawn(command);
    eventually("the node ends", async || node.process.has_ended()).await;
    fs::read_to_string(log).unwrap()
}

fn create(dir: &Path, mode: u32) {
    fs::create_dir_all(dir).unwrap();
    fs::set_permissions(dir, Permissions::from_mode(mode)).unwrap();
}

fn mode(dir: &Path) -> u32 {
    fs::metadata(dir).unwrap().permissions().mode() & 0o7777
}

#[tokio::test]
async fn bug_new_and_existing_data_directories_are_private() {
    let mut group = process_group();
    let volume = group.dir.path().to_owned();
    let option = format!("--volume-dir={}", volume.display());
    group.configure(move |node| node.arguments.push(option.clone()));
    for dir in ["0", "of-earlier-group/replicas", "of-earlier-group", "unrelated"] {
        create(&volume.join(dir), 0o755);
    }
    let _group = group.started(2).await.bootstrapped(1).await;
    let modes = ["0", "1", "of-earlier-group", "unrelated"].map(|dir| mode(&volume.join(dir)));
    assert_eq!(modes, [0o700, 0o700, 0o700, 0o755]);
}

/// A shared directory stands for one of another owner, which only root could create: the node changes the mode of neither.
#[tokio::test]
async fn node_protects_its_replicas_below_a_root_that_it_cannot_change_or_does_not_start() {
    // The directory of the tests can be private as a whole.
    let dir = tempfile::tempdir_in("/tmp").unwrap();
    let root = dir.path().join("data");
    create(dir.path(), 0o755);
    create(&root.join("replicas"), 0o1777);
    create(&root, 0o1777);
    let data_dir = root.clone();
    let group = process_group().with_config(move |node| node.place.data_dir = data_dir.clone());
    let error = refusal(group.config(0)).await;
    assert!(error.contains(&format!("other users can read \"{}\"", root.display())), "{error}");

    create(&root.join("replicas"), 0o755);
    let _group = group.started(1).await.bootstrapped(1).await;
    assert_eq!([mode(&root), mode(&root.join("replicas"))], [0o1777, 0o700]);
}

#[tokio::test]
async fn bug_directory_of_synod_dev_is_private() {
    let dir = tempfile::tempdir().unwrap();
    let dev = Dev::with_group(dir.path(), "sample", "partitions: 1, replicas: 1", &[]).await;
    let of_group = dev.group_dir("sample");
    assert_eq!(mode(of_group.ancestors().nth(2).unwrap()), 0o700);
}

#[tokio::test]
async fn bug_node_with_only_its_required_options_does_not_start() {
    let dir = tempfile::tempdir().unwrap();
    let mut node = tokio::process::Command::new(binary());
    node.args(["node", "--name=a", "--data-dir=data"]).current_dir(dir.path()).kill_on_drop(true);
    let output = soon("the node ends", node.output()).await.unwrap();
    let error = String::from_utf8_lossy(&output.stderr);
    assert!(
        !output.status.success() && error.contains("--tls-dir") && error.contains("--plain-text"),
        "{error}"
    );
    assert!(!dir.path().join("data").exists());
}
