//! Some jobs kill the process of their worker. Only these become dead letters.

use std::collections::BTreeSet;
use std::time::Duration;

use futures::future::join_all;
use serde_json::json;
use synod_harness::soon;
use synod_proto::primitive::v1::MessageState::Dead;
use synod_types::PrimitiveKind::{self, Queue, Stream};
use tokio::time::{Instant, sleep};

use super::cluster::Cluster;
use super::drivers::{self, Driver};
use super::inspector::Inspector;
use super::source::Source;

const JOBS: u64 = 1_000;

/// The first job, two neighbors, a single one, and the last job.
const DEADLY: [u64; 5] = [0, 300, 301, 650, 999];

/// A healthy job that exceeds this time while it runs alone dies, as it should. So a busy host must still meet it.
const TIMEOUT_MS: u64 = 5_000;

/// The time without a new job after which the test looks at the messages. It exceeds the wait after a crash, because
/// lists of 1,000 messages would slow down all workers.
const IDLE: Duration = Duration::from_millis(TIMEOUT_MS + 2_000);

struct Scenario<'a> {
    inspector: &'a Inspector,
    source: Source,
    succeeded: BTreeSet<u64>,
}

impl Scenario<'_> {
    /// Returns when only the deadly jobs are left, and all of them are dead.
    async fn settled(&self) {
        loop {
            sleep(IDLE).await;
            let messages = self.source.messages(self.inspector).await;
            let dead = Vec::from_iter(messages.iter().filter(|it| it.state == Dead).map(|it| it.value));
            assert!(
                dead.iter().all(|value| DEADLY.contains(value)),
                "{}: {dead:?} are dead",
                self.source.name
            );
            if dead == DEADLY
                && messages.len() == DEADLY.len()
                && self.succeeded.len() + dead.len() == JOBS as usize
            {
                return;
            }
        }
    }

    /// Runs jobs until one is deadly, and then kills the driver. Returns whether that has happened.
    async fn work(&mut self, driver: Driver) -> bool {
        let request = self.source.request(&json!({"concurrency": 8, "prefetch": 12}));
        let (id, outcome, mut lines) = driver.begin(&format!("{}.work", self.source.kind), request).await;
        outcome.unwrap();
        let what = format!("{} starts a job, or has none left", self.source.name);
        loop {
            let next = async {
                tokio::select! {
                    line = lines.recv() => Some(line.unwrap()),
                    () = self.settled() => None,
                }
            };
            let Some(line) = soon(&what, next).await else { return false };
            // On a busy host, a message can time out without a crash.
            if line.get("aborted").is_some() {
                continue;
            }
            let value = line["started"].as_str().unwrap_or_else(|| panic!("{line}")).parse().unwrap();
            if DEADLY.contains(&value) {
                return true;
            }
            driver.send("job.finish", json!({"of": id, "value": line["started"], "how": "ok"}));
            self.succeeded.insert(value);
        }
    }
}

async fn only_deadly_jobs_die(cluster: &Cluster, inspector: &Inspector, client: &str, kind: PrimitiveKind) {
    let name = format!("{client}-{kind}");
    let source = Source { max_deliveries: 3, timeout_ms: TIMEOUT_MS, ..Source::new(kind, name.clone()) };
    source.create(inspector).await;
    for first in (0..JOBS).step_by(100) {
        inspector.add(kind, &name, first..first + 100).await;
    }
    let mut scenario = Scenario { inspector, source, succeeded: BTreeSet::new() };
    let (start, mut crashes) = (Instant::now(), 0);
    while scenario.work(drivers::connect_one(cluster, client).await).await {
        crashes += 1;
        // The search for a deadly job can add two deliveries to its three.
        assert!(crashes <= 5 * DEADLY.len(), "{name}: {crashes} crashes");
    }
    println!("figure: {name}: {crashes} crashes in {:.0?}", start.elapsed());
}

#[tokio::test]
#[cfg_attr(short_effort, ignore = "needs the full effort")]
async fn of_1000_jobs_only_the_5_that_crash_their_worker_die() {
    let cluster = Cluster::steady().await;
    let (inspector, clients) = (Inspector::new(&cluster).await, drivers::names());
    let kinds: &[PrimitiveKind] = if synod_effort::is_full() { &[Queue, Stream] } else { &[Queue] };
    let all = clients.iter().flat_map(|client| kinds.iter().map(move |kind| (client, *kind)));
    join_all(all.map(|(client, kind)| only_deadly_jobs_die(&cluster, &inspector, client, kind))).await;
}
