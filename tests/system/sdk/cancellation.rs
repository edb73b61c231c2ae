//! Cancels each operation that can leave something held, after each message that it sends or receives.
//!
//! The proxies let 0, 1, 2… reads pass, until the operation completes first. Whatever the program does not get must become free again
//! long before its lease ends, and a message that it has not seen must not count as delivered.

use std::future::pending;
use std::time::Duration;

use serde_json::{Value, json};
use synod_effort::by_effort;
use synod_harness::soon;
use synod_types::PrimitiveKind::{self, Election, Lock, Queue, Semaphore, Stream};
use tokio::time::{sleep, timeout};

use super::cluster::{Cluster, name_on};
use super::drivers::{self, Driver, Lines};
use super::inspector::{CONSUMER, Inspector, LONG_MS, Usage};
use super::proxy::Mode;
use super::seed::Choices;

/// The number of messages. It is more than any client keeps ready.
const MESSAGES: u64 = 20;

/// The operation, its type, and whether it must wait for another client.
const CASES: [(&str, PrimitiveKind, bool); 17] = [
    ("lock.acquire", Lock, false),
    ("lock.acquire", Lock, true),
    ("lock.acquireAll", Lock, true),
    ("lock.release", Lock, false),
    ("semaphore.acquire", Semaphore, true),
    ("election.campaign", Election, false),
    ("election.campaign", Election, true),
    ("election.resign", Election, false),
    ("election.lead", Election, true),
    ("queue.take", Queue, false),
    ("queue.take", Queue, true),
    ("queue.work", Queue, true),
    ("stream.take", Stream, false),
    ("stream.take", Stream, true),
    ("stream.consume", Stream, false),
    ("stream.consume", Stream, true),
    ("stream.work", Stream, false),
];

struct Attempt<'a> {
    cluster: &'a Cluster,
    inspector: &'a Inspector,
    driver: &'a Driver,
    op: &'a str,
    kind: PrimitiveKind,
    waits: bool,
    /// `lock.acquireAll` uses both, and the other operations the first one.
    names: [String; 2],
}

impl Attempt<'_> {
    fn has_messages(&self) -> bool {
        matches!(self.kind, Queue | Stream)
    }

    fn is_loop(&self) -> bool {
        self.op.ends_with(".work") || self.op.ends_with(".lead")
    }

    /// Prepares the primitive, and returns the request.
    async fn prepare(&self, number: u64) -> Value {
        let Self { inspector, kind, names: [name, _], .. } = self;
        if *kind == Stream {
            inspector.create_consumer(name, LONG_MS).await;
        }
        match (kind, self.waits) {
            (Lock | Semaphore, true) => inspector.acquire(*kind, name).await,
            (Election, true) => inspector.enter(name, number).await,
            (Queue | Stream, false) => inspector.add(*kind, name, 0..MESSAGES).await,
            _ => {}
        }
        let wait_ms = if self.waits { LONG_MS } else { 0 };
        let request = json!({
            "name": name, "names": self.names, "candidate": "c", "consumer": CONSUMER, "limit": 1, "waitMs": wait_ms,
            "leaseMs": LONG_MS, "timeoutMs": LONG_MS, "visibilityMs": LONG_MS,
            "concurrency": 2, "prefetch": 3, "retryDelayMs": 1, "graceMs": 0,
        });
        let first = match self.op {
            "lock.release" => "lock.acquire",
            "election.resign" => "election.campaign",
            _ => return request,
        };
        let (id, outcome, _) = self.driver.begin(first, request).await;
        outcome.unwrap();
        json!({"of": id})
    }

    /// Lets a waiting operation complete.
    async fn unblock(&self) {
        let Self { inspector, kind, names: [name, _], .. } = self;
        match kind {
            _ if !self.waits => {}
            Lock | Semaphore => inspector.release(*kind, name).await,
            Election => inspector.evict(name, "inspector").await,
            _ => inspector.add(*kind, name, 0..MESSAGES).await,
        }
    }

    /// Sends the request, and cancels it after some steps. Returns its ID, its lines, and whether it has completed first.
    async fn run(&self, request: Value, steps: u32, delay: Duration) -> (u64, Vec<Value>, bool) {
        let (proxies, has_ended) = (&self.cluster.proxies, tokio::sync::Notify::new());
        proxies.send_replace(Mode::Steps(steps));
        let (id, mut lines) = self.driver.send(self.op, request);
        let other_client = async {
            let is_waiting = async {
                if !self.waits {
                    return pending().await;
                }
                self.inspector.until(self.kind, &self.names[0], |usage| usage.waiting > 0).await;
            };
            tokio::select! {
                () = is_waiting => {}
                () = has_ended.notified() => {}
            }
            self.unblock().await;
        };
        let program = async {
            let (mut seen, mut mode) = (Vec::new(), proxies.subscribe());
            let is_complete = tokio::select! {
                _ = mode.wait_for(|mode| *mode == Mode::Steps(0)) => false,
                () = self.read(&mut lines, &mut seen, |line| !self.is_loop() || line.get("ok").is_none()) => true,
            };
            // The cancellation races with the last message that has passed.
            sleep(delay).await;
            self.driver.ok("cancel", json!({"of": id})).await;
            let is_last = |line: &Value| !self.is_loop() || line.get("ended").or(line.get("error")).is_some();
            let end = self.read(&mut lines, &mut seen, is_last);
            if self.op.contains(".acquire") || self.op.ends_with(".campaign") {
                // These return without the network.
                end.await;
            } else {
                // The length of the fault.
                let _ = timeout(Duration::from_millis(10), end).await;
            }
            proxies.send_replace(Mode::Pass);
            self.read(&mut lines, &mut seen, is_last).await;
            has_ended.notify_one();
            (id, seen, is_complete)
        };
        tokio::join!(program, other_client).0
    }

    async fn read(&self, lines: &mut Lines, seen: &mut Vec<Value>, is_last: impl Fn(&Value) -> bool) {
        while !seen.last().is_some_and(&is_last) {
            seen.push(soon(&format!("the next line for {}", self.names[0]), lines.recv()).await.unwrap());
        }
    }

    /// Gives back what the program has got, and checks the rest.
    async fn check(&self, id: u64, lines: &[Value]) {
        let (last, name) = (lines.last().unwrap(), &self.names[0]);
        assert!(last.get("error").is_none_or(|error| error["code"] == "CANCELLED"), "{name}: {last}");
        if last.get("ok").is_some() && self.op.contains(".acquire") {
            self.driver.ok("lock.release", json!({"of": id})).await;
        } else if last.get("ok").is_some() && self.op.ends_with(".campaign") {
            self.driver.ok("election.resign", json!({"of": id})).await;
        }
        self.inspector.until(self.kind, name, |usage| *usage == Usage::default()).await;
        if self.has_messages() {
            let is_taken = |value: &u64| last["ok"]["value"] == json!(value.to_string());
            let starts = |value: u64| {
                lines.iter().filter(|line| line["started"] == json!(value.to_string())).count() as u32
            };
            let expected =
                Vec::from_iter((0..MESSAGES).filter(|it| !is_taken(it)).map(|it| (it, starts(it))));
            assert_eq!(
                self.inspector.drain(self.kind, name, expected.len()).await,
                expected,
                "{name}: {lines:?}"
            );
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
#[cfg_attr(short_effort, ignore = "needs the full effort")]
async fn canceled_operations_leave_nothing_held() {
    let cluster = Cluster::steady().await;
    let (inspector, mut choices, mut used) = (Inspector::new(&cluster).await, Choices::new(), Vec::new());
    let drivers = drivers::connect(&cluster).await;
    for driver in &drivers {
        for (op, kind, waits) in CASES {
            for steps in (0..).step_by(by_effort(5, 1)) {
                let name = format!("{}-{op}-waits-{waits}-after-{steps}", driver.name);
                assert!(steps < 300, "{name} does not complete");
                let partition = choices.below(2) as u32;
                let names = [name_on(partition, &name), name_on(1 - partition, &name)];
                let attempt =
                    Attempt { cluster: &cluster, inspector: &inspector, driver, op, kind, waits, names };
                let request = attempt.prepare(used.len() as u64).await;
                let (id, lines, is_complete) =
                    attempt.run(request, steps, Duration::from_millis(choices.below(3))).await;
                attempt.check(id, &lines).await;
                used.extend(
                    attempt.names.iter().take(if kind == Lock { 2 } else { 1 }).map(|it| (kind, it.clone())),
                );
                if is_complete {
                    break;
                }
            }
        }
    }
    // A request that has overtaken its cleanup arrives after the first check. The inspector holds the messages by now.
    for (kind, name) in used {
        inspector.until(kind, &name, |usage| usage.waiting == 0 && (kind == Queue || usage.held == 0)).await;
    }
}
