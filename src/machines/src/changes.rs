//! Changes of an existing group: its nodes, limits and feature level.

use synod_controller::membership::{Node, Observation, Replica, Step};
use synod_types::{Error, ErrorCode, FeatureLevel, shortened};

use crate::file::GroupFile;
use crate::steps::{Pace, plan_existing};
use crate::survey::{Machines, Spread, Survey, members, with_old_nodes};
use crate::{conflict, invalid};

const START_IT: &str = "start it with an empty data directory, or put another node into the file";

impl Machines {
    /// Replaces the members on the nodes `lost` by members on the listed nodes without data. A member there whose disk is full
    /// loses its data. Changes neither the limits nor the feature level. Returns whether there was anything to do.
    ///
    /// # Errors
    /// If a new node does not respond, the file lacks another member, or the group has no majority.
    pub async fn replace(&mut self, lost: &[String], pace: Pace) -> Result<bool, Error> {
        let needs = |survey: &Survey, node: &str| lost.iter().any(|it| it == node) || is_new(survey, node);
        let survey = self.survey_with(pace, needs, START_IT).await?;
        let is_known = |name: &&String| survey.nodes().any(|node| node.name == **name);
        if let Some(unknown) = lost.iter().find(|name| !is_known(name)) {
            let message = format!("node \"{}\" is neither in the file nor a member", shortened(unknown));
            return Err(Error::new(ErrorCode::NotFound, message));
        }
        // Only the members whose disks are full now, so a disk that stays full causes no loop.
        let intact = survey.partitions.iter().zip(&survey.usages).filter(|(_, usage)| usage.is_intact());
        let named =
            intact.flat_map(|(observation, _)| &observation.nodes).filter(|it| lost.contains(&it.name));
        let full: Vec<_> = named.filter_map(|node| node.replica.with_full_disk()).collect();
        let (leaving, old) = (self.leaving(lost), self.old_nodes(&survey, lost));
        let plan = |_: &Survey, observation: &Observation| {
            let mut observation = with_old_nodes(observation, &old);
            for Node { replica, .. } in &mut observation.nodes {
                if replica.with_full_disk().is_some_and(|member| full.contains(&member)) {
                    replica.allow_replacement();
                }
            }
            step(&observation, &leaving, Some(FeatureLevel::FIRST))
        };
        self.converge(pace, plan).await
    }

    /// Makes the members, the limits and the feature level match a file. Of the nodes that it lacks, only those in `removed` can
    /// leave. Returns whether there was anything to do.
    ///
    /// # Errors
    /// As [`Machines::replace`].
    pub async fn apply(&mut self, file: &GroupFile, removed: &[String], pace: Pace) -> Result<bool, Error> {
        if let Some(listed) = removed.iter().find(|name| file.nodes.contains_key(*name)) {
            return Err(invalid(format!(
                "nodes.{listed}: the node cannot be removed while it is in the file"
            )));
        }
        let survey = self.survey_with(pace, is_new, START_IT).await?;
        let mut stored = survey.nodes().filter_map(|node| Some(node.running()?.accept_quorum));
        if let Some(stored) = stored.find(|it| *it != file.spec.protocol.accept_quorum.unwrap_or(0)) {
            let next = if stored == 0 { "remove it".to_owned() } else { format!("leave it at {stored}") };
            return Err(invalid(format!("protocol.acceptQuorum: the number cannot be changed: {next}")));
        }
        let level_max = file.spec.feature_level_max();
        if let Some(refusal) = survey.layout.as_ref().and_then(|layout| layout.refusal.as_ref()) {
            return Err(invalid(refusal.replace("spec.", "")));
        }
        if let Spread::Sets { starts_moves, .. } = &mut self.spread {
            *starts_moves = true;
        }
        let (leaving, old) = (self.leaving(removed), self.old_nodes(&survey, removed));
        self.converge_with_limits(pace, &file.spec, |_, observation| {
            step(&with_old_nodes(observation, &old), &leaving, level_max)
        })
        .await
    }
}

/// Whether a partition has members, but none on this node, although it should.
fn is_new(survey: &Survey, node: &str) -> bool {
    let concerned = survey.partitions.iter().filter(|it| it.node(node).is_some_and(|node| node.desired));
    let mut known = concerned.map(members).filter(|members| !members.is_empty());
    known.any(|members| members.iter().all(|member| member.node != node))
}

/// The next step of a partition. Only members on the nodes `leaving` can be missing in the file.
pub(crate) fn step(
    observation: &Observation,
    leaving: &[String],
    level_max: Option<FeatureLevel>,
) -> Result<Step, Error> {
    for member in observation.leader().iter().flat_map(|(_, leader)| &leader.members) {
        let name = &member.node;
        match observation.node(name).filter(|node| node.desired) {
            None if !leaving.contains(name) => {
                return Err(conflict(format!(
                    "nodes: the file lacks the member on node {name} at {}: use the current file, or name this node to \
                     remove it",
                    member.client_address
                )));
            }
            None if member.votes && lacks_zone(observation, name) => {
                return Err(invalid(format!(
                    "zones: node {name} still has a voter: keep it in its zone until it has left"
                )));
            }
            Some(node)
                if node.running_as(member.id).is_some() && node.client_address != member.client_address =>
            {
                return Err(conflict(format!(
                    "nodes.{name}: the group knows this node at {}: restore this address, or replace the node by one \
                     without data",
                    member.client_address
                )));
            }
            _ => {}
        }
    }
    Ok(match plan_existing(observation, level_max) {
        Step::Wait(_) if waits_only_for_stopped_nodes(observation) => Step::Nothing,
        step => step,
    })
}

/// Whether the file has zones, but none for this running node. The planner could not keep the fault tolerance then.
fn lacks_zone(observation: &Observation, node: &str) -> bool {
    observation.nodes.iter().any(|it| it.location.zone.is_some())
        && observation.node(node).is_some_and(|it| it.running().is_some() && it.location.zone.is_none())
}

/// Whether the voters are those of the file, and some of them are down. No command can change that.
fn waits_only_for_stopped_nodes(observation: &Observation) -> bool {
    let Some((_, leader)) = observation.leader() else { return false };
    let listed = || observation.nodes.iter().filter(|node| node.desired);
    let is_down = |node: &Node| node.replica == Replica::Unreachable;
    let has_voter = |node: &Node| {
        let mut voters = leader.members.iter().filter(|member| member.votes && member.node == node.name);
        voters.any(|voter| is_down(node) || node.running_as(voter.id).is_some())
    };
    listed().any(is_down) && listed().all(has_voter) && listed().count() == leader.members.len()
}
