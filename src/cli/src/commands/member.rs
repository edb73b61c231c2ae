//! `synod member`.

use std::collections::BTreeSet;
use std::time::Duration;

use serde::Serialize;
use synod_client::admin::{self, Admin, Member, MemberRole, Phase, ReplicaName, Role};
use synod_client::{ErrorCode, PartitionId, Trust, controller};
use synod_types::MemberId;
use tokio::time::{Instant, sleep};

use super::description::Group;
use super::machines::MemberVerb;
use super::removed;
use crate::exit::{Exit, Failure};
use crate::output::{Printing, Row};
use crate::progress;
use crate::target::Target;

/// The default port at which a node serves administrators.
const ADMIN_PORT: u16 = 5681;

/// Time to wait before the leader is looked up again.
const INTERVAL: Duration = Duration::from_millis(200);

/// Inspect and change the members of partitions.
///
/// The operator and `synod dev` manage members automatically, and revert changes that do not match the spec of the
/// group. To add or remove their replicas permanently, change `spec.replicas`. For nodes that run without them, on plain
/// machines, set --config, and use replace after the loss of a node.
#[derive(clap::Args)]
pub(crate) struct Arguments {
    #[command(flatten)]
    target: Target,
    #[command(flatten)]
    printing: Printing,
    #[command(subcommand)]
    verb: Verb,
}

#[derive(clap::Subcommand)]
enum Verb {
    /// List the members of the group, with their roles and problems.
    List,
    /// List the replicas of the group, as reported by their nodes.
    Status,
    /// Transfer the leadership of a partition, and print the ID of the new leader.
    TransferLeadership {
        #[command(flatten)]
        partition: Partition,
        /// ID or node name of the new leader [default: the voter with the least lag].
        #[arg(long, value_name = "MEMBER")]
        to: Option<String>,
    },
    /// Take a snapshot of a partition, and print its log index when it is durable.
    Snapshot {
        #[command(flatten)]
        partition: Partition,
        /// ID or node name of the member that takes the snapshot [default: the leader].
        #[arg(long, value_name = "MEMBER")]
        on: Option<String>,
    },
    /// Add the replica of another node as a learner, and print its ID.
    ///
    /// A learner receives the log, but does not vote.
    Join {
        #[command(flatten)]
        partition: Partition,
        /// Address at which the node serves clients.
        #[arg(long, value_name = "HOST:PORT")]
        client_address: String,
        /// Address at which the node serves other nodes.
        #[arg(long, value_name = "HOST:PORT")]
        peer_address: String,
        /// Address at which the node serves administrators [default: the host of --client-address, port 5681].
        #[arg(long, value_name = "HOST:PORT")]
        admin_address: Option<String>,
    },
    /// Make a learner that has caught up a voter.
    Promote {
        #[command(flatten)]
        partition: Partition,
        /// ID or node name of the member.
        member: String,
    },
    /// Remove a member from its partition.
    Remove {
        #[command(flatten)]
        partition: Partition,
        /// ID or node name of the member.
        member: String,
    },
    /// Give up the messages, objects and past versions of which no member has an intact copy, and print their names.
    ///
    /// All members must respond, because each of them might have a copy.
    DiscardLost {
        #[command(flatten)]
        partition: Partition,
        /// Only print what is lost.
        #[arg(long)]
        dry_run: bool,
        /// Confirm that the lost data is removed permanently.
        #[arg(long, required_unless_present = "dry_run")]
        accept_data_loss: bool,
    },
    #[command(flatten)]
    OnMachines(MemberVerb),
}

/// The option `--partition`.
#[derive(Clone, Copy, clap::Args)]
#[group(skip)]
struct Partition {
    /// Number of the partition, from 0.
    #[arg(long = "partition", short = 'p', value_name = "NUMBER")]
    id: u32,
}

/// A replica as reported by its node, for output.
#[derive(Serialize)]
struct Replica {
    node: String,
    partition: u32,
    member: u64,
    phase: &'static str,
    #[serde(skip_serializing_if = "String::is_empty")]
    problem: String,
    role: &'static str,
    term: u64,
    commit_log_index: u64,
    applied_log_index: u64,
    snapshot_log_index: u64,
    sessions: u64,
    keys: u64,
    state_hash: String,
    feature_level: u32,
    supported_feature_level: u32,
    #[serde(skip_serializing_if = "Option::is_none")]
    swap: Option<Swap>,
}

/// A learner that is taking the place of a voter.
#[derive(Serialize)]
struct Swap {
    learner: u64,
    voter: u64,
}

impl Replica {
    fn new(node: &str, replica: admin::Replica) -> Self {
        let phase = match replica.phase() {
            Phase::Uninitialized => "uninitialized",
            Phase::Waiting => "waiting",
            Phase::Running => "running",
            Phase::Failed => "failed",
            Phase::Stalled => "stalled",
            Phase::Outdated => "outdated",
            Phase::Unspecified => "unknown",
        };
        let role = match replica.role() {
            Role::Leader => "leader",
            Role::Follower => "follower",
            Role::Candidate => "candidate",
            Role::Learner => "learner",
            Role::Unspecified => "-",
        };
        let admin::Replica { partition, member_id, problem, term, sessions, keys, state_hash, .. } = replica;
        let problem = if problem.is_empty() { replica.unfit_message } else { problem };
        Self {
            node: node.to_owned(),
            partition,
            member: member_id,
            phase,
            problem,
            role,
            term,
            commit_log_index: replica.commit_log_index,
            applied_log_index: replica.applied_log_index,
            snapshot_log_index: replica.snapshot_log_index,
            sessions,
            keys,
            state_hash,
            feature_level: replica.feature_level,
            supported_feature_level: replica.supported_feature_level,
            swap: replica.swap.map(|it| Swap { learner: it.learner_id, voter: it.voter_id }),
        }
    }
}

impl Row for Replica {
    const HEADERS: &'static [&'static str] = &[
        "PARTITION",
        "NODE",
        "MEMBER",
        "PHASE",
        "ROLE",
        "TERM",
        "COMMIT",
        "APPLIED",
        "SNAPSHOT",
        "SESSIONS",
        "KEYS",
        "LEVEL",
        "PROBLEM",
        "SWAP",
    ];

    fn cells(&self) -> Vec<String> {
        vec![
            self.partition.to_string(),
            self.node.clone(),
            self.member.to_string(),
            self.phase.to_owned(),
            self.role.to_owned(),
            self.term.to_string(),
            self.commit_log_index.to_string(),
            self.applied_log_index.to_string(),
            self.snapshot_log_index.to_string(),
            self.sessions.to_string(),
            self.keys.to_string(),
            self.feature_level.to_string(),
            self.problem.clone(),
            self.swap.as_ref().map(|it| format!("{} replaces {}", it.learner, it.voter)).unwrap_or_default(),
        ]
    }
}

#[derive(Serialize)]
struct Named {
    member: u64,
}

#[derive(Serialize)]
struct Snapshot {
    log_index: u64,
}

#[derive(Serialize)]
struct Lost {
    /// The names of the first values.
    lost: Vec<String>,
    count: u64,
    discarded: bool,
}

impl Lost {
    fn text(&self) -> String {
        let Self { lost, count, discarded } = self;
        let values = if *count == 1 { "1 lost value".to_owned() } else { format!("{count} lost values") };
        let summary = match (count, discarded) {
            (0, _) => "no lost value was found so far".to_owned(),
            (_, true) => format!("discarded {values}"),
            (_, false) => format!("would discard {values}"),
        };
        lost.iter().cloned().chain([summary]).collect::<Vec<_>>().join("\n")
    }
}

impl Arguments {
    pub(crate) async fn run(self) -> Result<Exit, Failure> {
        let Self { target, printing, verb } = self;
        let waiting = async || "waiting for the members".to_owned();
        let has_own_messages = matches!(verb, Verb::OnMachines(_));
        let running = run(&target, printing, verb);
        if has_own_messages { running.await } else { progress::with_messages(waiting, running).await }?;
        Ok(Exit::SUCCESS)
    }
}

async fn run(target: &Target, printing: Printing, verb: Verb) -> Result<(), Failure> {
    let mut printer = printing.printer();
    match verb {
        Verb::List => {
            let group = Group::from(target.describe().await?);
            group.print_members(&mut printer, &group.partitions)
        }
        Verb::Status => {
            let (group, trust) = target.administer().await?;
            let replicas = replicas(&group, &trust).await?;
            printer.table(&replicas, &replicas)
        }
        Verb::TransferLeadership { partition, to } => {
            let transfer = async |leader: &ReplicaAdmin<'_>| {
                let to = to.as_deref().map(|to| leader.member(to)).transpose()?;
                Ok(leader.admin.transfer_leadership(leader.name(), to.map(|to| MemberId(to.id))).await?)
            };
            let member = with_leader(target, partition, transfer).await?.get();
            printer.result(&Named { member }, &member.to_string())
        }
        Verb::Snapshot { partition, on: None } => {
            let snapshot = async |leader: &ReplicaAdmin<'_>| Ok(leader.admin.snapshot(leader.name()).await?);
            let log_index = with_leader(target, partition, snapshot).await?.get();
            printer.result(&Snapshot { log_index }, &log_index.to_string())
        }
        Verb::Snapshot { partition, on: Some(on) } => {
            let (group, trust) = target.administer().await?;
            let replica = ReplicaAdmin::new(&group, &trust, partition, |_, members| member(members, &on))?;
            let log_index = replica.admin.snapshot(replica.name()).await?.get();
            printer.result(&Snapshot { log_index }, &log_index.to_string())
        }
        Verb::Join { partition, client_address, peer_address, admin_address } => {
            let host = client_address.rsplit_once(':').map_or(client_address.as_str(), |(host, _)| host);
            let admin_address = admin_address.unwrap_or_else(|| format!("{host}:{ADMIN_PORT}"));
            let address = Member { client_address, peer_address, ..Member::default() };
            let member = join(target, partition, address, &admin_address).await?.get();
            printer.result(&Named { member }, &member.to_string())
        }
        Verb::Promote { partition, member } => {
            let promote = async |leader: &ReplicaAdmin<'_>| {
                Ok(leader.admin.promote(leader.name(), MemberId(leader.member(&member)?.id)).await?)
            };
            with_leader(target, partition, promote).await
        }
        Verb::Remove { partition, member } => {
            let remove = async |leader: &ReplicaAdmin<'_>| {
                Ok(leader.admin.remove(leader.name(), MemberId(leader.member(&member)?.id)).await?)
            };
            with_leader(target, partition, remove).await
        }
        Verb::DiscardLost { partition, dry_run, accept_data_loss: _ } => {
            let discard = async |leader: &ReplicaAdmin<'_>| {
                Ok(leader.admin.discard_lost(leader.name(), dry_run).await?)
            };
            let found = with_leader(target, partition, discard).await?;
            let lost = Lost { discarded: !dry_run && found.count > 0, lost: found.lost, count: found.count };
            if !dry_run {
                removed::report_count(lost.count, "lost value");
            }
            printer.result(&lost, &lost.text())
        }
        Verb::OnMachines(verb) => verb.run(target, printing).await,
    }
}

/// Returns the replicas of the group on all nodes that respond.
async fn replicas(group: &controller::Group, trust: &Trust) -> Result<Vec<Replica>, Failure> {
    let name = format!("{}/{}", group.namespace, group.name);
    let members = group.partitions.iter().flat_map(|partition| &partition.members);
    let endpoints: BTreeSet<_> = members
        .map(|member| member.admin_endpoint.as_str())
        .filter(|endpoint| !endpoint.is_empty())
        .collect();
    let mut replicas = Vec::new();
    for endpoint in endpoints {
        match Admin::with_trust(trust, endpoint)?.status().await {
            Ok(status) => {
                let of_group = status.replicas.into_iter().filter(|replica| replica.group == name);
                replicas.extend(of_group.map(|replica| Replica::new(&status.node, replica)));
            }
            Err(error) => progress::notice(&format!("no response from the node at {endpoint}: {error}")),
        }
    }
    replicas.sort_by(|a, b| (a.partition, &a.node).cmp(&(b.partition, &b.node)));
    Ok(replicas)
}

/// The admin service of one replica.
struct ReplicaAdmin<'a> {
    admin: Admin,
    group: String,
    partition: u32,
    members: &'a [controller::Member],
}

impl<'a> ReplicaAdmin<'a> {
    fn new(
        group: &'a controller::Group,
        trust: &Trust,
        Partition { id }: Partition,
        pick: impl FnOnce(u64, &'a [controller::Member]) -> Result<&'a controller::Member, Failure>,
    ) -> Result<Self, Failure> {
        let name = format!("{}/{}", group.namespace, group.name);
        let found = group.partitions.iter().find(|partition| partition.id == id).ok_or_else(|| {
            let count = group.partitions.len();
            Failure::not_found(format!("no partition {id} in group {name:?}: use a number less than {count}"))
        })?;
        let picked = pick(found.leader, &found.members)?;
        let admin = Admin::with_trust(trust, &picked.admin_endpoint)?;
        Ok(Self { admin, group: name, partition: id, members: &found.members })
    }

    fn name(&self) -> ReplicaName<'_> {
        ReplicaName { group: &self.group, partition: PartitionId(self.partition) }
    }

    fn member(&self, named: &str) -> Result<&controller::Member, Failure> {
        member(self.members, named)
    }
}

/// Returns the member with this ID or node name.
fn member<'a>(members: &'a [controller::Member], named: &str) -> Result<&'a controller::Member, Failure> {
    let is_it = |member: &&controller::Member| member.node == named || member.id.to_string() == named;
    members.iter().find(is_it).ok_or_else(|| {
        let known: Vec<_> = members.iter().map(|member| format!("{} ({})", member.node, member.id)).collect();
        Failure::not_found(format!("no member {named:?}: use one of {}", known.join(", ")))
    })
}

fn leader(leader: u64, members: &[controller::Member]) -> Result<&controller::Member, Failure> {
    let leads = members.iter().find(|member| member.id == leader && leader != 0);
    leads.ok_or_else(|| Failure::new(Exit::UNAVAILABLE, "the partition has no leader: try again"))
}

/// Sends a request to the leader. Retries with the new leader after a leader change, until the request timeout.
async fn with_leader<T>(
    target: &Target,
    partition: Partition,
    request: impl AsyncFn(&ReplicaAdmin<'_>) -> Result<T, MemberError>,
) -> Result<T, Failure> {
    let deadline = Instant::now() + target.timeout();
    loop {
        let (group, trust) = target.administer().await?;
        let replica = ReplicaAdmin::new(&group, &trust, partition, leader);
        let is_over = Instant::now() + INTERVAL >= deadline;
        match replica {
            Ok(replica) => match request(&replica).await {
                Ok(response) => return Ok(response),
                Err(MemberError { is_not_leader: true, .. }) if !is_over => {}
                Err(MemberError { failure, .. }) => return Err(failure),
            },
            Err(failure) if failure.exit != Exit::UNAVAILABLE || is_over => return Err(failure),
            Err(_) => {}
        }
        sleep(INTERVAL).await;
    }
}

/// The error of a request to a member.
struct MemberError {
    failure: Failure,
    /// Another member is the leader.
    is_not_leader: bool,
}

impl From<synod_client::Error> for MemberError {
    fn from(error: synod_client::Error) -> Self {
        Self { is_not_leader: error.code() == ErrorCode::NotLeader, failure: error.into() }
    }
}

impl From<Failure> for MemberError {
    fn from(failure: Failure) -> Self {
        Self { failure, is_not_leader: false }
    }
}

/// Adds the replica of another node. `address` has the addresses of that node.
async fn join(
    target: &Target,
    partition: Partition,
    address: Member,
    admin_address: &str,
) -> Result<MemberId, Failure> {
    let (group, trust) = target.administer().await?;
    let name = format!("{}/{}", group.namespace, group.name);
    let new_node = Admin::with_trust(&trust, admin_address)?;
    let node = new_node.status().await?.node;
    let replica = ReplicaName { group: &name, partition: PartitionId(partition.id) };
    let prepared = new_node.prepare(replica).await?;
    let role = MemberRole::Learner as i32;
    let member = Member { id: prepared.member.get(), node, role, ..address };
    with_leader(target, partition, async |leader| {
        Ok(leader.admin.add_learner(leader.name(), member.clone()).await?)
    })
    .await?;
    Ok(prepared.member)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn group() -> controller::Group {
        let member = |id: u64| controller::Member {
            id,
            node: format!("node-{id}"),
            admin_endpoint: format!("127.0.0.1:{id}"),
            ..Default::default()
        };
        let partition = |id, leader| controller::Partition {
            id,
            leader,
            term: 1,
            members: vec![member(1), member(2)],
            placement: None,
        };
        let partitions = vec![partition(0, 2), partition(1, 0)];
        controller::Group {
            namespace: "default".into(),
            name: "sample".into(),
            partitions,
            ..Default::default()
        }
    }

    #[test]
    fn member_is_found_by_id_or_node() {
        let group = group();
        let members = &group.partitions[0].members;
        assert_eq!(member(members, "2").unwrap().node, "node-2");
        assert_eq!(member(members, "node-1").unwrap().id, 1);
        let failure = member(members, "node-3").unwrap_err();
        assert_eq!(failure.exit, Exit::NOT_FOUND);
        assert!(failure.message.contains("node-1 (1), node-2 (2)"), "{}", failure.message);
    }

    #[test]
    fn text_of_lost_data_has_the_names_and_what_happened() {
        let text = |names: &[&str], count, discarded| {
            Lost { lost: names.iter().map(|name| (*name).to_owned()).collect(), count, discarded }.text()
        };
        assert_eq!(text(&[], 0, false), "no lost value was found so far");
        assert_eq!(text(&["a"], 1, false), "a\nwould discard 1 lost value");
        assert_eq!(text(&["a", "b"], 1_500, true), "a\nb\ndiscarded 1500 lost values");
    }

    #[tokio::test]
    async fn leader_is_picked_if_there_is_one() {
        let group = group();
        let exit = |id| {
            ReplicaAdmin::new(&group, &Trust::plain_text(), Partition { id }, leader)
                .map(|replica| replica.partition)
                .map_err(|e| e.exit)
        };
        assert_eq!(exit(0), Ok(0));
        assert_eq!(exit(1), Err(Exit::UNAVAILABLE));
        assert_eq!(exit(2), Err(Exit::NOT_FOUND));
    }
}
