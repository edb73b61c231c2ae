//! Applies a batch: fires due timers, advances log time, then applies each proposal.
//!
//! The timers and commands of an entry share its work. Timers that find none left stay due. Commands are not executed, and their
//! clients send them again. So an entry does at most [`ENTRY_WORK`], and what its last command or timer needs.

use bytes::Bytes;
use synod_primitives::{self as primitives, Meter, StepObserver};
use synod_proto::log::v1::proposal::Body;
use synod_proto::log::v1::{OpenSession, Proposal, Restriction};
use synod_proto::primitive::v1::command::Operation;
use synod_proto::primitive::v1::{Command, undo};
use synod_proto::types::v1 as wire;
use synod_storage::state::Fault;
use synod_types::{
    Error, ErrorCode, Feature, FeatureLevel, Index, LogTime, PastFeature, PrimitiveId, Reason, Sequence,
    SessionId,
};
use xxhash_rust::xxh3::xxh3_64;

use super::chosen_sessions::{self, Name};
use super::results::Results;
use super::sessions::{self, Admission};
use super::{Effects, Machine, Outcome, Wait};
use crate::access;
use crate::leader::wall_time::is_small_correction;
use crate::machine::feature_level::DecodedBatch;

/// How many added or removed records count as one timer. All replicas must use the same number.
const RECORDS_PER_TIMER: u64 = 4;

/// The work of an entry after which no timer fires. All replicas must use the same number.
const TIMERS_WORK: u64 = Meter::SHARE;

/// The work of an entry after which no command begins, except for the first one. All replicas must use the same number.
const ENTRY_WORK: u64 = Meter::BUDGET / 2;

/// The work of a proposal outside of its primitive: its session and its result.
const PROPOSAL_WORK: u64 = 500;

/// The request ID of a proposal: session and sequence number, what the session has acknowledged, and the user.
struct RequestId {
    session: SessionId,
    sequence: Sequence,
    acknowledged: Sequence,
    user: u64,
    /// Whether the client has chosen the session.
    is_chosen: bool,
}

/// The command of a proposal, its size and its restriction. `None` if the log has only its hash.
type Logged<'a> = Option<(&'a mut Command, usize, Option<&'a Restriction>)>;

/// Whether a full volume rejects a command at feature level 2.
const fn fills_volume(operation: &Operation) -> bool {
    matches!(operation, Operation::StreamPublish(_) | Operation::QueuePush(_) | Operation::ObjectsAppend(_))
}

/// Whether a command was not executed, and must be sent again after another one has ended.
fn must_wait(error: &Error) -> bool {
    error.reason() == Some(Reason::WriteInProgress)
}

impl Machine {
    pub(super) fn apply_batch(&mut self, decoded: DecodedBatch, effects: &mut Effects) -> Result<(), Fault> {
        if decoded.batch.leader_change {
            let before = self.context.environment(self.context.applied.index, SessionId::default());
            let time = before.now.max(LogTime(decoded.batch.time_ms));
            let might_skip = decoded.batch.wall_offset_ms.is_some_and(|offset_ms| {
                !before.level.has(Feature::TokensByClock)
                    || !is_small_correction(before.wall_offset_ms, offset_ms)
            });
            primitives::leader_changed(&mut *self.store, &before, time, might_skip)?;
        }
        let DecodedBatch { batch, commands } = decoded;
        let applied = &mut self.context.applied;
        applied.wall_offset_ms = batch.wall_offset_ms.or(applied.wall_offset_ms);
        let time = applied.time.max(LogTime(batch.time_ms));
        if batch.leader_change {
            applied.leader_since = time;
        }
        self.entry_start = self.context.meter.total();
        self.is_volume_full = batch.volume_full;
        self.context.meter.set_volume_full(batch.volume_full);
        self.context.meter.set_neighbor_bytes(batch.neighbor_bytes);
        if batch.volume_full && !self.replays_before(PastFeature::ChunksOnFullVolume) {
            primitives::free_unused_chunks(&mut *self.store)?;
        }
        if batch.leader_change || batch.wall_offset_ms.is_some() {
            self.follow_clock(time)?;
        }
        self.fire_timers(time, batch.timers_max, effects)?;
        self.context.applied.time = time;
        effects.outcomes.reserve(commands.len());
        let mut previous = None;
        for (proposal, command) in batch.proposals.into_iter().zip(commands) {
            self.context.applied.index = self.context.applied.index.next();
            let command = command.map(|it| it.complete(&mut previous));
            let outcome = self.apply_proposal(proposal, command, effects)?;
            self.record_changes()?;
            self.waits.extend(self.wait.take().map(|wait| (effects.outcomes.len(), wait)));
            effects.outcomes.push(outcome);
        }
        self.entry_work_max = self.entry_work_max.max(self.context.meter.since(self.entry_start));
        Ok(())
    }

    /// Whether the current entry is from a log whose level lacks a feature.
    fn replays_before(&self, feature: PastFeature) -> bool {
        self.context.configuration.feature_level.replays_before(feature)
    }

    /// Whether the current entry has done less than this work, or is not limited.
    fn has_work_left(&self, max: u64) -> bool {
        self.context.meter.since(self.entry_start) < max || self.replays_before(PastFeature::WorkBudget)
    }

    /// Fires at most `max` of the timers that are due at `until`. The others stay due, and the leader proposes another
    /// entry for them. A timer that adds or removes many records counts as several.
    fn fire_timers(&mut self, until: LogTime, max: u64, effects: &mut Effects) -> Result<(), Fault> {
        let mut left = max;
        while left > 0 && self.has_work_left(TIMERS_WORK) {
            let records = self.store.len();
            let index = self.context.applied.index.next();
            let environment = self.context.environment(index, SessionId::default());
            let (changes, unfinished) = (&mut self.changes, &mut effects.unfinished);
            if !primitives::fire_timer(&mut *self.store, environment, until, changes, unfinished)? {
                break;
            }
            self.context.applied.index = index;
            self.record_changes()?;
            left = left.saturating_sub((self.store.len().abs_diff(records) / RECORDS_PER_TIMER).max(1));
        }
        Ok(())
    }

    fn apply_proposal(
        &mut self,
        proposal: Proposal,
        command: Option<&mut Command>,
        effects: &mut Effects,
    ) -> Result<Outcome, Fault> {
        let Proposal { session_id, sequence, acknowledged, body, user, restriction, chosen_session } =
            proposal;
        let session = SessionId(session_id);
        let (sequence, acknowledged) = (Sequence(sequence), Sequence(acknowledged));
        let result = match (body, command) {
            (Some(Body::Command(_)), Some(_))
                if !effects.outcomes.is_empty() && !self.has_work_left(ENTRY_WORK) =>
            {
                Err(Error::new(
                    ErrorCode::Unavailable,
                    "the partition is busy with expensive requests: try again",
                ))
            }
            (Some(body @ (Body::Command(_) | Body::RejectedCommand(_))), command) => {
                // Only a stored result needs the hash.
                let has_session = session != SessionId::default() || chosen_session.is_some();
                let (bytes, hash) = match body {
                    Body::Command(encoded) if has_session => (encoded.len(), xxh3_64(&encoded)),
                    Body::Command(encoded) => (encoded.len(), 0),
                    Body::RejectedCommand(hash) => (0, hash),
                    _ => (0, 0),
                };
                self.context.meter.charge(PROPOSAL_WORK + bytes as u64);
                let session = match &chosen_session {
                    Some(chosen) => self.join_session(chosen, user, effects)?,
                    None => Ok(session),
                };
                match session {
                    Ok(session) => {
                        let is_chosen = chosen_session.is_some();
                        let request_id = RequestId { session, sequence, acknowledged, user, is_chosen };
                        return self.apply_command(
                            &request_id,
                            hash,
                            command.map(|it| (it, bytes, restriction.as_ref())),
                        );
                    }
                    Err(error) => {
                        let is_final = self.has_ended_before(chosen_session.as_ref(), user, sequence)?;
                        return Ok(Outcome {
                            index: self.context.applied.index,
                            result: Err(error),
                            is_final,
                        });
                    }
                }
            }
            (Some(Body::OpenSession(open)), _) => {
                self.open_session(&open, Bytes::new(), user, effects)?.map(drop)
            }
            (Some(Body::CloseSession(_)), _) => self.close_session(session, user, effects)?,
            (Some(Body::RaiseFeatureLevel(raise)), _) => {
                let configuration = &mut self.context.configuration;
                configuration.feature_level = configuration.feature_level.max(FeatureLevel(raise.level));
                configuration.save(&mut *self.store)?;
                // The volumes can be from before an earlier raise.
                Ok(self.follow_clock(self.context.applied.time)?)
            }
            (Some(Body::SetLimits(limits)), _) => Ok(self.set_limits(&limits)?),
            (Some(Body::DiscardLost(lost)), _) => {
                let pieces: Vec<_> = lost.pieces.iter().filter_map(primitives::piece_from_wire).collect();
                Ok(self.discard_lost(&pieces)?)
            }
            (Some(Body::BeginEpoch(begin)), _) => Ok(self.begin_epoch(begin)?),
            (None, _) => {
                return Err(Fault::new("a proposal was not decoded"));
            }
        };
        let result = result.map(|()| Bytes::new());
        Ok(Outcome { index: self.context.applied.index, result, is_final: false })
    }

    fn set_limits(&mut self, limits: &wire::Limits) -> Result<(), Fault> {
        self.context.configuration.limits = limits.into();
        primitives::set_message_limit(&mut *self.store, limits.message_bytes)?;
        primitives::set_application_limit(&mut *self.store, limits.application_bytes)?;
        self.context.meter.set_application_limit(limits.application_bytes);
        self.context.configuration.save(&mut *self.store)
    }

    /// Opens a session. Its ID is the index of the command. The index skips numbers until it is congruent to the partition, so
    /// that no other partition has a session with this ID.
    fn open_session(
        &mut self,
        open: &OpenSession,
        uuid: Bytes,
        user: u64,
        effects: &mut Effects,
    ) -> Result<Result<SessionId, Error>, Fault> {
        if !self.replays_before(PastFeature::UniqueSessionIds) {
            let (placement, index) =
                (&self.context.configuration.placement, self.context.applied.index.get());
            let (here, partitions) =
                (u64::from(placement.partition.get()), u64::from(placement.slots.partitions()));
            self.context.applied.index = Index(index + (here + partitions - index % partitions) % partitions);
        }
        let session = SessionId(self.context.applied.index.get());
        let limits = &self.context.configuration.limits;
        let result =
            sessions::open(&mut *self.store, session, open, uuid, user, &self.open_sessions, limits)?;
        if result.is_ok() {
            self.open_sessions.opened(user);
            effects.opened.push((session, open.timeout_ms));
        }
        Ok(result.map(|()| session))
    }

    /// Finds the session that a client has chosen, or starts it.
    fn join_session(
        &mut self,
        chosen: &wire::ChosenSession,
        user: u64,
        effects: &mut Effects,
    ) -> Result<Result<SessionId, Error>, Fault> {
        let checked =
            Name::new(&chosen.uuid, user).and_then(|name| Ok((name, chosen_sessions::check(chosen)?)));
        let (name, open) = match checked {
            Ok(checked) => checked,
            Err(error) => return Ok(Err(error)),
        };
        if let Some(session) = self.chosen_session(name)? {
            effects.used.extend(Some(session).filter(|it| effects.used.last() != Some(it)));
            return Ok(Ok(session));
        }
        if chosen_sessions::might_have_ended(&*self.store, name)? {
            let message =
                "the session has ended on this partition, or is too old to start there: use a new UUID";
            return Ok(Err(Error::new(ErrorCode::SessionNotFound, message)));
        }
        let opened = self.open_session(&open, chosen.uuid.clone(), user, effects)?;
        if let Ok(session) = opened {
            chosen_sessions::opened(&mut *self.store, name, session)?;
        }
        Ok(opened)
    }

    /// Whether a chosen session is known to have ended before its write with this number.
    fn has_ended_before(
        &self,
        chosen: Option<&wire::ChosenSession>,
        user: u64,
        sequence: Sequence,
    ) -> Result<bool, Fault> {
        let name = chosen.and_then(|chosen| Name::new(&chosen.uuid, user).ok());
        match name.filter(|_| !self.replays_before(PastFeature::LastWriteOfEndedSession)) {
            Some(name) => chosen_sessions::ended_before(&*self.store, name, sequence),
            None => Ok(false),
        }
    }

    /// Closes a session and releases everything bound to it.
    pub(super) fn close_session(
        &mut self,
        session: SessionId,
        user: u64,
        effects: &mut Effects,
    ) -> Result<Result<(), Error>, Fault> {
        let remembers = !self.replays_before(PastFeature::LastWriteOfEndedSession);
        let last = remembers.then(|| Results::last(&*self.store, session).unwrap_or_default());
        let Some(record) = sessions::close(&mut *self.store, &mut self.results, session, user)? else {
            return Ok(Err(sessions::not_found()));
        };
        self.open_sessions.closed(record.user);
        if let Ok(name) = Name::new(&record.uuid, record.user) {
            let last = last.map(|last| last.max(Sequence(record.floor)));
            self.ended_sessions.add(&mut *self.store, name, last, &self.context.configuration.limits)?;
        }
        effects.closed.push(session);
        let environment = self.context.environment(self.context.applied.index, session);
        if self.has_work_left(ENTRY_WORK) {
            primitives::session_ended(&mut *self.store, environment, session, &mut self.changes)?;
        } else {
            primitives::end_session_later(&mut *self.store, environment, session)?;
        }
        Ok(Ok(()))
    }

    /// Executes a command at most once per session and sequence number.
    fn apply_command(
        &mut self,
        request_id: &RequestId,
        hash: u64,
        command: Logged<'_>,
    ) -> Result<Outcome, Fault> {
        let index = self.context.applied.index;
        if request_id.session == SessionId::default() {
            let result = self.execute(request_id, command)?;
            let is_in_progress = matches!(self.wait, Some(Wait::End));
            let is_final = !result.as_ref().is_err_and(must_wait);
            return Ok(if is_in_progress {
                Outcome::in_progress(index)
            } else {
                Outcome { index, result, is_final }
            });
        }
        let limits = &self.context.configuration.limits;
        let RequestId { session, sequence, acknowledged, user, is_chosen } = *request_id;
        let record = self.open_sessions.record(&*self.store, session, user)?;
        let (store, results) = (&mut *self.store, &mut self.results);
        match sessions::admit(store, results, session, sequence, acknowledged, record, hash, limits)? {
            Admission::Execute(slot) => {
                let result = self.execute(request_id, command)?;
                // A node removes these causes, and sends the command again with the same number.
                let passes = |error: &Error| {
                    matches!(error.code(), ErrorCode::Locked | ErrorCode::UnknownPrimitive)
                        || error.reason() == Some(Reason::UnconfirmedFence)
                };
                let is_final =
                    !result.as_ref().is_err_and(|error| (is_chosen && passes(error)) || must_wait(error));
                let outcome = Outcome { index, result, is_final };
                if is_final {
                    self.results.save(&mut *self.store, &slot, &outcome, self.wait.as_ref())?;
                }
                match &self.wait {
                    Some(Wait::End) => return Ok(Outcome::in_progress(index)),
                    Some(Wait::Payloads(references)) => {
                        self.history.set_result(session, sequence, Some(references.clone()))
                    }
                    None => {}
                }
                Ok(outcome)
            }
            Admission::Replay(outcome) => {
                self.wait = if outcome.is_final {
                    self.history.of_result(session, sequence).map(Wait::Payloads)
                } else {
                    Some(Wait::End)
                };
                Ok(outcome)
            }
            Admission::Reject(mut error) => {
                if error.code() == ErrorCode::SessionNotFound
                    && !self.replays_before(PastFeature::UniqueSessionIds)
                {
                    error = sessions::not_found_here(session, &self.context.configuration.placement)
                        .unwrap_or(error);
                }
                Ok(Outcome { index, result: Err(error), is_final: false })
            }
        }
    }

    fn execute(
        &mut self,
        request_id: &RequestId,
        command: Logged<'_>,
    ) -> Result<Result<Bytes, Error>, Fault> {
        let Some((command, bytes, restriction)) = command else {
            return Ok(Err(primitives::volume_full()));
        };
        let limit = self.context.configuration.limits.request_bytes;
        if bytes as u64 > limit {
            let message = format!("{bytes} bytes, at most {limit} are allowed");
            return Ok(Err(Reason::RequestTooLarge.error(message)));
        }
        if let Some(restriction) = restriction {
            let group = &self.context.configuration.group;
            if let Err(error) = access::check_command(&*self.store, group, restriction, command)? {
                return Ok(Err(error));
            }
        }
        let is_by_type = self.is_volume_full && self.replays_before(PastFeature::VolumeGuard);
        if is_by_type && command.operation.as_ref().is_some_and(fills_volume) {
            return Ok(Err(primitives::volume_full()));
        }
        let RequestId { session, sequence, acknowledged, user, .. } = *request_id;
        let environment = primitives::Environment {
            sequence,
            acknowledged,
            user,
            ..self.context.environment(self.context.applied.index, session)
        };
        let primitive = PrimitiveId(command.primitive);
        let undo =
            if let Some(Operation::Undo(undo)) = &command.operation { undo.step.as_ref() } else { None };
        let least_index = if let Some(undo::Step::RaiseIndex(raise)) = undo { raise.index } else { 0 };
        let is_undone = matches!(undo, Some(undo::Step::Commit(_)));
        let is_configured =
            is_undone || matches!(command.operation, Some(Operation::Create(_) | Operation::Delete(_)));
        let observer = StepObserver::before(&*self.store, &environment, command)?;
        let result = primitives::apply_in_place(&mut *self.store, environment, command, &mut self.changes)?;
        self.wait = self.settle()?;
        if let Some(observer) = observer {
            self.steps.extend(observer.after(&*self.store)?);
        }
        if result.is_ok() {
            self.context.applied.index = self.context.applied.index.max(Index(least_index));
        }
        if is_configured {
            if primitives::cache_excess(&*self.store, primitive)?.is_some() {
                self.caches.insert(primitive);
            } else {
                self.caches.remove(&primitive);
            }
        }
        Ok(result)
    }
}
