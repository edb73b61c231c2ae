//! Measures a move of `SYNOD_MOVE_MEGABYTES`, while `SYNOD_MOVE_WRITERS` further clients write as fast as etcd allows.
//! etcd has `SYNOD_MOVE_LEASES` further leases.

use std::time::Instant;

use futures::{StreamExt as _, stream};
use synod_effort::variable_or;
use synod_proto::etcd::etcdserverpb::request_op::Request::RequestPut;
use synod_proto::etcd::etcdserverpb::{LeaseGrantRequest, RangeRequest, RequestOp, TxnRequest};
use tokio::task::JoinSet;

use super::client::{Client, below, put};
use super::load::Load;
use super::site::{Plan, Site};

const KEYS_PER_BATCH: i64 = 125;
const BATCHES_PER_MEGABYTE: i64 = 4;
const VALUE_BYTES: usize = 2_000;

async fn fill(client: &mut Client, batches: i64) {
    let value = "v".repeat(VALUE_BYTES);
    for batch in 0..batches {
        let puts = (0..KEYS_PER_BATCH).map(|number| put(&format!("data/{batch}/{number}"), &value));
        let success = puts.map(|request| RequestOp { request: Some(RequestPut(request)) }).collect();
        client.call(TxnRequest { success, ..Default::default() }).await;
    }
}

async fn write_constantly(mut client: Client, writer: usize) {
    let request = put(&format!("busy/{writer}"), &"v".repeat(256));
    loop {
        // Writes fail during the pause.
        let _ = client.attempt(request.clone()).await;
    }
}

/// The largest number that follows a label.
fn largest(text: &str, label: &str) -> u64 {
    let numbers =
        text.split(label).skip(1).filter_map(|rest| rest.split_whitespace().next()?.parse::<u64>().ok());
    numbers.max().expect(label)
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs ETCD and the full effort"]
async fn command_moves_a_busy_etcd_in_less_than_256_mib() {
    let plan = Plan { limits: "stateBytes: 8Gi", election_timeout_ms: 2_000, ..Plan::THREE };
    let site = Site::start(plan).await;
    let (megabytes, mut client) = (variable_or::<i64>("SYNOD_MOVE_MEGABYTES", 10, 10), site.client());
    fill(&mut client, megabytes * BATCHES_PER_MEGABYTE).await;
    let grants = stream::iter(0..variable_or::<usize>("SYNOD_MOVE_LEASES", 100, 100));
    grants
        .for_each_concurrent(64, async |_| {
            drop(client.clone().call(LeaseGrantRequest { ttl: 3_600, id: 0 }).await)
        })
        .await;
    let (mut load, mut writers) = (Load::start(site.client()).await, JoinSet::new());
    for writer in 0..variable_or::<usize>("SYNOD_MOVE_WRITERS", 1, 1) {
        writers.spawn(write_constantly(client.impatient(writer), writer));
    }
    let (first, start) = (client.header().await.revision, Instant::now());
    let stop = "grep VmHWM /proc/$PPID/status; sh stop";
    let ended = site.import(&["--yes", "--stop-command", stop]).output().await;
    let seconds = start.elapsed().as_secs_f64();
    drop(writers);
    assert_eq!(ended.code, Some(0), "{ended:?}");
    load.verify(2).await;
    let keys = client.call(RangeRequest { count_only: true, ..below("data") }).await.count;
    assert_eq!(keys, megabytes * BATCHES_PER_MEGABYTE * KEYS_PER_BATCH);

    let summary: serde_json::Value = serde_json::from_str(&ended.out).unwrap();
    let rate = (summary["revision"].as_i64().unwrap() - first) as f64 / seconds;
    let memory = largest(&ended.err, "VmHWM:") >> 10;
    println!("figure: {megabytes} MB moved in {seconds:.1} s, at {rate:.0} writes/s");
    println!("figure: largest lag {} revisions", largest(&ended.err, ", lag "));
    println!("figure: from the freeze to the commit {} ms", largest(&ended.err, "writes paused for "));
    println!("figure: pause of writes for clients {} ms", load.pause().as_millis());
    println!("figure: peak memory of the command {memory} MiB");
    assert!(memory < 256);
}
