//! Output records and table rows for the groups that the controller describes.

use std::collections::BTreeSet;
use std::io::Write;

use serde::Serialize;
use synod_client::controller::{self, Role};

use crate::exit::Failure;
use crate::output::{Printer, Row, yes_or_no};

/// A group.
#[derive(Debug, Serialize)]
pub(super) struct Group {
    pub(super) namespace: String,
    pub(super) name: String,
    protocol: String,
    replicas: u32,
    slots: u32,
    pub(super) ready: bool,
    /// The reason if it is not ready.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub(super) message: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) sets: Option<Sets>,
    pub(super) partitions: Vec<Partition>,
}

/// The sets that the partitions of a group share.
#[derive(Debug, Serialize)]
pub(super) struct Sets {
    desired: u32,
    current: u32,
    moving: u32,
    #[serde(skip_serializing_if = "Option::is_none")]
    recommended: Option<u32>,
    #[serde(skip_serializing_if = "String::is_empty")]
    pub(super) message: String,
}

/// Where a partition lives.
#[derive(Debug, Serialize)]
struct Placement {
    set: u32,
    state_bytes: u64,
    disk_bytes: u64,
    requests_per_second: u64,
    #[serde(rename = "move", skip_serializing_if = "Option::is_none")]
    moving: Option<Move>,
}

#[derive(Debug, Serialize)]
struct Move {
    to: u32,
    moved_members: u32,
    stuck: bool,
    message: String,
}

/// A partition of a group.
#[derive(Debug, Serialize)]
pub(super) struct Partition {
    id: u32,
    /// The node of the leader, if there is one.
    leader: Option<String>,
    term: u64,
    #[serde(flatten)]
    placement: Option<Placement>,
    pub(super) members: Vec<Member>,
}

/// A replica of a partition.
#[derive(Debug, Serialize)]
pub(super) struct Member {
    id: u64,
    node: String,
    role: &'static str,
    endpoint: String,
    ready: bool,
    /// Number of log entries that the member is behind the leader.
    lag: u64,
    /// The reason if it is not ready, or a warning.
    #[serde(skip_serializing_if = "String::is_empty")]
    message: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    zone: String,
}

impl Group {
    /// Prints the table of the members, with their zones if any is known. The other formats print `record`.
    pub(super) fn print_members(
        &self,
        printer: &mut Printer<impl Write>,
        record: &impl Serialize,
    ) -> Result<(), Failure> {
        let rows: Vec<_> = MemberRow::all(self).collect();
        if rows.iter().all(|row| row.member.zone.is_empty()) {
            return printer.table(record, &rows);
        }
        printer.table(record, &Vec::from_iter(rows.into_iter().map(ZoneRow)))
    }

    /// Returns the lines that explain why partitions have no leader or no majority. Their members do not know the cause.
    pub(super) fn outage(&self) -> Vec<String> {
        let Self { namespace, name, message, .. } = self;
        // A primary needs no majority.
        let needs_majority = !self.protocol.eq_ignore_ascii_case("log");
        let lost: Vec<_> =
            self.partitions.iter().filter(|it| needs_majority && it.lacks_a_majority()).collect();
        let mut lines = Vec::new();
        if !message.is_empty() && (!lost.is_empty() || self.partitions.iter().any(|it| it.leader.is_none())) {
            lines.push(format!("{namespace}/{name}: {message}"));
        }
        if !lost.is_empty() {
            let down: BTreeSet<_> = lost.iter().flat_map(|it| it.down()).collect();
            lines.push(format!(
                "{namespace}/{name}: the majority is lost in {} of {} partitions, because the replicas on {} are down",
                lost.len(),
                self.partitions.len(),
                Vec::from_iter(down).join(", ")
            ));
            lines.push(
                "hint: start these replicas again with their data, and the partitions recover by themselves; do not delete any data"
                    .to_owned(),
            );
        }
        lines
    }
}

impl Partition {
    /// Returns the nodes of the members that do not run.
    fn down(&self) -> impl Iterator<Item = &str> {
        self.members.iter().filter(|member| member.role == "unknown").map(|member| member.node.as_str())
    }

    /// False if no voter runs, because the partition might not be bootstrapped yet.
    fn lacks_a_majority(&self) -> bool {
        let running = self.members.iter().filter(|member| !["unknown", "learner"].contains(&member.role));
        (1..self.down().count()).contains(&running.count())
    }
}

impl From<controller::Group> for Group {
    fn from(group: controller::Group) -> Self {
        let controller::Group { namespace, name, protocol, replicas, slots, ready, message, .. } = group;
        let partitions = group.partitions.into_iter().map(Partition::from).collect();
        let sets = group.sets.map(|controller::Sets { desired, current, moving, recommended, message }| {
            Sets { desired, current, moving, recommended: (recommended > 0).then_some(recommended), message }
        });
        Self { namespace, name, protocol, replicas, slots, ready, message, sets, partitions }
    }
}

impl From<controller::Placement> for Placement {
    fn from(placement: controller::Placement) -> Self {
        let controller::Placement {
            set,
            state_bytes,
            disk_bytes,
            requests_per_second,
            moved_members,
            message,
            ..
        } = placement;
        let moving =
            placement.moving_to.map(|to| Move { to, moved_members, stuck: placement.is_stuck, message });
        Self { set, state_bytes, disk_bytes, requests_per_second, moving }
    }
}

impl From<controller::Partition> for Partition {
    fn from(partition: controller::Partition) -> Self {
        let controller::Partition { id, leader, term, members, placement } = partition;
        let leads = members.iter().find(|member| member.id == leader && leader != 0);
        let leader = leads.map(|member| member.node.clone());
        Self {
            id,
            leader,
            term,
            placement: placement.map(Placement::from),
            members: members.into_iter().map(Member::from).collect(),
        }
    }
}

impl From<controller::Member> for Member {
    fn from(member: controller::Member) -> Self {
        let role = match member.role() {
            Role::Leader => "leader",
            Role::Follower => "follower",
            Role::Candidate => "candidate",
            Role::Learner => "learner",
            Role::Unspecified => "unknown",
        };
        let controller::Member { id, node, endpoint, ready, lag, message, zone, .. } = member;
        Self { id, node, role, endpoint, ready, lag, message, zone }
    }
}

fn or_dash(text: &str) -> String {
    if text.is_empty() { "-" } else { text }.to_owned()
}

impl Row for Group {
    const HEADERS: &'static [&'static str] =
        &["NAMESPACE", "NAME", "PROTOCOL", "PARTITIONS", "REPLICAS", "READY", "MESSAGE"];

    fn cells(&self) -> Vec<String> {
        // A group that is full is ready.
        let members = self.partitions.iter().flat_map(|it| &it.members);
        let warning = members.filter(|it| !it.message.is_empty()).min_by_key(|it| it.role != "leader");
        let warning = warning.filter(|_| self.message.is_empty());
        vec![
            self.namespace.clone(),
            self.name.clone(),
            self.protocol.clone(),
            self.partitions.len().to_string(),
            self.replicas.to_string(),
            yes_or_no(self.ready),
            warning.map_or_else(|| self.message.clone(), |it| format!("{}: {}", it.node, it.message)),
        ]
    }
}

/// A partition as a table row.
#[derive(Debug, Serialize)]
pub(super) struct PartitionRow<'a> {
    group: &'a Group,
    partition: &'a Partition,
}

impl<'a> PartitionRow<'a> {
    pub(super) fn all(group: &'a Group) -> impl Iterator<Item = Self> {
        group.partitions.iter().map(move |partition| Self { group, partition })
    }
}

impl Row for PartitionRow<'_> {
    const HEADERS: &'static [&'static str] =
        &["GROUP", "PARTITION", "LEADER", "TERM", "READY", "LAG", "MESSAGE"];

    fn cells(&self) -> Vec<String> {
        let Self { group, partition } = self;
        let ready = partition.members.iter().filter(|member| member.ready).count();
        let lag = partition.members.iter().map(|member| member.lag).max().unwrap_or_default();
        let with_message = || partition.members.iter().filter(|member| !member.message.is_empty());
        // Of the warnings, one is enough. Only the leader warns of the limits and the backup.
        let warning = with_message().next().filter(|_| with_message().all(|it| it.ready));
        let leader = with_message().find(|it| it.ready && it.role == "leader");
        let mut problems: Vec<(&str, Vec<&str>)> = Vec::new();
        for member in with_message().filter(|it| !it.ready).chain(warning).chain(leader) {
            match problems.iter_mut().find(|(message, _)| *message == member.message) {
                Some(_) if member.ready => {}
                Some((_, nodes)) => nodes.push(&member.node),
                None => problems.push((&member.message, vec![&member.node])),
            }
        }
        vec![
            format!("{}/{}", group.namespace, group.name),
            partition.id.to_string(),
            or_dash(partition.leader.as_deref().unwrap_or_default()),
            partition.term.to_string(),
            // A partition that moves has an additional member.
            format!("{ready}/{}", ready.max(group.replicas as usize)),
            lag.to_string(),
            Vec::from_iter(
                problems.iter().map(|(message, nodes)| format!("{}: {message}", nodes.join(", "))),
            )
            .join("; "),
        ]
    }
}

/// A partition as a table row, with its set.
#[derive(Debug, Serialize)]
pub(super) struct PlacementRow<'a>(pub(super) PartitionRow<'a>);

impl Row for PlacementRow<'_> {
    const HEADERS: &'static [&'static str] = &[
        "GROUP",
        "PARTITION",
        "LEADER",
        "TERM",
        "READY",
        "LAG",
        "SET",
        "STATE",
        "DISK",
        "REQUESTS/S",
        "MESSAGE",
    ];

    fn cells(&self) -> Vec<String> {
        let mut cells = self.0.cells();
        let mut message = cells.pop().unwrap_or_default();
        let Some(placement) = &self.0.partition.placement else {
            return cells.into_iter().chain(["-"; 4].map(str::to_owned)).chain([message]).collect();
        };
        let mut set = placement.set.to_string();
        if let Some(Move { to, moved_members, stuck, message: activity }) = &placement.moving {
            let (state, replicas) = (if *stuck { "stuck" } else { "moving" }, self.0.group.replicas);
            let separator = if message.is_empty() { "" } else { "; " };
            set = format!("{set}->{to}");
            message = format!("{state}, {moved_members}/{replicas} members: {activity}{separator}{message}");
        }
        let [state, disk] = [placement.state_bytes, placement.disk_bytes]
            .map(|bytes| indicatif::HumanBytes(bytes).to_string());
        cells.extend([set, state, disk, placement.requests_per_second.to_string(), message]);
        cells
    }
}

/// A member as a table row.
#[derive(Debug, Serialize)]
pub(super) struct MemberRow<'a> {
    partition: &'a Partition,
    member: &'a Member,
}

impl<'a> MemberRow<'a> {
    pub(super) fn all(group: &'a Group) -> impl Iterator<Item = Self> {
        group
            .partitions
            .iter()
            .flat_map(|partition| partition.members.iter().map(move |member| Self { partition, member }))
    }
}

impl Row for MemberRow<'_> {
    const HEADERS: &'static [&'static str] =
        &["PARTITION", "MEMBER", "NODE", "ROLE", "READY", "LAG", "ENDPOINT", "MESSAGE"];

    fn cells(&self) -> Vec<String> {
        let Self { partition, member } = self;
        vec![
            partition.id.to_string(),
            member.id.to_string(),
            or_dash(&member.node),
            member.role.to_owned(),
            yes_or_no(member.ready),
            member.lag.to_string(),
            or_dash(&member.endpoint),
            member.message.clone(),
        ]
    }
}

/// A member as a table row, with its zone.
#[derive(Debug, Serialize)]
struct ZoneRow<'a>(MemberRow<'a>);

impl Row for ZoneRow<'_> {
    const HEADERS: &'static [&'static str] =
        &["PARTITION", "MEMBER", "NODE", "ROLE", "READY", "LAG", "ENDPOINT", "MESSAGE", "ZONE"];

    fn cells(&self) -> Vec<String> {
        [self.0.cells(), vec![or_dash(&self.0.member.zone)]].concat()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn group() -> Group {
        let member = |id: u64, role: Role, message: &str| controller::Member {
            id,
            node: format!("sample-{id}"),
            role: role as i32,
            endpoint: format!("127.0.0.1:{id}"),
            ready: message.is_empty(),
            lag: id,
            message: message.to_owned(),
            ..controller::Member::default()
        };
        let members = vec![
            member(1, Role::Leader, ""),
            member(2, Role::Follower, ""),
            member(3, Role::Unspecified, "not reachable"),
        ];
        let partitions = vec![
            controller::Partition { id: 0, leader: 1, term: 4, members: members.clone(), placement: None },
            controller::Partition { id: 1, leader: 0, term: 0, members, placement: None },
        ];
        let (namespace, name) = ("default".to_owned(), "sample".to_owned());
        Group::from(controller::Group { namespace, name, replicas: 3, partitions, ..Default::default() })
    }

    #[test]
    fn partition_row_has_leader_term_and_maximum_lag() {
        let group = group();
        let rows: Vec<_> = PartitionRow::all(&group).map(|row| row.cells()).collect();
        let problem = "sample-3: not reachable";
        assert_eq!(rows[0], ["default/sample", "0", "sample-1", "4", "2/3", "3", problem]);
        assert_eq!(rows[1][2], "-", "no leader, and no panic");
    }

    #[test]
    fn bug_warning_of_a_follower_does_not_hide_that_of_the_leader() {
        let mut group = group();
        let members = &mut group.partitions[0].members;
        members.reverse();
        (members[0].ready, members[2].message) = (true, "the backup fails".to_owned());
        let row = PartitionRow::all(&group).next().unwrap().cells();
        assert_eq!(row[6], "sample-3: not reachable; sample-1: the backup fails");
    }

    #[test]
    fn warning_is_in_the_row_of_the_group_and_in_that_of_a_move() {
        let mut group = group();
        let moving = controller::Placement { moving_to: Some(1), ..Default::default() };
        group.partitions[0].placement = Some(moving.into());
        group.partitions[0].members[0].message = "full".to_owned();
        assert_eq!(group.cells()[6], "sample-1: full");
        let row = PlacementRow(PartitionRow::all(&group).next().unwrap()).cells();
        assert!(row[10].starts_with("moving") && row[10].ends_with("sample-1: full"), "{row:?}");
    }

    #[test]
    fn lost_majority_is_explained_with_all_nodes_that_are_down() {
        let mut group = group();
        assert_eq!(group.outage(), Vec::<String>::new());
        let member = &mut group.partitions[0].members[1];
        (member.role, member.ready, member.message) = ("unknown", false, "not reachable".to_owned());
        assert_eq!(PartitionRow::all(&group).next().unwrap().cells()[6], "sample-2, sample-3: not reachable");
        let outage = group.outage().join("\n");
        for part in ["majority is lost in 1 of 2 partitions", "sample-2, sample-3", "hint: start"] {
            assert!(outage.contains(part), "{outage}");
        }
    }

    #[test]
    fn member_rows_cover_all_partitions() {
        let group = group();
        let rows: Vec<_> = MemberRow::all(&group).map(|row| row.cells()).collect();
        assert_eq!(rows.len(), 6);
        assert_eq!(rows[0], ["0", "1", "sample-1", "leader", "yes", "1", "127.0.0.1:1", ""]);
        assert_eq!(rows[5][4], "no");
    }

    #[test]
    fn rows_have_as_many_cells_as_headers() {
        let group = group();
        assert_eq!(group.cells().len(), Group::HEADERS.len());
        assert!(PartitionRow::all(&group).all(|row| row.cells().len() == PartitionRow::HEADERS.len()));
        assert!(MemberRow::all(&group).all(|row| row.cells().len() == MemberRow::HEADERS.len()));
        assert!(MemberRow::all(&group).all(|row| ZoneRow(row).cells().len() == ZoneRow::HEADERS.len()));
    }
}
