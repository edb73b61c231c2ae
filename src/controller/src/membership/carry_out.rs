//! Execution of planned actions.

use std::time::Duration;

use futures::future::join_all;
use synod_proto::admin::v1::{
    AddLearnerRequest, DiscardRequest, PrepareRequest, PromoteRequest, RaiseFeatureLevelRequest,
    RecoverRequest, RemoveRequest, SetLimitsRequest, StatusRequest, SwapRequest, TransferLeadershipRequest,
};
use synod_proto::types::v1::Limits as WireLimits;
use synod_types::{Error, ErrorCode, FeatureLevel, MemberId, PartitionId, Term};

use super::bootstrap_configuration::{BootstrapConfiguration, NewMember};
use super::nodes::{Nodes, within};
use super::observation::{Replica, Role};
use super::plan::Action;
use super::quorum::was_removed;

/// Timeout of each request to a node.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);

/// Whether a node rejected an action for a reason that does not end by itself, such as an invalid limit. Show the reason
/// to users, and retry with increasing delays.
pub const fn is_rejection(error: &Error) -> bool {
    use ErrorCode::{Corrupt, Forbidden, Internal, Invalid, NotSupported, Unauthenticated};
    matches!(error.code(), Corrupt | Forbidden | Internal | Invalid | NotSupported | Unauthenticated)
}

/// Executes an action on a partition of a group ("namespace/name"). Returns when the nodes have confirmed it. If the
/// call is canceled or fails, the action might still take effect. In either case, the next observation shows the
/// result, and the next plan continues from there.
///
/// # Errors
/// The first error that a node returned.
pub async fn carry_out(
    action: &Action,
    group: &str,
    partition: PartitionId,
    nodes: &Nodes,
) -> Result<(), Error> {
    let target = Target { group: group.to_owned(), partition, nodes };
    match action {
        Action::Prepare { nodes } => all(nodes, |node| target.prepare(node)).await,
        Action::Bootstrap { nodes, bootstrap_configuration } => {
            all(nodes, |node| target.bootstrap(node, bootstrap_configuration)).await
        }
        Action::Remove { leader, member } => target.remove(leader, *member).await,
        Action::AddLearner { leader, learner } => target.add_learner(leader, learner).await,
        Action::Promote { leader, member } => target.promote(leader, *member).await,
        Action::Swap { leader, learner, voter } => target.swap(leader, *learner, *voter).await,
        Action::Discard { leader, node, member, term } => target.discard(leader, node, *member, *term).await,
        Action::Recover { node, member } => target.recover(node, *member).await,
        Action::RaiseFeatureLevel { leader, level } => target.raise_feature_level(leader, *level).await,
        Action::SetLimits { leader, limits } => target.set_limits(leader, **limits).await,
        Action::TransferLeadership { leader, to } => target.transfer(leader, *to).await,
    }
}

/// Calls several nodes concurrently. An error of one node does not stop the other calls.
async fn all<'a, F: Future<Output = Result<(), Error>>>(
    nodes: &'a [String],
    each: impl Fn(&'a str) -> F,
) -> Result<(), Error> {
    join_all(nodes.iter().map(|node| each(node))).await.into_iter().collect()
}

struct Target<'a> {
    group: String,
    partition: PartitionId,
    nodes: &'a Nodes,
}

impl Target<'_> {
    async fn prepare(&self, node: &str) -> Result<(), Error> {
        let request = PrepareRequest { group: self.group.clone(), partition: self.partition.get() };
        within(REQUEST_TIMEOUT, self.nodes.client(node)?.prepare(request)).await.map(drop)
    }

    async fn bootstrap(
        &self,
        node: &str,
        bootstrap_configuration: &BootstrapConfiguration,
    ) -> Result<(), Error> {
        let request = bootstrap_configuration.request(&self.group, self.partition);
        if let Some(restore) = &bootstrap_configuration.restore {
            return restore.send(self.nodes, node, request).await.map(drop);
        }
        match within(REQUEST_TIMEOUT, self.nodes.client(node)?.bootstrap(request)).await {
            // Another process has already executed the same plan.
            Err(error) if error.code() == ErrorCode::AlreadyExists => Ok(()),
            done => done.map(drop),
        }
    }

    async fn remove(&self, leader: &str, member: MemberId) -> Result<(), Error> {
        let request = RemoveRequest {
            group: self.group.clone(),
            partition: self.partition.get(),
            member_id: member.get(),
        };
        within(REQUEST_TIMEOUT, self.nodes.client(leader)?.remove(request)).await.map(drop)
    }

    async fn add_learner(&self, leader: &str, learner: &NewMember) -> Result<(), Error> {
        let request = AddLearnerRequest {
            group: self.group.clone(),
            partition: self.partition.get(),
            member: Some(learner.to_wire()),
        };
        within(REQUEST_TIMEOUT, self.nodes.client(leader)?.add_learner(request)).await.map(drop)
    }

    async fn promote(&self, leader: &str, member: MemberId) -> Result<(), Error> {
        let request = PromoteRequest {
            group: self.group.clone(),
            partition: self.partition.get(),
            member_id: member.get(),
        };
        within(REQUEST_TIMEOUT, self.nodes.client(leader)?.promote(request)).await.map(drop)
    }

    async fn swap(&self, leader: &str, learner: MemberId, voter: MemberId) -> Result<(), Error> {
        let request = SwapRequest {
            group: self.group.clone(),
            partition: self.partition.get(),
            learner_id: learner.get(),
            voter_id: voter.get(),
        };
        within(REQUEST_TIMEOUT, self.nodes.client(leader)?.swap(request)).await.map(drop)
    }

    /// Asks the leader again before deleting data. The earlier observation did not show all nodes at the same moment,
    /// and the member might have been added in the meantime.
    async fn discard(&self, leader: &str, node: &str, member: MemberId, term: Term) -> Result<(), Error> {
        let status = within(REQUEST_TIMEOUT, self.nodes.client(leader)?.status(StatusRequest {})).await?;
        let leader_status = match Replica::of_status(&status, &self.group, self.partition) {
            Replica::Running(running) if running.role == Role::Leader => Some(running),
            _ => None,
        };
        if !leader_status.is_some_and(|leader| was_removed(&leader, member, term)) {
            let message = format!("node {leader} did not confirm that member {member} was removed");
            return Err(Error::new(ErrorCode::Conflict, message));
        }
        let request = DiscardRequest {
            group: self.group.clone(),
            partition: self.partition.get(),
            member_id: member.get(),
        };
        within(REQUEST_TIMEOUT, self.nodes.client(node)?.discard(request)).await.map(drop)
    }

    /// Asks every node again. A member must not continue alone while there is a leader, or was one recently.
    async fn recover(&self, node: &str, member: MemberId) -> Result<(), Error> {
        for other in self.nodes.names() {
            let response = within(REQUEST_TIMEOUT, self.nodes.client(other)?.status(StatusRequest {})).await;
            let Ok(status) = response else { continue };
            if let Replica::Running(running) = Replica::of_status(&status, &self.group, self.partition)
                && let Some(leader) = running.leader
            {
                let message =
                    format!("recovery is not needed: node {other} reports member {leader} as the leader");
                return Err(Error::new(ErrorCode::Conflict, message));
            }
        }
        let request = RecoverRequest {
            group: self.group.clone(),
            partition: self.partition.get(),
            member_id: member.get(),
        };
        within(REQUEST_TIMEOUT, self.nodes.client(node)?.recover(request)).await.map(drop)
    }

    async fn raise_feature_level(&self, leader: &str, level: FeatureLevel) -> Result<(), Error> {
        let request = RaiseFeatureLevelRequest {
            group: self.group.clone(),
            partition: self.partition.get(),
            level: level.get(),
        };
        within(REQUEST_TIMEOUT, self.nodes.client(leader)?.raise_feature_level(request)).await.map(drop)
    }

    async fn set_limits(&self, leader: &str, limits: WireLimits) -> Result<(), Error> {
        let request = SetLimitsRequest {
            group: self.group.clone(),
            partition: self.partition.get(),
            limits: Some(limits),
        };
        within(REQUEST_TIMEOUT, self.nodes.client(leader)?.set_limits(request)).await.map(drop)
    }

    async fn transfer(&self, leader: &str, to: MemberId) -> Result<(), Error> {
        let request = TransferLeadershipRequest {
            group: self.group.clone(),
            partition: self.partition.get(),
            member_id: to.get(),
        };
        within(REQUEST_TIMEOUT, self.nodes.client(leader)?.transfer_leadership(request)).await.map(drop)
    }
}
