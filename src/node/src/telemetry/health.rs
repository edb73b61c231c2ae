//! The metrics that alerts read: leader, members, disk space, damage and backlogs.
//!
//! Their series exist only while the replica runs, and those about the whole partition only on its leader. So no alert sees an
//! outdated value.

use std::path::Path;
use std::sync::mpsc::{self, Receiver, TryRecvError};
use std::time::{Duration, Instant};

use prometheus_client::metrics::family::Family;
use prometheus_client::registry::Registry;
use rustix::time::{ClockId, clock_gettime};
use synod_proto::admin::v1::VolumeStatus;
use synod_protocol::Role;
use synod_replica::machine::Machine;
use synod_replica::{Replica, Status};
use synod_types::Quorums;

use super::backlogs::{self, Backlogs};
use super::metrics::IntGauge;

/// Minimum time between two samples of disk space and backlogs.
const SAMPLE_INTERVAL: Duration = Duration::from_secs(2);

/// The pause after a sample is this many times its CPU time, so sampling takes at most 1 % of a core.
const PAUSE_FACTOR: u32 = 100;

/// Maximum number of committed entries that a ready member lacks.
const CAUGHT_UP_ENTRIES: u64 = 1_000;

type Labels = Vec<(&'static str, String)>;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Metric {
    HasLeader,
    ElectionQuorum,
    MemberReady,
    DiskBytes,
    DiskAvailableBytes,
    DiskReserveBytes,
    DamagedPieces,
    LostPieces,
    BacklogMessages,
    DeadLetters,
}

const METRICS: [(Metric, &str, &str); 10] = [
    (Metric::HasLeader, "replica_has_leader", "1 if this replica knows the leader of its partition"),
    (Metric::ElectionQuorum, "replica_election_quorum", "Replicas that the partition needs for a new leader"),
    (
        Metric::MemberReady,
        "replica_member_ready",
        "On the leader: 1 if the member on this node is a voter that responds and has caught up",
    ),
    (Metric::DiskBytes, "replica_disk_bytes", "Size of the file system that has the data of this replica"),
    (Metric::DiskAvailableBytes, "replica_disk_available_bytes", "Free space of that file system"),
    (
        Metric::DiskReserveBytes,
        "replica_volume_reserve_bytes",
        "Free space that the next snapshot and the log need; below it, writes that add data fail",
    ),
    (Metric::DamagedPieces, "replica_damaged_pieces", "Damaged values that no other replica has sent yet"),
    (Metric::LostPieces, "replica_lost_pieces", "Damaged values of which no replica has an intact copy"),
    (
        Metric::BacklogMessages,
        "replica_backlog_messages",
        "On the leader: messages that wait for their delivery, in all queues or for all consumers of streams",
    ),
    (
        Metric::DeadLetters,
        "replica_dead_letters",
        "On the leader: dead letters of all queues, or failed messages of all consumers of streams",
    ),
];

/// One family for each metric, shared by all replicas of a node.
#[derive(Clone, Debug)]
pub(crate) struct Families([(Metric, Family<Labels, IntGauge>); METRICS.len()]);

impl Families {
    pub(super) fn new(registry: &mut Registry) -> Self {
        Self(METRICS.map(|(metric, name, help)| {
            let family = Family::<Labels, IntGauge>::default();
            registry.register(name, help, family.clone());
            (metric, family)
        }))
    }

    /// The series of one replica.
    pub(crate) fn of(&self, group: &str, partition: u32) -> Health {
        Health {
            families: self.clone(),
            labels: vec![("group", group.to_owned()), ("partition", partition.to_string())],
            shown: Vec::new(),
            sample: Sample::default(),
            sampling: None,
            next_sample: Instant::now(),
        }
    }

    fn get(&self, metric: Metric) -> Option<&Family<Labels, IntGauge>> {
        self.0.iter().find(|(known, _)| *known == metric).map(|(_, family)| family)
    }
}

/// The values that are too slow for the thread of the replica.
#[derive(Clone, Copy, Debug, Default)]
struct Sample {
    /// The size and the free space.
    disk: Option<(u64, u64)>,
    backlogs: Option<Backlogs>,
    took: Duration,
}

/// A metric, a label in addition to those of the replica, and the value.
type Value = (Metric, Option<(&'static str, String)>, u64);

/// The series of one replica. They disappear when this is dropped.
#[derive(Debug)]
pub(crate) struct Health {
    families: Families,
    labels: Labels,
    shown: Vec<(Metric, Labels)>,
    sample: Sample,
    /// The sample in progress. A disk that hangs blocks only this one.
    sampling: Option<Receiver<Sample>>,
    next_sample: Instant,
}

impl Health {
    /// Updates the series, and starts the next sample if it is due. `dir` is the directory of the replica.
    pub(crate) fn observe(
        &mut self,
        status: &Status,
        replica: &Replica,
        volume: Option<VolumeStatus>,
        dir: &Path,
    ) {
        let is_leader = status.protocol.leadership.role == Role::Leader;
        match self.sampling.as_ref().map(Receiver::try_recv) {
            Some(Err(TryRecvError::Empty)) => {}
            Some(finished) => {
                (self.sample, self.sampling) = (finished.unwrap_or_default(), None);
                self.next_sample = Instant::now() + SAMPLE_INTERVAL.max(self.sample.took * PAUSE_FACTOR);
            }
            None if Instant::now() < self.next_sample => {}
            None => self.sampling = Some(start_sample(is_leader.then(|| replica.machine()), dir)),
        }
        self.sample.backlogs = self.sample.backlogs.filter(|_| is_leader);
        let mut of_files = vec![
            (Metric::DamagedPieces, None, replica.damaged_pieces() as u64),
            (Metric::LostPieces, None, replica.lost_pieces().count() as u64),
        ];
        of_files.extend(volume.map(|volume| (Metric::DiskReserveBytes, None, volume.reserve_bytes)));
        self.show([of_status(status), of_files, of_sample(&self.sample)].concat());
    }

    /// Removes the series.
    pub(crate) fn clear(&mut self) {
        self.show(Vec::new());
    }

    /// Shows one series of each metric, for the reference.
    pub(super) fn show_examples(&mut self) {
        let sample = Sample { disk: Some((0, 0)), backlogs: Some(Backlogs::default()), ..Sample::default() };
        let member = (Metric::MemberReady, Some(("member", "node".to_owned())), 0);
        let others = [
            Metric::HasLeader,
            Metric::ElectionQuorum,
            Metric::DiskReserveBytes,
            Metric::DamagedPieces,
            Metric::LostPieces,
        ];
        self.show(
            [others.map(|metric| (metric, None, 0)).to_vec(), vec![member], of_sample(&sample)].concat(),
        );
    }

    /// Shows exactly these series.
    fn show(&mut self, values: Vec<Value>) {
        let before = std::mem::take(&mut self.shown);
        for (metric, label, value) in values {
            let labels: Labels = self.labels.iter().cloned().chain(label).collect();
            if let Some(family) = self.families.get(metric) {
                family.get_or_create(&labels).set(i64::try_from(value).unwrap_or(i64::MAX));
            }
            self.shown.push((metric, labels));
        }
        for (metric, labels) in before.iter().filter(|series| !self.shown.contains(series)) {
            if let Some(family) = self.families.get(*metric) {
                family.remove(labels);
            }
        }
    }
}

impl Drop for Health {
    fn drop(&mut self) {
        self.clear();
    }
}

/// The CPU time of this thread.
fn cpu_time() -> Duration {
    clock_gettime(ClockId::ThreadCPUTime).try_into().unwrap_or_default()
}

fn start_sample(leader: Option<&Machine>, dir: &Path) -> Receiver<Sample> {
    let (count, dir) = (leader.map(backlogs::count_later), dir.to_owned());
    let (sender, receiver) = mpsc::channel();
    tokio::task::spawn_blocking(move || {
        let begin = cpu_time();
        let backlogs = count.map(|count| count());
        let took = cpu_time().saturating_sub(begin);
        let disk = rustix::fs::statvfs(&dir).ok().map(|disk| {
            (disk.f_blocks.saturating_mul(disk.f_frsize), disk.f_bavail.saturating_mul(disk.f_frsize))
        });
        // The replica might have stopped.
        let _ = sender.send(Sample { disk, backlogs, took });
    });
    receiver
}

fn of_status(Status { protocol, members, .. }: &Status) -> Vec<Value> {
    let voters = &protocol.membership.voters;
    let quorum = match protocol.configuration {
        // A primary, or any of its backups, can continue alone.
        Some(_) => 1,
        None => Quorums::of(voters.len(), protocol.membership.accept_quorum).election,
    };
    let is_ready = |id: u64| {
        protocol.progress.iter().any(|progress| {
            let lag = protocol.commit.get().saturating_sub(progress.matched.get());
            progress.member.get() == id
                && voters.contains(&progress.member)
                && progress.active
                && lag <= CAUGHT_UP_ENTRIES
        })
    };
    let mut values = vec![
        (Metric::HasLeader, None, u64::from(protocol.leadership.leader.is_some())),
        (Metric::ElectionQuorum, None, quorum as u64),
    ];
    if protocol.leadership.role == Role::Leader {
        values.extend(members.iter().map(|member| {
            (Metric::MemberReady, Some(("member", member.node.clone())), u64::from(is_ready(member.id)))
        }));
    }
    values
}

fn of_sample(Sample { disk, backlogs, .. }: &Sample) -> Vec<Value> {
    let disk = disk.iter().flat_map(|(size, available)| {
        [(Metric::DiskBytes, None, *size), (Metric::DiskAvailableBytes, None, *available)]
    });
    let kinds = backlogs.iter().flat_map(|it| [("queue", it.queues), ("stream", it.streams)]);
    let backlogs = kinds.flat_map(|(kind, backlog)| {
        let kind = Some(("kind", kind.to_owned()));
        [
            (Metric::BacklogMessages, kind.clone(), backlog.messages),
            (Metric::DeadLetters, kind, backlog.dead_letters),
        ]
    });
    disk.chain(backlogs).collect()
}
