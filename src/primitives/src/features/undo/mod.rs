//! Undo: a primitive of any type that stores data returns from a backup into a running partition.
//!
//! 1. The client [extracts](extract) the records of the primitive, and sends them in bounded commands. It adapts their
//!    [times] and [tokens] to the running partition.
//! 2. They form a hidden [copy](staging) of the primitive, which ends with the session of the client.
//! 3. The commit makes the copy visible, in one of the two ways that the [layout] of the type allows. A [swap] happens at once. A
//!    [merge] moves key after key in timers, as the type's own writes would, and needs no client to complete.
//!
//! Invariants:
//! - Nothing is visible before the commit.
//! - Existing data changes only with `replace`. A key that is written after the commit stays, even then.
//! - Nothing is evicted or discarded to make room, and the options of the backup apply only to data that they do not harm.
//! - Deadlines end at the same moment. Versions come from the index of this partition. No fencing token falls or becomes outdated.
//!
//! Feature level 5 lacks the last two, and counts nothing that it leaves out. Its undos are only replayed.
//!
//! The partition cannot check the records of a swap, so only an administrator of the whole group can send these commands.

mod admit;
pub(crate) mod collections;
pub(crate) mod extract;
pub(crate) mod layout;
pub(crate) mod merge;
mod sketches;
mod staging;
pub(crate) mod swap;
#[cfg(test)]
mod tests;
pub(crate) mod times;
pub(crate) mod tokens;

use synod_proto::primitive::v1::undo::{Begin, Commit, Raise, Step, Survey};
use synod_proto::primitive::v1::undo_response::Clock;
use synod_proto::primitive::v1::{Create, Undo, UndoResponse};
use synod_storage::state::StateStore;
use synod_types::{ErrorCode, Feature, PrimitiveId, SessionId};

use self::layout::Way;
pub(crate) use self::staging::Staged;
use self::staging::Staging;
use crate::Change;
use crate::engine::bounds;
use crate::engine::context::{Context, Environment, Failure, Outcome, View};
use crate::engine::recovery::epoch::epoch;
use crate::engine::registry::{self, Lifetime};
use crate::features::fences;
use crate::records::deadlines;

/// The primitive of the timers and the ownership of all undos. No primitive has this ID.
pub(crate) const UNDOS: PrimitiveId = PrimitiveId(6);

/// The greatest index that an undo can ask for. JSON has no greater integers.
const INDEX_MAX: u64 = 1 << 53;

/// The undos of a partition.
pub(crate) struct Undos<'a> {
    pub(crate) store: &'a mut dyn StateStore,
    pub(crate) environment: Environment<'a>,
    pub(crate) changes: &'a mut Vec<Change>,
}

impl Undos<'_> {
    /// Executes a step. The replica raises the index.
    pub(crate) fn step(
        &mut self,
        primitive: PrimitiveId,
        create: Option<&Create>,
        Undo { id, step }: Undo,
    ) -> Outcome<UndoResponse> {
        match step.ok_or_else(|| Failure::invalid_field("step", "the undo has no step: set one"))? {
            Step::RaiseIndex(Raise { index }) => {
                bounds::number("index", index, 0, INDEX_MAX)?;
                Ok(UndoResponse {
                    request_bytes: self.environment.limits.request_bytes,
                    ..Default::default()
                })
            }
            Step::Survey(Survey { tokens_from }) => self.survey(tokens_from),
            Step::Check(begin) => admit::check(&self.view(primitive), create, begin),
            Step::Begin(begin) => self.begin(primitive, create, begin),
            Step::Add(add) => {
                let staged = Staging::uncommitted(&self.view(UNDOS), id)?.staged();
                staged.add(self.store, self.environment.limits, add.records).map(|()| UndoResponse::default())
            }
            Step::Commit(Commit { keeps_options }) => {
                let mut staging = Staging::uncommitted(&self.view(UNDOS), id)?;
                admit::check_adapted(&self.environment, staging.begin)?;
                staging.response.keeps_options = keeps_options;
                if admit::identify(&staging.create)?.0 != primitive {
                    return Err(Failure::invalid_field(
                        "id",
                        "the undo is for another primitive: use its ID",
                    ));
                }
                self.commit(staging).map_err(reject_unreadable)
            }
            Step::Finish(_) => {
                let staging = Staging::find(&self.view(UNDOS), id)?;
                if staging.response.has_ended {
                    staging.remove(&mut self.context(UNDOS))?;
                }
                Ok(staging.response)
            }
        }
    }

    /// Discards the undos of an ended session, except for merges that are in progress.
    pub(crate) fn session_ended(&mut self, ids: Vec<Vec<u8>>) -> Outcome<()> {
        for id in ids {
            let Some(staging) = Staging::read(&self.view(UNDOS), &id)? else { continue };
            if staging.merge.is_some() {
                Staging { session: 0, ..staging }.write(&mut self.context(UNDOS))?;
            } else {
                staging.staged().discard_later(self.store, &self.environment)?;
                staging.remove(&mut self.context(UNDOS))?;
            }
        }
        Ok(())
    }

    fn view(&self, primitive: PrimitiveId) -> View<'_> {
        View::new(&*self.store, self.environment, primitive)
    }

    fn context(&mut self, primitive: PrimitiveId) -> Context<'_> {
        Context::new(self.store, self.environment, primitive, self.changes)
    }

    /// Whether this is more than the replay of an undo of feature level 5.
    const fn is_harmless(&self) -> bool {
        self.environment.has(Feature::HarmlessUndo)
    }

    fn survey(&self, tokens_from: Option<u64>) -> Outcome<UndoResponse> {
        let clock = Clock {
            wall_ms: self.environment.wall_ms(),
            wall_offset_ms: self.environment.wall_offset_ms.unwrap_or(0),
            epoch: epoch(&*self.store)?,
        };
        let held = tokens_from.map(|from| tokens::held(&self.view(UNDOS), PrimitiveId(from)));
        let (held_tokens, next_tokens) = held.transpose()?.unwrap_or_default();
        Ok(UndoResponse {
            request_bytes: self.environment.limits.request_bytes,
            clock: Some(clock),
            held_tokens,
            next_tokens,
            ..Default::default()
        })
    }

    fn begin(
        &mut self,
        primitive: PrimitiveId,
        create: Option<&Create>,
        begin: Begin,
    ) -> Outcome<UndoResponse> {
        let response = admit::check(&self.view(primitive), create, begin)?;
        let session = self.environment.session;
        if session == SessionId::default() {
            return Err(Failure::rejected(ErrorCode::Invalid, "an undo requires a session: open one"));
        }
        if response.is_kept {
            return Ok(response);
        }
        let id = self.environment.index.get();
        let create = create.cloned().unwrap_or_default();
        let staging = Staging { id, session: session.get(), create, begin, ..Staging::default() };
        let mut context = self.context(UNDOS);
        context.add_ownership(session, &id.to_be_bytes())?;
        staging.write(&mut context)?;
        Ok(UndoResponse { id, ..response })
    }

    fn commit(&mut self, mut staging: Staging) -> Outcome<UndoResponse> {
        let (primitive, kind) = admit::identify(&staging.create)?;
        let way = layout::of(kind)?.way(&self.view(primitive), staging.begin.replace)?;
        let own = staging.staged().own;
        // The primitive can have changed since the undo began.
        staging.response.keeps_options |=
            admit::keeps_options(&self.view(primitive), &staging.create, staging.begin)?;
        staging.response.removed = admit::removed_at_once(&self.view(primitive), kind, staging.begin)?;
        if let Way::Swap(whole) = way
            && self.is_harmless()
            && !staging.begin.replace
        {
            staging.response.no_room = whole.without_room(&self.view(primitive), staging.staged())?;
        }
        match way {
            Way::Merge(keys) => {
                self.start_merge(&mut staging, keys)?;
                fences::adopt(self.store, &self.environment, primitive, own)?;
                return Ok(staging.response);
            }
            Way::Swap(_) if staging.response.no_room > 0 => {
                staging.staged().discard_later(self.store, &self.environment)?;
            }
            Way::Swap(whole) => {
                let has_expired = self.is_harmless()
                    && deadlines::alarm(&self.view(primitive).within(own))?
                        .is_some_and(|alarm| alarm.deadline <= self.environment.now);
                self.swap(&staging, whole)?;
                fences::adopt(self.store, &self.environment, primitive, own)?;
                staging.staged().discard_own(self.store, &self.environment)?;
                staging.response.restored = u64::from(!has_expired);
                // The timers of the copy remove them.
                staging.response.expired = staging.begin.expired.max(has_expired.into());
            }
            Way::Keep => {
                staging.staged().discard_later(self.store, &self.environment)?;
                staging.response.is_kept = true;
            }
        }
        staging.remove(&mut self.context(UNDOS))?;
        Ok(UndoResponse { has_ended: true, ..staging.response })
    }

    /// Creates the primitive, or changes its options.
    fn create(&mut self, create: Create, is_temporary: bool) -> Outcome<()> {
        let lifetime = if is_temporary { Lifetime::WhileInUse } else { Lifetime::UntilDeleted };
        let (primitive, _) = admit::identify(&create)?;
        registry::create(self.store, &self.environment, primitive, create, lifetime, self.changes).map(drop)
    }
}

/// Records that cannot be decoded came from a client. They must not stop the replicas.
fn reject_unreadable(failure: Failure) -> Failure {
    if !failure.is_unreadable() {
        return failure;
    }
    let message = format!("the undo has an invalid record: use the CLI of the nodes' version ({failure})");
    Failure::rejected(ErrorCode::Invalid, message)
}
