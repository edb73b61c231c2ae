//! A program that executes requests with one of the clients. `docs/contributing/conformance.md` describes them.

use std::collections::BTreeMap;
use std::process::Stdio;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};

use serde_json::{Value, json};
use synod_harness::soon;
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::process::{Child, Command};
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};

/// The lines of a driver with the ID of one request.
pub type Lines = UnboundedReceiver<Value>;

/// The `ok` or the `error` of a request.
pub type Outcome = Result<Value, Value>;

pub struct Driver {
    pub name: String,
    input: UnboundedSender<Value>,
    waiting: Arc<Mutex<BTreeMap<u64, UnboundedSender<Value>>>>,
    last_id: AtomicU64,
    /// Dropping it kills the driver.
    _process: Child,
}

/// A request that prints more lines: a watch or a loop.
pub struct Running<'a> {
    pub driver: &'a Driver,
    pub id: u64,
    lines: Lines,
}

impl Running<'_> {
    /// The next line, which must have this field.
    pub async fn next(&mut self, field: &str) -> Value {
        let what = format!("{} prints \"{field}\" for request {}", self.driver.name, self.id);
        let line = soon(&what, self.lines.recv()).await.unwrap();
        assert!(line.get(field).is_some(), "expected that {what}, but found {line}");
        line
    }

    /// The next line, if it has arrived.
    pub fn received(&mut self) -> Option<Value> {
        self.lines.try_recv().ok()
    }

    pub async fn cancel(&self) {
        self.driver.ok("cancel", json!({"of": self.id})).await;
    }

    /// Stops a loop, which must end without another line.
    pub async fn stop(&mut self) {
        self.cancel().await;
        self.next("ended").await;
    }
}

impl Driver {
    /// Starts a driver, and returns it with its first line.
    pub async fn start(name: &str, command: Command) -> (Self, Value) {
        let ((input, requests), (lines, mut output)) = (unbounded_channel(), unbounded_channel());
        let process = spawn(command, requests, lines);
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
    pub fn send(&self, op: &str, mut request: Value) -> (u64, Lines) {
        let (id, (sender, lines)) = (self.last_id.fetch_add(1, Ordering::Relaxed) + 1, unbounded_channel());
        self.waiting.lock().unwrap().insert(id, sender);
        (request["id"], request["op"]) = (id.into(), op.into());
        self.input.send(request).unwrap();
        (id, lines)
    }

    /// Starts a watch or a loop.
    pub async fn run(&self, op: &str, request: Value) -> Running<'_> {
        let (id, outcome, lines) = self.begin(op, request).await;
        outcome.unwrap_or_else(|error| panic!("{}: {op}: {error}", self.name));
        Running { driver: self, id, lines }
    }

    /// Sends a request. Returns its ID, its outcome and its later lines.
    pub async fn begin(&self, op: &str, request: Value) -> (u64, Outcome, Lines) {
        let what = format!("{} answers {op} {request}", self.name);
        let (id, mut lines) = self.send(op, request);
        let line =
            soon(&what, lines.recv()).await.unwrap_or_else(|| panic!("the driver has ended before {what}"));
        let outcome = line.get("error").cloned().map_or_else(|| Ok(line["ok"].clone()), Err);
        if let Err(error) = &outcome {
            // Only a test that fails shows its output.
            println!("{what} with {error}");
        }
        (id, outcome, lines)
    }

    pub async fn call(&self, op: &str, request: Value) -> Outcome {
        let (id, outcome, _) = self.begin(op, request).await;
        self.waiting.lock().unwrap().remove(&id);
        outcome
    }

    /// A request that must succeed.
    pub async fn ok(&self, op: &str, request: Value) -> Value {
        self.call(op, request.clone())
            .await
            .unwrap_or_else(|error| panic!("{}: {op} {request}: {error}", self.name))
    }
}

fn spawn(
    mut command: Command,
    mut requests: UnboundedReceiver<Value>,
    lines: UnboundedSender<Value>,
) -> Child {
    let mut process =
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).kill_on_drop(true).spawn().unwrap();
    let (mut input, mut output) =
        (process.stdin.take().unwrap(), BufReader::new(process.stdout.take().unwrap()).lines());
    tokio::spawn(async move {
        while let Some(request) = requests.recv().await {
            // A killed driver reads no more. Its callers notice the end of its output.
            let _ = input.write_all(format!("{request}\n").as_bytes()).await;
        }
    });
    tokio::spawn(async move {
        while let Ok(Some(line)) = output.next_line().await {
            let _ = lines.send(serde_json::from_str(&line).unwrap_or_else(|_| panic!("not JSON: {line}")));
        }
    });
    process
}
