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
//! older than the replicas: after a bootstrap, a recovery or the loss of the register. It is rebuilt from the logs.
//! Until then, an outdated configuration is stored without members, because the replica that contradicts it can fail.

use std::collections::BTreeMap;
use std::time::Duration;

use futures::future::join_all;
use synod_api::Configuration;
use synod_proto::admin::v1 as wire;
use synod_types::PartitionId;
use tokio::task::JoinHandle;
use tokio::time::sleep;

use super::nodes::{Nodes, within};
use super::observation::{Node, Observation, Replica, Running};
use super::quorum::all_voters;

/// Interval of status requests. A failover waits for up to two of them.
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// Timeout of each request to a node.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(2);

/// The next content of the register. `observations` has one item for each partition, in the order of their IDs. Pure.
pub fn next(stored: &[Configuration], observations: &[Observation]) -> Vec<Configuration> {
    let of_partition = |(partition, observation)| {
        let stored = stored.iter().find(|stored| stored.partition == partition);
        let next = match stored {
            Some(stored) if is_current(stored, observation) => proposed(stored, observation),
            _ => rebuilt(partition, stored, observation).or_else(|| stored.map(revoked)),
        };
        next.or_else(|| stored.cloned())
    };
    (0..).zip(observations).filter_map(of_partition).collect()
}

/// The content of the register, in which every configuration that is older than in an `earlier` read is revoked. Pure.
pub fn without_rollbacks(stored: &[Configuration], earlier: &[Configuration]) -> Vec<Configuration> {
    let checked = |stored: &Configuration| {
        let earlier = earlier.iter().find(|earlier| earlier.partition == stored.partition);
        let newer = earlier.filter(|earlier| (earlier.term, earlier.epoch) > (stored.term, stored.epoch));
        newer.map_or_else(|| stored.clone(), revoked)
    };
    stored.iter().map(checked).collect()
}

/// A configuration that is never reported, and must be rebuilt.
fn revoked(outdated: &Configuration) -> Configuration {
    Configuration { members: Vec::new(), ..outdated.clone() }
}

/// Makes the planner ignore the configurations that replicas remember. Use it if the register has none for the
/// partition: then no backup can take over.
pub fn forget(observation: &mut Observation) {
    for node in &mut observation.nodes {
        if let Replica::Running(Running { configuration: Some(known), .. }) = &mut node.replica {
            known.members.clear();
        }
    }
}

/// Whether a configuration is not revoked, and no replica has seen anything newer.
fn is_current(stored: &Configuration, observation: &Observation) -> bool {
    !stored.members.is_empty()
        && observation
            .running()
            .all(|(_, replica)| replica.term.get() <= stored.term && epoch(replica) <= stored.epoch)
}

fn epoch(replica: &Running) -> u64 {
    replica.configuration.as_ref().map_or(0, |known| known.epoch)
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
        (is_valid && (is_of_primary || !lacks_writes)).then_some((is_of_primary, proposal))
    });
    proposals.max_by_key(|(is_of_primary, _)| *is_of_primary).map(|(_, proposal)| proposal.clone())
}

/// A configuration whose members have all acknowledged writes. `None` unless every voter responds, because any of them might
/// have acknowledged writes alone.
fn rebuilt(
    partition: u32,
    stored: Option<&Configuration>,
    observation: &Observation,
) -> Option<Configuration> {
    let voters = all_voters(observation)?;
    let replicas = || observation.running().map(|(_, replica)| replica);
    let term = replicas().map(|replica| replica.term.get()).max()?;
    let known = observation.configuration()?;
    let mut members: Vec<_> = if known.term >= term {
        // This primary can commit at any moment, so logs cannot be compared.
        voters.iter().map(|voter| voter.member.get()).filter(|voter| *voter == known.primary).collect()
    } else if voters.iter().all(|voter| voter.applied >= voter.commit) {
        let end = voters.iter().map(|voter| (voter.last_term, voter.last)).max()?;
        let complete = voters.iter().filter(|voter| (voter.last_term, voter.last) == end);
        complete.map(|voter| voter.member.get()).collect()
    } else {
        // An entry that is not applied yet can add a voter.
        return None;
    };
    members.sort_unstable();
    let (stored_epoch, stored_term) = stored.map_or((0, 0), |stored| (stored.epoch, stored.term));
    // The next numbers might belong to a lost configuration that no replica has received.
    Some(Configuration {
        partition,
        epoch: replicas().map(epoch).fold(stored_epoch, u64::max).checked_add(2)?,
        term: term.max(stored_term).checked_add(2)?,
        primary: *members.first()?,
        members,
    })
}

/// Sends stored configurations to the replicas of a group ("namespace/name") that know an earlier one. `observations` and
/// `nodes` have one item for each partition. After a failure, the next observation shows that the replica needs another
/// report.
pub async fn report(group: &str, stored: &[Configuration], observations: &[Observation], nodes: &[Nodes]) {
    let mut calls = Vec::new();
    for ((partition, observation), nodes) in (0..).zip(observations).zip(nodes) {
        let stored = stored.iter().find(|stored| stored.partition == partition);
        let Some(stored) = stored.filter(|stored| is_current(stored, observation)) else { continue };
        for (node, _) in observation.running().filter(|(_, replica)| epoch(replica) < stored.epoch) {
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
    /// At most one request for each partition and node.
    pending: BTreeMap<(u32, String), JoinHandle<Replica>>,
}

impl Poller {
    /// Returns the responses of the next interval. `nodes` has one item for each partition.
    pub async fn poll(&mut self, group: &str, nodes: &[Nodes]) -> Vec<Observation> {
        for (partition, nodes) in (0..).zip(nodes) {
            for (name, channel) in nodes.channels() {
                self.pending.entry((partition, name.clone())).or_insert_with(|| {
                    let (group, name, channel) = (group.to_owned(), name.clone(), channel.clone());
                    tokio::spawn(async move {
                        match channel.status(REQUEST_TIMEOUT).await {
                            // Another node might have the address by now.
                            Ok(status) if status.node == name => {
                                Replica::of_status(&status, &group, PartitionId(partition))
                            }
                            _ => Replica::Unreachable,
                        }
                    })
                });
            }
        }
        sleep(POLL_INTERVAL).await;
        let mut observations = vec![Observation::default(); nodes.len()];
        for ((partition, name), request) in std::mem::take(&mut self.pending) {
            if !request.is_finished() {
                self.pending.insert((partition, name), request);
            } else if let (Ok(replica), Some(observation)) =
                (request.await, observations.get_mut(partition as usize))
            {
                let (peer_address, client_address) = Default::default();
                observation.nodes.push(Node { name, peer_address, client_address, desired: true, replica });
            }
        }
        observations
    }
}

#[cfg(test)]
mod tests;
