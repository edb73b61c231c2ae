//! The deterministic state machine: how log entries change the state.
//!
//! Equal entries produce equal state on every replica and in every run. Everything here is derived from the log: time,
//! sessions, results and history. State that only the leader keeps is in `leader`.
//!
//! What this module persists, in addition to `synod-primitives`:
//!
//! | table | key | value |
//! |---|---|---|
//! | `Meta` | `configuration` | 1, `Configuration` message |
//! | `Meta` | `applied` | 1, `Applied` message, without `state_hash` |
//! | `Meta` | `membership` | 1, `Membership` message |
//! | `Meta` | `member/` id(8) | 1, `Member` message |
//! | `Meta` | `session/open/` UUID(16) user(8) | 1, session(8) |
//! | `Meta` | `session/ended/` UUID(16) user(8) | 1 |
//! | `Meta` | `session/floor/` user(8) | 1, UUID(16) |
//! | `Meta` | `session/floor/` | 1, UUID(16): the floor of all users, after a restore |
//! | `Sessions` | session(8) | 1, `SessionRecord` message |
//! | `Results` | session(8) sequence(8) | 1, `ResultRecord` message |
//! | snapshot section 128 | position(8) | 1, `Event` message with the filter key: see [`History`] |
//! | snapshot section 129 | session(8) sequence(8), or 0(8) position(8) | the payloads of a result or an event: {holder, payloads {position, `Piece` message, value?}} |
//! | snapshot section 130 | primitive(8), or type(4), or nothing for all | position(8): an upper bound of its changes that section 128 lacks |

mod batch;
pub(crate) mod chosen_sessions;
mod clock;
pub(crate) mod commands;
mod dropped;
pub(crate) mod feature_level;
mod history;
mod meta;
pub mod migration;
pub(crate) mod restore;
mod results;
mod sessions;
pub(crate) mod state_check;
mod step;

pub use history::{History, Recorded};
pub use meta::{
    ADDRESS_BYTES_MAX, Applied, BootstrapConfiguration, Configuration, Members, check_member,
    stored_feature_level,
};
pub use restore::AppliedEntry;
pub use sessions::check_client_name;
pub(crate) use sessions::check_open;
pub(crate) use step::{Step, Wait};

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use prost::Message as _;
use synod_primitives::{
    Change, Completed, Environment, GAP, Loss, Meter, References, TransactionStep, UnfinishedTransaction,
    skip_lost,
};
use synod_proto::types::v1::Member;
use synod_protocol::{Entry, EntryKind, Membership};
use synod_storage::state::{Fault, StateHash, StateStore};
use synod_types::{
    Error, FeatureLevel, Index, LogIndex, LogTime, MemberId, Position, PrimitiveId, Sequence, SessionId, Term,
};

use self::results::Results;
use self::sessions::OpenSessions;
use crate::Features;

/// The result of one proposal in a batch.
#[derive(Clone, Debug, PartialEq)]
pub struct Outcome {
    /// The index of the command. For a replayed result, the index of the original execution.
    pub index: Index,
    /// The encoded response or the error. Empty for an opened session, whose ID is `index`.
    pub result: Result<Bytes, Error>,
    /// Whether the same request ID always returns this result.
    pub is_final: bool,
}

/// The results of applying an entry, in addition to the new state.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Effects {
    /// One outcome for each proposal of the entry, in order.
    pub outcomes: Vec<Outcome>,
    /// The sessions that were opened, with their timeouts in milliseconds.
    pub opened: Vec<(SessionId, u64)>,
    /// The chosen sessions that have written, which extends them.
    pub used: Vec<SessionId>,
    /// The sessions that were closed.
    pub closed: Vec<SessionId>,
    /// The transactions that the leader must end.
    pub unfinished: Vec<UnfinishedTransaction>,
    /// The steps of transactions over several partitions that have taken effect.
    pub steps: Vec<TransactionStep>,
}

/// The context of commands, in addition to the store.
struct Context {
    configuration: Configuration,
    applied: Applied,
    meter: Meter,
}

impl Context {
    const fn environment(&self, index: Index, session: SessionId) -> Environment<'_> {
        Environment {
            level: self.configuration.feature_level,
            meter: &self.meter,
            limits: &self.configuration.limits,
            placement: &self.configuration.placement,
            index,
            position: self.applied.position,
            now: self.applied.time,
            leader_since: self.applied.leader_since,
            wall_offset_ms: self.applied.wall_offset_ms,
            session,
            sequence: Sequence(0),
            acknowledged: Sequence(0),
            user: 0,
        }
    }
}

/// The state machine of a partition.
pub struct Machine {
    store: Box<dyn StateStore>,
    context: Context,
    members: Members,
    history: History,
    open_sessions: OpenSessions,
    ended_sessions: chosen_sessions::Ended,
    results: Results,
    /// When the first timer fires. Cached because it is read far more often than it changes.
    next_deadline: Option<LogTime>,
    /// The primitives with an eviction policy. Cached because every read needs them.
    caches: BTreeSet<PrimitiveId>,
    changes: Vec<Change>,
    /// The payloads of these changes, by their position in the list.
    event_references: BTreeMap<usize, References>,
    /// What the answer to the current proposal waits for, and those to the earlier ones of the entry.
    wait: Option<Wait>,
    waits: BTreeMap<usize, Wait>,
    completed: Vec<Completed>,
    steps: Vec<TransactionStep>,
    features: Features,
    needs_migration: bool,
    /// Set by [`Machine::keep_time`].
    keeps_time: bool,
    /// The total of the meter when the last entry began.
    entry_start: u64,
    /// Whether the last entry says that the volume of its leader is full.
    is_volume_full: bool,
    /// Not replicated: it only sizes the history and buffers.
    pub(crate) neighbors: crate::Neighbors,
    entry_work_max: u64,
}

impl Machine {
    /// Loads the state machine whose state is in `store`. `features` are those of this version.
    ///
    /// # Errors
    /// [`ErrorCode::NotSupported`](synod_types::ErrorCode::NotSupported) if the partition has a feature level that this
    /// version does not support, and [`ErrorCode::Corrupt`](synod_types::ErrorCode::Corrupt) if the store cannot be read
    /// or does not contain the state of a partition.
    pub fn load(store: Box<dyn StateStore>, history: History, features: Features) -> Result<Self, Error> {
        let mut configuration = Configuration::load(&*store)?;
        let needs_migration = configuration.feature_level == migration::UNMIGRATED;
        if needs_migration {
            configuration.feature_level = FeatureLevel(0);
        }
        features.check_level(configuration.feature_level)?;
        let context = Context { configuration, applied: Applied::load(&*store)?, meter: Meter::deferring() };
        context.meter.set_application_limit(synod_primitives::application_limit(&*store)?);
        let members = Members::load(&*store)?;
        let position = context.applied.position;
        let history = if history.is_empty() { History::after(position) } else { history };
        if history.last() != position {
            return Err(Error::from(Fault::new(format!(
                "the history ends at position {}, but the state is at {position}",
                history.last()
            ))));
        }
        let open_sessions = OpenSessions::of(&*store)?;
        let ended_sessions = chosen_sessions::Ended::of(&*store);
        let results = Results::load(&*store)?;
        let next_deadline = synod_primitives::next_deadline(&*store)?;
        let caches = synod_primitives::caches(&*store)?;
        Ok(Self {
            store,
            context,
            members,
            history,
            open_sessions,
            ended_sessions,
            results,
            next_deadline,
            caches,
            changes: Vec::new(),
            event_references: BTreeMap::new(),
            wait: None,
            waits: BTreeMap::new(),
            completed: Vec::new(),
            steps: Vec::new(),
            features,
            needs_migration,
            keeps_time: false,
            entry_start: 0,
            is_volume_full: false,
            neighbors: crate::Neighbors::default(),
            entry_work_max: 0,
        })
    }

    /// Whether the state is still that of release `cd5f0c6`, and cannot be queried. See [`migration`].
    pub const fn needs_migration(&self) -> bool {
        self.needs_migration
    }

    /// Whether clients can use this state. One below [`FeatureLevel::OLDEST_SERVED`] only replays entries, until a leader raises
    /// its level.
    pub const fn is_served(&self) -> bool {
        self.context.configuration.feature_level.get() >= FeatureLevel::OLDEST_SERVED.get()
    }

    /// The configuration of the partition.
    pub const fn configuration(&self) -> &Configuration {
        &self.context.configuration
    }

    /// The progress of the state.
    pub const fn applied(&self) -> Applied {
        self.context.applied
    }

    /// The members and their addresses.
    pub const fn members(&self) -> &Members {
        &self.members
    }

    /// The changes that watches can still read.
    pub const fn history(&self) -> &History {
        &self.history
    }

    /// The timeout of an open session, in milliseconds.
    ///
    /// # Errors
    /// [`Fault`] if the store cannot be read.
    pub fn session_timeout_ms(&self, session: SessionId) -> Result<Option<u64>, Fault> {
        Ok(sessions::load(&*self.store, session)?.map(|record| record.timeout_ms))
    }

    /// Checks that a session is open and that a user can use it. The inner error is the reply.
    pub(crate) fn check_session_user(
        &self,
        session: SessionId,
        user: u64,
    ) -> Result<Result<(), Error>, Fault> {
        let record = sessions::load(&*self.store, session)?;
        let is_own = record.is_some_and(|record| sessions::is_usable(&record, user));
        Ok(if is_own { Ok(()) } else { Err(sessions::not_found()) })
    }

    /// The open session that a client has chosen.
    pub(crate) fn chosen_session(&self, name: chosen_sessions::Name) -> Result<Option<SessionId>, Fault> {
        chosen_sessions::find(&*self.store, name)
    }

    /// The time that the UUID of a new session of this user must have at least.
    pub(crate) fn min_session_time_ms(&self, user: u64) -> Result<u64, Fault> {
        chosen_sessions::min_time_ms(&*self.store, user)
    }

    /// All open sessions and their timeouts in milliseconds.
    ///
    /// # Errors
    /// [`Fault`] if the store cannot be read.
    pub fn session_timeouts_ms(&self) -> Result<Vec<(SessionId, u64)>, Fault> {
        sessions::timeouts(&*self.store)
    }

    /// Number of open sessions.
    pub const fn sessions_open(&self) -> u64 {
        self.open_sessions.total()
    }

    /// When the first timer fires, if any.
    pub const fn next_deadline(&self) -> Option<LogTime> {
        self.next_deadline
    }

    /// The primitives with an eviction policy.
    pub const fn caches(&self) -> &BTreeSet<PrimitiveId> {
        &self.caches
    }

    /// The outcome of a request that was executed and is not acknowledged yet.
    pub(crate) fn stored_outcome(
        &self,
        session: SessionId,
        sequence: Sequence,
    ) -> Result<Option<Outcome>, Fault> {
        Results::get(&*self.store, session, sequence)?.as_ref().map(sessions::outcome_of).transpose()
    }

    /// The state.
    pub fn store(&self) -> &dyn StateStore {
        &*self.store
    }

    /// The meter of all work that entries and queries have done since the state was loaded.
    pub const fn meter(&self) -> &Meter {
        &self.context.meter
    }

    /// The most work of one entry since the state was loaded.
    pub const fn entry_work_max(&self) -> u64 {
        self.entry_work_max
    }

    /// The hash of the whole state.
    pub fn state_hash(&self) -> StateHash {
        self.store.hash()
    }

    /// The environment for queries.
    pub fn query_environment(&self) -> Environment<'_> {
        self.context.environment(self.context.applied.index, SessionId::default())
    }

    /// Applies a membership entry. `membership` is the result according to the protocol; `about` describes a new
    /// member.
    ///
    /// # Errors
    /// [`Fault`] if the store fails.
    pub fn apply_membership(
        &mut self,
        entry: &Entry,
        membership: Membership,
        about: &Bytes,
    ) -> Result<(), Fault> {
        self.members.change(&mut *self.store, membership, about)?;
        self.finish(entry.index, entry.term)
    }

    /// Applies an entry of a log whose majority is lost. Membership changes in it are ignored.
    ///
    /// # Errors
    /// As [`Machine::apply`].
    pub fn apply_ignoring_membership(&mut self, entry: &Entry) -> Result<(), Error> {
        match entry.kind {
            EntryKind::Normal => Ok(self.step(entry)?.map(drop)?),
            EntryKind::Membership => Ok(self.finish(entry.index, entry.term)?),
        }
    }

    /// Turns this into the state of a partition whose only member is `member`, in a term after `term`.
    ///
    /// Indexes, positions, the term and the counters of primitives skip a gap, so that numbers from lost entries are never
    /// used again. Watches cannot resume across the gap. `now_ms` is the wall time, or 0.
    ///
    /// # Errors
    /// [`Fault`] if the store fails.
    pub fn recover_at(&mut self, member: &Member, term: Term, now_ms: u64) -> Result<(), Fault> {
        let age_ms = self.age_ms(now_ms);
        let index = self.index_after_loss(now_ms);
        let applied = &mut self.context.applied;
        applied.index = index;
        applied.position = Position(applied.position.get().saturating_add(GAP));
        let log_index = LogIndex(applied.log_index.get().saturating_add(GAP));
        self.history.restart(applied.position);
        // Release `cd5f0c6` has no primitive with a counter of its own.
        if !self.needs_migration {
            let environment = self.context.environment(self.context.applied.index, SessionId::default());
            let loss = Loss { floor: 0, length: GAP, epoch: member.id, clock_ms: now_ms, age_ms };
            skip_lost(&mut *self.store, environment, loss)?;
            self.drop_changes()?;
        }
        let accept_quorum = self.members.membership().accept_quorum;
        let voters = Membership { accept_quorum, ..Membership::of_voters([MemberId(member.id)]) };
        self.members.change(&mut *self.store, voters, &member.encode_to_vec().into())?;
        self.finish(log_index, Term(term.get().saturating_add(GAP)))
    }

    /// The wall time since this state. A restored state has the time of its backup until the first entry.
    fn age_ms(&self, now_ms: u64) -> u64 {
        now_ms.saturating_sub(
            self.query_environment().wall_ms().max(self.configuration().bootstrapped_at.get()),
        )
    }

    /// Completes an entry: saves the progress and commits the store.
    ///
    /// Every entry takes an index, also one without commands: it can advance log time, restart leases or change the
    /// members. So equal indexes mean equal states, and a client that waits for an index never reads an older state.
    fn finish(&mut self, log_index: LogIndex, term: Term) -> Result<(), Fault> {
        let applied = &mut self.context.applied;
        if !self.needs_migration {
            applied.index = applied.index.next();
        }
        applied.log_index = log_index;
        applied.term = term;
        applied.save(&mut *self.store)?;
        self.next_deadline = synod_primitives::next_deadline(&*self.store)?;
        self.store.commit()
    }
}
