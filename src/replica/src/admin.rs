//! Administrative requests: membership changes, leadership transfers and snapshots. The reply to a request is sent when
//! the operation has completed, not when it has started.

use prost::Message as _;
use synod_proto::log::v1::proposal::Body;
use synod_proto::log::v1::{Proposal, RaiseFeatureLevel};
use synod_protocol::{Change, Protocol, Rejected, Role, Status, Swap};
use synod_types::{Error, ErrorCode, FeatureLevel, LogIndex, MemberId, Monotonic, Quorums};

use crate::Effect;
use crate::event::{Admin, Options};
use crate::fitness::{CAUGHT_UP_ENTRIES, Fitness, Unfit};
use crate::leader::not_leader;
use crate::machine::{Machine, check_member};
use crate::snapshots::Snapshots;
use crate::writes::proposals::{Proposals, Waiter};

/// Administrative requests in progress.
#[derive(Debug, Default)]
pub(crate) struct AdminRequests {
    /// The membership change in progress: the request, the affected member and the log entry that carries the change.
    change: Option<(u64, MemberId, LogIndex)>,
    transfer: Option<Transfer>,
}

impl AdminRequests {
    /// When a pending request must be checked again.
    pub(crate) fn deadline(&self) -> Option<Monotonic> {
        self.transfer
            .as_ref()
            .map(|transfer| transfer.postponed.map_or(transfer.deadline, |(_, until)| until))
    }

    /// Whether a transfer waits for the writes in flight, so that no more must be proposed.
    pub(crate) fn holds_writes(&self) -> bool {
        self.transfer.as_ref().is_some_and(|transfer| transfer.postponed.is_some())
    }

    pub(crate) const fn is_transferring(&self) -> bool {
        self.transfer.is_some()
    }
}

#[derive(Debug)]
struct Transfer {
    request: u64,
    /// The requested target; `None` accepts any voter.
    to: Option<MemberId>,
    deadline: Monotonic,
    /// Until the transfer starts: the successor, and the latest start.
    postponed: Option<(MemberId, Monotonic)>,
}

/// The parts of a replica that administrative requests use.
pub(crate) struct Administration<'a> {
    pub(crate) member: MemberId,
    pub(crate) now: Monotonic,
    pub(crate) options: &'a Options,
    pub(crate) machine: &'a Machine,
    pub(crate) fitness: &'a Fitness,
    pub(crate) requests: &'a mut AdminRequests,
    pub(crate) protocol: &'a mut dyn Protocol,
    pub(crate) proposals: &'a mut Proposals,
    pub(crate) snapshots: &'a mut Snapshots,
    pub(crate) effects: &'a mut Vec<Effect>,
}

impl Administration<'_> {
    /// Starts a request, or replies why it cannot start.
    pub(crate) fn start(&mut self, request: u64, admin: Admin) {
        let started = match admin {
            Admin::AddLearner(member) => {
                let id = MemberId(member.id);
                let context = member.encode_to_vec().into();
                check_member(&member).and_then(|()| {
                    self.change_membership(request, id, |it| {
                        it.change(&Change::AddLearner { member: id, context })
                    })
                })
            }
            Admin::Promote(member) => self.check_caught_up(member).and_then(|()| {
                self.change_membership(request, member, |it| it.change(&Change::Promote(member)))
            }),
            Admin::Remove(member) => self.check_quorum_without(member, None).and_then(|()| {
                self.change_membership(request, member, |it| it.change(&Change::Remove(member)))
            }),
            Admin::Transfer(to) => self.transfer(request, to),
            Admin::RaiseFeatureLevel(level) => self.raise_feature_level(request, level),
            Admin::SetLimits(limits) => self.propose(request, Body::SetLimits((&limits).into())),
            Admin::Snapshot => {
                self.snapshots.request_now(request);
                Ok(())
            }
        };
        if let Err(error) = started {
            self.effects.push(Effect::AdminReply(request, Err(error)));
        }
    }

    /// As [`Self::start`], for a swap.
    pub(crate) fn start_swap(&mut self, request: u64, swap: Swap) {
        let started = self.swap(request, swap);
        self.effects.extend(started.err().map(|error| Effect::AdminReply(request, Err(error))));
    }

    fn swap(&mut self, request: u64, swap: Swap) -> Result<(), Error> {
        if self.protocol.leadership().role != Role::Leader {
            return Err(not_leader(self.protocol, self.member));
        }
        self.check_caught_up(swap.learner)?;
        self.check_quorum_without(swap.voter, Some(swap.learner))?;
        self.change_membership(request, swap.learner, |protocol| protocol.swap(swap))
    }

    fn raise_feature_level(&mut self, request: u64, level: FeatureLevel) -> Result<(), Error> {
        self.options.features.check_level(level)?;
        if self.protocol.leadership().role != Role::Leader {
            return Err(not_leader(self.protocol, self.member));
        }
        let body = Some(Body::RaiseFeatureLevel(RaiseFeatureLevel { level: level.get() }));
        self.proposals.push_own(Proposal { body, ..Proposal::default() }, Waiter::Admin(request));
        Ok(())
    }

    /// Starts a request that is a proposal for the log.
    pub(crate) fn propose(&mut self, request: u64, body: Body) -> Result<(), Error> {
        if self.protocol.leadership().role != Role::Leader {
            return Err(not_leader(self.protocol, self.member));
        }
        let proposal = Proposal { body: Some(body), ..Proposal::default() };
        self.options.features.check_for_log(
            &proposal,
            None,
            self.machine,
            self.protocol.leadership().term,
        )?;
        self.proposals.push_own(proposal, Waiter::Admin(request));
        Ok(())
    }

    fn change_membership(
        &mut self,
        request: u64,
        member: MemberId,
        propose: impl FnOnce(&mut dyn Protocol) -> Result<LogIndex, Rejected>,
    ) -> Result<(), Error> {
        if self.requests.change.is_some() {
            let message = "another membership change is in progress: try again when it has finished";
            return Err(Error::new(ErrorCode::Unavailable, message));
        }
        let index = propose(self.protocol).map_err(|rejected| self.rejection(rejected))?;
        self.requests.change = Some((request, member, index));
        Ok(())
    }

    /// Translates a rejection by the protocol into an error for the operator.
    fn rejection(&self, rejected: Rejected) -> Error {
        match rejected {
            Rejected::NotLeader => not_leader(self.protocol, self.member),
            Rejected::Busy => Error::new(ErrorCode::Unavailable, "too many requests in flight: try again"),
            Rejected::Invalid(why) | Rejected::Fatal(why) => Error::new(ErrorCode::Conflict, why),
        }
    }

    fn check_caught_up(&self, member: MemberId) -> Result<(), Error> {
        let status = self.protocol.status();
        let Some(progress) = status.progress.iter().find(|progress| progress.member == member) else {
            return Ok(());
        };
        if progress.matched == LogIndex(0) {
            let message =
                format!("member {member} has no data yet: wait until it has received its first snapshot");
            return Err(Error::new(ErrorCode::Conflict, message));
        }
        if let Some(cause @ Unfit::HangingDisk) = self.fitness.of(member).unfit {
            return Err(Error::new(
                ErrorCode::Conflict,
                format!("member {member} is unfit, because {cause}"),
            ));
        }
        let behind = status.commit.get().saturating_sub(progress.matched.get());
        if progress.active && behind <= CAUGHT_UP_ENTRIES {
            return Ok(());
        }
        let message = if progress.active {
            format!("member {member} is {behind} entries behind: wait until it has caught up")
        } else {
            format!("member {member} does not respond")
        };
        Err(Error::new(ErrorCode::Conflict, message))
    }

    /// Checks that a quorum of the other voters has caught up. The operator checks this too, but earlier: voters can
    /// have failed since, or another operator can have removed one.
    fn check_quorum_without(&self, removed: MemberId, successor: Option<MemberId>) -> Result<(), Error> {
        let Status { progress, membership, commit, configuration, .. } = self.protocol.status();
        if configuration.is_some() {
            // A primary needs no majority. The protocol first replaces the configuration by one without the member.
            return Ok(());
        }
        let has_caught_up = |voter: &&MemberId| {
            progress.iter().any(|progress| {
                let behind = commit.get().saturating_sub(progress.matched.get());
                let has_data = progress.matched > LogIndex(0) && behind <= CAUGHT_UP_ENTRIES;
                let hangs = self.fitness.of(progress.member).unfit == Some(Unfit::HangingDisk);
                progress.member == **voter && progress.active && has_data && !hangs
            })
        };
        let others: Vec<_> =
            membership.voters.iter().filter(|voter| **voter != removed).chain(&successor).collect();
        let available = others.iter().copied().filter(has_caught_up).count();
        let quorums = Quorums::of(others.len(), membership.accept_quorum);
        // The removal of a lost voter makes an election easier, so it needs only enough voters to be committed.
        let needed = if has_caught_up(&&removed) { quorums.election } else { quorums.write };
        if others.is_empty() || !membership.voters.contains(&removed) || available >= needed {
            return Ok(());
        }
        let message = format!(
            "cannot remove member {removed}: only {available} of the other {} voters have caught up, wait for \
             {needed}",
            others.len()
        );
        Err(Error::new(ErrorCode::Conflict, message))
    }

    fn transfer(&mut self, request: u64, to: Option<MemberId>) -> Result<(), Error> {
        if self.requests.transfer.is_some() {
            return Err(Error::new(
                ErrorCode::Unavailable,
                "another leadership transfer is in progress: try again when it has finished",
            ));
        }
        let status = self.protocol.status();
        if status.leadership.role != Role::Leader {
            return Err(not_leader(self.protocol, self.member));
        }
        if to == Some(self.member) {
            self.effects.push(Effect::AdminReply(request, Ok(self.member.get())));
            return Ok(());
        }
        let target = self.fitness.successor(&status, to)?;
        let timeout = self.options.transfer_timeout;
        let postponed = Some((target, self.now + timeout / 10));
        self.requests.transfer = Some(Transfer { request, to, deadline: self.now + timeout, postponed });
        self.start_transfer_if_due();
        Ok(())
    }

    /// A transfer briefly waits for the writes in flight, because a former leader cannot tell their outcome.
    pub(crate) fn start_transfer_if_due(&mut self) {
        let Some(transfer) = &mut self.requests.transfer else { return };
        let (now, is_idle, request) = (self.now, !self.proposals.has_proposed(), transfer.request);
        let Some((target, _)) = transfer.postponed.take_if(|(_, until)| is_idle || now >= *until) else {
            return;
        };
        if self.protocol.leadership().role == Role::Leader
            && let Err(rejected) = self.protocol.transfer(target)
        {
            let error = self.rejection(rejected);
            self.requests.transfer = None;
            self.effects.push(Effect::AdminReply(request, Err(error)));
        }
    }

    /// Replies to the requests that have completed or can no longer complete.
    pub(crate) fn complete(&mut self) {
        self.complete_change();
        self.complete_transfer();
    }

    fn complete_change(&mut self) {
        let Some((request, member, index)) = self.requests.change else { return };
        let membership = self.machine.members().membership();
        let applied = self.machine.applied().log_index >= index;
        let answer = if applied && membership.voters_outgoing.is_empty() {
            Ok(member.get())
        } else if self.protocol.leadership().role == Role::Leader {
            return;
        } else {
            let message = "leadership was lost before the membership change completed: check the member list";
            Err(Error::ambiguous(ErrorCode::Unavailable, message))
        };
        self.requests.change = None;
        self.effects.push(Effect::AdminReply(request, answer));
    }

    fn complete_transfer(&mut self) {
        let Some(transfer) = &self.requests.transfer else { return };
        let leader = self.protocol.leadership().leader.filter(|leader| *leader != self.member);
        let answer = match leader {
            Some(leader) if transfer.to.is_none_or(|to| to == leader) => Ok(leader.get()),
            Some(leader) => {
                Err(Error::new(ErrorCode::Conflict, format!("member {leader} became leader instead")))
            }
            None if self.now < transfer.deadline => return,
            None => {
                Err(Error::ambiguous(ErrorCode::Timeout, "the other member did not become leader in time"))
            }
        };
        let request = transfer.request;
        self.requests.transfer = None;
        self.effects.push(Effect::AdminReply(request, answer));
    }
}
