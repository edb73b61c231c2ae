//! A leader is paused for longer than its lease, and resumes with outdated state and many pending requests.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use rustix::process::{Signal, kill_process};
use synod_effort::by_effort;
use synod_proto::counter::v1::GetRequest;
use synod_proto::counter::v1::counter_client::CounterClient;
use synod_proto::primitive::v1::PrimitiveReference;
use synod_tests::workload::agreement::Agreement;
use synod_tests::workload::history_checker::check_history;
use synod_tests::workload::holders::Holders;
use synod_tests::workload::load::{Load, WRITERS, counters, duration};
use synod_tests::workload::record::Record;
use synod_tests::workload::view::{GROUP, PARTITIONS, View};
use synod_tests::workload::watchers::Watchers;
use tokio::task::{JoinHandle, JoinSet};

use super::cluster::Cluster;

const PROGRESS: u64 = 20;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn f06_resumed_leader_serves_no_stale_reads() {
    let started = Instant::now();
    let cluster = Cluster::start("").await;
    let watchers = Watchers::start(&cluster.view).await;
    let load = Load::start(&cluster.view, 1).await;
    let holders = Holders::start(&cluster.view, &load.record).await;
    let agreement = Agreement::start(&cluster.view);
    let readers = Readers::start(&cluster.view, &load.record);
    load.record.progress(PROGRESS).await;

    let mut pauses = 0;
    while pauses < by_effort(1, PARTITIONS) || started.elapsed() < duration() {
        let leader = cluster.view.leader((pauses % PARTITIONS) as u32).await;
        let pid = cluster.pid(&leader).unwrap();
        kill_process(pid, Signal::STOP).unwrap();
        // Other leaders are elected and acknowledge writes that this leader does not know.
        load.record.progress(PROGRESS).await;
        kill_process(pid, Signal::CONT).unwrap();
        load.record.progress(PROGRESS).await;
        cluster.view.wait_until_healthy().await;
        pauses += 1;
    }

    let reads = readers.finish().await;
    let grants = holders.check().await;
    let record = load.record.clone();
    let last = load.finish().await;
    println!("{pauses} pauses, {reads} reads at fixed nodes, {grants} grants");
    let acknowledged = check_history(&record.history());
    watchers.check(&last, &acknowledged).await;
    agreement.check(&cluster.view).await;
}

/// Interval of reads at each node.
const READ_INTERVAL: Duration = Duration::from_millis(50);

/// Readers that each use one fixed node, whether or not it replies. A paused node receives the waiting requests when it
/// resumes.
struct Readers {
    stop: Arc<AtomicBool>,
    readers: Vec<JoinHandle<usize>>,
}

impl Readers {
    fn start(view: &View, record: &Arc<Record>) -> Self {
        let stop = Arc::new(AtomicBool::new(false));
        let readers = view.nodes.iter().zip(WRITERS + 1..).map(|(node, number)| {
            let endpoint = tonic::transport::Endpoint::new(format!("http://{}", node.client)).unwrap();
            let client = CounterClient::new(endpoint.connect_lazy());
            tokio::spawn(read(number, client, record.clone(), stop.clone()))
        });
        let readers = readers.collect();
        Self { stop, readers }
    }

    /// Returns the number of successful reads.
    async fn finish(self) -> usize {
        self.stop.store(true, Ordering::SeqCst);
        futures::future::join_all(self.readers).await.into_iter().map(Result::unwrap).sum()
    }
}

async fn read(
    number: u64,
    client: CounterClient<tonic::transport::Channel>,
    record: Arc<Record>,
    stop: Arc<AtomicBool>,
) -> usize {
    let mut reads = JoinSet::new();
    let mut answered = 0;
    for name in counters().collect::<Vec<_>>().into_iter().cycle() {
        if stop.load(Ordering::SeqCst) {
            break;
        }
        let (record, mut client) = (record.clone(), client.clone());
        reads.spawn(async move {
            let primitive = PrimitiveReference {
                group: format!("default/{GROUP}"),
                name: name.clone(),
                ..PrimitiveReference::default()
            };
            let invoked_at = record.now();
            let response = client.get(GetRequest { primitive: Some(primitive) }).await;
            // Only leaders serve reads, and a paused node might not reply. Only successful reads are checked.
            let Ok(response) = response else { return 0 };
            record.counted(number, &name, invoked_at, response.into_inner().value);
            1
        });
        tokio::time::sleep(READ_INTERVAL).await;
        while let Some(done) = reads.try_join_next() {
            answered += done.unwrap();
        }
    }
    answered + reads.join_all().await.into_iter().sum::<usize>()
}
