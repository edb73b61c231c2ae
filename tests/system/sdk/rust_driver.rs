//! The conformance driver of the Rust client. `docs/protocol.md` describes its requests.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::future::pending;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures::{StreamExt as _, TryStreamExt as _};
use serde_json::{Value, json};
use synod_client::election::Candidacy;
use synod_client::list::End;
use synod_client::lock::{Guard, Guards};
use synod_client::worker::{Job, Worker};
use synod_client::{Client, Election, Error, Fence, Group, Ownership, Result, Version, map};
use tokio::sync::{Notify, mpsc, oneshot, watch};

struct Driver {
    group: Group,
    /// The timeout of a candidacy is that of its client. A client stays, so that its end cleans up nothing.
    by_timeout: tokio::sync::Mutex<BTreeMap<Duration, Group>>,
    held: Mutex<BTreeMap<u64, Held>>,
    cancellations: Mutex<BTreeMap<u64, Arc<Notify>>>,
    freshness: Mutex<BTreeMap<u64, watch::Receiver<bool>>>,
    /// The running jobs, by worker and value. Each waits for whether it fails.
    jobs: Mutex<BTreeMap<(u64, String), oneshot::Sender<bool>>>,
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
    let (by_timeout, held, cancellations, freshness, jobs) = Default::default();
    let driver = Arc::new(Driver { group, by_timeout, held, cancellations, freshness, jobs });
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

    /// Drops the future when the request is canceled.
    async fn cancelable<T>(&self, call: impl IntoFuture<Output = Result<T>>) -> Result<T> {
        tokio::select! {
            biased;
            outcome = call.into_future() => outcome,
            () = self.canceled.notified() => Err(synod_types::Error::new(synod_types::ErrorCode::Cancelled, "canceled").into()),
        }
    }
}

fn failure(id: u64, error: &Error) -> Value {
    let (code, message) = (error.code().as_str(), error.to_string());
    json!({"id": id, "error": {"code": code, "mayHaveHappened": error.may_have_happened(), "retryable": error.is_safe_to_retry(), "message": message}})
}

fn text(value: &[u8]) -> &str {
    std::str::from_utf8(value).unwrap()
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
                json!({"value": group.counter(name).increment(request["delta"].as_i64().unwrap()).await?})
            }
            "counter.get" => json!({"value": group.counter(name).get().await?}),
            "map.put" => {
                let put = group.map(name).put(field("key"), field("value"));
                let put = if let Some(version) = request["ifVersion"].as_u64() {
                    put.if_version(Version(version))
                } else {
                    put
                };
                json!({"version": put.await?.version.get()})
            }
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
            "map.transact" => {
                let inserts = request["inserts"].as_object().unwrap().iter();
                let transaction = inserts.fold(group.map(name).transaction(), |all, (key, value)| {
                    all.insert(key, value.as_str().unwrap().to_owned())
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
            "job.finish" => {
                let job = self.jobs.lock().unwrap().remove(&(number("of"), field("value")));
                let _ = job.map(|job| job.send(request["fail"] == true));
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

    async fn lead(&self, request: &Request) -> Result<()> {
        let work = async |term: Fence| {
            print(&json!({"id": request.id, "leading": term.get()}));
            let _stopped = Farewell(Some(json!({"id": request.id, "stopped": term.get()})));
            pending().await
        };
        tokio::select! {
            ended = async { self.election(request).await?.run_while_leader(request.text("candidate"), work).await } => ended,
            () = request.canceled.notified() => Ok(()),
        }
    }

    async fn work(&self, request: &Request, worker: Worker) -> Result<()> {
        let worker = worker
            .concurrency(request.number("concurrency") as usize)
            .prefetch(request.number("prefetch") as usize);
        let work = async |job: Job| {
            let (id, value, (finish, finished)) = (request.id, text(&job.value), oneshot::channel());
            self.jobs.lock().unwrap().insert((id, value.to_owned()), finish);
            print(&json!({"id": id, "started": value, "deliveries": job.deliveries}));
            let mut aborted = Farewell(Some(json!({"id": id, "aborted": value})));
            let fails = finished.await.unwrap();
            aborted.0 = None;
            if fails { Err("as requested") } else { Ok(()) }
        };
        let worker = worker.retry_delay(request.ms("retryDelayMs")).grace(request.ms("graceMs"));
        worker.run(request.canceled.notified(), work).await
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
