//! The driver of the Rust client. It runs on a thread of its own, as the program of a user would.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures::{StreamExt as _, TryStreamExt as _};
use serde_json::{Value, json};
use synod_client::election::Candidacy;
use synod_client::list::End;
use synod_client::lock::Guard;
use synod_client::{Client, Credentials, Error, Group, Ownership, Result, Version, map};
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender};
use tokio::sync::watch;

use super::cluster::Cluster;

struct Driver {
    builder: Box<dyn Fn() -> synod_client::ClientBuilder + Send + Sync>,
    group: Group,
    lines: UnboundedSender<Value>,
    locks: Mutex<BTreeMap<u64, Guard>>,
    candidacies: Mutex<BTreeMap<u64, (Client, Candidacy)>>,
}

pub(crate) fn spawn(
    cluster: &Cluster,
    token: &str,
    mut requests: UnboundedReceiver<Value>,
    lines: UnboundedSender<Value>,
) {
    let (address, ca, token) =
        (cluster.controller(), std::fs::read_to_string(cluster.ca_file()).unwrap(), token.to_owned());
    let builder = move || {
        Client::builder()
            .controller(&address)
            .controller_ca(&ca)
            .credentials(Credentials::Token(token.clone()))
    };
    let run = async move {
        let group = match async { builder().build().await?.default_group().await }.await {
            Ok(group) => group,
            Err(error) => return drop(lines.send(failure(0, &error))),
        };
        let _ = lines.send(json!({"ready": true}));
        let (locks, candidacies) = Default::default();
        let driver = Arc::new(Driver { builder: Box::new(builder), group, lines, locks, candidacies });
        while let Some(request) = requests.recv().await {
            let (driver, id) = (driver.clone(), request["id"].as_u64().unwrap());
            tokio::spawn(async move {
                let outcome = driver.execute(id, &request).await;
                let _ = driver
                    .lines
                    .send(outcome.map_or_else(|error| failure(id, &error), |ok| json!({"id": id, "ok": ok})));
            });
        }
    };
    std::thread::spawn(|| {
        tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap().block_on(run)
    });
}

fn failure(id: u64, error: &Error) -> Value {
    let (code, message) = (error.code().as_str(), error.to_string());
    json!({"id": id, "error": {"code": code, "mayHaveHappened": error.may_have_happened(), "retryable": error.is_retryable(), "message": message}})
}

fn text(value: &[u8]) -> &str {
    std::str::from_utf8(value).unwrap()
}

impl Driver {
    async fn execute(&self, id: u64, request: &Value) -> Result<Value> {
        let field = |name: &str| request[name].as_str().unwrap().to_owned();
        let number = |name: &str| request[name].as_u64().unwrap();
        let ms = |name: &str| Duration::from_millis(number(name));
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
            "queue.take" => {
                let Some(message) = group.queue(name).receive().wait(ms("waitMs")).await?.pop() else {
                    return Ok(json!({}));
                };
                message.acknowledge().await.map(|_| json!({"value": text(&message.value)}))?
            }
            "lock.acquire" => {
                let guard = group.lock(name).acquire().lease(ms("leaseMs")).wait(ms("waitMs")).await?;
                let fence = guard.fence().get();
                self.report_loss(id, guard.state_changes());
                self.locks.lock().unwrap().insert(id, guard);
                json!({"fence": fence})
            }
            "lock.held" => {
                json!({"held": self.locks.lock().unwrap()[&number("of")].state() != Ownership::Lost})
            }
            "lock.release" => {
                let guard = self.locks.lock().unwrap().remove(&number("of")).unwrap();
                guard.release().await.map(|()| json!({}))?
            }
            "election.campaign" => {
                let client = (self.builder)().session_timeout(ms("timeoutMs")).build().await?;
                let candidacy =
                    client.default_group().await?.election(name).enter(field("candidate")).await?;
                let term = candidacy.wait_until_leader().await?.get();
                self.report_loss(id, candidacy.state_changes());
                self.candidacies.lock().unwrap().insert(id, (client, candidacy));
                json!({"term": term})
            }
            "election.resign" => {
                let (_client, candidacy) = self.candidacies.lock().unwrap().remove(&number("of")).unwrap();
                candidacy.withdraw().await.map(|()| json!({}))?
            }
            "block" => {
                std::thread::sleep(ms("ms"));
                json!({})
            }
            op => panic!("unknown op {op}"),
        })
    }

    async fn watch(&self, id: u64, name: &str, cursor: Option<&str>) -> Result<Value> {
        let events = self.group.map(name).events();
        let mut events =
            if let Some(cursor) = cursor { events.after(cursor.parse()?) } else { events }.await?;
        let lines = self.lines.clone();
        tokio::spawn(async move {
            while let Some(event) = events.next().await {
                let _ = lines.send(match event.map(|event| event.change) {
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

    fn report_loss(&self, id: u64, mut states: watch::Receiver<Ownership>) {
        let lines = self.lines.clone();
        tokio::spawn(async move {
            if states.wait_for(|state| *state == Ownership::Lost).await.is_ok() {
                let _ = lines.send(json!({"id": id, "lost": true}));
            }
        });
    }
}
