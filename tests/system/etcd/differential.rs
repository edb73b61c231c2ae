//! The same random requests for Synod and for etcd must have the same responses.

use std::fmt::Write as _;

use synod_effort::by_effort;

use super::requests::{Random, Request, shown};
use super::server::{Clients, Etcd, Synod};

/// Number of requests.
const REQUESTS: usize = 4_000;

/// The checksums of the responses of etcd 3.7, one per line. `ETCD=path SYNOD_RECORD=1 cargo test --workspace --test system
/// etcd::differential -- --ignored` writes them.
const RECORDED: &str = include_str!("recorded.txt");

#[tokio::test]
async fn random_requests_have_the_recorded_responses_of_etcd() {
    compare_with(None).await;
}

#[tokio::test]
#[ignore = "needs ETCD"]
async fn random_requests_have_the_responses_of_real_etcd() {
    compare_with(Some(Etcd::start())).await;
}

/// Compares the responses of Synod with those of this etcd, or else with the recorded ones.
async fn compare_with(etcd: Option<Etcd>) {
    let synod = Synod::start(1).await;
    let mut synod = (synod.clients().await, synod);
    let mut etcd = match etcd {
        Some(etcd) => Some((Clients::connect(etcd.port).await, etcd)),
        None => None,
    };
    let recorded: Vec<_> = RECORDED.lines().collect();
    let (mut random, mut current, mut record) = (Random(1), 1, String::new());
    let mut differences = Vec::new();
    let is_recording = etcd.is_some() && std::env::var_os("SYNOD_RECORD").is_some();
    for number in 0..if is_recording { REQUESTS } else { by_effort(REQUESTS / 8, REQUESTS) } {
        let request = Request::random(&mut random, current);
        let (revision, response) = request.clone().send(&mut synod.0).await;
        let checksum = |response: &[u8]| format!("{:08x}", crc32c::crc32c(response));
        let expected = match &mut etcd {
            Some((clients, _)) => {
                let (_, expected) = request.clone().send(clients).await;
                writeln!(record, "{}", checksum(&expected)).unwrap();
                if expected != response {
                    let (expected, response) = (shown(&expected), shown(&response));
                    differences
                        .push(format!("{number}: {request:?}\n  etcd:  {expected}\n  Synod: {response}"));
                }
                continue_from(revision, &mut current);
                continue;
            }
            None => recorded.get(number).copied().unwrap_or_default(),
        };
        if expected != checksum(&response) {
            differences.push(format!("{number}: {request:?}\n  Synod: {}", shown(&response)));
        }
        continue_from(revision, &mut current);
    }
    if is_recording {
        std::fs::write(concat!(env!("CARGO_MANIFEST_DIR"), "/system/etcd/recorded.txt"), record).unwrap();
    }
    let count = differences.len();
    differences.truncate(5);
    assert_eq!(count, 0, "different responses:\n{}", differences.join("\n"));
}

fn continue_from(revision: Option<i64>, current: &mut i64) {
    *current = revision.unwrap_or(0).max(*current);
}
