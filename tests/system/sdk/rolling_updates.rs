//! Jobs with one allowed delivery arrive while each node and each worker is replaced. Each job succeeds once.

use std::collections::BTreeSet;
use std::ops::Range;

use futures::future::join_all;
use serde_json::{Value, json};
use synod_client::Group;
use synod_effort::by_effort;
use synod_harness::{DEADLINE, check, eventually, soon};
use synod_types::PrimitiveKind::{Queue, Stream};

use super::cluster::{Cluster, NODES, name_on};
use super::drivers::{self, Driver, Lines};
use super::inspector::Inspector;
use super::source::Source;

/// The current worker of a source, and the jobs of all its workers.
struct Deployment<'a> {
    source: &'a Source,
    /// The position of its client among the drivers.
    client: usize,
    id: u64,
    lines: Lines,
    done: BTreeSet<u64>,
}

async fn start_worker(driver: &Driver, source: &Source) -> (u64, Lines) {
    let options = json!({"mode": "auto", "concurrency": 8, "prefetch": 8, "graceMs": 20_000});
    let (id, outcome, lines) = driver.begin(&format!("{}.work", source.kind), source.request(&options)).await;
    outcome.unwrap();
    (id, lines)
}

impl Deployment<'_> {
    fn record(&mut self, line: &Value) {
        let is_new = line["done"].as_str().is_some_and(|value| self.done.insert(value.parse().unwrap()));
        assert!(is_new && line["deliveries"] == 1, "{}: {line}", self.source.name);
    }

    /// No message times out, so a job whose delivery is lost stays missing.
    async fn until_done(&mut self, count: u64, update: &str) {
        let what = format!("{} has no missing jobs after {update}", self.source.name);
        eventually(&what, async || {
            while let Ok(line) = self.lines.try_recv() {
                self.record(&line);
            }
            check(Vec::from_iter((0..count).filter(|value| !self.done.contains(value))), Vec::is_empty)
        })
        .await;
    }

    async fn stop(&mut self, drivers: &[Driver]) {
        drivers[self.client].ok("cancel", json!({"of": self.id})).await;
        loop {
            let line =
                soon(&format!("the worker of {} ends", self.source.name), self.lines.recv()).await.unwrap();
            if line["ended"] == true {
                return;
            }
            self.record(&line);
        }
    }

    async fn replace(&mut self, old: &[Driver], new: &[Driver]) {
        let successor = start_worker(&new[self.client], self.source).await;
        self.stop(old).await;
        (self.id, self.lines) = successor;
    }
}

/// Adds the same jobs to all sources, an equal share during each update.
struct Producer<'a> {
    group: Group,
    sources: &'a [(usize, Source)],
    pushed: u64,
    jobs: u64,
    share: u64,
}

impl Producer<'_> {
    async fn push(&self, values: Range<u64>) {
        join_all(self.sources.iter().map(async |(_, source)| {
            let values = Vec::from_iter(values.clone().map(|value| value.to_string()));
            for batch in values.chunks(by_effort(1, 10)) {
                if source.kind == Queue {
                    self.group.queue(source.name.as_str()).push(batch.to_vec()).await.unwrap();
                } else {
                    let stream = self.group.stream(source.name.as_str());
                    join_all(
                        batch.iter().map(async |value| stream.publish("s", value.clone()).await.unwrap()),
                    )
                    .await;
                }
            }
        }))
        .await;
    }

    /// The update starts when the workers are busy.
    async fn during(&mut self, update: impl Future<Output = ()>) {
        let (busy, end) = (self.pushed + self.share / 4, self.jobs.min(self.pushed + self.share));
        self.push(self.pushed..busy).await;
        tokio::join!(self.push(busy..end), update);
        self.pushed = end;
    }
}

/// A queue and a consumer for each client, on different partitions.
async fn create_sources(cluster: &Cluster, drivers: &[Driver]) -> Vec<(usize, Source)> {
    let (inspector, mut sources) = (Inspector::new(cluster).await, Vec::new());
    for (client, driver) in drivers.iter().enumerate() {
        for (partition, kind) in [(0, Queue), (1, Stream)] {
            let source = Source::new(kind, name_on(partition, &format!("{}-{kind}", driver.name)));
            source.create(&inspector).await;
            sources.push((client, source));
        }
    }
    sources
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
#[cfg_attr(short_effort, ignore = "needs the full effort")]
async fn jobs_with_one_delivery_succeed_once_through_rolling_updates() {
    let (jobs, rounds): (u64, u64) = by_effort((140, 1), (10_000, 5));
    let mut cluster = Cluster::start().await;
    let mut drivers = drivers::connect(&cluster).await;
    let (sources, mut deployments) = (create_sources(&cluster, &drivers).await, Vec::new());
    for (client, source) in &sources {
        let (id, lines) = start_worker(&drivers[*client], source).await;
        deployments.push(Deployment { source, client: *client, id, lines, done: BTreeSet::new() });
    }
    let client = cluster.client().request_timeout(DEADLINE).build().await.unwrap();
    let (group, share) =
        (client.default_group().await.unwrap(), jobs.div_ceil(rounds * (NODES.end as u64 + 1)));
    let mut producer = Producer { group, sources: &sources, pushed: 0, jobs, share };
    for round in 0..rounds {
        for node in NODES {
            let restart = async {
                cluster.terminate(node).await;
                cluster.rejoin(node).await;
            };
            producer.during(restart).await;
            for deployment in &mut deployments {
                deployment.until_done(producer.pushed, &format!("update {round} of node {node}")).await;
            }
        }
        let old = std::mem::replace(&mut drivers, drivers::connect(&cluster).await);
        let replace = async {
            join_all(deployments.iter_mut().map(|it| it.replace(&old, &drivers))).await;
            // This kills the processes, with all that their workers have left in the background.
            drop(old);
        };
        producer.during(replace).await;
        for deployment in &mut deployments {
            deployment.until_done(producer.pushed, &format!("update {round} of the workers")).await;
        }
    }
    let inspector = Inspector::new(&cluster).await;
    for mut deployment in deployments {
        deployment.stop(&drivers).await;
        let Deployment { source, done, .. } = deployment;
        assert_eq!(done.len() as u64, jobs, "{}", source.name);
        assert_eq!(source.messages(&inspector).await, [], "{}", source.name);
    }
}
