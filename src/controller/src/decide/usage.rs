//! What the replicas of a partition report about their volumes, and the warnings that follow from it.

use std::collections::BTreeMap;

use synod_proto::admin::v1::{self as admin, StatusResponse};
use synod_proto::controller::v1 as wire;
use synod_types::space::{FREE_VOLUME, Volume, pressure};
use synod_types::{Limits, PartitionId, StatePressure};

use super::status::append;
use crate::backup::status as backup_status;
use crate::membership::Observation;
use crate::message::{Problem, join_names, truncated};

/// Maximum length of the names of lost data or of a cause in a message, in bytes.
const LOST_BYTES_MAX: usize = 400;

const REDUCE_OWN_STATE: &str = "delete data, or raise the memory of the nodes or spec.limits.stateBytes";
const REDUCE_SHARED_STATE: &str = "delete data of any partition of the node set, or raise spec.sets, the memory of the nodes or spec.limits.stateBytes";
const REDUCE_OBJECTS: &str = "delete objects, or raise spec.limits.objectBytes";
const REDUCE_MESSAGES: &str = "consume or purge messages, or raise spec.limits.messageBytes";
const REDUCE_LIMITED_MESSAGES: &str =
    "consume or purge messages, or raise spec.storage.size, or spec.limits.messageBytes if it is set";

/// The reports of the running replicas of one partition, by node.
#[derive(Clone, Debug, Default)]
pub struct Usage {
    replicas: BTreeMap<String, admin::Replica>,
    /// Also those of the nodes without a replica.
    volumes: BTreeMap<String, NodeVolume>,
}

/// The volume of a node, for the planner of sets.
#[derive(Clone, Copy, Debug)]
pub(crate) struct NodeVolume {
    pub(crate) total_bytes: u64,
    /// The space for the data of one more replica.
    pub(crate) room_bytes: u64,
}

impl NodeVolume {
    fn of(status: &StatusResponse) -> Option<Self> {
        Some(Self { total_bytes: status.volume?.total_bytes, room_bytes: status.room_bytes })
    }
}

/// Something on the volumes that is near its limit. Its text does not change with every write.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Warning {
    /// The node that reports it.
    pub node: String,
    /// How near it is.
    pub pressure: StatePressure,
    /// A description for users.
    pub problem: String,
    /// What the user must do.
    pub next: &'static str,
}

impl Usage {
    /// Adds what a node reports about a partition.
    pub fn add(&mut self, node: &str, status: &StatusResponse, group: &str, partition: PartitionId) {
        self.volumes.extend(NodeVolume::of(status).map(|volume| (node.to_owned(), volume)));
        let fits = |it: &&admin::Replica| it.group == group && it.partition == partition.get();
        if let Some(replica) = status.replicas.iter().find(fits) {
            self.insert(node, replica.clone());
        }
    }

    /// Adds the report of a replica, if it is running.
    pub fn insert(&mut self, node: &str, replica: admin::Replica) {
        if replica.phase() == admin::Phase::Running {
            self.replicas.insert(node.to_owned(), replica);
        }
    }

    pub(crate) fn replicas(&self) -> impl Iterator<Item = &admin::Replica> {
        self.replicas.values()
    }

    pub(super) fn of(&self, node: &str) -> Option<&admin::Replica> {
        self.replicas.get(node)
    }

    pub(crate) fn node_volume(&self, node: &str) -> Option<NodeVolume> {
        self.volumes.get(node).copied()
    }

    /// The size of the volume of a node, if its replica reports one.
    pub fn volume_bytes(&self, node: &str) -> Option<u64> {
        Some(self.of(node)?.volume?.total_bytes)
    }

    /// Whether no running replica needs data from another one.
    pub fn is_intact(&self) -> bool {
        self.replicas.values().all(|replica| replica.damaged_pieces == 0)
    }

    /// The data of which no member has an intact copy, if there is any.
    pub fn lost(&self, partition: u32) -> Option<Problem> {
        let lost = self.replicas.values().map(|replica| &replica.lost).find(|lost| !lost.is_empty())?;
        Some(Problem {
            partition,
            problem: format!(
                "no member has an intact copy of {}",
                truncated(&join_names(lost), LOST_BYTES_MAX)
            ),
            next: Some(format!(
                "restore a backup, or give this data up with `synod member discard-lost --partition {partition} \
                 --accept-data-loss`"
            )),
        })
    }

    /// The first reason why a port or a gateway does not serve its clients.
    pub fn gateway_notice(&self) -> Option<String> {
        self.replicas.values().find_map(gateway_notice)
    }

    /// Who writes more than the partition can store.
    pub fn overload(&self) -> Option<String> {
        self.replicas.values().find_map(overload)
    }

    /// The most urgent warning.
    pub fn warning(&self, observation: &Observation) -> Option<Warning> {
        self.warnings(observation).max_by_key(|warning| warning.pressure)
    }

    fn warnings(&self, observation: &Observation) -> impl Iterator<Item = Warning> {
        let leader = observation.leader().and_then(|(node, _)| self.replicas.get_key_value(&node.name));
        let of_limits = leader.into_iter().flat_map(|(node, replica)| limit_warnings(node, replica));
        of_limits.chain(
            self.replicas.iter().rev().filter_map(|(node, replica)| volume_warning(node, replica.volume?)),
        )
    }

    /// The warning about the state, if this node leads.
    fn state_warning(&self, node: &str, observation: &Observation) -> Option<String> {
        let (_, leader) = observation.leader().filter(|(it, _)| it.name == node)?;
        let warning = leader.state_pressure.warning(&Limits::from(leader.limits.as_deref()?))?;
        let next =
            if self.of(node)?.neighbor_state_bytes > 0 { REDUCE_SHARED_STATE } else { REDUCE_OWN_STATE };
        Some(format!("{warning}: {next}"))
    }

    /// Adds the problems of each ready member to its message. Lost data concerns all of them.
    pub fn annotate(&self, partition: &mut wire::Partition, observation: &Observation) {
        let lost =
            self.lost(partition.id).map(|it| format!("{}: {}", it.problem, it.next.unwrap_or_default()));
        for member in partition.members.iter_mut().filter(|member| member.ready) {
            if let Some(lost) = &lost {
                member.message.clone_from(lost);
            } else {
                let own = self.warnings(observation).filter(|warning| warning.node == member.node);
                let warning =
                    own.max_by_key(|it| it.pressure).map(|it| format!("{}: {}", it.problem, it.next));
                let is_damaged = self.of(&member.node).is_some_and(|replica| replica.damaged_pieces > 0);
                let repair = is_damaged.then(|| "repairing damaged data from the other members".to_owned());
                let backup =
                    self.of(&member.node).and_then(|replica| backup_warning(replica.backup.as_ref()?));
                let state = self.state_warning(&member.node, observation);
                let gateway = self.of(&member.node).and_then(gateway_notice);
                let load = self.of(&member.node).and_then(overload);
                let all = [gateway, load, state, warning, repair, backup];
                append(&mut member.message, all.into_iter().flatten());
            }
        }
    }
}

fn gateway_notice(replica: &admin::Replica) -> Option<String> {
    (!replica.gateway_notice.is_empty()).then(|| replica.gateway_notice.clone())
}

fn overload(replica: &admin::Replica) -> Option<String> {
    let most = match replica.overloaded_by.as_deref()? {
        "" => String::new(),
        application => format!(", most of them from application {application:?}"),
    };
    Some(format!(
        "partition {} is overloaded: it gets more writes than it can store{most}: find the writers with `synod top`",
        replica.partition
    ))
}

/// What is wrong with the backup that a leader reports.
fn backup_warning(backup: &admin::BackupStatus) -> Option<String> {
    let problems = [
        ("the backup fails", &backup.problem),
        ("the backup has failed its verification", &backup.verification_problem),
    ];
    let problem = problems.into_iter().find(|(_, cause)| !cause.is_empty());
    let problem = problem.map(|(what, cause)| format!("{what}: {}", truncated(cause, LOST_BYTES_MAX)));
    let of_copy = [&backup.fork, &backup.later_writes].into_iter().find(|it| !it.is_empty());
    let of_copy = of_copy.map(|message| truncated(message, crate::message::BYTES_MAX));
    let age = backup_status::age(backup).filter(|_| !backup.problem.is_empty());
    let problem = problem.or_else(|| backup_status::behind(backup));
    let parts = [problem, age.map(|age| format!("it is {age} behind")), of_copy];
    parts.into_iter().flatten().reduce(|first, next| format!("{first}; {next}")).or_else(|| {
        let [before, after] = backup.windows.last_chunk()?;
        let [from, until] = [before.until_ms, after.from_ms].map(synod_backup::format_time);
        Some(format!("the backup has a gap from {from} to {until}"))
    })
}

/// The limit of the messages that a replica enforces.
pub(super) fn message_limit(replica: &admin::Replica) -> u64 {
    let limits = replica.limits.unwrap_or_default();
    if limits.message_bytes > 0 { limits.message_bytes } else { shared_message_limit(&Limits::from(&limits)) }
}

/// The limit of the messages if they have none of their own.
pub(super) fn shared_message_limit(limits: &Limits) -> u64 {
    limits.object_bytes.max(limits.state_bytes)
}

fn limit_warnings(node: &str, replica: &admin::Replica) -> impl Iterator<Item = Warning> {
    let limits = replica.limits.unwrap_or_default();
    let reduce_messages = if limits.message_bytes > 0 { REDUCE_LIMITED_MESSAGES } else { REDUCE_MESSAGES };
    let all = [
        ("objects", replica.object_bytes, Limits::from(&limits).object_bytes, REDUCE_OBJECTS),
        ("messages", replica.message_bytes, message_limit(replica), reduce_messages),
    ];
    all.into_iter().filter_map(move |(name, bytes, limit, next)| {
        let pressure = pressure(bytes, limit);
        let used = match pressure {
            StatePressure::Low => return None,
            StatePressure::Above70Percent => "use more than 70 % of",
            StatePressure::Above85Percent => "use more than 85 % of",
            StatePressure::Full => "have reached",
        };
        let problem = format!("the {name} {used} the limit of {limit} bytes");
        Some(Warning { node: node.to_owned(), pressure, problem, next })
    })
}

fn volume_warning(node: &str, volume: admin::VolumeStatus) -> Option<Warning> {
    let admin::VolumeStatus { total_bytes, free_bytes, reserve_bytes } = volume;
    let volume = Volume { total_bytes, free_bytes, reserve_bytes };
    Some(Warning {
        node: node.to_owned(),
        pressure: volume.pressure(),
        problem: volume.warning(node)?,
        next: FREE_VOLUME,
    })
}

#[cfg(test)]
mod tests {
    use synod_proto::types::v1::Limits as WireLimits;

    use super::*;
    use crate::membership::{Step, scenario};
    use crate::service::{GroupView, PartitionView};

    /// The messages of three ready members, if one of them has this report.
    fn messages(node: &str, report: admin::Replica) -> Vec<String> {
        let observation = scenario::observation("a=leader:1 b=follower:2 c=follower:3", "a1 b2 c3");
        let partitions = vec![PartitionView { observation: &observation, step: &Step::Nothing }];
        let view =
            GroupView { namespace: "", name: "", protocol: String::new(), replicas: 3, slots: 1, partitions };
        let (mut partition, mut usage) = (view.describe().partitions.remove(0), Usage::default());
        usage.insert(node, admin::Replica { phase: admin::Phase::Running as i32, ..report });
        usage.annotate(&mut partition, &observation);
        assert!(partition.members.iter().all(|member| member.ready));
        partition.members.into_iter().map(|member| member.message).collect()
    }

    #[test]
    fn volume_of_any_member_gets_a_warning_before_its_reserve_is_reached() {
        for (total, free, reserve, expected) in [
            (1_200, 600, 200, ""),
            (1_200, 490, 200, "more than 70 % full"),
            (1_200, 340, 200, "more than 85 % full"),
            (1_200, 200, 200, "more than 85 % full"),
            (1_200, 199, 200, "too full for more data"),
            (100, 100, 200, "too full for more data"),
            (500_000, 20_000, 200, ""),
            (500_000, 3_000, 200, "more than 70 % full"),
        ] {
            let [total_bytes, free_bytes, reserve_bytes] = [total, free, reserve].map(|it: u64| it << 20);
            let volume = Some(admin::VolumeStatus { total_bytes, free_bytes, reserve_bytes });
            let expected = match expected {
                "" => String::new(),
                used => format!("the volume of b is {used}: {FREE_VOLUME}"),
            };
            assert_eq!(messages("b", admin::Replica { volume, ..Default::default() }), ["", &expected, ""]);
        }
    }

    #[test]
    fn leader_warns_of_objects_and_messages_near_their_limits() {
        for (object_bytes, message_bytes, own_limit, expected) in [
            (699, 1_399, 0, ""),
            (700, 0, 0, "the objects use more than 70 % of the limit of 1000 bytes: delete objects"),
            (700, 2_000, 0, "the messages have reached the limit of 2000 bytes: consume or purge"),
            (0, 450, 500, "the messages use more than 85 % of the limit of 500 bytes: consume or purge"),
        ] {
            let limits = Limits { object_bytes: 1_000, state_bytes: 2_000, ..Limits::default() };
            let limits = Some(WireLimits { message_bytes: own_limit, ..(&limits).into() });
            let found =
                messages("a", admin::Replica { object_bytes, message_bytes, limits, ..Default::default() });
            assert!(
                found[0].starts_with(expected) && found[0].is_empty() == expected.is_empty(),
                "{found:?}"
            );
        }
    }

    #[test]
    fn bug_full_volume_does_not_hide_a_failing_backup() {
        let volume = Some(admin::VolumeStatus { total_bytes: 1_200, free_bytes: 490, reserve_bytes: 200 });
        let backup = Some(admin::BackupStatus { problem: "no access".to_owned(), ..Default::default() });
        let found = messages("a", admin::Replica { volume, backup, ..Default::default() });
        assert_eq!(
            found[0],
            format!("the volume of a is more than 70 % full: {FREE_VOLUME}; the backup fails: no access")
        );
    }

    #[test]
    fn bug_failing_backup_has_its_age_and_does_not_hide_a_fork() {
        let problem = "no access".to_owned();
        let fork = "forked".to_owned();
        let backup = Some(admin::BackupStatus { problem, fork, behind_ms: 190_000, ..Default::default() });
        let found = messages("a", admin::Replica { backup, ..Default::default() });
        assert_eq!(found[0], "the backup fails: no access; it is 3m behind; forked");
    }

    #[test]
    fn overload_leaves_members_ready_and_names_the_heaviest_application() {
        let found =
            messages("a", admin::Replica { overloaded_by: Some("bulk".to_owned()), ..Default::default() });
        assert!(
            found[0].starts_with("partition 0 is overloaded") && found[0].contains("\"bulk\""),
            "{found:?}"
        );
        assert_eq!(found[1..], ["", ""]);
    }

    #[test]
    fn damage_leaves_members_ready_and_lost_data_is_named_with_its_command() {
        let damaged = admin::Replica { damaged_pieces: 2, ..Default::default() };
        assert_eq!(messages("c", damaged.clone()), ["", "", "repairing damaged data from the other members"]);
        for message in messages("c", admin::Replica { lost: vec!["object \"x\"".to_owned()], ..damaged }) {
            assert!(
                message.contains("object \"x\"") && message.contains("discard-lost --partition 0"),
                "{message}"
            );
        }
    }
}
