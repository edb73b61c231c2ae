//! A move: an [import](super::import) that follows a running etcd. `synod import etcd --from` feeds it, and has no other state.
//!
//! Invariants:
//! - After the snapshot, no revision is missing or repeated.
//! - The commit needs the stage `SEALED`, and the command makes etcd writable only in `THAWING`. So one of them is writable at most.
//! - Only the latest run can take steps.
//! - While etcd might be frozen, only a commit or an abort after `THAWING` forgets the ID of its alarm.

use synod_proto::etcd::mvccpb::KeyValue;
use synod_proto::keyspace::v1::import_request::{Add, Advance, Begin, BeginMove, Commit, Remove, Step};
use synod_proto::keyspace::v1::r#move::Stage;
use synod_proto::keyspace::v1::record::Item;
use synod_proto::keyspace::v1::{self as wire, ImportResponse};
use synod_types::{ErrorCode, PastFeature, Reason};

use super::import::{Import, NUMBER_MAX, apply_records};
use super::record::Header;
use super::{compact, lease, users};
use crate::engine::bounds;
use crate::engine::context::{Context, Failure, Outcome, View};
use crate::engine::timers::StoredTimer;
use crate::features::usage;
use crate::records::keys::{Record, Timer};

/// The subkey of the record `Header` that describes the move, and of the timer that compacts it.
pub(super) const SUBKEY: &[u8] = b"m";

const ENDPOINTS_MAX: u64 = 32;
const ENDPOINT_BYTES_MAX: u64 = 300;

const ABORT: &str = "abort it with `synod import etcd --from URLS --abort`";

/// A move in progress. The tags are persisted.
#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct Move {
    /// Its revision can be incomplete. It has no timer.
    #[prost(message, required, tag = "1")]
    import: Import,
    #[prost(message, required, tag = "2")]
    pub(super) progress: wire::Move,
    /// Continues to remove old versions.
    #[prost(message, optional, tag = "3")]
    compaction: Option<StoredTimer>,
    /// Steps or versions might be lost, so the move can only be given up.
    #[prost(bool, tag = "4")]
    has_gap: bool,
}

fn conflict(message: impl Into<String>) -> Failure {
    Failure::rejected(ErrorCode::Conflict, message)
}

pub(super) fn ended() -> Failure {
    Failure::rejected(
        ErrorCode::Expired,
        "the import has ended: it was aborted or replaced, or the keyspace was deleted",
    )
}

pub(super) fn in_progress() -> Failure {
    Failure::because(Reason::KeyspaceCatchingUp, format!("wait for the end of the move, or {ABORT}"))
}

/// The size of a move in progress.
pub(super) fn bytes(view: &View<'_>) -> Outcome<u64> {
    Ok(Move::read(view)?.map_or(0, |found| usage::bytes(view, found.import.contents)))
}

/// Discards the move of a keyspace that is deleted.
pub(super) fn delete(context: &mut Context<'_>) -> Outcome<()> {
    let Some(found) = Move::read(&context.view())? else { return Ok(()) };
    if found.progress.freeze_id != 0 {
        return Err(conflict(format!("a move into the keyspace might have frozen etcd: {ABORT}")));
    }
    found.discard(context)
}

/// Prevents the commit of a move after the partition has lost data.
pub(super) fn after_gap(context: &mut Context<'_>) -> Outcome<()> {
    Move::read(&context.view())?.map_or(Ok(()), |found| Move { has_gap: true, ..found }.save(context))
}

pub(super) fn timer_fired(context: &mut Context<'_>, fired: Timer) -> Outcome<()> {
    let found = Move::read(&context.view())?;
    let Some(mut found) = found.filter(|found| found.compaction.map(StoredTimer::timer) == Some(fired))
    else {
        return Ok(());
    };
    found.compact(context, 0)?;
    found.save(context)
}

/// Whether a stage can be entered from another one.
const fn can_follow(current: Stage, next: Stage) -> bool {
    use Stage::{Copying, Following, Freezing, Sealed, Thawing};
    matches!(
        (current, next),
        (Copying | Thawing, Following)
            | (Following, Freezing)
            | (Freezing, Sealed)
            | (Freezing | Sealed, Thawing)
    )
}

impl Move {
    pub(super) fn read(view: &View<'_>) -> Outcome<Option<Self>> {
        if view.environment.replays_before(PastFeature::KeyspaceMoves) {
            return Ok(None);
        }
        view.read(Record::Header, SUBKEY, "move")
    }

    /// A header for reading the complete revisions of the copy.
    pub(super) fn hidden_header(&self) -> Header {
        Header {
            contents: self.import.contents,
            revision: self.progress.revision,
            compacted: self.import.compacted,
            unfinished_changes: u32::try_from(self.progress.partial_versions).unwrap_or(u32::MAX),
            ..Header::default()
        }
    }

    pub(super) fn begin(
        context: &mut Context<'_>,
        empty: Header,
        begin: BeginMove,
    ) -> Outcome<ImportResponse> {
        let BeginMove { revision, compacted_revision, source } = begin;
        let source = source.unwrap_or_default();
        bounds::number("cluster_id", source.cluster_id, 1, u64::MAX)?;
        bounds::count("endpoints", source.endpoints.len(), ENDPOINTS_MAX)?;
        source.endpoints.iter().try_for_each(|url| bounds::name("endpoint", url, ENDPOINT_BYTES_MAX))?;
        let import = Import::begin(context, Begin { revision, compacted_revision })?;
        if empty.for_import(&context.view())?.revision > revision {
            return Err(conflict(format!(
                "the keyspace starts at revision {}, above revision {revision} of etcd: use a new group without revisionsByClock",
                empty.revision
            )));
        }
        let (import_id, source) = (import.contents, Some(source));
        let progress = wire::Move { import_id, run: import_id, source, revision, ..Default::default() };
        let new = Self { import, progress, compaction: None, has_gap: false };
        new.save(context)?;
        Ok(ImportResponse { import_id, added: 0, revision: empty.revision, progress: Some(new.progress) })
    }

    /// Checks that a step belongs to the latest run, and fits the stage.
    pub(super) fn admit(&self, import_id: u64, run: u64, step: &Step) -> Outcome<()> {
        let stage = self.progress.stage();
        let (fits, gives_up) = match step {
            Step::Begin(_) | Step::BeginMove(_) | Step::SkipRevisions(_) => return Err(in_progress()),
            _ if import_id != self.progress.import_id => return Err(ended()),
            Step::Resume(_) => return Ok(()),
            _ if run != self.progress.run => return Err(conflict("another command has taken over the move")),
            Step::Add(_) | Step::Remove(_) => (!matches!(stage, Stage::Sealed | Stage::Thawing), false),
            // The rest of the snapshot can have older versions.
            Step::Compact(_) => (stage != Stage::Copying, false),
            Step::Advance(next) => {
                (next.stage() == stage || can_follow(stage, next.stage()), next.stage() == Stage::Thawing)
            }
            Step::Commit(_) => (stage == Stage::Sealed, false),
            Step::Abort(_) => (!matches!(stage, Stage::Freezing | Stage::Sealed), true),
        };
        if self.has_gap && !gives_up {
            return Err(conflict(format!(
                "the partition was restored or has lost data during the move: {ABORT}"
            )));
        }
        if !fits {
            return Err(conflict(format!(
                "the move cannot take this step in the stage {}",
                stage.as_str_name()
            )));
        }
        Ok(())
    }

    /// Takes a step that was [admitted](Self::admit).
    pub(super) fn step(
        mut self,
        context: &mut Context<'_>,
        empty: Header,
        step: Step,
    ) -> Outcome<ImportResponse> {
        let mut response = ImportResponse {
            import_id: self.import.contents,
            revision: empty.revision,
            ..Default::default()
        };
        match step {
            Step::Resume(_) => self.progress.run = context.environment.index.get(),
            Step::Add(add) => response.added = self.add(context, add)?,
            Step::Remove(remove) => response.added = self.remove(context, remove)?,
            Step::Compact(compact) => self.compact(context, compact.revision)?,
            Step::Advance(advance) => self.advance(&context.view(), advance)?,
            Step::Commit(commit) => {
                return Ok(ImportResponse { revision: self.commit(context, empty, commit)?, ..response });
            }
            Step::Abort(_) => return self.discard(context).map(|()| response),
            Step::Begin(_) | Step::BeginMove(_) | Step::SkipRevisions(_) => return Err(in_progress()),
        }
        self.save(context)?;
        Ok(ImportResponse { progress: Some(self.progress), ..response })
    }

    fn add(&mut self, context: &mut Context<'_>, Add { records, through_revision }: Add) -> Outcome<u64> {
        let count = records.len() as u64;
        let added =
            apply_records(&mut context.within(self.import.contents), records, |contents, item| match item {
                Item::Version(version) => self.add_version(contents, version),
                Item::Lease(lease) => {
                    lease::remove(contents, lease.id)?;
                    lease::create(contents, lease.id, lease.ttl_ms)
                }
                Item::Role(role) => users::replace_role(contents, role),
                Item::User(user) => users::import_user(contents, user),
            })?;
        if added == count && through_revision != 0 {
            let (first, last) =
                (self.progress.revision.cast_unsigned(), self.import.revision.cast_unsigned());
            bounds::number("through_revision", through_revision.cast_unsigned(), first, last)?;
            self.complete(through_revision);
        }
        Ok(added)
    }

    fn add_version(&mut self, contents: &mut Context<'_>, version: KeyValue) -> Outcome<()> {
        if self.progress.stage() != Stage::Copying {
            let (first, last) =
                (self.progress.revision.cast_unsigned() + 1, self.import.revision.cast_unsigned() + 1);
            bounds::number("mod_revision", version.mod_revision.cast_unsigned(), first, last)?;
            self.complete(version.mod_revision - 1);
            self.import.revision = version.mod_revision;
            self.progress.partial_versions += 1;
        }
        self.import.add_version(contents, version)
    }

    fn complete(&mut self, revision: i64) {
        if revision > self.progress.revision {
            (self.progress.revision, self.progress.partial_versions) = (revision, 0);
        }
    }

    fn remove(&self, context: &mut Context<'_>, Remove { records }: Remove) -> Outcome<u64> {
        apply_records(&mut context.within(self.import.contents), records, |contents, item| match item {
            Item::Version(_) => {
                Err(Failure::rejected(ErrorCode::Invalid, "a version cannot be removed: add a deletion"))
            }
            Item::Lease(lease) => lease::remove(contents, lease.id),
            Item::Role(role) => users::remove(contents, Record::Role, &role.name),
            Item::User(user) => users::remove(contents, Record::User, &user.name),
        })
    }

    /// Raises the compacted revision to at least this one, and removes the next old versions.
    fn compact(&mut self, context: &mut Context<'_>, revision: i64) -> Outcome<()> {
        bounds::number("revision", revision.cast_unsigned(), 0, self.progress.revision.cast_unsigned())?;
        self.import.compacted = self.import.compacted.max(revision);
        self.cancel_compaction(context)?;
        let history = Header::read(&context.view())?.history;
        let next =
            compact::hidden_step(&mut context.within(self.import.contents), self.import.compacted, history)?;
        self.compaction =
            next.map(|next| context.set_timer(next, SUBKEY)).transpose()?.map(StoredTimer::from);
        Ok(())
    }

    fn advance(&mut self, view: &View<'_>, advance: Advance) -> Outcome<()> {
        let stage = advance.stage();
        match stage {
            Stage::Following => self.progress.freeze_id = 0,
            Stage::Freezing if self.progress.freeze_id == 0 => {
                self.progress.freeze_id = view.environment.index.get()
            }
            Stage::Sealed => self.check_seal(view, &advance)?,
            _ => {}
        }
        if matches!(stage, Stage::Following | Stage::Sealed) {
            bounds::number("auth_revision", advance.auth_revision, 0, NUMBER_MAX)?;
            self.progress.users_enabled = advance.users_enabled;
            self.progress.auth_revision = advance.auth_revision;
        }
        self.progress.set_stage(stage);
        Ok(())
    }

    /// Checks all that the commit needs, because etcd is stopped by then.
    fn check_seal(&self, view: &View<'_>, advance: &Advance) -> Outcome<()> {
        let wire::Move { revision, partial_versions, .. } = self.progress;
        if advance.revision != revision || partial_versions > 0 {
            return Err(conflict(format!(
                "etcd has revision {}, but the copy has revision {revision} and {partial_versions} later changes",
                advance.revision
            )));
        }
        if advance.users_enabled { users::check_root(&view.within(self.import.contents)) } else { Ok(()) }
    }

    fn commit(self, context: &mut Context<'_>, empty: Header, commit: Commit) -> Outcome<i64> {
        if commit.skip_revisions || commit.token_key.is_empty() == self.progress.users_enabled {
            let message =
                "the commit of a move must keep its revisions, and enable users exactly if etcd has";
            return Err(Failure::rejected(ErrorCode::Invalid, message));
        }
        self.end(context)?;
        let moved_from = self.progress.source.as_ref().map_or(0, |source| source.cluster_id);
        self.import.commit(context, Header { moved_from, ..empty }, commit)
    }

    fn discard(self, context: &mut Context<'_>) -> Outcome<()> {
        self.end(context)?;
        self.import.discard(context)
    }

    fn save(&self, context: &mut Context<'_>) -> Outcome<()> {
        Ok(context.write(Record::Header, SUBKEY, self)?)
    }

    fn end(&self, context: &mut Context<'_>) -> Outcome<()> {
        self.cancel_compaction(context)?;
        Ok(context.delete(Record::Header, SUBKEY)?)
    }

    fn cancel_compaction(&self, context: &mut Context<'_>) -> Outcome<()> {
        Ok(self.compaction.map_or(Ok(()), |timer| context.cancel_timer(timer.timer(), SUBKEY))?)
    }
}
