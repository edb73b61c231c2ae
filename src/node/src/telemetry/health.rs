//! The metrics that alerts read: leader, members, disk space, damage and backlogs.
//!
//! Their series exist only while the replica runs, and those about the whole partition only on its leader. So no alert sees an
//! outdated value.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::Mutex;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::registry::Registry;
use synod_proto::primitive::v1::DeliveryCounts;
use synod_protocol::Role;
use synod_replica::{Replica, Status, Unfit};
use synod_types::space::Volume;
use synod_types::{MemberId, Quorums};

use super::backlogs::{self, Backlogs, Named};
use super::metrics::IntGauge;
use super::sampler::Sampler;

type Labels = Vec<(&'static str, String)>;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Metric {
    HasLeader,
    Unfit,
    Overloaded,
    ElectionQuorum,
    MemberReady,
    DiskBytes,
    DiskAvailableBytes,
    DiskReserveBytes,
    VolumeLimitBytes,
    VolumeUsedBytes,
    DamagedPieces,
    LostPieces,
    BacklogMessages,
    DeadLetters,
    OmittedBacklogs,
    NamedBacklog,
    NamedInProgress,
    NamedDeadLetters,
    NamedDelayed,
    NamedRetrying,
    NamedRunning,
    NamedAge,
    NamedSuspects,
    NamedPaused,
    /// The only counter.
    NamedOutcomes,
}

const METRICS: [(Metric, &str, &str); 24] = [
    (
        Metric::Unfit,
        "replica_unfit",
        "1 if this replica is unfit for this cause: it is not ready, and gets no leadership",
    ),
    (
        Metric::Overloaded,
        "replica_overloaded",
        "1 if this replica leads, and gets more writes than the partition can store",
    ),
    (Metric::HasLeader, "replica_has_leader", "1 if this replica knows the leader of its partition"),
    (Metric::ElectionQuorum, "replica_election_quorum", "Replicas that the partition needs for a new leader"),
    (
        Metric::MemberReady,
        "replica_member_ready",
        "On the leader: 1 if the member on this node is a voter that responds, has caught up and is fit",
    ),
    (Metric::DiskBytes, "replica_disk_bytes", "Size of the file system that has the data of this replica"),
    (Metric::DiskAvailableBytes, "replica_disk_available_bytes", "Free space of that file system"),
    (
        Metric::DiskReserveBytes,
        "replica_volume_reserve_bytes",
        "Free space that the next snapshot and the log need; below it, writes that add data fail",
    ),
    (
        Metric::VolumeLimitBytes,
        "replica_volume_limit_bytes",
        "Space of the volume above the reserve; of a larger one, only the last 10 GiB",
    ),
    (
        Metric::VolumeUsedBytes,
        "replica_volume_used_bytes",
        "Used part of the space above the reserve; at the limit, writes that add data fail",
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
    (
        Metric::OmittedBacklogs,
        "replica_omitted_backlogs",
        "On the leader: queues and consumers with messages that have no series, because 100 others have more",
    ),
    (
        Metric::NamedBacklog,
        "backlog_messages",
        "Messages of a queue or consumer that wait for their delivery",
    ),
    (
        Metric::NamedInProgress,
        "unacknowledged_messages",
        "Delivered messages of a queue or consumer that have not ended",
    ),
    (Metric::NamedDeadLetters, "dead_letters", "Dead letters of a queue, or failed messages of a consumer"),
    (
        Metric::NamedDelayed,
        "delayed_messages",
        "Messages of a queue or consumer that a producer or worker has postponed",
    ),
    (
        Metric::NamedRetrying,
        "retrying_messages",
        "Messages of a queue or consumer that wait for their retry after a failure",
    ),
    (Metric::NamedRunning, "running_messages", "Messages of a queue or consumer that are with a worker"),
    (
        Metric::NamedAge,
        "oldest_ready_message_age_seconds",
        "How long the oldest ready message of a queue or consumer has waited; 0 if there is none, or its time is unknown",
    ),
    (
        Metric::NamedSuspects,
        "suspect_messages",
        "Ready messages of a queue that have timed out together with others, and are delivered separately",
    ),
    (Metric::NamedPaused, "queue_paused", "1 if the queue is paused"),
];

/// One family for each metric, shared by all replicas of a node.
#[derive(Clone, Debug)]
pub(crate) struct Families {
    families: [(Metric, Family<Labels, IntGauge>); METRICS.len()],
    outcomes: Family<Labels, Counter>,
    current: Arc<Current>,
}

/// The values of all [`Series`] of a node. A replica replaces its values as a whole, and only a scrape copies them to the
/// families. So a page never has a part of an update, and no replica waits while a page is written.
#[derive(Debug, Default)]
struct Current {
    next_id: AtomicU64,
    by_id: Mutex<BTreeMap<u64, Arc<Shown>>>,
}

/// The values of one [`Series`].
#[derive(Debug)]
struct Shown {
    /// The labels of the replica.
    labels: Labels,
    values: Vec<Value>,
}

impl Families {
    pub(super) fn new(registry: &mut Registry) -> Self {
        let families = METRICS.map(|(metric, name, help)| {
            let family = Family::<Labels, IntGauge>::default();
            registry.register(name, help, family.clone());
            (metric, family)
        });
        let outcomes = Family::default();
        let help = "Deliveries or messages of a queue or consumer that have succeeded, failed, timed out, expired or become dead letters";
        registry.register("delivery_outcomes", help, outcomes.clone());
        Self { families, outcomes, current: Arc::default() }
    }

    /// Gives the families the current values. The caller must exclude other scrapes until it has written its page.
    pub(super) fn refresh(&self) {
        let all: Vec<_> = self.current.by_id.lock().values().cloned().collect();
        for (_, family) in &self.families {
            family.clear();
        }
        self.outcomes.clear();
        for shown in all {
            for (metric, own, value) in &shown.values {
                let labels: Labels = shown.labels.iter().chain(own).cloned().collect();
                if *metric == Metric::NamedOutcomes {
                    self.outcomes.get_or_create(&labels).inc_by(*value);
                } else if let Some(family) = self.get(*metric) {
                    family.get_or_create(&labels).set(i64::try_from(*value).unwrap_or(i64::MAX));
                }
            }
        }
    }

    /// The series of one replica.
    pub(crate) fn of(&self, group: &str, partition: u32) -> Health {
        let labels = vec![("group", group.to_owned()), ("partition", partition.to_string())];
        let series = || Series {
            current: self.current.clone(),
            id: self.current.next_id.fetch_add(1, Ordering::Relaxed),
            shown: Arc::new(Shown { labels: labels.clone(), values: Vec::new() }),
        };
        Health {
            of_status: series(),
            of_disk: series(),
            of_backlogs: series(),
            backlogs: Sampler::new(backlogs::count),
        }
    }

    fn get(&self, metric: Metric) -> Option<&Family<Labels, IntGauge>> {
        self.families.iter().find(|(known, _)| *known == metric).map(|(_, family)| family)
    }
}

/// A metric, the labels in addition to those of the replica, and the value.
type Value = (Metric, Labels, u64);

/// Series that change together. They disappear when this is dropped.
#[derive(Debug)]
struct Series {
    current: Arc<Current>,
    id: u64,
    shown: Arc<Shown>,
}

/// The series of one replica.
#[derive(Debug)]
pub(crate) struct Health {
    of_status: Series,
    of_disk: Series,
    of_backlogs: Series,
    backlogs: Sampler<Backlogs>,
}

impl Health {
    /// Updates the series, and starts the next sample if it is due.
    pub(crate) fn observe(&mut self, status: &Status, replica: &Replica, volume: Option<Volume>) {
        let is_leader = status.protocol.leadership.role == Role::Leader;
        if let Some(backlogs) = self.backlogs.poll(replica, is_leader) {
            self.of_backlogs.show(of_backlogs(backlogs));
        }
        if !is_leader {
            self.of_backlogs.show(Vec::new());
        }
        let of_files = vec![
            (Metric::DamagedPieces, vec![], replica.damaged_pieces() as u64),
            (Metric::LostPieces, vec![], replica.lost_pieces().count() as u64),
        ];
        self.of_disk.show(volume.map(of_disk).unwrap_or_default());
        self.of_status.show([of_status(status, replica), of_fitness(replica.unfit()), of_files].concat());
    }

    /// Removes the series.
    pub(crate) fn clear(&mut self) {
        for series in [&mut self.of_status, &mut self.of_disk, &mut self.of_backlogs] {
            series.show(Vec::new());
        }
        self.backlogs.reset();
    }

    /// Shows one series of each metric, for the reference.
    pub(super) fn show_examples(&mut self) {
        let member = (Metric::MemberReady, vec![("member", "node".to_owned())], 0);
        let others = [
            Metric::HasLeader,
            Metric::Overloaded,
            Metric::ElectionQuorum,
            Metric::DamagedPieces,
            Metric::LostPieces,
        ];
        self.of_status.show(
            [others.map(|metric| (metric, vec![], 0)).to_vec(), vec![member], of_fitness(None)].concat(),
        );
        self.of_disk.show(of_disk(Volume::default()));
        self.of_backlogs.show(of_backlogs(Backlogs { named: vec![Named::default()], ..Backlogs::default() }));
    }
}

impl Series {
    /// Shows exactly these values.
    fn show(&mut self, values: Vec<Value>) {
        if values != self.shown.values {
            self.shown = Arc::new(Shown { labels: self.shown.labels.clone(), values });
            self.current.by_id.lock().insert(self.id, self.shown.clone());
        }
    }
}

impl Drop for Series {
    fn drop(&mut self) {
        self.current.by_id.lock().remove(&self.id);
    }
}

fn of_status(Status { protocol, members, .. }: &Status, replica: &Replica) -> Vec<Value> {
    let voters = &protocol.membership.voters;
    let quorum = match protocol.configuration {
        // A primary, or any of its backups, can continue alone.
        Some(_) => 1,
        None => Quorums::of(voters.len(), protocol.membership.accept_quorum).election,
    };
    let is_ready = |id: u64| replica.is_ready_voter(MemberId(id));
    let mut values = vec![
        (Metric::HasLeader, vec![], u64::from(protocol.leadership.leader.is_some())),
        (Metric::Overloaded, vec![], u64::from(replica.overload().is_some())),
        (Metric::ElectionQuorum, vec![], quorum as u64),
    ];
    if protocol.leadership.role == Role::Leader {
        values.extend(members.iter().map(|member| {
            (Metric::MemberReady, vec![("member", member.node.clone())], u64::from(is_ready(member.id)))
        }));
    }
    values
}

fn of_fitness(unfit: Option<Unfit>) -> Vec<Value> {
    let value = |cause: Unfit| {
        (Metric::Unfit, vec![("cause", cause.name().to_owned())], u64::from(unfit == Some(cause)))
    };
    Unfit::ALL.map(value).to_vec()
}

fn of_disk(volume: Volume) -> Vec<Value> {
    vec![
        (Metric::DiskBytes, vec![], volume.total_bytes),
        (Metric::DiskAvailableBytes, vec![], volume.free_bytes),
        (Metric::DiskReserveBytes, vec![], volume.reserve_bytes),
        (Metric::VolumeLimitBytes, vec![], volume.limit_bytes()),
        (Metric::VolumeUsedBytes, vec![], volume.used_bytes()),
    ]
}

fn of_backlogs(Backlogs { queues, streams, named, oldest, omitted }: Backlogs) -> Vec<Value> {
    let mut values = vec![(Metric::OmittedBacklogs, vec![], omitted)];
    for (kind, sum) in [("queue", queues), ("stream", streams)] {
        let sums = [(Metric::BacklogMessages, sum.messages), (Metric::DeadLetters, sum.dead_letters)];
        values.extend(sums.map(|(metric, value)| (metric, vec![("kind", kind.to_owned())], value)));
    }
    for Named { application, name, consumer, backlog } in named.into_iter().chain(oldest) {
        let is_queue = consumer.is_none();
        let labels = vec![
            ("application", application),
            ("kind", if is_queue { "queue" } else { "stream" }.to_owned()),
            ("name", name),
            ("consumer", consumer.unwrap_or_default()),
        ];
        let DeliveryCounts { succeeded, failed, timed_out, expired, dead } = backlog.outcomes;
        for (outcome, count) in [
            ("succeeded", succeeded),
            ("failed", failed),
            ("timed_out", timed_out),
            ("expired", expired),
            ("dead", dead),
        ] {
            let labels = labels.iter().cloned().chain([("outcome", outcome.to_owned())]).collect();
            values.push((Metric::NamedOutcomes, labels, count));
        }
        if is_queue {
            values.push((Metric::NamedSuspects, labels.clone(), backlog.suspects));
            values.push((Metric::NamedPaused, labels.clone(), backlog.is_paused.into()));
        }
        values.extend([
            (Metric::NamedBacklog, labels.clone(), backlog.messages),
            (Metric::NamedInProgress, labels.clone(), backlog.in_progress),
            (Metric::NamedDelayed, labels.clone(), backlog.delayed),
            (Metric::NamedRetrying, labels.clone(), backlog.retrying),
            (Metric::NamedRunning, labels.clone(), backlog.running),
            (Metric::NamedAge, labels.clone(), backlog.oldest_ready_age_ms / 1_000),
            (Metric::NamedDeadLetters, labels, backlog.dead_letters),
        ]);
    }
    values
}

#[cfg(test)]
mod tests {
    use super::super::metrics::Metrics;
    use super::*;

    #[test]
    fn bug_page_has_all_series_of_an_update_or_none() {
        const QUEUES: usize = 20;
        let metrics = Metrics::new("node", "version");
        let mut health = metrics.health.of("default/sample", 0);
        let named = |number: usize| Named { name: number.to_string(), ..Named::default() };
        let values = of_backlogs(Backlogs { named: (0..QUEUES).map(named).collect(), ..Backlogs::default() });
        let count =
            || metrics.page().lines().filter(|line| line.starts_with("synod_backlog_messages{")).count();
        std::thread::scope(|scope| {
            let scraper =
                scope.spawn(|| (0..100).map(|_| count()).find(|count| ![0, QUEUES].contains(count)));
            while !scraper.is_finished() {
                health.of_backlogs.show(Vec::new());
                health.of_backlogs.show(values.clone());
            }
            assert_eq!(scraper.join().unwrap(), None);
        });
        health.of_backlogs.show(values);
        assert_eq!(count(), QUEUES);
        drop(health);
        assert_eq!(count(), 0);
    }
}
