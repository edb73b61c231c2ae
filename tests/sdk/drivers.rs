//! The drivers of the clients.

use std::collections::BTreeMap;
use std::process::Stdio;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};

use futures::future::join_all;
use serde_json::{Value, json};
use synod_harness::soon;
use synod_tests::running::rust_driver;
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::process::{Child, Command};
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};

use super::cluster::Cluster;
use super::controller::TOKEN;

/// The shell commands of the drivers besides that of the Rust client, one in each line, as `name=command`.
const DRIVERS: &str = "SYNOD_DRIVERS";

/// The lines of a driver with the ID of one request.
pub(crate) type Lines = UnboundedReceiver<Value>;

/// The `ok` or the `error` of a request.
pub(crate) type Outcome = Result<Value, Value>;

pub(crate) struct Driver {
    pub(crate) name: String,
    input: UnboundedSender<Value>,
    waiting: Arc<Mutex<BTreeMap<u64, UnboundedSender<Value>>>>,
    last_id: AtomicU64,
    /// Dropping it kills the driver.
    _process: Child,
}

/// A request that prints more lines: a watch or a loop.
pub(crate) struct Running<'a> {
    pub(crate) driver: &'a Driver,
    pub(crate) id: u64,
    lines: Lines,
}

impl Running<'_> {
    /// The next line, which must have this field.
    pub(crate) async fn next(&mut self, field: &str) -> Value {
        let what = format!("{} prints \"{field}\" for request {}", self.driver.name, self.id);
        let line = soon(&what, self.lines.recv()).await.unwrap();
        assert!(line.get(field).is_some(), "expected that {what}, but found {line}");
        line
    }

    /// The next line, if it has arrived.
    pub(crate) fn received(&mut self) -> Option<Value> {
        self.lines.try_recv().ok()
    }

    pub(crate) async fn cancel(&self) {
        self.driver.ok("cancel", json!({"of": self.id})).await;
    }
}

/// Starts all drivers, which must connect.
pub(crate) async fn connect(cluster: &Cluster) -> Vec<Driver> {
    connect_with(cluster, &[]).await
}

/// As [`connect`], with other environment variables.
pub(crate) async fn connect_with(cluster: &Cluster, variables: &[(&str, &str)]) -> Vec<Driver> {
    let started = start(cluster, variables).await.into_iter();
    started
        .map(
            |(driver, first)| {
                if first["ready"] == true { driver } else { panic!("{}: {first}", driver.name) }
            },
        )
        .collect()
}

/// Starts all drivers, and returns each with its first line.
pub(crate) async fn start(cluster: &Cluster, variables: &[(&str, &str)]) -> Vec<(Driver, Value)> {
    let others = std::env::var(DRIVERS).unwrap_or_default();
    let others = others.lines().map(|line| line.split_once('=').unwrap());
    let rust = format!("{:?}", rust_driver());
    let all = [("rust", rust.as_str())].into_iter().chain(others);
    join_all(all.map(|(name, command)| Driver::start(cluster, variables, name, command))).await
}

impl Driver {
    async fn start(
        cluster: &Cluster,
        variables: &[(&str, &str)],
        name: &str,
        command: &str,
    ) -> (Self, Value) {
        let ((input, requests), (lines, mut output)) = (unbounded_channel(), unbounded_channel());
        let process = spawn(cluster, variables, command, requests, lines);
        let first = soon(name, output.recv()).await.unwrap_or_else(|| panic!("{name} has printed nothing"));
        let driver = Self {
            name: name.into(),
            input,
            waiting: Arc::default(),
            last_id: AtomicU64::new(0),
            _process: process,
        };
        let waiting = driver.waiting.clone();
        tokio::spawn(async move {
            while let Some(line) = output.recv().await {
                if let Some(request) = waiting.lock().unwrap().get(&line["id"].as_u64().unwrap()) {
                    let _ = request.send(line);
                }
            }
            waiting.lock().unwrap().clear();
        });
        (driver, first)
    }

    /// Sends a request. Returns its ID and its lines.
    pub(crate) fn send(&self, op: &str, mut request: Value) -> (u64, Lines) {
        let (id, (sender, lines)) = (self.last_id.fetch_add(1, Ordering::Relaxed) + 1, unbounded_channel());
        self.waiting.lock().unwrap().insert(id, sender);
        (request["id"], request["op"]) = (id.into(), op.into());
        self.input.send(request).unwrap();
        (id, lines)
    }

    /// Starts a watch or a loop.
    pub(crate) async fn run(&self, op: &str, request: Value) -> Running<'_> {
        let (id, outcome, lines) = self.begin(op, request).await;
        outcome.unwrap_or_else(|error| panic!("{}: {op}: {error}", self.name));
        Running { driver: self, id, lines }
    }

    /// Sends a request. Returns its ID, its outcome and its later lines.
    pub(crate) async fn begin(&self, op: &str, request: Value) -> (u64, Outcome, Lines) {
        let what = format!("{} answers {op} {request}", self.name);
        let (id, mut lines) = self.send(op, request);
        let line =
            soon(&what, lines.recv()).await.unwrap_or_else(|| panic!("the driver has ended before {what}"));
        let outcome = line.get("error").cloned().map_or_else(|| Ok(line["ok"].clone()), Err);
        (id, outcome, lines)
    }

    pub(crate) async fn call(&self, op: &str, request: Value) -> Outcome {
        let (id, outcome, _) = self.begin(op, request).await;
        self.waiting.lock().unwrap().remove(&id);
        outcome
    }

    /// A request that must succeed.
    pub(crate) async fn ok(&self, op: &str, request: Value) -> Value {
        self.call(op, request.clone())
            .await
            .unwrap_or_else(|error| panic!("{}: {op} {request}: {error}", self.name))
    }
}

fn spawn(
    cluster: &Cluster,
    variables: &[(&str, &str)],
    command: &str,
    mut requests: UnboundedReceiver<Value>,
    lines: UnboundedSender<Value>,
) -> Child {
    let mut shell = Command::new("bash");
    shell.args(["-c", &format!("exec {command}")]).current_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/.."));
    shell
        .env("SYNOD_CONTROLLER", cluster.controller())
        .env("SYNOD_CONTROLLER_CA", cluster.ca_file())
        .env("SYNOD_TOKEN", TOKEN)
        // A call that takes longer on a busy host has not failed.
        .env("SYNOD_TIMEOUT", "60s")
        .envs(variables.iter().copied());
    let mut process = shell.stdin(Stdio::piped()).stdout(Stdio::piped()).kill_on_drop(true).spawn().unwrap();
    let (mut input, mut output) =
        (process.stdin.take().unwrap(), BufReader::new(process.stdout.take().unwrap()).lines());
    tokio::spawn(async move {
        while let Some(request) = requests.recv().await {
            input.write_all(format!("{request}\n").as_bytes()).await.unwrap();
        }
    });
    tokio::spawn(async move {
        while let Ok(Some(line)) = output.next_line().await {
            let _ = lines.send(serde_json::from_str(&line).unwrap_or_else(|_| panic!("not JSON: {line}")));
        }
    });
    process
}
