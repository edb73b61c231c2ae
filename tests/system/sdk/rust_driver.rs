//! The conformance driver of the Rust client. `docs/contributing/conformance.md` describes its requests.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::future::pending;
use std::panic::AssertUnwindSafe;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures::{FutureExt as _, StreamExt as _, TryStreamExt as _};
use serde_json::{Value, json};
use synod_client::election::Candidacy;
use synod_client::keyspace::Keys;
use synod_client::list::End;
use synod_client::lock::{Guard, Guards};
use synod_client::queue::{JobInfo, JobRecord};
use synod_client::worker::{Job, Worker};
use synod_client::{
    Client, Counter, Election, Error, ErrorCode, Fence, Group, Map, Ownership, Result, Version, map,
};
use tokio::sync::{Notify, mpsc, oneshot, watch};

/// The error of a leader that fails on request.
const LEADER_ERROR: &str = "the function has failed";

struct Driver {
    group: Group,
    /// The timeout of a candidacy is that of its client. A client stays, so that its end cleans up nothing.
    by_timeout: tokio::sync::Mutex<BTreeMap<Duration, Group>>,
    held: Mutex<BTreeMap<u64, Held>>,
    cancellations: Mutex<BTreeMap<u64, Arc<Notify>>>,
    freshness: Mutex<BTreeMap<u64, watch::Receiver<bool>>>,
    copies: Mutex<BTreeMap<u64, map::LocalCopy>>,
    /// The latest calls of functions, by loop and value. Each waits for the request that ends it.
    calls: Mutex<BTreeMap<(u64, String), oneshot::Sender<Value>>>,
}

enum Held {
    One(Guard),
    Several(Guards),
    Candidacy(Candidacy),
}

/// Prints a line when dropped.
struct Farewell(Option<Value>);

impl Drop for Farewell {
    fn drop(&mut self) {
        self.0.iter().for_each(print);
    }
}

fn print(line: &Value) {
    println!("{line}");
}

#[tokio::main(flavor = "current_thread")]
async fn main() {
    let group = match async { Client::builder().build().await?.default_group().await }.await {
        Ok(group) => group,
        Err(error) => return print(&failure(0, &error)),
    };
    print(&json!({"ready": true}));
    let (by_timeout, held, cancellations, freshness, copies, calls) = Default::default();
    let driver = Arc::new(Driver { group, by_timeout, held, cancellations, freshness, copies, calls });
    let (input, mut lines) = mpsc::unbounded_channel();
    std::thread::spawn(move || std::io::stdin().lines().try_for_each(|line| input.send(line.unwrap())));
    while let Some(line) = lines.recv().await {
        let (driver, request) = (driver.clone(), serde_json::from_str::<Value>(&line).unwrap());
        let (id, canceled) = (request["id"].as_u64().unwrap(), Arc::new(Notify::new()));
        driver.cancellations.lock().unwrap().insert(id, canceled.clone());
        tokio::spawn(async move {
            let line = driver.serve(&Request { id, fields: request, canceled }).await;
            print(&line.unwrap_or_else(|error| failure(id, &error)));
            driver.cancellations.lock().unwrap().remove(&id);
        });
    }
}

struct Request {
    id: u64,
    fields: Value,
    canceled: Arc<Notify>,
}

impl Request {
    fn text(&self, field: &str) -> &str {
        self.fields[field].as_str().unwrap_or_default()
    }

    fn number(&self, field: &str) -> u64 {
        self.fields[field].as_u64().unwrap()
    }

    fn ms(&self, field: &str) -> Duration {
        Duration::from_millis(self.number(field))
    }

    fn optional_ms(&self, field: &str) -> Option<Duration> {
        self.fields[field].as_u64().map(Duration::from_millis)
    }

    /// Drops the future when the request is canceled.
    async fn cancelable<T>(&self, call: impl IntoFuture<Output = Result<T>>) -> Result<T> {
        tokio::select! {
            biased;
            outcome = call.into_future() => outcome,
            () = self.canceled.notified() => Err(error_of(ErrorCode::Cancelled, "canceled")),
        }
    }
}

fn error_of(code: ErrorCode, message: &str) -> Error {
    synod_types::Error::new(code, message).into()
}

fn failure(id: u64, error: &Error) -> Value {
    let code = if error.message() == LEADER_ERROR { "FUNCTION" } else { error.code().as_str() };
    let message = error.to_string();
    json!({"id": id, "error": {"code": code, "mayHaveHappened": error.may_have_happened(), "retryable": error.is_retryable(), "message": message}})
}

fn text(value: &[u8]) -> &str {
    std::str::from_utf8(value).unwrap()
}

fn headers(record: &JobRecord) -> BTreeMap<String, String> {
    record.headers.iter().cloned().collect()
}

impl Driver {
    /// Executes a request, and returns its last line.
    async fn serve(&self, request: &Request) -> Result<Value> {
        let (id, name) = (request.id, request.text("name"));
        let op = request.text("op");
        let ok = match op.split('.').next().unwrap() {
            _ if op.ends_with(".work") || op.ends_with(".lead") => {
                print(&json!({"id": id, "ok": {}}));
                match op {
                    "election.lead" => self.lead(request).await?,
                    "queue.work" => {
                        let receive = self.group.queue(name).receive().visibility(request.ms("visibilityMs"));
                        self.work(request, receive.worker()).await?;
                    }
                    _ => {
                        self.work(
                            request,
                            self.group.stream(name).existing_consumer(request.text("consumer")).worker(),
                        )
                        .await?
                    }
                }
                return Ok(json!({"id": id, "ended": true}));
            }
            "lock" | "semaphore" | "election" => request.cancelable(self.own(request)).await?,
            _ if matches!(op, "queue.enqueue" | "queue.job" | "queue.cancel" | "queue.retry") => {
                request.cancelable(self.by_id(request)).await?
            }
            "value" | "hash" | "keyspace" => request.cancelable(self.change(request)).await?,
            _ if matches!(op, "stream.publish" | "stream.purge") => {
                request.cancelable(self.change(request)).await?
            }
            _ if op.ends_with(".take") || op.ends_with(".consume") => self.take(request).await?,
            _ => request.cancelable(self.execute(id, &request.fields)).await?,
        };
        Ok(json!({"id": id, "ok": ok}))
    }

    async fn execute(&self, id: u64, request: &Value) -> Result<Value> {
        let field = |name: &str| request[name].as_str().unwrap().to_owned();
        let number = |name: &str| request[name].as_u64().unwrap();
        let (group, name) = (&self.group, request["name"].as_str().unwrap_or_default());
        Ok(match field("op").as_str() {
            "counter.increment" => {
                let timeout = request["timeoutMs"].as_u64().map(Duration::from_millis);
                let counter = timeout.into_iter().fold(group.counter(name), Counter::request_timeout);
                json!({"value": counter.increment(request["delta"].as_i64().unwrap()).await?})
            }
            "counter.get" => json!({"value": group.counter(name).get().await?}),
            "map.put" => {
                let mut put = self.map(request).put(field("key"), field("value"));
                if let Some(version) = request["ifVersion"].as_u64() {
                    put = put.if_version(Version(version));
                }
                if let Some(ttl_ms) = request["ttlMs"].as_u64() {
                    put = put.ttl(Duration::from_millis(ttl_ms));
                }
                if request["keepTtl"] == true {
                    put = put.keep_ttl();
                }
                json!({"version": put.await?.version.get()})
            }
            "map.expire" => {
                let ttl = Duration::from_millis(number("ttlMs"));
                json!({"found": group.map(name).expire(field("key"), Some(ttl)).await?})
            }
            "map.copy" | "copy.read" => self.copy(id, request).await?,
            "map.get" => group.map(name).get(field("key")).await?.map_or_else(
                || json!({}),
                |it| json!({"value": text(&it.value), "version": it.version.get()}),
            ),
            "map.keys" => {
                let mut keys: Vec<_> =
                    group.map(name).entries().map_ok(|entry| entry.key).try_collect().await?;
                keys.sort();
                json!({"keys": keys})
            }
            "map.len" => json!({"len": group.map(name).len().await?}),
            "map.create" => self.map(request).ensure().await.map(|()| json!({}))?,
            "map.transact" => {
                let inserts = request["inserts"].as_object().unwrap().iter();
                let transaction = inserts.fold(group.map(name).transaction(), |all, (key, value)| {
                    let value = value.as_str().unwrap().to_owned();
                    match request["ifVersion"].as_u64() {
                        Some(version) => all.put(key, value).if_version(Version(version)),
                        None => all.insert(key, value),
                    }
                });
                transaction.commit().await.map(|_| json!({}))?
            }
            "map.watch" => self.watch(id, name, request["cursor"].as_str()).await?,
            "queue.push" => group.queue(name).push([field("value")]).await.map(|_| json!({}))?,
            "queue.move" => {
                json!({"value": group.queue(name).move_to(&field("destination"), End::Front, End::Back).await?.as_deref().map(text)})
            }
            "watch.stale" => json!({"stale": !*self.freshness.lock().unwrap()[&number("of")].borrow()}),
            "state" => json!({"connected": group.is_connected()}),
            "job.finish" | "leader.finish" => {
                let value = request["value"].as_str().unwrap_or_default().to_owned();
                let call = self.calls.lock().unwrap().remove(&(number("of"), value));
                let _ = call.map(|call| call.send(request.clone()));
                json!({})
            }
            "cancel" => {
                self.cancellations.lock().unwrap().get(&number("of")).inspect(|it| it.notify_one());
                json!({})
            }
            "block" => {
                std::thread::sleep(Duration::from_millis(number("ms")));
                json!({})
            }
            op => panic!("unknown op {op}"),
        })
    }

    /// The map of a request, with its fencing token.
    fn map(&self, request: &Value) -> Map {
        let map = self.group.map(request["name"].as_str().unwrap());
        match request["fence"].as_u64() {
            Some(fence) => map.if_fence_of(&self.group.lock(request["lock"].as_str().unwrap()), Fence(fence)),
            None => map,
        }
    }

    /// Writes to a value, hash, keyspace or stream.
    async fn change(&self, request: &Request) -> Result<Value> {
        let [name, key, value, prefix] =
            ["name", "key", "value", "prefix"].map(|it| request.text(it).to_owned());
        let (group, version) = (&self.group, || Version(request.number("ifVersion")));
        match request.text("op") {
            "value.set" => group.value(name).set(value).if_version(version()).await.map(|_| json!({})),
            "hash.set" => {
                group.hash(name).set(&key, [(&key, value)]).if_version(version()).await.map(|_| json!({}))
            }
            "keyspace.put" => group.keyspace(name).put(key, value).await.map(|_| json!({})),
            "keyspace.remove" => {
                Ok(json!({"removed": group.keyspace(name).delete(Keys::prefix(prefix)).await?}))
            }
            "stream.publish" => group.stream(name).publish(key, value).await.map(|_| json!({})),
            _ => Ok(json!({"removed": group.stream(name).purge().filter(request.text("filter")).await?})),
        }
    }

    async fn copy(&self, id: u64, request: &Value) -> Result<Value> {
        if let Some(of) = request["of"].as_u64() {
            let copy = &self.copies.lock().unwrap()[&of];
            let (current, entries) = (copy.is_current(), copy.entries()?);
            let entries = BTreeMap::from_iter(entries.iter().map(|it| (&it.key, text(&it.value))));
            return Ok(json!({"current": current, "entries": entries}));
        }
        let map = self.group.map(request["name"].as_str().unwrap());
        let mut load = map.local_copy().prefix(request["prefix"].as_str().unwrap_or_default());
        if let Some(max_bytes) = request["maxBytes"].as_u64() {
            load = load.max_bytes(max_bytes as usize);
        }
        let copy = load.await?;
        self.copies.lock().unwrap().insert(id, copy);
        Ok(json!({}))
    }

    async fn by_id(&self, request: &Request) -> Result<Value> {
        let (queue, id) = (self.group.queue(request.text("name")), request.text("messageId"));
        let previous = match request.text("op") {
            "queue.cancel" => queue.cancel(id).await?,
            "queue.retry" => queue.retry(id).await?,
            "queue.job" => {
                let Some(JobInfo { state, value, record, worker, .. }) = queue.job(id).await? else {
                    return Ok(json!({}));
                };
                return Ok(json!({
                    "state": state.to_string(), "value": text(&value), "headers": headers(&record),
                    "deliveries": record.deliveries, "excused": record.excused,
                    "lastError": record.last_error.unwrap_or_default(), "worker": worker.unwrap_or_default(),
                }));
            }
            _ => {
                let mut push = queue.push([request.text("value").to_owned()]);
                if !id.is_empty() {
                    push = push.id(id);
                }
                if let Some(delay) = request.optional_ms("delayMs") {
                    push = push.delay(delay);
                }
                for (name, value) in request.fields["headers"].as_object().into_iter().flatten() {
                    push = push.header(name, value.as_str().unwrap());
                }
                let enqueued = push.enqueue().await?.remove(0);
                return Ok(json!({"messageId": enqueued.id, "duplicate": enqueued.duplicate}));
            }
        };
        Ok(previous.map_or_else(|| json!({}), |state| json!({"previous": state.to_string()})))
    }

    async fn take(&self, request: &Request) -> Result<Value> {
        let (op, name) = (request.text("op"), request.text("name"));
        if op == "queue.take" {
            let visibility = Duration::from_millis(request.fields["visibilityMs"].as_u64().unwrap_or(30_000));
            let receive = self.group.queue(name).receive().visibility(visibility).wait(request.ms("waitMs"));
            let Some(message) = request.cancelable(receive).await?.pop() else { return Ok(json!({})) };
            return message.acknowledge().await.map(|_| json!({"value": text(&message.value)}));
        }
        let consumer = self.group.stream(name).existing_consumer(request.text("consumer"));
        let delivery = match op {
            "stream.take" => request.cancelable(consumer.fetch().wait(request.ms("waitMs"))).await?.pop(),
            _ => request.cancelable(consumer.messages().try_next()).await?,
        };
        let Some(delivery) = delivery else { return Ok(json!({})) };
        delivery.acknowledge().await.map(|_| json!({"value": text(&delivery.message.payload)}))
    }

    async fn own(&self, request: &Request) -> Result<Value> {
        let (id, name) = (request.id, request.text("name"));
        let hold = |held| self.held.lock().unwrap().insert(id, held);
        let guard = match request.text("op") {
            "lock.acquire" => {
                self.group
                    .lock(name)
                    .acquire()
                    .lease(request.ms("leaseMs"))
                    .wait(request.ms("waitMs"))
                    .await?
            }
            "semaphore.acquire" => {
                let acquire = self.group.semaphore(name).limit(request.number("limit")).acquire();
                acquire.lease(request.ms("leaseMs")).wait(request.ms("waitMs")).await?
            }
            "lock.acquireAll" => {
                let names =
                    request.fields["names"].as_array().unwrap().iter().map(|name| name.as_str().unwrap());
                let acquire =
                    self.group.lock_all(names).lease(request.ms("leaseMs")).wait(request.ms("waitMs"));
                hold(Held::Several(acquire.await?));
                return Ok(json!({}));
            }
            "election.campaign" => {
                let (candidacy, term) =
                    self.election(request).await?.campaign(request.text("candidate")).await?;
                report_loss(id, candidacy.state_changes());
                hold(Held::Candidacy(candidacy));
                return Ok(json!({"term": term.get()}));
            }
            "lock.held" => {
                let held = self.held.lock().unwrap();
                return Ok(
                    json!({"held": matches!(&held[&request.number("of")], Held::One(it) if it.state() != Ownership::Lost)}),
                );
            }
            _ => {
                let held = self.held.lock().unwrap().remove(&request.number("of")).unwrap();
                match held {
                    Held::One(guard) => guard.release().await?,
                    Held::Several(guards) => guards.release().await?,
                    Held::Candidacy(candidacy) => candidacy.withdraw().await?,
                }
                return Ok(json!({}));
            }
        };
        let fence = guard.fence().get();
        report_loss(id, guard.state_changes());
        hold(Held::One(guard));
        Ok(json!({"fence": fence}))
    }

    async fn election(&self, request: &Request) -> Result<Election> {
        let (timeout, mut groups) = (request.ms("timeoutMs"), self.by_timeout.lock().await);
        if let Entry::Vacant(entry) = groups.entry(timeout) {
            entry.insert(Client::builder().session_timeout(timeout).build().await?.default_group().await?);
        }
        Ok(groups[&timeout].election(request.text("name")))
    }

    /// Prints the first line of a call, and waits for the request that ends it. Returns `None` after the wait for a lock.
    async fn call(&self, request: &Request, value: &str, line: Value) -> Option<Value> {
        let (finish, finished) = oneshot::channel();
        self.calls.lock().unwrap().insert((request.id, value.to_owned()), finish);
        print(&line);
        if request.text("mode") == "lock" {
            drop(self.group.lock(request.text("lock")).acquire().await);
            return None;
        }
        match finished.await {
            Ok(finish) => Some(finish),
            // A later call has the same value.
            Err(_) => pending().await,
        }
    }

    async fn lead(&self, request: &Request) -> Result<()> {
        let lead = async {
            let (election, limit) = (self.election(request).await?, request.optional_ms("timeLimitMs"));
            let work = |term| self.term(request, term);
            election
                .run_while_leader_for(request.text("candidate"), limit.unwrap_or(Duration::MAX), work)
                .await
        };
        tokio::select! {
            ended = AssertUnwindSafe(lead).catch_unwind() => {
                ended.unwrap_or_else(|_| Err(error_of(ErrorCode::Internal, LEADER_ERROR)))
            }
            () = request.canceled.notified() => Ok(()),
        }
    }

    async fn term(&self, request: &Request, term: Fence) -> Result<()> {
        let mut stopped = Farewell(Some(json!({"id": request.id, "stopped": term.get()})));
        let line = json!({"id": request.id, "leading": term.get()});
        let Some(finish) = self.call(request, "", line).await else { return Ok(()) };
        stopped.0.take();
        match finish["how"].as_str().unwrap_or("ok") {
            "ok" => Ok(()),
            "notHeld" => Err(error_of(ErrorCode::NotHeld, "as requested")),
            "error" => Err(error_of(ErrorCode::Internal, LEADER_ERROR)),
            // A panic without a report, which would look like the failure of a test.
            _ => std::panic::resume_unwind(Box::new("as requested")),
        }
    }

    async fn work(&self, request: &Request, worker: Worker) -> Result<()> {
        // A deaf function gets the default of the other clients.
        let cleanup_time = Duration::from_secs(if request.text("mode") == "deaf" { 5 } else { 0 });
        let mut worker = worker
            .concurrency(request.number("concurrency") as usize)
            .prefetch(request.number("prefetch") as usize)
            .grace(request.ms("graceMs"))
            .cleanup_time(request.optional_ms("cleanupMs").unwrap_or(cleanup_time));
        if let Some(delay) = request.optional_ms("retryDelayMs") {
            worker = worker.retry_delay(delay);
        }
        if let Some(limit) = request.optional_ms("timeLimitMs") {
            worker = worker.time_limit(limit);
        }
        if let Some(name) = request.fields["worker"].as_str() {
            worker = worker.name(name);
        }
        worker.run(request.canceled.notified(), |job| self.job(request, job)).await
    }

    async fn job(&self, request: &Request, job: Job) -> Result<(), String> {
        let (id, value, mode) = (request.id, text(&job.value), request.text("mode"));
        if mode == "auto" {
            print(&json!({"id": id, "done": value, "deliveries": job.deliveries}));
            return Ok(());
        }
        let mut line = json!({"id": id, "started": value, "deliveries": job.deliveries});
        if job.message.is_none() {
            line["messageId"] = json!(job.record.id);
            line["headers"] = json!(headers(&job.record));
        }
        let mut aborted = Farewell(Some(json!({"id": id, "aborted": value})));
        let canceled = async {
            job.canceled().await;
            if mode == "deaf" {
                drop(Farewell(aborted.0.take()));
                pending::<()>().await;
            }
        };
        let finish = tokio::select! {
            biased;
            finish = self.call(request, value, line) => finish,
            () = canceled => None,
        };
        let Some(finish) = finish else { return Ok(()) };
        aborted.0.take();
        let error = finish["text"].as_str().unwrap_or("as requested").to_owned();
        match finish["how"].as_str().unwrap_or(if finish["fail"] == true { "error" } else { "ok" }) {
            "ok" => {}
            "ack" => job.complete(),
            "later" => job.later(Duration::from_millis(finish["delayMs"].as_u64().unwrap_or(0))),
            "never" => {
                job.never();
                return Err(error);
            }
            "error" => return Err(error),
            _ => panic!("{error}"),
        }
        Ok(())
    }

    async fn watch(&self, id: u64, name: &str, cursor: Option<&str>) -> Result<Value> {
        let events = self.group.map(name).events();
        let mut events =
            if let Some(cursor) = cursor { events.after(cursor.parse()?) } else { events }.await?;
        self.freshness.lock().unwrap().insert(id, events.freshness_changes());
        tokio::spawn(async move {
            while let Some(event) = events.next().await {
                print(&match event.map(|event| event.change) {
                    Ok(map::Change::Inserted { key, value } | map::Change::Updated { key, value, .. }) => {
                        json!({"id": id, "event": {"key": key, "version": value.version.get(), "cursor": events.cursor().to_string()}})
                    }
                    Ok(_) => continue,
                    Err(error) => failure(id, &error),
                });
            }
        });
        Ok(json!({}))
    }
}

fn report_loss(id: u64, mut states: watch::Receiver<Ownership>) {
    tokio::spawn(async move {
        if states.wait_for(|state| *state == Ownership::Lost).await.is_ok() {
            print(&json!({"id": id, "lost": true}));
        }
    });
}
