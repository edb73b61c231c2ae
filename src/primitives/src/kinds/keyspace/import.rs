//! Fills a keyspace that was never written with the data of another system, in many commands and yet atomically.
//!
//! The records go into [contents](crate::records::contents) of their own, to which the header refers only after the commit.

use bytes::Bytes;
use synod_proto::etcd::mvccpb::KeyValue;
use synod_proto::keyspace::v1::import_request::{Add, Begin, Commit, Step};
use synod_proto::keyspace::v1::record::Item;
use synod_proto::keyspace::v1::{self as wire, ImportRequest, ImportResponse};
use synod_types::ErrorCode;

pub(super) use super::moves::after_gap;
use super::moves::{self, Move};
use super::record::Header;
use super::write::move_to_lease;
use super::{age, change_log, compact, emit, history, lease, recovery, users};
use crate::engine::apply::Apply;
use crate::engine::bounds;
use crate::engine::context::{Context, Failure, Outcome, View};
use crate::engine::recovery::begin_epoch;
use crate::engine::timers::StoredTimer;
use crate::records::deadlines;
use crate::records::keys::{Record, Timer};

/// The subkey of the record `Header` that describes the import, and of the timer that discards it.
pub(super) const SUBKEY: &[u8] = b"i";

/// Time without a step after which an import is discarded. All replicas must use the same number.
const IDLE_MS: u64 = 300_000;

/// Maximum of revisions and version numbers, which leaves them room to grow.
pub(super) const NUMBER_MAX: u64 = 1 << 62;

/// An import in progress. The tags are persisted.
#[derive(Clone, Copy, PartialEq, prost::Message)]
pub(super) struct Import {
    /// The contents that the import fills. This number is also the ID of the import.
    #[prost(uint64, tag = "1")]
    pub(super) contents: u64,
    /// The current and the compacted revision of the source.
    #[prost(int64, tag = "2")]
    pub(super) revision: i64,
    #[prost(int64, tag = "3")]
    pub(super) compacted: i64,
    /// The revision of the last version that was added, and how many changes it has so far.
    #[prost(int64, tag = "4")]
    last: i64,
    #[prost(uint32, tag = "5")]
    changes: u32,
    #[prost(message, optional, tag = "6")]
    timer: Option<StoredTimer>,
}

impl Apply for ImportRequest {
    type Response = ImportResponse;

    fn apply(self, context: &mut Context<'_>) -> Outcome<ImportResponse> {
        let header = Header::read(&context.view())?;
        let mut response =
            ImportResponse { import_id: self.import_id, revision: header.revision, ..Default::default() };
        let step =
            self.step.ok_or_else(|| Failure::rejected(ErrorCode::Invalid, "the import has no step"))?;
        if header.contents != 0 && !matches!(step, Step::Abort(_) | Step::SkipRevisions(_)) {
            let message = "the keyspace was already written, and an import overwrites nothing";
            return Err(Failure::rejected(ErrorCode::AlreadyExists, message));
        }
        if let Some(found) = Move::read(&context.view())? {
            found.admit(self.import_id, self.run, &step)?;
            return found.step(context, header, step);
        }
        let find = |context: &Context<'_>| Import::find(&context.view(), self.import_id);
        match step {
            Step::Begin(begin) => {
                let import = Import::begin(context, begin)?;
                import.save(context)?;
                response.import_id = import.contents;
            }
            Step::Add(add) => response.added = find(context)?.add(context, add)?,
            Step::Commit(commit) => response.revision = find(context)?.commit(context, header, commit)?,
            Step::Abort(_) => find(context)?.discard(context)?,
            Step::SkipRevisions(skip) => {
                response.revision = skip_first_revisions(context, header, skip.provisional)?;
            }
            Step::BeginMove(begin) => return Move::begin(context, header, begin),
            Step::Resume(_) | Step::Advance(_) | Step::Remove(_) | Step::Compact(_) => {
                return Err(moves::ended());
            }
        }
        Ok(response)
    }
}

/// Returns the new revision.
fn skip_first_revisions(context: &mut Context<'_>, header: Header, is_provisional: bool) -> Outcome<i64> {
    if header.contents != 0 || header.revision > 1 {
        return Ok(header.revision);
    }
    let header = Header { is_provisional, ..recovery::skipped(context, header)? };
    header.write(context)?;
    emit(context, header.revision);
    Ok(header.revision)
}

/// Changes hidden contents with each record until the share of work is used, and returns the number of those records.
pub(super) fn apply_records(
    contents: &mut Context<'_>,
    records: Vec<wire::Record>,
    mut apply: impl FnMut(&mut Context<'_>, Item) -> Outcome<()>,
) -> Outcome<u64> {
    let mut count = 0;
    for record in records {
        if count > 0 && contents.is_exhausted() {
            break;
        }
        let empty = || Failure::rejected(ErrorCode::Invalid, "a record of the import is empty");
        apply(contents, record.item.ok_or_else(empty)?)?;
        count += 1;
    }
    change_log::pack(contents)?;
    // No lease ends before the commit.
    deadlines::disarm(contents)?;
    Ok(count)
}

/// Discards the import in progress, if there is one.
pub(super) fn discard(context: &mut Context<'_>) -> Outcome<()> {
    Import::read(&context.view())?.map_or(Ok(()), |import| import.discard(context))
}

/// The size of an import in progress.
pub(super) fn bytes(view: &View<'_>) -> Outcome<u64> {
    Ok(Import::read(view)?.map_or(0, |import| crate::features::usage::bytes(view, import.contents)))
}

pub(super) fn timer_fired(context: &mut Context<'_>, fired: Timer) -> Outcome<()> {
    let import = Import::read(&context.view())?;
    let idle = import.filter(|import| import.timer.map(StoredTimer::timer) == Some(fired));
    idle.map_or(Ok(()), |import| import.discard(context))
}

impl Import {
    fn read(view: &View<'_>) -> Outcome<Option<Self>> {
        view.read(Record::Header, SUBKEY, "import")
    }

    /// The import with an ID.
    pub(super) fn find(view: &View<'_>, id: u64) -> Outcome<Self> {
        Self::read(view)?.filter(|import| import.contents == id).ok_or_else(|| {
            let message = "the import has ended: it was idle for 5 minutes, or another one has replaced it";
            Failure::rejected(ErrorCode::Expired, message)
        })
    }

    /// A new import, which replaces the one in progress. It is not stored yet.
    pub(super) fn begin(
        context: &mut Context<'_>,
        Begin { revision, compacted_revision }: Begin,
    ) -> Outcome<Self> {
        bounds::number("revision", revision.cast_unsigned(), 1, NUMBER_MAX)?;
        bounds::number(
            "compacted_revision",
            compacted_revision.cast_unsigned(),
            0,
            revision.cast_unsigned(),
        )?;
        discard(context)?;
        let contents = context.environment.index.get();
        Ok(Self { contents, revision, compacted: compacted_revision, last: 2, changes: 0, timer: None })
    }

    fn add(mut self, context: &mut Context<'_>, Add { records, .. }: Add) -> Outcome<u64> {
        let added =
            apply_records(&mut context.within(self.contents), records, |contents, item| match item {
                Item::Version(version) => self.add_version(contents, version),
                Item::Lease(lease) => lease::create(contents, lease.id, lease.ttl_ms),
                Item::Role(role) => users::import_role(contents, role),
                Item::User(user) => users::import_user(contents, user),
            })?;
        self.save(context)?;
        Ok(added)
    }

    /// Repeats a change of the source.
    pub(super) fn add_version(&mut self, contents: &mut Context<'_>, version: KeyValue) -> Outcome<()> {
        let (key, revision, is_deletion) = (version.key.clone(), version.mod_revision, version.version == 0);
        bounds::length("key", key.len(), 1, contents.limits().key_bytes)?;
        let (first, last) = (self.last.cast_unsigned(), self.revision.cast_unsigned());
        bounds::number("mod_revision", revision.cast_unsigned(), first, last)?;
        bounds::number("version", version.version.cast_unsigned(), 0, NUMBER_MAX)?;
        if revision > self.last {
            (self.last, self.changes) = (revision, 0);
        }
        let previous = history::current(&contents.view(), &key)?;
        if revision >= self.compacted {
            // A transaction of etcd can change a key twice. Here, a revision has only the last change.
            if previous.as_ref().is_none_or(|previous| previous.mod_revision < revision) {
                change_log::add(contents, revision, self.changes, &key)?;
                self.changes = self.changes.saturating_add(1);
                previous.iter().try_for_each(|previous| history::archive(contents, previous))?;
            }
            if is_deletion {
                history::archive_deletion(contents, &key, revision)?;
            }
        }
        let lease = if is_deletion { 0 } else { version.lease };
        move_to_lease(contents, &key, previous.map_or(0, |previous| previous.lease), lease)?;
        if is_deletion {
            return Ok(contents.delete(Record::Item, &key)?);
        }
        Ok(contents.write(Record::Item, &key, &KeyValue { key: Bytes::new(), ..version })?)
    }

    /// Returns the new revision. After a recovery, it can be later than that of the source.
    pub(super) fn commit(self, context: &mut Context<'_>, unused: Header, commit: Commit) -> Outcome<i64> {
        bounds::number("auth_revision", commit.auth_revision, 0, NUMBER_MAX)?;
        let (index, now) = (context.environment.index.get(), context.now());
        let empty = unused.for_import(&context.view())?;
        let mut header = Header {
            contents: self.contents,
            revision: self.revision.max(empty.revision),
            compacted: self.compacted.max(empty.compacted),
            auth_revision: commit.auth_revision.max(empty.auth_revision),
            users_index: index,
            leases_restarted_ms: now.get(),
            ..empty
        };
        let mut contents = context.within(self.contents);
        if !commit.token_key.is_empty() {
            users::set_token_key(&mut contents, commit.token_key)?;
            header.users_enabled = index;
        }
        deadlines::arm(&mut contents, now)?;
        self.end(context)?;
        if commit.skip_revisions {
            header = recovery::skipped(context, header)?;
            begin_epoch(context)?;
        }
        age::start(context, &mut header)?;
        compact::start(context, header)?;
        if header.revision < unused.revision {
            // As a deletion does, this ends the watches, which would wait for the revisions that were replaced.
            emit(context, 0);
        }
        emit(context, header.revision);
        Ok(header.revision)
    }

    pub(super) fn discard(self, context: &mut Context<'_>) -> Outcome<()> {
        context.discard_contents(self.contents)?;
        context.discard_archived(self.contents)?;
        self.end(context)
    }

    /// Stores the import, and restarts its timer.
    fn save(self, context: &mut Context<'_>) -> Outcome<()> {
        self.end(context)?;
        let timer = Some(context.set_timer(context.now().plus_ms(IDLE_MS), SUBKEY)?.into());
        Ok(context.write(Record::Header, SUBKEY, &Self { timer, ..self })?)
    }

    fn end(self, context: &mut Context<'_>) -> Outcome<()> {
        if let Some(timer) = self.timer {
            context.cancel_timer(timer.timer(), SUBKEY)?;
        }
        Ok(context.delete(Record::Header, SUBKEY)?)
    }
}
