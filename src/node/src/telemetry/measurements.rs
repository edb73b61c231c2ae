//! Measurements that gateways publish under the names of their protocols.

use std::time::Duration;

use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::histogram::{Histogram, exponential_buckets};
use rustix::process::{Resource, getrlimit};
use rustix::time::{ClockId, clock_gettime};

use super::metrics::resident_bytes;

/// The label `To`, with the address of another node.
type To = [(&'static str, String); 1];

/// Buckets from 100 µs to 3.3 s.
fn durations() -> Histogram {
    Histogram::new(exponential_buckets(0.000_1, 2.0, 16))
}

/// What a node and one of its replicas measure.
#[derive(Clone, Debug)]
pub struct Measurements {
    /// The traffic between this node and the others.
    pub peers: PeerTraffic,
    /// Seconds for a sync of the write-ahead log.
    pub log_syncs: Histogram,
    /// Seconds for a step of the replica, which applies the committed entries.
    pub steps: Histogram,
    /// Resident memory of the process.
    pub resident_bytes: u64,
    /// CPU time of the process.
    pub cpu_time: Duration,
    /// Open file descriptors of the process.
    pub open_files: u64,
    /// Their limit.
    pub open_files_max: u64,
}

fn open_files() -> Option<u64> {
    const DIR: &str = "/proc/self/fd";
    // Since Linux 6.2, the size is their number. A list of thousands would delay the thread.
    let size = std::fs::metadata(DIR).ok()?.len();
    Some(if size > 0 { size } else { std::fs::read_dir(DIR).ok()?.count() as u64 })
}

impl Measurements {
    /// `replica` has the durations of syncs and of steps, if there is a replica.
    pub(crate) fn new(peers: PeerTraffic, replica: Option<(Histogram, Histogram)>) -> Self {
        let (log_syncs, steps) = replica.unwrap_or_else(|| (durations(), durations()));
        Self {
            peers,
            log_syncs,
            steps,
            resident_bytes: resident_bytes().unwrap_or(0),
            cpu_time: Duration::try_from(clock_gettime(ClockId::ProcessCPUTime)).unwrap_or_default(),
            open_files: open_files().unwrap_or(0),
            open_files_max: getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX),
        }
    }

    /// Measurements with a series for each metric. Only the labels have a meaning.
    pub fn sample() -> Self {
        let peers = PeerTraffic::default();
        peers.failed("node");
        peers.round_trip("node", Duration::ZERO);
        Self::new(peers, None)
    }
}

/// The traffic between a node and the others. Clones share their values.
#[derive(Clone, Debug)]
pub struct PeerTraffic {
    /// Size of the sent messages, without snapshots.
    pub sent_bytes: Counter,
    /// Size of the received messages, without snapshots.
    pub received_bytes: Counter,
    /// Connections that were lost or could not be established.
    pub failures: Family<To, Counter>,
    /// Seconds until another node answers a call.
    pub round_trips: Family<To, Histogram>,
}

impl Default for PeerTraffic {
    fn default() -> Self {
        Self {
            sent_bytes: Counter::default(),
            received_bytes: Counter::default(),
            failures: Family::default(),
            round_trips: Family::new_with_constructor(durations),
        }
    }
}

/// Any peer can send addresses, and they must not end the label.
fn to(address: &str) -> To {
    [(
        "To",
        address.replace(|character: char| !character.is_ascii_graphic() || "\"\\".contains(character), "_"),
    )]
}

impl PeerTraffic {
    pub(crate) fn failed(&self, address: &str) {
        self.failures.get_or_create(&to(address)).inc();
    }

    pub(crate) fn round_trip(&self, address: &str, took: Duration) {
        self.round_trips.get_or_create(&to(address)).observe(took.as_secs_f64());
        // A counter must exist before its first increase, or that one has no rate.
        drop(self.failures.get_or_create(&to(address)));
    }

    /// Removes the series of a node that this one no longer needs.
    pub(crate) fn forget(&self, address: &str) {
        self.failures.remove(&to(address));
        self.round_trips.remove(&to(address));
    }
}
