//! `synod dev` ends with a parent that holds a pipe to it.

use std::process::Stdio;

use rustix::process::Pid;
use synod_harness::{DEADLINE, ports};
use synod_tests::running::{Dev, binary, command, is_running};
use tokio::io::{AsyncBufReadExt as _, BufReader};
use tokio::time::timeout;

use super::manifests::{group, write};

#[tokio::test]
async fn group_stops_when_all_pipes_of_its_parent_close() {
    let dir = tempfile::tempdir().unwrap();
    write(dir.path(), "group.yaml", &group("sample", 1, 1));
    let base = format!("--port-base={}", ports::reserve_for(dir.path()));
    let mut dev = command(binary());
    dev.args(["dev", "group.yaml", base.as_str()]).current_dir(dir.path());
    dev.env("SYNOD_DEV_UNTIL_STDIN_CLOSES", "true");
    let mut child = dev.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    let mut lines = BufReader::new(child.stdout.take().unwrap()).lines();
    while !timeout(DEADLINE, lines.next_line()).await.unwrap().unwrap().unwrap().contains("Press Ctrl-C") {}
    let node = std::fs::read_to_string(dir.path().join(".synod/default/sample/node-0.pid")).unwrap();
    drop((lines, child.stderr.take(), child.stdin.take()));
    assert_eq!(timeout(DEADLINE, child.wait()).await.unwrap().unwrap().code(), Some(0));
    assert!(!is_running(Pid::from_raw(node.trim().parse().unwrap()).unwrap()));
}

#[tokio::test]
async fn input_that_is_closed_from_the_start_stops_the_group_and_cannot_have_manifests() {
    let dir = tempfile::tempdir().unwrap();
    let ended = Dev::start(dir.path(), &["--until-stdin-closes"]).ended().await;
    assert_eq!(ended.status.code(), Some(0), "{ended:?}");
    let ended = Dev::start(dir.path(), &["--until-stdin-closes", "-"]).ended().await;
    assert!(ended.status.code() == Some(2) && ended.err.contains("use a file"), "{ended:?}");
}
