//! `lock run`, `semaphore run` and `election run`.

use std::path::Path;
use std::process::Stdio;

use rustix::process::{Pid, Signal, kill_process};
use synod_harness::{DEADLINE, eventually};
use synod_tests::running::is_running;
use tokio::io::{AsyncBufReadExt as _, BufReader};
use tokio::process::Child;

use super::synod::Synod;

#[tokio::test]
async fn lock_run_holds_a_lease() {
    let synod = Synod::start(1, 1).await;
    for locks in ["deploy", "deploy --and other"] {
        let script = format!("synod lock run {locks} --lease 1m -- synod lock status deploy -o json");
        let output = synod.shell(&script).output().await.unwrap();
        let status: serde_json::Value = serde_json::from_slice(&output.stdout).unwrap();
        assert!((1..=60_000).contains(&status["holders"][0]["lease_left_ms"].as_u64().unwrap()), "{status}");
    }
}

#[tokio::test]
async fn command_runs_only_while_lock_or_leadership_is_held() {
    let synod = Synod::start(1, 1).await;
    exit_codes(&synod).await;
    one_at_a_time(&synod).await;
    hangup_is_ignored_under_nohup(&synod).await;
    forced_release(&synod).await;
    parent_killed(&synod).await;
    leadership(&synod).await;
    cut_off(synod).await;
}

#[tokio::test]
async fn semaphore_run_holds_its_permits_while_the_command_runs() {
    let synod = Synod::start(1, 1).await;
    let binary = synod_tests::running::binary().to_str().unwrap();
    let run = ["semaphore", "run", "uploads", "--limit", "3", "--permits"];
    // The outer command holds 2 of 3 permits while the inner one runs.
    for (permits, wait, code, out) in [("1", "60s", 42, "uploads\n"), ("2", "50ms", 4, "")] {
        let inner = [permits, "--wait", wait, "--", "sh", "-c", "echo $SYNOD_SEMAPHORE; exit 42"];
        let nested = [run.as_slice(), &["2", "--", binary], &run, &inner].concat();
        let done = synod.run(&nested).await;
        assert_eq!((done.code, done.out.as_str()), (code, out), "{permits}: {done:?}");
        let status = synod.json(&["semaphore", "status", "uploads"]).await;
        assert_eq!(status["holders"], serde_json::json!([]), "{permits}");
    }
}

#[tokio::test]
async fn command_with_several_locks_runs_only_while_all_are_held() {
    let synod = Synod::start(2, 1).await;
    let (mut parent, _) = start_command(&synod, "oslo").await;
    let run = ["lock", "run", "rome", "--and", "bern", "--and", "oslo"];
    let blocked =
        synod.run(&[run.as_slice(), &["--no-wait", "-E", "75", "--", "echo", "it ran"]].concat()).await;
    assert_eq!((blocked.code, blocked.out.as_str()), (75, ""), "{blocked:?}");
    kill_process(pid_of(&parent), Signal::TERM).unwrap();
    parent.wait().await.unwrap();

    let file = synod.dir.path().join("fences");
    let script = format!("echo $SYNOD_FENCES > {}; while :; do sleep 0.05; done", file.display());
    let mut parent = synod.command(&[run.as_slice(), &["--", "sh", "-c", &script]].concat()).spawn().unwrap();
    let printed = line(&file).await;
    let mut fences = Vec::new();
    for name in ["rome", "bern", "oslo"] {
        fences.push(synod.json(&["lock", "status", name]).await["holders"][0]["fence"].to_string());
    }
    assert_eq!(printed, fences.join(" "));
    synod.ok(&["lock", "release", "bern", &fences[1]]).await;
    let ended = tokio::time::timeout(DEADLINE, parent.wait()).await.expect("the command is not stopped");
    assert_eq!(ended.unwrap().code(), Some(8));

    let again = synod.run(&[run.as_slice(), &["--", "sh", "-c", "exit 42"]].concat()).await;
    assert_eq!(again.code, 42, "{again:?}");
    for option in ["--shared", "--existing"] {
        let rejected = synod.run(&[run.as_slice(), &[option, "--", "true"]].concat()).await;
        assert_eq!(rejected.code, 2, "{rejected:?}");
    }
}

#[tokio::test]
async fn bug_other_locks_are_held_until_the_command_has_stopped() {
    let synod = Synod::start(1, 1).await;
    let [started, stopping, end] = ["started", "stopping", "end"].map(|name| synod.dir.path().join(name));
    let script = format!(
        "trap 'echo > {}' TERM; echo $SYNOD_FENCE > {}; until [ -e {} ]; do sleep 0.05; done",
        stopping.display(),
        started.display(),
        end.display()
    );
    let run = ["lock", "run", "rome", "--and", "oslo", "--grace", "60s", "--", "sh", "-c", &script];
    let mut parent = synod.command(&run).spawn().unwrap();
    let fence = line(&started).await;
    synod.ok(&["lock", "release", "rome", &fence]).await;
    line(&stopping).await;
    let other = ["lock", "run", "oslo", "--no-wait", "--", "true"];
    let blocked = synod.run(&other).await;
    std::fs::write(&end, "").unwrap();
    assert_eq!(blocked.code, 4, "{blocked:?}");
    let ended = tokio::time::timeout(DEADLINE, parent.wait()).await.expect("the command is not stopped");
    assert_eq!(ended.unwrap().code(), Some(8));
    synod.ok(&other).await;
}

/// Waits until a command has written a line to the file, and returns the line.
async fn line(file: &Path) -> String {
    let read = || std::fs::read_to_string(file).unwrap_or_default();
    eventually("the command writes a line", async || read().ends_with('\n')).await;
    read().trim().to_owned()
}

/// Runs a command under the lock. The command writes its process ID to a file and then runs until it is stopped.
async fn start_command(synod: &Synod, lock: &str) -> (Child, Pid) {
    let file = synod.dir.path().join(format!("{lock}.pid"));
    let script = format!("echo $$ > {}; while :; do sleep 0.05; done", file.display());
    let mut command = synod.command(&["lock", "run", lock, "--", "sh", "-c", &script]);
    let child = command.stdout(Stdio::null()).spawn().unwrap();
    let pid = Pid::from_raw(line(&file).await.parse().unwrap()).unwrap();
    (child, pid)
}

fn pid_of(child: &Child) -> Pid {
    Pid::from_raw(child.id().unwrap().try_into().unwrap()).unwrap()
}

async fn exit_codes(synod: &Synod) {
    let script = r#"test "$SYNOD_FENCE" -gt 0 && echo "$SYNOD_LOCK" && exit 42"#;
    let answer = synod.run(&["lock", "run", "deploy", "--", "sh", "-c", script]).await;
    assert_eq!((answer.code, answer.out.as_str(), answer.err.as_str()), (42, "deploy\n", ""));
    let missing = synod.run(&["lock", "run", "deploy", "--", "/no/such/program"]).await;
    assert_eq!(missing.code, 127, "{missing:?}");
    // The lock was released both times.
    assert_eq!(synod.json(&["lock", "status", "deploy"]).await["holders"].as_array().unwrap().len(), 0);
    // The outer command holds the only permit, so the inner one exits with its code for a conflict.
    let (outer, binary) = (["semaphore", "run", "single", "--limit", "1"], synod_tests::running::binary());
    let inner = ["--wait", "50ms", "-E", "75", "--", "true"];
    let nested = [outer.as_slice(), &["--", binary.to_str().unwrap()], &outer, &inner].concat();
    assert_eq!(synod.run(&nested).await.code, 75);
    // Arguments after `--` and standard input belong to the command.
    let run = ["lock", "run", "deploy", "--no-wait", "--", "cat", "-", "--"];
    let cat = synod.run_with_input(&run, b"for the command").await;
    assert_eq!((cat.code, cat.out.as_str()), (0, "for the command"), "{cat:?}");
}

async fn one_at_a_time(synod: &Synod) {
    let (mut parent, pid) = start_command(synod, "one").await;
    let fence = synod.json(&["lock", "status", "one"]).await["holders"][0]["fence"].to_string();
    assert_eq!(synod.ok(&["lock", "check", "one", &fence]).await, "true\n");
    for wait in [["--wait", "50ms"].as_slice(), &["--no-wait"]] {
        let run = [["lock", "run", "one"].as_slice(), wait, &["--", "echo", "it ran"]].concat();
        let second = synod.run(&run).await;
        assert_eq!((second.code, second.out.as_str()), (4, ""), "{second:?}");
        assert!(second.err.contains(&fence), "the message has no fencing token: {second:?}");
    }
    // The exit code of the command can be told apart from that of a lock that is not free.
    let run = ["lock", "run", "one", "--no-wait", "-E", "75", "--", "sh", "-c", "exit 4"];
    assert_eq!(synod.run(&run).await.code, 75);
    // SIGTERM is forwarded to the command, and its exit code is returned.
    kill_process(pid_of(&parent), Signal::TERM).unwrap();
    assert_eq!(parent.wait().await.unwrap().code(), Some(128 + 15));
    assert!(!is_running(pid));
    assert_eq!(synod.ok(&["lock", "run", "one", "--no-wait", "--", "echo", "it ran"]).await, "it ran\n");
    let stale = synod.run(&["lock", "check", "one", &fence]).await;
    assert_eq!((stale.code, stale.out.as_str()), (4, "false\n"));
}

/// A command under `nohup` continues after its terminal was closed.
async fn hangup_is_ignored_under_nohup(synod: &Synod) {
    let (file, end) = (synod.dir.path().join("nohup.pid"), synod.dir.path().join("end"));
    let script = format!(
        "echo $$ > {}; while ! test -e {}; do sleep 0.05; done; exit 42",
        file.display(),
        end.display()
    );
    let mut parent =
        synod.command_without_hangup(&["lock", "run", "nohup", "--", "sh", "-c", &script]).spawn().unwrap();
    let pid = Pid::from_raw(line(&file).await.parse().unwrap()).unwrap();
    kill_process(pid_of(&parent), Signal::HUP).unwrap();
    kill_process(pid, Signal::HUP).unwrap();
    std::fs::write(&end, "").unwrap();
    assert_eq!(parent.wait().await.unwrap().code(), Some(42));
}

async fn forced_release(synod: &Synod) {
    let (parent, pid) = start_command(synod, "forced_release").await;
    let fence = synod.json(&["lock", "status", "forced_release"]).await["holders"][0]["fence"].to_string();
    synod.ok(&["lock", "release", "forced_release", &fence]).await;
    let output = parent.wait_with_output().await.unwrap();
    let stderr = String::from_utf8(output.stderr).unwrap();
    assert_eq!(output.status.code(), Some(8), "{stderr}");
    assert!(stderr.contains("lost"), "{stderr}");
    assert!(!is_running(pid));
}

async fn parent_killed(synod: &Synod) {
    let (mut parent, pid) = start_command(synod, "killed").await;
    // The parent answers this signal only after it has given the command to the watchdog.
    kill_process(pid_of(&parent), Signal::TSTP).unwrap();
    let mut notices = BufReader::new(parent.stderr.take().unwrap()).lines();
    while !notices.next_line().await.unwrap().unwrap().contains("cannot suspend") {}
    parent.kill().await.unwrap();
    eventually("the watchdog stops the command", async || !is_running(pid)).await;
}

/// A lock whose session cannot be renewed is lost.
async fn cut_off(synod: Synod) {
    let file = synod.dir.path().join("cut-off.pid");
    let script = format!("echo $$ > {}; while :; do sleep 0.05; done", file.display());
    let run = ["lock", "run", "cut-off", "--session-timeout", "4s", "--timeout", "4s"];
    let mut command = synod.command(&[&run[..], &["--", "sh", "-c", &script]].concat());
    let parent = command.stdout(Stdio::null()).spawn().unwrap();
    let pid = Pid::from_raw(line(&file).await.parse().unwrap()).unwrap();
    synod.kill();
    let output = parent.wait_with_output().await.unwrap();
    let stderr = String::from_utf8(output.stderr).unwrap();
    assert_eq!(output.status.code(), Some(8), "{stderr}");
    assert!(stderr.contains("lost"), "{stderr}");
    assert!(!is_running(pid));
}

async fn leadership(synod: &Synod) {
    let file = synod.dir.path().join("leads");
    let script = format!("echo $SYNOD_FENCE > {}; while :; do sleep 0.05; done", file.display());
    let enter = |candidate| ["election", "run", "main", "--candidate", candidate, "--"];
    let first = [&enter("first")[..], &["sh", "-c", &script]].concat();
    let first = synod.command(&first).stdout(Stdio::null()).spawn().unwrap();
    let fence: u64 = line(&file).await.parse().unwrap();
    assert_eq!(synod.ok(&["election", "leader", "main"]).await, "first\n");
    let second = [&enter("second")[..], &["sh", "-c", "echo $SYNOD_FENCE"]].concat();
    let second = synod.command(&second).spawn().unwrap();
    synod.wait_until("election get main", |term| term["queue"] == serde_json::json!(["second"])).await;
    synod.ok(&["election", "anoint", "main", "second"]).await;
    assert_eq!(first.wait_with_output().await.unwrap().status.code(), Some(8));
    let second = second.wait_with_output().await.unwrap();
    let next: u64 = String::from_utf8(second.stdout).unwrap().trim().parse().unwrap();
    assert!(next > fence && second.status.success(), "{next} after {fence}");
}
