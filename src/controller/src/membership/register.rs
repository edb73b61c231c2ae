//! The register of a group with protocol `Log`: the configuration of each partition, stored outside the replicas.
//!
//! ```text
//!   read the register ──► observe ──► next ──► compare-and-swap ──► report
//! ```
//!
//! Any number of processes can run these steps at once. They must keep this order: replicas act on a report, so only
//! a stored configuration can be reported.
//!
//! Normally, only a proposal of a replica replaces a configuration. The exception is a configuration that is missing or
//! older than the replicas: after a bootstrap, a recovery or the loss of the register. It is rebuilt in steps:
//!
//! 1. **Revoked**: until all voters respond, an outdated configuration is stored without members, and is not reported.
//! 2. **Fence**: a configuration without members and primary, in a later term. A replica reports it when the term is on its
//!    disk. From then on, it ignores every lost configuration that is still on its way. The fence stops the primary, so it
//!    waits until the primary has stepped down or no voter is far behind.
//! 3. **Rebuilt**: when all voters report the fence, those with the most up-to-date log become the members.
//!
//! If the register can be restored from a backup, use [`Verified`].

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures::future::join_all;
use synod_api::v1alpha1::Configuration;
use synod_proto::admin::v1 as wire;
use synod_types::{FeatureLevel, PartitionId};
use tokio::task::JoinHandle;
use tokio::time::sleep;

use super::nodes::{Nodes, within};
use super::observation::{Node, Observation, Replica, Role, Running};
use super::quorum::{CAUGHT_UP_ENTRIES, all_voters, lag};

/// Interval of status requests. A failover waits for up to two of them.
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// Timeout of each request to a node.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(2);

/// The next content of the register. `observations` has one item for each partition, in the order of their IDs. Pure.
pub fn next(stored: &[Configuration], observations: &[Observation]) -> Vec<Configuration> {
    let of_partition = |(partition, observation)| successor(partition, find(stored, partition), observation);
    (0..).zip(observations).filter_map(of_partition).collect()
}

fn find(stored: &[Configuration], partition: u32) -> Option<&Configuration> {
    stored.iter().find(|stored| stored.partition == partition)
}

fn successor(
    partition: u32,
    stored: Option<&Configuration>,
    observation: &Observation,
) -> Option<Configuration> {
    let next = match stored.filter(|stored| is_current(stored, observation)) {
        Some(stored) if is_fence(stored) => rebuilt(stored, observation),
        Some(stored) => proposed(stored, observation),
        None => fence(partition, stored, observation).or_else(|| stored.map(revoked)),
    };
    next.or_else(|| stored.cloned())
}

/// The partitions for which this process has verified that the register has not gone back.
///
/// An old configuration can name a backup that lacks writes, and only a replica that is down might know that. So a process
/// accepts no proposal until the replicas have confirmed the configuration. After that, [`without_rollbacks`] applies.
#[derive(Clone, Debug, Default)]
pub struct Verified(BTreeSet<u32>);

impl Verified {
    /// Whether this process accepts proposals for a partition.
    pub fn contains(&self, partition: u32) -> bool {
        self.0.contains(&partition)
    }

    /// Like [`next`], but a configuration that cannot be verified stays until it can be rebuilt.
    pub fn next(&mut self, stored: &[Configuration], observations: &[Observation]) -> Vec<Configuration> {
        let mut next = Vec::new();
        for (partition, observation) in (0..).zip(observations) {
            let stored = find(stored, partition);
            if stored.is_none_or(|stored| stored.members.is_empty()) {
                self.0.remove(&partition);
            }
            let current = stored.filter(|stored| is_current(stored, observation));
            if current.is_some_and(|current| is_confirmed(current, observation)) {
                self.0.insert(partition);
            }
            next.extend(if self.contains(partition) || current.is_none_or(is_fence) {
                successor(partition, stored, observation)
            } else {
                fence(partition, stored, observation).or_else(|| stored.cloned())
            });
        }
        next
    }
}

/// Whether the replicas show that no write was acknowledged under a later configuration than the current one.
fn is_confirmed(current: &Configuration, observation: &Observation) -> bool {
    let replica = |member: u64| observation.running().map(|(_, it)| it).find(|it| it.member.get() == member);
    let all_respond = all_voters(observation).is_some();
    let Some(primary) = replica(current.primary) else { return all_respond && is_fence(current) };
    let leads = primary.role == Role::Leader;
    if all_respond {
        // A primary that has restarted has forgotten which backups it excluded in its term.
        return leads || primary.last_term.get() < current.term;
    }
    // Only a backup, or a replica that the primary proposes as one, can have taken over.
    let proposed = primary.proposal.iter().flat_map(|proposal| &proposal.members);
    leads
        && primary.configuration.as_deref() == Some(current)
        && current.members.iter().chain(proposed).all(|member| replica(*member).is_some())
}

/// The content of the register, in which every configuration that is older than in an `earlier` read is revoked. Pure.
pub fn without_rollbacks(stored: &[Configuration], earlier: &[Configuration]) -> Vec<Configuration> {
    let checked = |stored: &Configuration| {
        let earlier = find(earlier, stored.partition);
        let newer = earlier.filter(|earlier| version(earlier) > version(stored));
        newer.map_or_else(|| stored.clone(), revoked)
    };
    stored.iter().map(checked).collect()
}

/// A configuration that must be rebuilt.
fn revoked(outdated: &Configuration) -> Configuration {
    Configuration { members: Vec::new(), ..outdated.clone() }
}

/// Makes the planner ignore the configurations that replicas remember. Use it if the register has no verified one
/// for the partition: then no backup can take over.
pub fn forget(observation: &mut Observation) {
    for node in &mut observation.nodes {
        if let Replica::Running(Running { configuration: Some(known), .. }) = &mut node.replica {
            known.members.clear();
        }
    }
}

/// Whether a configuration is not revoked, and no replica has seen anything newer.
fn is_current(stored: &Configuration, observation: &Observation) -> bool {
    let is_not_ahead =
        |replica: &Running| replica.term.get() <= stored.term && known(replica) <= version(stored);
    (is_fence(stored) || !stored.members.is_empty()) && observation.running().all(|(_, it)| is_not_ahead(it))
}

const fn is_fence(configuration: &Configuration) -> bool {
    configuration.primary == 0
}

/// The order of configurations. Epochs can start again after the loss of the register.
const fn version(configuration: &Configuration) -> (u64, u64) {
    (configuration.term, configuration.epoch)
}

/// The version of the configuration that a replica knows.
fn known(replica: &Running) -> (u64, u64) {
    replica.configuration.as_deref().map_or((0, 0), version)
}

/// A successor that a member has proposed for exactly this configuration. The primary has precedence.
fn proposed(stored: &Configuration, observation: &Observation) -> Option<Configuration> {
    let proposals = observation.running().filter_map(|(_, replica)| {
        let proposal = replica.proposal.as_deref()?;
        let is_valid = replica.configuration.as_deref() == Some(stored)
            && stored.epoch.checked_add(1) == Some(proposal.epoch)
            && stored.members.contains(&proposal.primary);
        let is_of_primary = replica.member.get() == stored.primary;
        // Replicas forget epochs in a restart. Then only the logs show that a restored register names an excluded backup.
        let lacks_writes = observation.running().any(|(_, other)| {
            other.member != replica.member && other.term.get() == stored.term && other.commit > replica.last
        });
        let is_complete =
            (is_of_primary || !lacks_writes) && awaited_by(replica, stored, observation).is_none();
        (is_valid && is_complete).then_some((is_of_primary, proposal))
    });
    proposals.max_by_key(|(is_of_primary, _)| *is_of_primary).map(|(_, proposal)| proposal.clone())
}

/// The node because of which the register does not accept the proposal of a replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Awaited<'a> {
    /// Its log is more up-to-date, so it must take over.
    Takeover(&'a str),
    /// It has not reported the end of its log.
    Response(&'a str),
}

/// What the proposal of a replica that does not lead waits for.
///
/// After a crash, damage to the last write looks like an incomplete write, so a member can lack acknowledged entries. As the
/// primary, it would replace them on all backups. A member that cannot rule this out proposes to lead with all members. It
/// waits for each of them that has data, without a time limit: time does not show which entries were acknowledged.
pub(super) fn awaited_by<'a>(
    replica: &'a Running,
    stored: &Configuration,
    observation: &'a Observation,
) -> Option<Awaited<'a>> {
    // The log of a leader can grow between two responses.
    let proposal = replica.proposal.as_deref().filter(|_| replica.role != Role::Leader)?;
    let is_in_doubt = proposal.primary == replica.member.get()
        && proposal.term > stored.term
        && proposal.members.len() == stored.members.len();
    // In release `2179b389`, a backup proposes to lead without the primary even after a restart. Such a group keeps its
    // image under this operator, and must lose no write meanwhile.
    if !is_in_doubt && replica.supported_feature_level > FeatureLevel::FIRST {
        return None;
    }
    let counts = |member: &u64| *member != replica.member.get() && (is_in_doubt || *member != stored.primary);
    let others: Vec<_> = stored.members.iter().copied().filter(counts).collect();
    let running = observation.running().filter(|(_, it)| others.contains(&it.member.get()));
    if let Some((node, most)) = running.max_by_key(|(_, it)| (it.last_term, it.last))
        && (most.last_term, most.last) > (replica.last_term, replica.last)
    {
        return Some(Awaited::Takeover(&node.name));
    }
    let silent = others.iter().filter(|_| is_in_doubt).find_map(|it| silent_node(*it, replica, observation));
    silent.map(Awaited::Response)
}

/// The node of a member that might have data, but has not reported the final end of its log.
fn silent_node<'a>(member: u64, proposer: &'a Running, observation: &'a Observation) -> Option<&'a str> {
    if let Some((node, running)) = observation.running().find(|(_, it)| it.member.get() == member) {
        // A response that names a leader can be older than the last acknowledged write.
        return running.leader.map(|_| node.name.as_str());
    }
    let Some(known) = proposer.members.iter().find(|known| known.id.get() == member) else {
        // Only a rebuilt configuration can contain one.
        return Some("a removed member");
    };
    let replica = observation.node(&known.node).map(|node| &node.replica);
    matches!(replica, None | Some(Replica::Unreachable | Replica::Stalled { .. })).then_some(&known.node)
}

/// What the register waits for before it accepts a proposal.
pub(super) fn awaited(observation: &Observation) -> Option<Awaited<'_>> {
    let known = observation.configuration()?;
    observation.running().find_map(|(_, it)| awaited_by(it, known, observation))
}

/// A fence after everything that the register has ever contained. `None` unless every voter responds, because any of them
/// might have acknowledged writes alone. Also `None` while a working primary has a voter that is far behind.
fn fence(partition: u32, stored: Option<&Configuration>, observation: &Observation) -> Option<Configuration> {
    all_voters(observation)?;
    if primary_has_lagging_voter(observation) {
        return None;
    }
    let (term, epoch) = stored.map_or((0, 0), version);
    let epoch = epoch.max(observation.configuration()?.epoch).checked_add(1)?;
    let term = observation.running().map(|(_, replica)| replica.term.get()).fold(term, u64::max);
    // The next term might belong to a lost configuration that no replica has received yet.
    Some(Configuration { partition, epoch, term: term.checked_add(2)?, ..Configuration::default() })
}

/// Whether a primary leads without a voter that is far behind. The disk of that voter might hang. A fence would then stop the
/// primary, and the voter would never report the fence.
///
/// This cannot prolong an outage, because a primary that cannot commit steps down.
fn primary_has_lagging_voter(observation: &Observation) -> bool {
    let Some((_, leader)) = observation.leader() else { return false };
    // A replica in a later term ignores this primary, so it would never catch up.
    let follows = |id| observation.running().any(|(_, it)| it.member == id && it.term <= leader.term);
    leader.members.iter().any(|it| it.votes && follows(it.id) && lag(leader, it) > CAUGHT_UP_ENTRIES)
}

/// A configuration whose members have all acknowledged writes. `None` unless every voter reports the fence.
fn rebuilt(fence: &Configuration, observation: &Observation) -> Option<Configuration> {
    let voters = all_voters(observation)?;
    // An entry that is not applied yet can add a voter.
    if !voters.iter().all(|it| it.configuration.as_deref() == Some(fence) && it.applied >= it.commit) {
        return None;
    }
    let end = voters.iter().map(|voter| (voter.last_term, voter.last)).max()?;
    let complete = voters.iter().filter(|voter| (voter.last_term, voter.last) == end);
    let mut members: Vec<_> = complete.map(|voter| voter.member.get()).collect();
    members.sort_unstable();
    Some(Configuration {
        partition: fence.partition,
        epoch: fence.epoch.checked_add(1)?,
        term: fence.term.checked_add(1)?,
        primary: *members.first()?,
        members,
    })
}

/// Sends stored configurations to the replicas of a group ("namespace/name") that know an earlier one. `observations` has
/// one item for each partition, and `nodes` one for each partition or one for all. After a failure, the next observation
/// shows that the replica needs another report.
pub async fn report(group: &str, stored: &[Configuration], observations: &[Observation], nodes: &[Nodes]) {
    let mut calls = Vec::new();
    for ((partition, observation), nodes) in (0..).zip(observations).zip(nodes.iter().cycle()) {
        let stored = find(stored, partition);
        let Some(stored) = stored.filter(|stored| is_current(stored, observation)) else { continue };
        for (node, _) in observation.running().filter(|(_, replica)| known(replica) < version(stored)) {
            let Ok(mut client) = nodes.client(&node.name) else { continue };
            let Configuration { epoch, term, primary, members, .. } = stored.clone();
            let configuration = Some(wire::Configuration { epoch, term, primary, members });
            let request = wire::ConfigureRequest { group: group.to_owned(), partition, configuration };
            calls.push(async move { within(REQUEST_TIMEOUT, client.configure(request)).await });
        }
    }
    for error in join_all(calls).await.into_iter().filter_map(Result::err) {
        tracing::debug!(group, %error, "cannot report a configuration, will retry");
    }
}

/// Observes the replicas of a group at a fixed rate. A node that does not respond delays nothing. Replace the poller when the
/// register has changed, so that no response is older than the change.
#[derive(Debug, Default)]
pub struct Poller {
    /// At most one request for each node.
    pending: BTreeMap<String, JoinHandle<Option<wire::StatusResponse>>>,
}

impl Poller {
    /// Returns the responses of the next interval. `nodes` has one item for each partition.
    pub async fn poll(&mut self, group: &str, nodes: &[Nodes]) -> Vec<Observation> {
        for (name, channel) in nodes.iter().flat_map(Nodes::channels) {
            self.pending.entry(name.clone()).or_insert_with(|| {
                let (name, channel) = (name.clone(), channel.clone());
                // Another node might have the address by now.
                tokio::spawn(async move {
                    channel.status(REQUEST_TIMEOUT).await.ok().filter(|it| it.node == name)
                })
            });
        }
        sleep(POLL_INTERVAL).await;
        let mut responses = BTreeMap::new();
        for (name, request) in std::mem::take(&mut self.pending) {
            if !request.is_finished() {
                self.pending.insert(name, request);
            } else if let Ok(status) = request.await {
                responses.insert(name, status);
            }
        }
        let observe = |(partition, nodes): (u32, &Nodes)| {
            let nodes = nodes.names().filter_map(|name| {
                let of_status = |status| Replica::of_status(status, group, PartitionId(partition));
                let replica = responses.get(name)?.as_ref().map_or(Replica::Unreachable, of_status);
                let (peer_address, client_address) = Default::default();
                Some(Node {
                    name: name.to_owned(),
                    peer_address,
                    client_address,
                    desired: true,
                    location: Default::default(),
                    replica,
                })
            });
            Observation { nodes: nodes.collect() }
        };
        (0..).zip(nodes).map(observe).collect()
    }
}

#[cfg(test)]
mod tests;
