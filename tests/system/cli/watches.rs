//! The `watch` commands: one line per change, also across leader changes, and resumption from a cursor.

use rustix::process::{Pid, Signal, kill_process};
use serde_json::{Value, json};
use synod_harness::DEADLINE;
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, BufReader, Lines};
use tokio::process::{Child, ChildStdout};
use tokio::time::timeout;

use super::synod::Synod;

/// A running `watch` command.
struct Watch {
    child: Child,
    lines: Lines<BufReader<ChildStdout>>,
}

impl Watch {
    fn start(synod: &Synod, arguments: &[&str]) -> Self {
        let mut child = synod.command(arguments).spawn().unwrap();
        let lines = BufReader::new(child.stdout.take().unwrap()).lines();
        Self { child, lines }
    }

    async fn line(&mut self) -> String {
        let line = timeout(DEADLINE, self.lines.next_line()).await.expect("no line in time");
        line.unwrap().expect("the watch has ended")
    }

    async fn json(&mut self) -> Value {
        serde_json::from_str(&self.line().await).unwrap()
    }

    /// Sends SIGTERM. Returns the standard error output.
    async fn interrupt(mut self) -> String {
        let pid = Pid::from_raw(self.child.id().unwrap().try_into().unwrap()).unwrap();
        kill_process(pid, Signal::TERM).unwrap();
        let mut stderr = String::new();
        self.child.stderr.take().unwrap().read_to_string(&mut stderr).await.unwrap();
        let status = timeout(DEADLINE, self.child.wait()).await.expect("the watch hangs").unwrap();
        assert_eq!(status.code(), Some(0), "{stderr}");
        stderr
    }
}

/// Increments a key while a watch runs. Returns the last value and the cursor that the watch prints at its end.
async fn cursor_after_changes(synod: &Synod) -> (u64, String) {
    synod.ok(&["map", "put", "users", "alice", "0"]).await;
    // The watch does not print changes before it is active, so write until it prints one.
    let mut watch = Watch::start(synod, &["map", "watch", "users", "--key", "alice"]);
    let mut last = 0;
    let first = loop {
        last += 1;
        synod.ok(&["map", "put", "users", "alice", &last.to_string()]).await;
        if let Ok(line) = timeout(std::time::Duration::from_millis(100), watch.lines.next_line()).await {
            break line.unwrap().unwrap();
        }
    };
    assert!(first.starts_with("updated alice "), "{first}");
    let stderr = watch.interrupt().await;
    let (_, cursor) = stderr.trim().split_once("--from ").expect("the watch prints no cursor");
    (last, cursor.to_owned())
}

#[tokio::test]
async fn watch_misses_no_change_across_leader_changes() {
    let synod = Synod::start(1, 3).await;
    synod.ok(&["map", "put", "users", "alice", "0"]).await;
    let mut watch = Watch::start(&synod, &["map", "watch", "users", "--initial", "-o", "json"]);
    assert_eq!(watch.json().await["event"], "reset");
    let present = watch.json().await;
    assert_eq!((&present["event"], &present["key"]), (&json!("present"), &json!("alice")));
    assert_eq!(watch.json().await["event"], "complete");
    for value in ["1", "2", "3"] {
        synod.ok(&["map", "put", "users", "alice", value]).await;
        // All members must know the last leader before the leadership is transferred again.
        let settled = synod.run(&["status", "--wait", "60s"]).await;
        assert_eq!(settled.code, 0, "{settled:?}");
        let leads = synod.ok(&["member", "transfer-leadership", "--partition", "0"]).await;
        assert!(leads.trim().parse::<u64>().unwrap() > 0, "{leads}");
        let event = watch.json().await;
        assert_eq!((&event["event"], &event["value"]), (&json!("updated"), &json!(value)));
    }
    watch.interrupt().await;
}

#[tokio::test]
async fn watch_resumes_from_cursor() {
    let synod = Synod::start(1, 1).await;
    let (last, cursor) = cursor_after_changes(&synod).await;
    synod.ok(&["map", "put", "users", "bob smith", "two words"]).await;
    synod.ok(&["map", "remove", "users", "alice"]).await;
    let mut resumed = Watch::start(&synod, &["map", "watch", "users", "--from", &cursor]);
    assert_eq!(resumed.line().await, "inserted \"bob smith\" \"two words\"");
    assert_eq!(resumed.line().await, format!("removed alice {last}"));
    synod.ok(&["map", "put", "users", "carol", "1", "--ttl", "100ms"]).await;
    assert_eq!(resumed.line().await, "inserted carol 1");
    assert_eq!(resumed.line().await, "expired carol 1");
    resumed.interrupt().await;
}

#[tokio::test]
async fn watch_prints_changes_of_every_primitive_type() {
    let synod = Synod::start(1, 1).await;
    synod.ok(&["set", "add", "tags", "blue"]).await;
    let mut set = Watch::start(&synod, &["set", "watch", "tags", "--initial"]);
    assert_eq!(set.line().await, "reset partition 0");
    assert_eq!(set.line().await, "present blue");
    assert_eq!(set.line().await, "complete partition 0");
    synod.ok(&["set", "remove", "tags", "blue"]).await;
    assert_eq!(set.line().await, "removed blue");
    set.interrupt().await;

    // Start all watches from the same cursor, so that they miss nothing.
    let (_, cursor) = cursor_after_changes(&synod).await;
    let cursor = cursor.as_str();
    for (kind, name) in [("counter", "hits"), ("value", "motd"), ("lock", "deploy"), ("election", "main")] {
        synod.ok(&["primitive", "create", kind, name]).await;
    }
    let mut counter = Watch::start(&synod, &["counter", "watch", "hits", "--from", cursor, "-o", "json"]);
    synod.ok(&["counter", "increment", "hits", "--by", "7"]).await;
    let change = counter.json().await;
    assert_eq!((&change["value"], &change["previous"]), (&json!(7), &json!(0)));
    counter.interrupt().await;

    let mut value = Watch::start(&synod, &["value", "watch", "motd", "--from", cursor]);
    synod.ok(&["value", "set", "motd", "hello"]).await;
    assert_eq!(value.line().await, "created hello");
    value.interrupt().await;

    let mut lock = Watch::start(&synod, &["lock", "watch", "deploy", "--from", cursor, "-o", "json"]);
    synod.ok(&["lock", "run", "deploy", "--", "true"]).await;
    assert_eq!(lock.json().await["event"], "granted");
    assert_eq!(lock.json().await["event"], "released");
    lock.interrupt().await;

    let mut election = Watch::start(&synod, &["election", "watch", "main", "--from", cursor]);
    synod.ok(&["election", "run", "main", "--candidate", "a", "--", "true"]).await;
    let elected = election.line().await;
    assert!(elected.starts_with("term ") && elected.ends_with(" leader a"), "{elected}");
    assert_eq!(election.line().await, "term 0 leader -");
    election.interrupt().await;
}

#[tokio::test]
async fn stream_watch_prints_published_messages() {
    let synod = Synod::start(1, 1).await;
    let (_, cursor) = cursor_after_changes(&synod).await;
    synod.ok(&["primitive", "create", "stream", "orders"]).await;
    let mut watch = Watch::start(&synod, &["stream", "watch", "orders", "--from", &cursor]);
    synod.ok(&["stream", "publish", "orders", "eu.1", "a"]).await;
    assert_eq!(watch.line().await, "published 1, last 1");
    watch.interrupt().await;
}
