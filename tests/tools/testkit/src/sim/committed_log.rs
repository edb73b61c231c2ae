//! The committed log of the partition. A reference state machine applies it entry by entry, independently of the
//! replicas.

use std::collections::BTreeMap;

use bytes::Bytes;
use prost::Message as _;
use synod_primitives::Change;
use synod_proto::log::v1::proposal::Body;
use synod_proto::log::v1::{Batch, Proposal};
use synod_proto::primitive::v1::Event;
use synod_protocol::{Entry, EntryKind, Membership};
use synod_replica::machine::{Applied, Effects, Machine, Outcome, Recorded};
use synod_replica::{BootstrapConfiguration, Features, History};
use synod_storage::state::{Fault, MemoryStore, StateHash};
use synod_types::{Index, LogIndex, MemberId, Monotonic, Position, SessionId};

/// The state after an entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Checkpoint {
    pub(super) applied: Applied,
    pub(super) hash: StateHash,
}

/// A committed entry and its results.
pub(super) struct Committed<'a> {
    pub(super) at: Monotonic,
    pub(super) proposals: &'a [Proposal],
    pub(super) effects: &'a Effects,
    pub(super) is_volume_full: bool,
    /// The changes that the entry made; `None` if any change was not recorded so far.
    pub(super) changes: Option<&'a [(Position, Change)]>,
    /// The membership before and after the entry.
    pub(super) membership: (&'a Membership, &'a Membership),
}

/// The committed log and the reference state machine.
pub(super) struct CommittedLog {
    machine: Machine,
    entries: Vec<Entry>,
    checkpoints: Vec<Checkpoint>,
    changes: Vec<(Position, Change)>,
    /// Whether an entry made more changes than the history holds, so that some changes were never recorded.
    has_unseen_changes: bool,
    /// The result of each session request when it was executed, and the last change in the state after it.
    outcomes: BTreeMap<(SessionId, u64), (Outcome, Position)>,
    last_change: LogIndex,
}

impl CommittedLog {
    /// A log that starts with a bootstrap configuration.
    pub(super) fn new(bootstrap_configuration: &BootstrapConfiguration) -> Result<Self, Fault> {
        let mut store = MemoryStore::default();
        bootstrap_configuration.write(&mut store)?;
        let machine = Machine::load(Box::new(store), History::default(), Features::simulated(true))
            .map_err(|error| Fault::new(error.to_string()))?;
        let initial = Checkpoint { applied: machine.applied(), hash: machine.state_hash() };
        Ok(Self {
            machine,
            entries: Vec::new(),
            checkpoints: vec![initial],
            changes: Vec::new(),
            has_unseen_changes: false,
            outcomes: BTreeMap::new(),
            last_change: LogIndex(1),
        })
    }

    /// The last committed entry.
    pub(super) fn last(&self) -> LogIndex {
        self.machine.applied().log_index
    }

    /// The last entry that changed the membership.
    pub(super) const fn last_change(&self) -> LogIndex {
        self.last_change
    }

    /// The state after the last entry.
    pub(super) const fn machine(&self) -> &Machine {
        &self.machine
    }

    /// An entry. Entry 1 is the bootstrap configuration and returns `None`.
    pub(super) fn get(&self, index: LogIndex) -> Option<&Entry> {
        self.entries.get(usize::try_from(index.get().checked_sub(2)?).ok()?)
    }

    /// The state after an entry.
    pub(super) fn checkpoint(&self, index: LogIndex) -> Option<&Checkpoint> {
        self.checkpoints.get(usize::try_from(index.get().checked_sub(1)?).ok()?)
    }

    /// All changes in order; `None` if some changes were not recorded.
    pub(super) fn changes(&self) -> Option<&[(Position, Change)]> {
        (!self.has_unseen_changes).then_some(&*self.changes)
    }

    /// The result of a request when it was executed; `None` if it was never executed.
    pub(super) fn outcome(&self, session: SessionId, sequence: u64) -> Option<&Outcome> {
        self.outcomes.get(&(session, sequence)).map(|(outcome, _)| outcome)
    }

    /// The results of a session after the acknowledged ones.
    pub(super) fn results_after(
        &self,
        session: SessionId,
        acknowledged: u64,
    ) -> impl Iterator<Item = &Outcome> {
        let unacknowledged = (session, acknowledged.saturating_add(1))..=(session, u64::MAX);
        self.outcomes.range(unacknowledged).map(|(_, (outcome, _))| outcome)
    }

    /// The last change in the state after the entry that executed a request.
    pub(super) fn position_after(&self, session: SessionId, sequence: u64) -> Option<Position> {
        self.outcomes.get(&(session, sequence)).map(|(_, position)| *position)
    }

    /// Commits the next entry, and passes its results to `show`.
    ///
    /// # Errors
    /// If the entry cannot be applied or `show` fails.
    pub(super) fn commit<E: From<Fault>>(
        &mut self,
        at: Monotonic,
        entry: Entry,
        mut show: impl FnMut(&Self, Committed<'_>) -> Result<(), E>,
    ) -> Result<(), E> {
        let before = self.machine.members().membership().clone();
        let known = self.machine.history().last();
        let (Batch { proposals, volume_full: is_volume_full, .. }, effects) = match entry.kind {
            EntryKind::Membership => {
                let (after, about) = changed(&before, &entry.data)?;
                self.machine.apply_membership(&entry, after, &about)?;
                self.last_change = entry.index;
                (Batch::default(), Effects::default())
            }
            EntryKind::Normal => {
                let batch =
                    Batch::decode(entry.data.clone()).map_err(|error| Fault::new(error.to_string()))?;
                (batch, self.machine.apply(&entry).map_err(|error| Fault::new(error.to_string()))?)
            }
        };
        self.has_unseen_changes |= !self.machine.history().reaches_back_to(known);
        let first_change = self.changes.len();
        for recorded in self.machine.history().since(known) {
            self.changes.push((recorded.position, change_of(recorded)?));
        }
        self.checkpoints
            .push(Checkpoint { applied: self.machine.applied(), hash: self.machine.state_hash() });
        let after = self.machine.members().membership();
        let membership = (&before, after);
        let changes = self.changes().and_then(|changes| changes.get(first_change..));
        show(
            self,
            Committed { at, proposals: &proposals, effects: &effects, is_volume_full, changes, membership },
        )?;
        let position = self.machine.applied().position;
        for (proposal, outcome) in proposals.iter().zip(effects.outcomes) {
            // An outcome with an earlier index is a replay. A rejection executes nothing.
            if is_command(proposal) && proposal.session_id != 0 && outcome.is_final {
                let request_id = (SessionId(proposal.session_id), proposal.sequence);
                self.outcomes.entry(request_id).or_insert((outcome, position));
            }
        }
        self.entries.push(entry);
        Ok(())
    }
}

/// Whether a proposal is a command. On a full volume, the log can have only its hash.
pub(super) const fn is_command(proposal: &Proposal) -> bool {
    matches!(proposal.body, Some(Body::Command(_) | Body::RejectedCommand(_)))
}

/// The change in a record of the history.
fn change_of(recorded: &Recorded) -> Result<Change, Fault> {
    let event = Event::decode(recorded.encoded()).map_err(|error| Fault::new(error.to_string()))?;
    let without_event = || Fault::new("a recorded change has no event");
    Ok(Change {
        index: Index(event.index),
        primitive: recorded.primitive,
        key: Bytes::copy_from_slice(recorded.key()),
        event: event.event.ok_or_else(without_event)?,
    })
}

/// A membership entry in the format of the protocol.
#[derive(Clone, PartialEq, prost::Message)]
struct WireChange {
    /// 0: the change takes effect at once. 1: it enters joint consensus.
    #[prost(int32, tag = "1")]
    transition: i32,
    #[prost(message, repeated, tag = "2")]
    steps: Vec<WireStep>,
    #[prost(bytes = "bytes", tag = "3")]
    about: Bytes,
}

#[derive(Clone, PartialEq, prost::Message)]
struct WireStep {
    #[prost(int32, tag = "1")]
    kind: i32,
    #[prost(uint64, tag = "2")]
    member: u64,
}

/// Applies a membership entry: a change can enter joint consensus, an empty change leaves it.
fn changed(before: &Membership, data: &Bytes) -> Result<(Membership, Bytes), Fault> {
    const PROMOTE: i32 = 0;
    const REMOVE: i32 = 1;
    const ADD_LEARNER: i32 = 2;
    let change = WireChange::decode(data.clone()).map_err(|error| Fault::new(error.to_string()))?;
    let mut after = before.clone();
    if change.steps.is_empty() {
        after.learners.append(&mut after.learners_next);
        after.learners.sort_unstable();
        after.voters_outgoing.clear();
        after.auto_leave = false;
        return Ok((after, change.about));
    }
    if change.transition != 0 {
        after.voters_outgoing.clone_from(&before.voters);
        after.auto_leave = true;
    }
    for step in change.steps {
        let member = MemberId(step.member);
        after.learners.retain(|learner| *learner != member);
        after.voters.retain(|voter| *voter != member);
        match step.kind {
            PROMOTE => after.voters.push(member),
            ADD_LEARNER => after.learners.push(member),
            REMOVE => {}
            other => return Err(Fault::new(format!("unknown kind of membership change: {other}"))),
        }
    }
    after.voters.sort_unstable();
    after.learners.sort_unstable();
    Ok((after, change.about))
}
