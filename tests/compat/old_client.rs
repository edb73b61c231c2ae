//! Runs the programs of release `cd5f0c6` against a group of this build. The script `old_client` builds them and runs this test.

use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;

use synod_client::Cursor;
use synod_tests::running::{Dev, binary, protocol};
use synod_types::partition_of_new_group;
use tempfile::TempDir;
use tokio::io::{AsyncBufReadExt as _, BufReader, Lines};
use tokio::process::{Child, ChildStdout, Command};
use tokio::time::timeout;

/// Maximum time for a command, and for a line of its output.
const TIMEOUT: Duration = Duration::from_secs(90);

const GROUP: &str = "sample";
const PARTITIONS: usize = 3;

/// Keys on all partitions, in order.
const KEYS: [&str; 6] = ["a", "b", "c", "d", "e", "k"];

fn old_program(name: &str) -> PathBuf {
    let dir = std::env::var_os("SYNOD_OLD_CLIENT")
        .expect("SYNOD_OLD_CLIENT is not set: run tests/compat/old_client");
    Path::new(&dir).join(name)
}

/// A group of this build, and the command lines of both versions.
struct Setup {
    dev: Dev,
    old: Program,
    new: Program,
    _dir: TempDir,
}

impl Setup {
    async fn start() -> Self {
        let (old, dir) = (old_program("synod"), tempfile::tempdir().unwrap());
        let manifest = dir.path().join("group.yaml");
        let text = format!(
            "apiVersion: synod.dev/v1alpha1\nkind: PartitionGroup\nmetadata:\n  name: {GROUP}\nspec:\n  \
             partitions: {PARTITIONS}\n  replicas: 3\n  protocol:\n    type: {}\n",
            protocol()
        );
        std::fs::write(&manifest, text).unwrap();
        let dev = Dev::ready(&dir.path().join("data"), &[manifest.to_str().unwrap()]).await;
        let program = |path| Program { path, controller: format!("http://{}", dev.controller_address()) };
        Self { old: program(old), new: program(binary().to_owned()), dev, _dir: dir }
    }

    /// The current position on all partitions. A watch from there needs no synchronization with later writes.
    async fn cursor(&self) -> Cursor {
        let map = self.dev.client().await.default_group().await.unwrap().map("cursor");
        let cursor = map.events().await.unwrap().cursor().clone();
        // Position 0 would stand for "now".
        assert!(!cursor.to_string().split(',').any(|part| part.ends_with(":0")), "{cursor}");
        cursor
    }
}

struct Program {
    path: PathBuf,
    controller: String,
}

impl Program {
    fn command(&self, arguments: &str) -> Command {
        let mut command = Command::new(&self.path);
        command.args(arguments.split_whitespace()).env_clear().env("PATH", std::env::var_os("PATH").unwrap());
        command.env("SYNOD_CONTROLLER", &self.controller).env("SYNOD_TIMEOUT", "60s").kill_on_drop(true);
        command
    }

    /// Runs a command, checks its exit code, and returns its output.
    async fn exits(&self, code: i32, arguments: &str) -> String {
        let output = timeout(TIMEOUT, self.command(arguments).output()).await.expect(arguments).unwrap();
        let (out, err) = (String::from_utf8_lossy(&output.stdout), String::from_utf8_lossy(&output.stderr));
        assert_eq!(output.status.code(), Some(code), "{} {arguments}\n{out}\n{err}", self.path.display());
        out.trim().to_owned()
    }

    async fn run(&self, arguments: &str) -> String {
        self.exits(0, arguments).await
    }

    /// One column of the table that a command prints.
    async fn column(&self, column: usize, arguments: &str) -> Vec<String> {
        let table = self.run(arguments).await;
        table.lines().skip(1).map(|row| row.split_whitespace().nth(column).unwrap().to_owned()).collect()
    }

    fn start(&self, arguments: &str) -> Running {
        Running::of(self.command(arguments))
    }

    /// Starts `lock run` or `election run`. It prints the fencing token, and ends when its input is closed.
    fn hold(&self, arguments: &str) -> Running {
        let mut command = self.command(arguments);
        command.args(["--", "sh", "-c", "echo $SYNOD_FENCE; cat"]);
        Running::of(command)
    }
}

struct Running {
    child: Child,
    lines: Lines<BufReader<ChildStdout>>,
}

impl Running {
    fn of(mut command: Command) -> Self {
        let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
        let lines = BufReader::new(child.stdout.take().unwrap()).lines();
        Self { child, lines }
    }

    async fn line(&mut self) -> String {
        timeout(TIMEOUT, self.lines.next_line())
            .await
            .expect("no output")
            .unwrap()
            .expect("the program has ended")
    }

    /// The next lines, sorted: partitions report in any order.
    async fn sorted_lines(&mut self, count: usize) -> Vec<String> {
        let mut lines = Vec::new();
        for _ in 0..count {
            lines.push(self.line().await);
        }
        lines.sort();
        lines
    }

    async fn expect(&mut self, beginning: &str) {
        let line = self.line().await;
        assert!(line.starts_with(beginning), "expected \"{beginning}\", found \"{line}\"");
    }

    async fn fence(&mut self) -> u64 {
        self.line().await.parse().unwrap()
    }

    async fn finish(mut self) {
        drop(self.child.stdin.take());
        assert!(timeout(TIMEOUT, self.child.wait()).await.unwrap().unwrap().success());
    }
}

/// One version writes first, and the other one reads, watches and changes that data.
struct Roles<'a> {
    first: &'a Program,
    second: &'a Program,
    from: Cursor,
}

impl Roles<'_> {
    async fn all_types(&self) {
        self.counter().await;
        self.value().await;
        self.map().await;
        self.set().await;
        self.lock().await;
        self.election().await;
    }

    fn watch(&self, kind: &str, name: &str) -> Running {
        self.second.start(&format!("{kind} watch {name} --from {}", self.from))
    }

    async fn counter(&self) {
        let Self { first, second, .. } = self;
        first.run("counter increment hits --by 5").await;
        let mut watch = self.watch("counter", "hits");
        watch.expect("5 (was 0)").await;
        assert_eq!(second.run("counter get hits").await, "5");
        assert_eq!(second.run("counter increment hits").await, "6");
        assert_eq!(first.run("counter decrement hits --by 2").await, "4");
        watch.expect("6 (was 5)").await;
        watch.expect("4 (was 6)").await;
    }

    async fn value(&self) {
        let Self { first, second, .. } = self;
        first.run("value set motto slow").await;
        let mut watch = self.watch("value", "motto");
        watch.expect("created slow").await;
        assert_eq!(second.run("value get motto --existing").await, "slow");
        second.run("value update motto steady").await;
        assert_eq!(first.run("value get motto").await, "steady");
        watch.expect("updated steady").await;
        first.run("value delete motto").await;
        watch.expect("deleted").await;
        second.exits(3, "value get motto").await;
    }

    async fn map(&self) {
        let Self { first, second, .. } = self;
        // It starts before the map exists on the other partitions.
        let mut live = second.start("map watch users --initial");
        let stages = live.sorted_lines(2 * PARTITIONS).await;
        assert_eq!(
            stages.iter().filter(|line| line.starts_with("complete")).count(),
            PARTITIONS,
            "{stages:?}"
        );
        for key in KEYS {
            first.run(&format!("map put users {key} 1")).await;
        }
        let inserted = KEYS.map(|key| format!("inserted {key} 1"));
        assert_eq!(live.sorted_lines(KEYS.len()).await, inserted);
        assert_eq!(self.watch("map", "users").sorted_lines(KEYS.len()).await, inserted);
        assert_eq!(second.column(0, "map list users").await, KEYS);
        assert_eq!(second.run("map len users").await, "6");
        for key in KEYS {
            assert_eq!(second.run(&format!("map get users {key} --sequential --existing")).await, "1");
        }
        second.run("map update users a 2").await;
        second.run("map remove users b").await;
        assert_eq!(first.column(2, "map list users").await, ["2", "1", "1", "1", "1"]);
        second.exits(3, "map get users a --application other").await;
        second.run("map clear users").await;
        assert_eq!(first.run("map len users").await, "0");
    }

    async fn set(&self) {
        let Self { first, second, .. } = self;
        for key in KEYS {
            first.run(&format!("set add tags {key}")).await;
        }
        assert_eq!(
            self.watch("set", "tags").sorted_lines(KEYS.len()).await,
            KEYS.map(|key| format!("added {key}"))
        );
        assert_eq!(second.column(0, "set list tags").await, KEYS);
        assert_eq!(second.run("set contains tags c").await, "true");
        for change in ["add tags a", "add tags g", "remove tags b"] {
            second.run(&format!("set {change}")).await;
        }
        assert_eq!(first.column(0, "set list tags").await, ["a", "c", "d", "e", "g", "k"]);
    }

    async fn lock(&self) {
        let Self { first, second, .. } = self;
        let mut holder = first.hold("lock run deploy");
        let fence = holder.fence().await;
        second.exits(4, "lock run deploy --no-wait -- true").await;
        assert_eq!(second.run(&format!("lock check deploy {fence}")).await, "true");
        let mut waiter = second.hold("lock run deploy");
        let mut watch = self.watch("lock", "deploy");
        watch.expect("granted").await;
        watch.expect("queued").await;
        holder.finish().await;
        assert!(waiter.fence().await > fence);
        first.exits(4, "lock run deploy --no-wait -- true").await;
        waiter.finish().await;
        first.run("lock run deploy --no-wait -- true").await;
    }

    async fn election(&self) {
        let Self { first, second, .. } = self;
        let mut anna = first.hold("election run captain --candidate anna");
        let term = anna.fence().await;
        assert_eq!(second.run("election leader captain").await, "anna");
        let mut ben = second.hold("election run captain --candidate ben");
        let mut watch = self.watch("election", "captain");
        watch.expect(&format!("term {term} leader anna")).await;
        assert!(watch.line().await.contains("ben"));
        anna.finish().await;
        assert!(ben.fence().await > term);
        assert_eq!(first.run("election leader captain").await, "ben");
        ben.finish().await;
    }
}

#[tokio::test]
async fn old_program_uses_data_of_the_new_one() {
    let setup = Setup::start().await;
    Roles { first: &setup.new, second: &setup.old, from: setup.cursor().await }.all_types().await;
}

#[tokio::test]
async fn new_program_uses_data_of_the_old_one() {
    let setup = Setup::start().await;
    Roles { first: &setup.old, second: &setup.new, from: setup.cursor().await }.all_types().await;
}

#[tokio::test]
async fn old_tour_runs_and_old_program_manages_primitives() {
    let Setup { old, new, .. } = &Setup::start().await;
    new.run("counter set visitors 41 --application tour").await;
    let tour = Program { path: old_program("tour"), controller: old.controller.clone() }.run("").await;
    for expected in
        ["visitor 42", "at once make 100", "alice came", "bob went", "blue was there", "ben takes over"]
    {
        assert!(tour.contains(expected), "\"{expected}\" is missing:\n{tour}");
    }
    assert_eq!(new.run("counter get visitors --application tour").await, "42");

    old.run("primitive create set tags --application shop").await;
    new.run("map put users a 1 --application shop").await;
    assert_eq!(old.column(2, "primitive list --application shop").await, ["tags", "users"]);
    old.exits(7, "set add users a --application shop").await;
    old.exits(3, "counter get missing --existing").await;
    old.run("primitive delete map users --application shop").await;
    assert_eq!(new.column(2, "primitive list --application shop").await, ["tags"]);
    assert_eq!(old.column(1, "group list").await, [GROUP]);
}

#[tokio::test]
async fn old_program_writes_and_watches_exactly_once_through_leader_failures() {
    let setup = Setup::start().await;
    let Setup { dev, old, new, .. } = &setup;
    let from = setup.cursor().await;
    let is_on_first = |name: &&str| partition_of_new_group(name.as_bytes(), PARTITIONS as u32).get() == 0;
    let name = KEYS.into_iter().find(is_on_first).unwrap();
    let mut watch = old.start(&format!("counter watch {name} --from {from}"));
    let mut count = 0;
    let round = async || {
        count += 1;
        assert_eq!(old.run(&format!("counter increment {name}")).await, count.to_string());
        watch.expect(&format!("{count} (was ")).await;
    };
    dev.during_leader_failures(GROUP, ["node-0", "node-1"], round).await;
    assert_eq!(new.run(&format!("counter get {name}")).await, count.to_string());
}
