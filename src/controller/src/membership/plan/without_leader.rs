//! Planning for a partition without a leader: it is not bootstrapped yet, elects a leader, or has lost its majority.

use synod_types::{MemberId, Quorums};

use super::{Action, Step, act, all_failed, all_stalled, names, wait, waiting};
use crate::membership::bootstrap_configuration::BootstrapConfiguration;
use crate::membership::observation::{Node, Observation, Replica};
use crate::membership::quorum::{change_might_block, has_quorum};
use crate::membership::register::{Awaited, awaited};
use crate::message::join_names;

/// What to do when a majority has lost its data.
const RECOVER: &str = "make the original data directories of enough members available again, and keep the data of the \
                       others, which can be the only copy";

/// What to do when no node responds.
const START: &str = "; start these nodes with their data, or check the network";

/// A partition without a leader.
pub(super) struct WithoutLeader<'a> {
    pub(super) observation: &'a Observation,
    pub(super) bootstrap_configuration: Option<&'a BootstrapConfiguration>,
}

/// A voter, and its node if that is known.
struct Voter<'a> {
    id: MemberId,
    name: &'a str,
    node: Option<&'a Node>,
}

impl Voter<'_> {
    fn runs(&self) -> bool {
        self.node.is_some_and(|node| node.running_as(self.id).is_some())
    }

    fn waits(&self) -> bool {
        self.node.and_then(waiting) == Some(self.id)
    }

    fn can_return(&self) -> bool {
        self.node.is_none_or(|node| can_return(&node.replica))
    }
}

fn can_return(replica: &Replica) -> bool {
    matches!(replica, Replica::Unreachable | Replica::Stalled { .. })
}

impl WithoutLeader<'_> {
    fn nodes(&self, fits: impl Fn(&Replica) -> bool) -> Vec<String> {
        names(self.observation.nodes.iter().filter(|node| fits(&node.replica)))
    }

    /// The nodes to wait for, and what to do about those that have stopped.
    fn waiting_for(&self, nodes: &[impl AsRef<str>]) -> String {
        let needs = all_stalled(self.observation.nodes.iter()).map(|(all, next)| format!("; {all}: {next}"));
        format!("waiting for {}{}", join_names(nodes), needs.unwrap_or_default())
    }

    /// Bootstraps a partition that was never bootstrapped, when every desired node responds and none has data.
    pub(super) fn plan_bootstrap(&self) -> Option<Step> {
        if self.bootstrap_configuration.is_some() || self.observation.running().next().is_some() {
            return None;
        }
        let failed = self.nodes(|replica| matches!(replica, Replica::Failed { .. }));
        if !failed.is_empty() {
            return Some(Step::Stuck {
                problem: format!(
                    "{} has unusable data, and the partition has no bootstrap configuration",
                    join_names(&failed)
                ),
                next: "fix the error that the replica reports, and keep its data, which can be the only copy"
                    .to_owned(),
            });
        }
        let unreachable = self.nodes(can_return);
        if !unreachable.is_empty() {
            return wait(format!(
                "cannot bootstrap the partition yet: waiting for {}",
                join_names(&unreachable)
            ));
        }
        let desired = || self.observation.nodes.iter().filter(|node| node.desired);
        let uninitialized = names(desired().filter(|node| node.replica == Replica::Uninitialized));
        if !uninitialized.is_empty() {
            return act(
                Action::Prepare { nodes: uninitialized },
                "assigning member IDs before the bootstrap",
            );
        }
        let initial_members: Vec<_> =
            desired().filter_map(|node| Some(node.new_member(waiting(node)?))).collect();
        (!initial_members.is_empty()).then_some(Step::Bootstrap { initial_members })
    }

    /// How many of `voters` must run so that the partition gets a leader. The first primary waits for all of them.
    fn needed(&self, voters: usize) -> usize {
        match self.observation.newest() {
            Some(newest) if newest.configuration.is_some() => voters,
            Some(newest) => Quorums::of(voters, newest.accept_quorum).election,
            None => {
                let accept_quorum = self.bootstrap_configuration.and_then(|it| it.accept_quorum);
                Quorums::of(voters, accept_quorum.unwrap_or(0)).election
            }
        }
    }

    /// The voters of the most up-to-date replica. If no replica is running, the initial members.
    fn voters(&self) -> Vec<Voter<'_>> {
        let voter = |id, name| Voter { id, name, node: self.observation.node(name) };
        if let Some(newest) = self.observation.newest() {
            let runs = |id| self.observation.running().any(|(_, it)| it.member == id);
            let voters = newest.deciding_voters(|member| runs(member.id)).into_iter();
            return voters.map(|member| voter(member.id, &member.node)).collect();
        }
        let initial_members = self
            .bootstrap_configuration
            .iter()
            .flat_map(|bootstrap_configuration| &bootstrap_configuration.initial_members);
        initial_members.map(|new_member| voter(new_member.id, &new_member.node)).collect()
    }

    /// Sends the bootstrap configuration to waiting initial members, if they are needed for a majority. If there is a
    /// majority without them, it elects a leader, which sends them a snapshot.
    pub(super) fn bootstrap(&self) -> Option<Step> {
        let bootstrap_configuration = self.bootstrap_configuration?;
        let voters = self.voters();
        let waiting = voters
            .iter()
            .filter(|voter| voter.waits() && bootstrap_configuration.is_initial_member(voter.id));
        let nodes: Vec<_> = waiting.map(|voter| voter.name.to_owned()).collect();
        let running = voters.iter().filter(|voter| voter.runs()).count();
        let needed = self.needed(voters.len());
        if nodes.is_empty() || running >= needed || running + nodes.len() < needed {
            return None;
        }
        act(
            Action::Bootstrap { nodes, bootstrap_configuration: Box::new(bootstrap_configuration.clone()) },
            "bootstrapping the partition",
        )
    }

    /// No replica has usable data, although the partition was bootstrapped.
    pub(super) fn data_lost(&self) -> Option<Step> {
        if self.observation.running().next().is_some() {
            return None;
        }
        let unreachable = self.nodes(can_return);
        if !unreachable.is_empty() {
            let is_any_stalled = all_stalled(self.observation.nodes.iter()).is_some();
            let next = if is_any_stalled { "" } else { START };
            return wait(format!("no member responds: {}{next}", self.waiting_for(&unreachable)));
        }
        let problem = match all_failed(self.observation.nodes.iter()) {
            None => "all nodes respond, but none has the data of the partition".to_owned(),
            Some(failures) => format!("all nodes respond, but none has usable data: {failures}"),
        };
        Some(Step::Stuck { problem, next: RECOVER.to_owned() })
    }

    /// With protocol `Log`: checks whether a replica that can become the primary is available.
    pub(super) fn primary(&self) -> Option<Step> {
        self.observation.configuration()?;
        match awaited(self.observation) {
            Some(Awaited::Takeover(name)) => {
                return wait(format!(
                    "electing a leader: waiting for {name}, which has the most up-to-date log; if it does not take \
                     over, check its disk"
                ));
            }
            Some(Awaited::Response(name)) => {
                return wait(format!(
                    "a replica that has restarted might have lost its last write, and must compare its log with all \
                     others before it leads: {}",
                    self.waiting_for(&[name])
                ));
            }
            None => {}
        }
        if has_quorum(self.observation) {
            return Some(self.electing());
        }
        let problem = "no available replica is known to have all acknowledged writes";
        let mut missing = self.nodes(can_return);
        let without_node = self.voters().into_iter().filter(|voter| voter.node.is_none());
        missing.extend(without_node.map(|voter| voter.name.to_owned()));
        if !missing.is_empty() {
            return wait(format!("{problem}: {}", self.waiting_for(&missing)));
        }
        let cause = all_failed(self.observation.nodes.iter());
        let cause = cause.as_deref().unwrap_or("the others have lost their data");
        Some(Step::Stuck { problem: format!("{problem}: {cause}"), next: RECOVER.to_owned() })
    }

    /// Some replicas have data, but there is no leader. Checks whether enough voters are available to elect one.
    pub(super) fn quorum(&self) -> Step {
        let voters = self.voters();
        let alive = voters.iter().filter(|voter| voter.runs()).count();
        let missing = voters.iter().filter(|voter| voter.can_return());
        let missing: Vec<_> = missing.map(|voter| voter.name).collect();
        let needed = self.needed(voters.len());
        let quorum = if needed > Quorums::of(voters.len(), 0).election { "quorum" } else { "majority" };
        if alive >= needed {
            return self.election();
        }
        let problem = format!("{alive} of {} voters are available, but {needed} are required", voters.len());
        if alive + missing.len() >= needed {
            return Step::Wait(format!("no {quorum}: {problem}; {}", self.waiting_for(&missing)));
        }
        let lost = format!("the {quorum} is permanently lost");
        let problem = match all_failed(self.observation.nodes.iter()) {
            None => format!("{lost}. Only {problem}. The others have lost their data"),
            Some(failures) => format!("{lost}. Only {problem}; {failures}"),
        };
        Step::Stuck { problem, next: RECOVER.to_owned() }
    }

    /// An election, with the cause if it takes too long. A bad disk leaves the other replicas without a leader, too.
    fn electing(&self) -> Step {
        let unfit = self.observation.running().filter(|(_, it)| it.has_unfit_disk() || it.is_cut_off());
        let cause = unfit.min_by_key(|(_, it)| it.is_cut_off());
        let cause = cause.map(|(node, it)| format!("; {}: {}", node.name, it.unfit_message));
        Step::Wait(format!("electing a leader{}", cause.unwrap_or_default()))
    }

    /// Enough of the applied voters are available.
    fn election(&self) -> Step {
        if !change_might_block(self.observation) {
            return self.electing();
        }
        let problem = "no leader yet: an unfinished membership change might require more voters";
        let missing = self.nodes(can_return);
        if !missing.is_empty() {
            return Step::Wait(format!("{problem}; {}", self.waiting_for(&missing)));
        }
        Step::Stuck {
            problem: problem.to_owned(),
            next: format!("if there is no leader within a minute, {RECOVER}"),
        }
    }
}
