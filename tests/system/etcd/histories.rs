//! Histories of etcd clients are linearizable while nodes are killed and paused.
//!
//! To add other client libraries, set `ETCD_CLIENTS` to programs, separated by colons. Each gets an address as its
//! argument, and answers every line of its standard input with one line, which is `error` after a failure:
//!
//! | request | response |
//! |---|---|
//! | `get KEY` | the value |
//! | `put KEY VALUE` | `ok` |
//! | `swap KEY EXPECTED VALUE` | `true` or `false` |
//!
//! `make etcdclients` does this with the programs in `tests/bench/etcd/clients`.

use std::cell::{Cell, RefCell};
use std::process::Stdio;
use std::time::{Duration, Instant};

use bytes::Bytes;
use futures::future::join_all;
use rustix::process::{Signal, kill_process};
use synod_effort::by_effort;
use synod_harness::eventually;
use synod_proto::etcd::etcdserverpb::compare::{CompareTarget, TargetUnion};
use synod_proto::etcd::etcdserverpb::kv_client::KvClient;
use synod_proto::etcd::etcdserverpb::*;
use synod_testkit::linearizability::models::register::{Action, Input, Output, RegisterModel};
use synod_testkit::linearizability::{Budget, Operation, check};
use synod_types::Monotonic;
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::process::{Child, Command};
use tokio::time::{sleep, timeout};
use tonic::transport::Channel;

use super::requests::Random;
use super::server::{Clients, Synod};

const REGISTERS: u64 = 4;

/// How many responses each client must get between two faults.
const RESPONSES: u64 = 20;

enum Client {
    Grpc(KvClient<Channel>),
    Program(Child),
}

impl Client {
    /// Returns `None` if the outcome is unknown.
    async fn send(&mut self, input: Input) -> Option<Output> {
        match self {
            Self::Grpc(kv) => timeout(Duration::from_secs(5), call(kv, input)).await.ok()?,
            Self::Program(child) => call_program(child, input).await,
        }
    }
}

async fn call(kv: &mut KvClient<Channel>, Input { register, action }: Input) -> Option<Output> {
    let text = |number: u64| Bytes::from(number.to_string());
    let put = |value| PutRequest { key: text(register), value: text(value), ..Default::default() };
    let key = text(register);
    match action {
        Action::Read => {
            let found = kv.range(RangeRequest { key, ..Default::default() }).await.ok()?.into_inner();
            Some(Output::Read(String::from_utf8_lossy(&found.kvs[0].value).parse().unwrap()))
        }
        Action::Write(value) => kv.put(put(value)).await.ok().map(|_| Output::Written),
        Action::CompareAndSet(expected, value) => {
            let (target, target_union) =
                (CompareTarget::Value.into(), Some(TargetUnion::Value(text(expected))));
            let compare = vec![Compare { key, target, target_union, ..Default::default() }];
            let success = vec![RequestOp { request: Some(request_op::Request::RequestPut(put(value))) }];
            let done = kv.txn(TxnRequest { compare, success, failure: Vec::new() }).await.ok()?;
            Some(Output::Compared(done.into_inner().succeeded))
        }
    }
}

async fn call_program(child: &mut Child, Input { register, action }: Input) -> Option<Output> {
    let request = match action {
        Action::Read => format!("get {register}\n"),
        Action::Write(value) => format!("put {register} {value}\n"),
        Action::CompareAndSet(expected, value) => format!("swap {register} {expected} {value}\n"),
    };
    child.stdin.as_mut().unwrap().write_all(request.as_bytes()).await.unwrap();
    let mut response = String::new();
    BufReader::new(child.stdout.as_mut().unwrap()).read_line(&mut response).await.unwrap();
    match (action, response.trim()) {
        (_, "error") => None,
        (Action::Read, value) => Some(Output::Read(value.parse().unwrap())),
        (Action::Write(_), _) => Some(Output::Written),
        (Action::CompareAndSet(..), succeeded) => Some(Output::Compared(succeeded.parse().unwrap())),
    }
}

struct Recording {
    started: Instant,
    history: RefCell<Vec<Operation<Input, Output>>>,
    /// The node of each client, and its number of responses since the last fault.
    clients: Vec<(usize, Cell<u64>)>,
    is_over: Cell<bool>,
}

impl Recording {
    fn now(&self) -> Monotonic {
        Monotonic::from_nanos(0) + self.started.elapsed()
    }

    async fn run(&self, number: usize, mut sender: Client) {
        let client = number as u64;
        let (mut random, mut value, mut register, mut last_read) = (Random(client), client << 32, 0, None);
        while !self.is_over.get() {
            value += 1;
            let action = match last_read.take() {
                Some(expected) if random.below(2) == 0 => Action::CompareAndSet(expected, value),
                _ => {
                    register = random.below(REGISTERS);
                    if random.below(4) == 0 { Action::Write(value) } else { Action::Read }
                }
            };
            let (input, invoked_at) = (Input { register, action }, self.now());
            let output = sender.send(input).await;
            let returned = output.map(|output| (self.now(), output));
            self.history.borrow_mut().push(Operation { client, input, invoked_at, returned });
            if let Some(Output::Read(read)) = output {
                last_read = Some(read);
            }
            self.clients[number].1.update(|responses| responses + u64::from(output.is_some()));
            // Limits the size of the history, and its number of unknown outcomes.
            sleep(Duration::from_millis(if output.is_some() { random.below(10) } else { 500 })).await;
        }
    }

    /// Waits until all clients get responses, except those of a paused node.
    async fn progress(&self, paused: Option<usize>) {
        self.clients.iter().for_each(|(_, responses)| responses.set(0));
        let is_done =
            |(node, responses): &(usize, Cell<u64>)| Some(*node) == paused || responses.get() >= RESPONSES;
        eventually("all clients get responses", async || self.clients.iter().all(is_done)).await;
    }

    /// Pauses every node, then kills every node, so both faults hit a leader. Then kills all at once.
    async fn inject_faults(&self, synod: &Synod) {
        let names = ["node-0", "node-1", "node-2"];
        self.progress(None).await;
        for (node, name) in names.iter().enumerate().take(by_effort(2, 3)) {
            let pid = synod.dev.node_pid("store", name).unwrap();
            kill_process(pid, Signal::STOP).unwrap();
            self.progress(Some(node)).await;
            kill_process(pid, Signal::CONT).unwrap();
            self.progress(None).await;
        }
        for killed in names.chunks(1).take(by_effort(1, 3)).chain([&names[..]]) {
            join_all(killed.iter().map(|name| synod.dev.kill_node("store", name))).await;
            self.progress(None).await;
        }
        self.is_over.set(true);
    }
}

#[tokio::test]
async fn histories_are_linearizable_while_nodes_are_killed_and_paused() {
    let synod = Synod::start(3).await;
    let mut kv = synod.clients().await.kv;
    for register in 0..REGISTERS {
        call(&mut kv, Input { register, action: Action::Write(0) }).await.unwrap();
    }
    let (programs, mut senders) = (std::env::var("ETCD_CLIENTS").unwrap_or_default(), Vec::new());
    for (node, port) in synod.ports().into_iter().enumerate() {
        for _ in 0..2 {
            senders.push((node, Client::Grpc(Clients::connect(port).await.kv)));
        }
        for program in programs.split_terminator(':') {
            let mut command = Command::new(program);
            command.arg(format!("127.0.0.1:{port}")).stdin(Stdio::piped()).stdout(Stdio::piped());
            senders.push((node, Client::Program(command.kill_on_drop(true).spawn().unwrap())));
        }
    }
    let clients = senders.iter().map(|(node, _)| (*node, Cell::new(0))).collect();
    let recording = Recording {
        started: Instant::now(),
        history: RefCell::default(),
        clients,
        is_over: Cell::new(false),
    };
    let running = senders.into_iter().enumerate().map(|(number, (_, sender))| recording.run(number, sender));
    tokio::join!(join_all(running), recording.inject_faults(&synod));
    let report = check(&RegisterModel, &recording.history.into_inner(), Budget::default()).unwrap();
    assert!(report.is_linearizable(), "{report}");
    println!("{report}");
}
