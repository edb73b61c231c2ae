//! The commit that moves the keys of a copy into a primitive, in timers.
//!
//! It walks through the keys of the copy in their order. To replace, it also walks through those that the primitive had at the
//! commit. So a reader finds the old or the new value of a key, and the copy shrinks as the primitive grows.
//!
//! A cache takes only what it has room for. So one that is replaced first loses the keys that the copy lacks.

use synod_proto::primitive::v1::options::OfType;
use synod_proto::primitive::v1::{Create, UndoResponse};
use synod_storage::state::Table;
use synod_types::{ErrorCode, Feature, LogTime, Reason};

use super::layout::{self, Way};
use super::staging::{Staged, Staging};
use super::times::Times;
use super::{UNDOS, Undos, admit, reject_unreadable};
use crate::engine::apply::remove_unused;
use crate::engine::context::{Context, Failure, Outcome, View};
use crate::engine::registry;
use crate::engine::state_machine::state_machine;
use crate::features::cache::{self, Cache};
use crate::features::options::SharedOptions;
use crate::records::contents::PAUSE_MS_MAX;
use crate::records::keys::{self, Record};

/// How many keys one timer moves at most. All replicas must use the same number.
pub(crate) const AT_ONCE: usize = 100;

/// The records whose subkeys are the keys of a type.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Index {
    /// One `Item` of the primitive itself, without a subkey.
    Single,
    /// `Item` of the primitive itself.
    Own,
    /// These records of the contents, in this order.
    Contents(&'static [Record]),
}

/// A type that returns key by key. A method must read the copy before it writes, because a timer cannot be undone.
pub(crate) trait Keys: Times {
    fn index(&self) -> Index;

    /// How many keys one timer can move. By default 1: trees, receipts and contents are named after the index of their timer.
    fn at_once(&self) -> usize {
        1
    }

    /// Whether options would harm the data of a primitive without options, apart from the limits that several types share.
    fn is_harmed_by(&self, _: &View<'_>, _: &OfType) -> Outcome<bool> {
        Ok(false)
    }

    /// Runs with the commit. Returns the greatest version that a key can have so far.
    fn begin(&self, context: &mut Context<'_>, _: Staged, _replace: bool) -> Outcome<u64> {
        Ok(context.version().get())
    }

    /// The version of a key of the primitive, if it exists. The merge waits while this finds the key locked.
    fn version(&self, view: &View<'_>, key: &[u8]) -> Outcome<Option<u64>>;

    /// The version of what a key of the copy would overwrite. By default, that is the same key.
    fn rival(&self, view: &View<'_>, step: &Step<'_>) -> Outcome<Option<u64>> {
        self.version(view, step.key)
    }

    /// Removes a key that exists, and emits the event.
    fn remove(&self, context: &mut Context<'_>, key: &[u8]) -> Outcome<()>;

    /// Writes a key of the copy in the place of its rival, and emits the events.
    fn take(&self, context: &mut Context<'_>, step: &Step<'_>) -> Outcome<Taken>;
}

/// A key of the copy.
pub(crate) struct Step<'a> {
    pub(crate) staged: Staged,
    pub(crate) record: Record,
    pub(crate) key: &'a [u8],
    /// How many parts of the key earlier timers have moved.
    pub(crate) moved: u64,
    /// Versions up to this one are overwritten.
    mark: Option<u64>,
    holds_length: bool,
}

/// What has happened to a key of the copy.
pub(crate) enum Taken {
    Restored,
    /// It has no data.
    Skipped,
    /// A client has written the key while its parts moved.
    Kept,
    Expired,
    /// It would exceed a limit of the primitive.
    NoRoom,
    /// It belongs to a lease, so it can be a lock.
    Leased,
    /// So many of its parts have moved, and more follow.
    Partly(u64),
}

/// The progress of a merge. The tags are persisted: they and their meaning never change.
#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct Merge {
    /// The first place that is not done. A place is the position of a record in the [`Index`], and a key.
    #[prost(bytes = "vec", tag = "1")]
    next: Vec<u8>,
    #[prost(uint64, tag = "2")]
    moved: u64,
    /// To replace: the greatest version and the last place of the primitive at the commit.
    #[prost(uint64, optional, tag = "3")]
    mark: Option<u64>,
    #[prost(bytes = "vec", tag = "4")]
    last: Vec<u8>,
    /// Tells the primitive from one that is created after its deletion.
    #[prost(uint64, tag = "5")]
    created_index: u64,
    /// Whether this is the first walk through a cache, which only removes keys.
    #[prost(bool, tag = "6")]
    is_pruning: bool,
    /// Whether the maximum length applies. It does not if the primitive only becomes what it was in the backup.
    #[prost(bool, tag = "7")]
    holds_length: bool,
}

impl Step<'_> {
    /// Whether the undo can overwrite data with this version.
    pub(crate) fn overwrites(&self, version: u64) -> bool {
        self.mark.is_some_and(|mark| version <= mark)
    }

    /// Whether more elements would exceed the maximum length, so that the writes of clients would fail.
    pub(crate) fn exceeds_length(
        &self,
        context: &Context<'_>,
        len: impl FnOnce(&View<'_>) -> Outcome<u64>,
        added: u64,
    ) -> Outcome<bool> {
        Ok(self.holds_length
            && SharedOptions::read(context)?.check_len(len(&context.view())?, added).is_err())
    }
}

/// Whether a cache would evict entries if one got this size. One that does not exist has no size before.
pub(crate) fn exceeds_cache(context: &mut Context<'_>, before: Option<u64>, after: u64) -> bool {
    context.environment.has(Feature::HarmlessUndo)
        && context.cache().is_some_and(|cache| !cache.has_room(before, after))
}

/// The TTL that ends at a deadline, if there is one. `None` if it has passed.
pub(crate) fn ttl_ms(context: &Context<'_>, deadline: Option<LogTime>) -> Option<Option<u64>> {
    let left_ms = deadline.map(|deadline| deadline.get().saturating_sub(context.now().get()));
    (left_ms != Some(0)).then_some(left_ms)
}

impl Index {
    const fn records(self) -> &'static [Record] {
        if let Self::Contents(records) = self { records } else { &[Record::Item] }
    }

    /// Where a primitive has these records.
    fn holder<'a>(self, view: &View<'a>) -> Outcome<View<'a>> {
        Ok(view.within(if let Self::Contents(_) = self {
            layout::contents(view)?
        } else {
            view.primitive.get()
        }))
    }

    /// The number under which a copy has these records.
    const fn copy(self, staged: Staged) -> u64 {
        if let Self::Contents(_) = self { staged.contents } else { staged.own }
    }

    /// The record and the key of a place.
    fn parse(self, place: &[u8]) -> Outcome<(Record, &[u8])> {
        let parsed = place.split_first().filter(|(_, key)| key.is_empty() == (self == Self::Single));
        let parsed = parsed.and_then(|(at, key)| Some((*self.records().get(usize::from(*at))?, key)));
        parsed.ok_or_else(|| Failure::unreadable("key"))
    }

    /// The first place from one on.
    fn first(self, holder: &View<'_>, from: &[u8]) -> Option<Vec<u8>> {
        let (first, key) = from.split_first().unwrap_or((&0, b""));
        (0_u8..).zip(self.records()).skip((*first).into()).find_map(|(at, record)| {
            let range = keys::data_from(holder.primitive, *record, if at == *first { key } else { b"" });
            holder.store.keys(Table::Data, range).next().map(|found| [&[at], keys::subkey(&found)].concat())
        })
    }

    /// The last place. Empty if there is none.
    fn last(self, holder: &View<'_>) -> Vec<u8> {
        let last = (0_u8..).zip(self.records()).filter_map(|(at, record)| {
            let found =
                holder.store.last_key(Table::Data, keys::data_range(holder.primitive, *record, b""))?;
            Some([&[at], keys::subkey(&found)].concat())
        });
        last.last().unwrap_or_default()
    }
}

impl Merge {
    /// Removes the next key of the primitive if the copy lacks it.
    fn prune(
        &mut self,
        context: &mut Context<'_>,
        (keys, staged): (&dyn Keys, Staged),
        counts: &mut UndoResponse,
    ) -> Outcome<()> {
        let index = keys.index();
        let view = context.view();
        let Some(place) = index.first(&index.holder(&view)?, &self.next).filter(|old| *old <= self.last)
        else {
            (self.is_pruning, self.next) = (false, Vec::new());
            return Ok(());
        };
        let (record, key) = index.parse(&place)?;
        if !view.within(index.copy(staged)).contains(record, key)
            && keys.version(&view, key)?.is_some_and(|version| Some(version) <= self.mark)
        {
            keys.remove(context, key)?;
            counts.removed += 1;
        }
        self.next = [place.as_slice(), b"\0"].concat();
        Ok(())
    }

    /// Moves or removes the next key, or a part of it. Returns whether there was one.
    fn advance(
        &mut self,
        context: &mut Context<'_>,
        (keys, staged): (&dyn Keys, Staged),
        counts: &mut UndoResponse,
    ) -> Outcome<bool> {
        if self.is_pruning {
            return self.prune(context, (keys, staged), counts).map(|()| true);
        }
        let index = keys.index();
        let view = context.view();
        let copy = index.copy(staged);
        let new = index.first(&view.within(copy), &self.next);
        let old = if self.last.is_empty() { None } else { index.first(&index.holder(&view)?, &self.next) };
        let old = old.filter(|old| *old <= self.last);
        let Some(place) = new.iter().chain(&old).min() else { return Ok(false) };
        let (record, key) = index.parse(place)?;
        let step =
            Step { staged, record, key, moved: self.moved, mark: self.mark, holds_length: self.holds_length };
        let mut is_obsolete = self.mark.is_some() && old.as_ref() == Some(place);
        if new.as_ref() == Some(place) {
            if step.moved == 0 && keys.rival(&view, &step)?.is_some_and(|version| !step.overwrites(version)) {
                counts.kept += 1;
            } else {
                match keys.take(context, &step)? {
                    Taken::Partly(moved) => {
                        (self.next, self.moved) = (place.clone(), moved);
                        return Ok(true);
                    }
                    Taken::Restored => (counts.restored, is_obsolete) = (counts.restored + 1, false),
                    Taken::Skipped => {}
                    _ if !context.environment.has(Feature::HarmlessUndo) => {}
                    Taken::Kept => counts.kept += 1,
                    Taken::Expired => counts.expired += 1,
                    // The current value is better than none.
                    Taken::NoRoom => (counts.no_room, is_obsolete) = (counts.no_room + 1, false),
                    Taken::Leased => counts.leased += 1,
                }
            }
        }
        if is_obsolete && keys.version(&context.view(), key)?.is_some_and(|version| step.overwrites(version))
        {
            keys.remove(context, key)?;
            counts.removed += 1;
        }
        context.within(copy).delete(record, key)?;
        (self.next, self.moved) = ([place.as_slice(), b"\0"].concat(), 0);
        Ok(true)
    }
}

impl Undos<'_> {
    /// Until the merge ends, the primitive does not disappear when it is unused.
    pub(super) fn start_merge(&mut self, staging: &mut Staging, keys: &dyn Keys) -> Outcome<()> {
        let (primitive, kind) = admit::identify(&staging.create)?;
        let found = registry::description_of(&*self.store, primitive)?;
        let replace = staging.begin.replace;
        staging.begin.temporary &= found.as_ref().is_none_or(|it| it.temporary);
        // Rejects another primitive with the same ID.
        self.create(Create { options: None, ..staging.create.clone() }, false)?;
        if replace {
            registry::delete(self.store, primitive)?;
        }
        let has_options = found.is_some_and(|it| it.options.is_some());
        if replace || !(has_options || staging.response.keeps_options) {
            self.create(staging.create.clone(), false)?;
        }
        let mark = keys.begin(&mut self.context(primitive), staging.staged(), replace)?;
        let last = if replace {
            keys.index().last(&keys.index().holder(&self.view(primitive))?)
        } else {
            Vec::new()
        };
        let created_index =
            registry::description_of(&*self.store, primitive)?.map_or(0, |it| it.created_index);
        let mut merge = Merge { mark: replace.then_some(mark), last, created_index, ..Merge::default() };
        if self.is_harmless() {
            let length = state_machine(kind).usage(&self.view(primitive))?.length;
            merge.holds_length = !replace && (has_options || length > Some(0));
            merge.is_pruning = replace && cache::is_cache(staging.create.options.as_ref());
        }
        staging.merge = Some(merge);
        self.continue_after(staging, 0)
    }

    /// Continues the merge with this ID.
    pub(crate) fn timer_fired(&mut self, id: &[u8]) -> Outcome<()> {
        let Some(mut staging) = Staging::read(&self.view(UNDOS), id)? else { return Ok(()) };
        let (primitive, kind) = admit::identify(&staging.create)?;
        let created_index = staging.merge.as_ref().map(|merge| merge.created_index);
        let found = registry::description_of(&*self.store, primitive)?;
        let Some(found) = found.filter(|found| Some(found.created_index) == created_index) else {
            staging.response.problem = format!("the {kind} was deleted or replaced during the undo");
            return self.end(staging);
        };
        match self.move_keys(&mut staging).map_err(reject_unreadable) {
            Ok(true) => return self.continue_after(&staging, 0),
            Ok(false) => {}
            Err(Failure::Rejected(error))
                if error.code() == ErrorCode::Locked || error.reason() == Some(Reason::WriteInProgress) =>
            {
                return self.continue_after(&staging, PAUSE_MS_MAX);
            }
            Err(Failure::Rejected(error)) => error.message().clone_into(&mut staging.response.problem),
            Err(fault) => return Err(fault),
        }
        if staging.begin.temporary {
            registry::make_temporary(self.store, found)?;
            remove_unused(self.store, self.environment, primitive, kind)?;
        }
        self.end(staging)
    }

    /// Returns whether keys are left.
    fn move_keys(&mut self, staging: &mut Staging) -> Outcome<bool> {
        let (primitive, kind) = admit::identify(&staging.create)?;
        let staged = staging.staged();
        let (Way::Merge(keys), Some(merge)) =
            (layout::of(kind)?.way(&self.view(primitive), true)?, &mut staging.merge)
        else {
            return Err(Failure::rejected(
                ErrorCode::Conflict,
                format!("the {kind} was deleted during the undo"),
            ));
        };
        let mut cache = Cache::read(&*self.store, primitive)?;
        // The room in a cache is known only when its entries are counted.
        if self.is_harmless()
            && let Some(cache) = &mut cache
            && cache::count_now(self.store, &self.environment, (primitive, kind), cache)?
        {
            return Ok(true);
        }
        let mut context =
            Context::new(self.store, self.environment, primitive, self.changes).with_cache(cache.as_mut());
        let mut has_more = Ok(true);
        for _ in 0..keys.at_once() {
            has_more = merge.advance(&mut context, (keys, staged), &mut staging.response);
            if has_more != Ok(true) || context.is_exhausted() {
                break;
            }
        }
        cache.map_or(Ok(()), |cache| cache.write(self.store, primitive))?;
        has_more
    }

    fn continue_after(&mut self, staging: &Staging, pause_ms: u64) -> Outcome<()> {
        let mut context = self.context(UNDOS);
        context.set_timer(context.now().plus_ms(pause_ms), &staging.id.to_be_bytes())?;
        staging.write(&mut context)
    }

    /// The result stays until the client has it, or its session ends.
    fn end(&mut self, mut staging: Staging) -> Outcome<()> {
        staging.staged().discard_later(self.store, &self.environment)?;
        (staging.merge, staging.response.has_ended) = (None, true);
        let context = &mut self.context(UNDOS);
        if staging.session == 0 { staging.remove(context) } else { staging.write(context) }
    }
}
