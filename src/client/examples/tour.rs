//! A tour of all primitive types, against a running group. Start `synod dev`, then in another terminal:
//!
//! ```text
//! cargo run --package synod-client --example tour
//! ```
//!
//! The controller is that of `SYNOD_CONTROLLER` [default: `http://127.0.0.1:5679`]. The group is that of `SYNOD_GROUP`
//! [default: the only group of the namespace]. The tour removes all its data except the visitor counter.

use std::io::{self, Write};
use std::process::ExitCode;
use std::time::Duration;

use futures::future::try_join_all;
use futures::{StreamExt as _, TryStreamExt as _};
use synod_client::map::Change as MapChange;
use synod_client::{Client, Error, Group};

/// Errors of the group and of the terminal.
type Result<T = (), E = Box<dyn std::error::Error + Send + Sync>> = std::result::Result<T, E>;

#[tokio::main]
async fn main() -> ExitCode {
    let toured = async {
        let client = Client::builder().application("tour").client_name("tour").build().await?;
        tour(&client.default_group().await?, &mut io::stdout()).await?;
        client.close().await;
        Ok(())
    };
    let Err(error) = toured.await else { return ExitCode::SUCCESS };
    let error: Box<dyn std::error::Error + Send + Sync> = error;
    eprintln!("error: {error}");
    if let Some(hint) = error.downcast_ref::<Error>().and_then(Error::hint) {
        eprintln!("{hint}");
    }
    ExitCode::FAILURE
}

/// Shows one primitive type after the other.
pub(crate) async fn tour(group: &Group, out: &mut impl Write) -> Result {
    writeln!(out, "group {}, {} partitions", group.name(), group.topology().partitions.len())?;
    counter(group, out).await?;
    value(group, out).await?;
    map(group, out).await?;
    set(group, out).await?;
    collections(group, out).await?;
    queue(group, out).await?;
    stream(group, out).await?;
    statistics(group, out).await?;
    keyspace(group, out).await?;
    objects(group, out).await?;
    lock(group, out).await?;
    semaphore(group, out).await?;
    election(group, out).await
}

/// Every increment that returns `Ok` has counted exactly once.
async fn counter(group: &Group, out: &mut impl Write) -> Result {
    let visitors = group.counter("visitors");
    writeln!(out, "counter   you are visitor {}", visitors.increment(1).await?)?;
    let steps = group.counter("steps");
    steps.set(0).await?;
    try_join_all((0..100).map(|_| steps.increment(1))).await?;
    writeln!(out, "counter   100 concurrent increments: {}", steps.get().await?)?;
    Ok(())
}

/// `if_version` prevents overwriting a newer value.
async fn value(group: &Group, out: &mut impl Write) -> Result {
    let motto = group.value("motto");
    let first = motto.set("slow").await?;
    let second = motto.update("and steady").if_version(first.version).await?;
    writeln!(out, "value     version {} was replaced by version {}", first.version, second.version)?;
    if let Err(error) = motto.update("outdated").if_version(first.version).await {
        writeln!(out, "value     an outdated update fails: {error}")?;
    }
    motto.delete().await?;
    Ok(())
}

/// Entries are spread over the partitions of the group, and changes arrive as a stream.
async fn map(group: &Group, out: &mut impl Write) -> Result {
    let users = group.map("users");
    users.clear().await?;
    let mut changes = users.events().await?;
    users.put("alice", "admin").await?;
    users.put("bob", "guest").ttl(Duration::from_secs(60)).await?;
    let entries: Vec<_> = users.entries().try_collect().await?;
    for entry in &entries {
        writeln!(out, "map       {} is {}", entry.key, String::from_utf8_lossy(&entry.value))?;
    }
    users.clear().await?;
    let mut removed = 0;
    while removed < entries.len() {
        let Some(event) = changes.next().await.transpose()? else { break };
        let what = match event.change {
            MapChange::Inserted { .. } => "was inserted",
            MapChange::Updated { .. } => "was updated",
            MapChange::Removed { .. } => "was removed",
        };
        writeln!(out, "map       {} {what} at position {}", event.change.key(), event.position)?;
        removed += usize::from(what == "was removed");
    }
    Ok(())
}

/// A set keeps each string once.
async fn set(group: &Group, out: &mut impl Write) -> Result {
    let tags = group.set("tags");
    for tag in ["blue", "green", "blue"] {
        let how = if tags.add(tag).await? { "was added" } else { "already exists" };
        writeln!(out, "set       {tag} {how}")?;
    }
    let tags_now: Vec<_> = tags.elements().try_collect().await?;
    writeln!(out, "set       elements: {}", tags_now.join(", "))?;
    tags.clear().await?;
    Ok(())
}

/// Some types have more structure than a map.
async fn collections(group: &Group, out: &mut impl Write) -> Result {
    let roles = group.multimap("roles");
    roles.add("alice", ["admin", "developer"]).await?;
    roles.add("bob", ["developer"]).await?;
    writeln!(out, "multimap  both are {:?}", roles.intersection(["alice", "bob"]).await?)?;
    let cities = group.hash("cities");
    cities.set("bern", [("country", "CH"), ("people", "134000")]).await?;
    writeln!(out, "hash      bern has {} people", cities.increment("bern", "people", 1).await?)?;
    let steps = group.list("steps-of-build");
    steps.append(["compile", "publish"]).await?;
    steps.insert(1, ["test"]).await?;
    let steps_now: Vec<_> = steps.values(0).try_collect().await?;
    writeln!(
        out,
        "list      {}",
        steps_now.iter().map(|step| String::from_utf8_lossy(step)).collect::<Vec<_>>().join(", ")
    )?;
    let races = group.indexed_map("races");
    let first = races.append("monaco", "won").await?;
    races.append("monza", "lost").await?;
    if let Some(next) = races.next_after(first).await? {
        writeln!(out, "indexed   {} came after monaco", next.key)?;
    }
    roles.clear().await?;
    cities.clear().await?;
    steps.clear().await?;
    races.clear().await?;
    Ok(())
}

/// A message that is not acknowledged is delivered again.
async fn queue(group: &Group, out: &mut impl Write) -> Result {
    let jobs = group.queue("jobs");
    jobs.push(["resize photo 17", "resize photo 18"]).await?;
    for job in jobs.receive().max(2).await? {
        writeln!(out, "queue     {}", String::from_utf8_lossy(&job.value))?;
        job.acknowledge().await?;
    }
    Ok(())
}

/// Each consumer has its own position, and reads the subjects that match its filters. A message with a known ID is not stored again.
async fn stream(group: &Group, out: &mut impl Write) -> Result {
    let orders = group.stream("orders");
    let visitor = group.counter("visitors").get().await?;
    orders.publish("orders.eu.17", "2 books").message_id(format!("order of visitor {visitor}")).await?;
    orders.publish("orders.us.18", "1 lamp").await?;
    let billing = orders.consumer("billing").filter("orders.eu.*").await?;
    for delivery in billing.fetch().max(10).await? {
        writeln!(out, "stream    billing got {}", delivery.message.subject)?;
        delivery.acknowledge().await?;
    }
    billing.delete().await?;
    orders.purge().await?;
    Ok(())
}

/// Estimates need little space, however many items there are.
async fn statistics(group: &Group, out: &mut impl Write) -> Result {
    let seen = group.bloom("seen-pages");
    seen.add(["/", "/docs"]).await?;
    writeln!(out, "bloom     /docs is {}", if seen.contains("/docs").await? { "present" } else { "new" })?;
    let visitors = group.hyperloglog("different-visitors");
    visitors.add((0..1_000).map(|number: u32| number.to_string())).await?;
    writeln!(out, "visitors  about {} different ones", visitors.count().await?)?;
    let requests = group.count_min("requests");
    requests.increment([("/", 3), ("/docs", 1)]).await?;
    writeln!(out, "count-min / was requested {} times", requests.count("/").await?)?;
    let searches = group.top_k("searches");
    searches.add(["raft", "rust", "raft"]).await?;
    if let Some(first) = searches.list().await?.first() {
        writeln!(out, "top-k     {} is first", String::from_utf8_lossy(&first.item))?;
    }
    let latencies = group.t_digest("latencies");
    latencies.add((1..=100).map(f64::from)).await?;
    if let Some(median) = latencies.quantile(0.5).await? {
        writeln!(out, "t-digest  the median is {median} ms")?;
    }
    seen.reset().await?;
    visitors.reset().await?;
    requests.reset().await?;
    searches.reset().await?;
    latencies.reset().await?;
    Ok(())
}

/// A keyspace keeps the earlier values of its keys.
async fn keyspace(group: &Group, out: &mut impl Write) -> Result {
    let settings = group.keyspace("settings");
    settings.put("color", "red").await?;
    settings.put("color", "blue").await?;
    let history: Vec<_> = settings.history("color").try_collect().await?;
    writeln!(out, "keyspace  the color has changed {} times", history.len())?;
    settings.delete(synod_client::keyspace::Keys::all()).await?;
    Ok(())
}

/// An object can be larger than memory: its content is a stream in both directions.
async fn objects(group: &Group, out: &mut impl Write) -> Result {
    let photos = group.objects("photos");
    let stored = photos.put("17.jpg", tokio::io::AsyncReadExt::take(tokio::io::repeat(7), 1_000_000)).await?;
    writeln!(out, "objects   {} has {} bytes", stored.name, stored.size)?;
    if let Some(mut photo) = photos.get("17.jpg").await? {
        let mut received = 0;
        while let Some(part) = photo.try_next().await? {
            received += part.len();
        }
        writeln!(out, "objects   received and verified {received} bytes")?;
    }
    photos.delete("17.jpg").await?;
    Ok(())
}

/// Each grant has a fencing token greater than all earlier ones. Pass it to the resource that the lock protects.
async fn lock(group: &Group, out: &mut impl Write) -> Result {
    let deploy = group.lock("deploy");
    let guard = deploy.acquire().wait(Duration::from_secs(30)).metadata("the tour").await?;
    writeln!(out, "lock      {:?} with fencing token {}", guard.state(), guard.fence())?;
    if let Err(error) = deploy.acquire().no_wait().await {
        writeln!(out, "lock      a second request fails: {error}")?;
    }
    guard.release().await?;
    Ok(())
}

/// Only a few clients have a permit at the same time.
async fn semaphore(group: &Group, out: &mut impl Write) -> Result {
    let uploads = group.semaphore("uploads").limit(2);
    let (first, second) = (uploads.acquire().await?, uploads.acquire().await?);
    writeln!(out, "semaphore {} permits are in use", uploads.status().await?.holders.len())?;
    first.release().await?;
    second.release().await?;
    Ok(())
}

/// One candidate leads, and the others wait in order.
async fn election(group: &Group, out: &mut impl Write) -> Result {
    let leader = group.election("leader");
    let first = leader.enter("anna").await?;
    let second = leader.enter("ben").await?;
    writeln!(out, "election  anna leads in term {}", first.wait_until_leader().await?)?;
    first.withdraw().await?;
    writeln!(out, "election  ben takes over in term {}", second.wait_until_leader().await?)?;
    second.withdraw().await?;
    Ok(())
}
