//! The client's part of an undo: the records of a primitive in the state of a backup. The work grows with that state.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use synod_proto::map::v1::Transaction;
use synod_proto::primitive::v1::{Description, FenceGuard, Usage, undo};
use synod_storage::state::{Fault, KeyRange, StateStore, Table, pair_bytes};
use synod_types::{Error, ErrorCode, FeatureLevel, Index, LogTime, PrimitiveId, PrimitiveKind};

use super::merge::Index as KeyIndex;
use super::staging::TABLES;
use super::times::{self, Shift};
use super::{layout, tokens};
use crate::engine::apply::fire;
use crate::engine::context::{Context, Environment, Failure, Outcome, View};
use crate::engine::recovery::all_primitives;
use crate::engine::split::end_transaction;
use crate::engine::state_machine::state_machine;
use crate::engine::timers::take_due;
use crate::records::keys::{self, Record};

/// The state of a partition in a backup, without anything in progress.
pub struct Settled<'a> {
    store: Box<dyn StateStore>,
    environment: Environment<'a>,
    /// The feature level of the backup.
    level: u32,
    /// The keys of all timers, by their primitive.
    timers: BTreeMap<PrimitiveId, Vec<Bytes>>,
}

/// What one partition of the running group gets of a primitive.
#[derive(Clone, Copy)]
pub struct Portion<'a> {
    /// Whether a key of a keyed primitive belongs to that partition.
    pub is_wanted: &'a dyn Fn(&[u8]) -> bool,
    /// The log time of that partition minus that of the backup, at the same moment.
    pub shift_ms: i64,
}

impl Portion<'_> {
    /// All keys, for a partition with the log time of the backup.
    pub const ALL: Self = Self { is_wanted: &|_| true, shift_ms: 0 };
}

/// Gets the records of a primitive.
type Sink<'a> = &'a mut dyn FnMut(undo::Record) -> Result<(), Error>;

impl<'a> Settled<'a> {
    /// Ends all waits, transactions, removals and undos. `committed` has the decisions of the other partitions.
    ///
    /// # Errors
    /// If the store fails.
    pub fn new(
        mut store: Box<dyn StateStore>,
        environment: Environment<'a>,
        committed: &[Transaction],
    ) -> Result<Self, Error> {
        let level = environment.level.get();
        let mut environment =
            Environment { level: environment.level.max(FeatureLevel::OLDEST_SERVED), ..environment };
        environment.meter.begin(false, false);
        end_waits(&mut *store, environment).map_err(error)?;
        loop {
            environment.index = environment.index.next();
            if !end_transaction(&mut *store, environment, committed)? {
                break;
            }
        }
        let mut timers = BTreeMap::<_, Vec<_>>::new();
        for key in store.keys(Table::Timers, KeyRange::all()) {
            let Some((_, primitive, subkey)) = keys::parse_timer(&key) else { continue };
            // A merge sets its own timers, and a map can have one for each key.
            if !primitive.has_kind(PrimitiveKind::Map) && !primitive.has_kind(PrimitiveKind::Set) {
                let timer = key.get(..16).unwrap_or_default();
                timers
                    .entry(primitive)
                    .or_default()
                    .push([&[Record::Deadline as u8], timer, subkey].concat().into());
            }
        }
        Ok(Self { store, environment, level, timers })
    }

    /// The greatest index in the records.
    pub const fn index(&self) -> Index {
        self.environment.index
    }

    /// The primitives that an undo can bring back.
    ///
    /// # Errors
    /// If the store fails.
    pub fn primitives(&self) -> Result<Vec<(PrimitiveKind, Description)>, Fault> {
        let mut found = Vec::new();
        for description in crate::descriptions(&*self.store) {
            let description = description?;
            let kind = PrimitiveKind::from_number(description.kind).filter(|kind| layout::can_undo(*kind));
            found.extend(kind.map(|kind| (kind, description)));
        }
        Ok(found)
    }

    /// The state in which some primitives would be at a later log time. Only for [`Self::count`].
    ///
    /// # Errors
    /// If the store fails.
    pub fn at(&self, time: LogTime, primitives: &[(PrimitiveKind, Description)]) -> Result<Self, Error> {
        let mut store =
            self.store.fork().ok_or_else(|| Error::new(ErrorCode::Internal, "cannot copy the state"))?;
        let mut environment = self.environment;
        let selected = BTreeSet::from_iter(primitives.iter().map(|(_, it)| PrimitiveId(it.primitive)));
        while let Some(due) = take_due(&mut *store, time)? {
            if selected.contains(&due.primitive) {
                environment.index = environment.index.next();
                fire(&mut *store, environment, due, &mut Vec::new(), &mut Vec::new()).map_err(error)?;
            }
        }
        Ok(Self { store, environment, level: self.level, timers: BTreeMap::new() })
    }

    /// The number of keys or messages. A primitive without those counts as 1 if it has data.
    ///
    /// # Errors
    /// If the store fails.
    pub fn count(
        &self,
        (kind, description): &(PrimitiveKind, Description),
        portion: Portion<'_>,
    ) -> Result<u64, Error> {
        let view = View::new(&*self.store, self.environment, PrimitiveId(description.primitive));
        count(&view, *kind, portion).map_err(error)
    }

    /// The fencing tokens that guard a primitive. Its [records](Self::records) lack them.
    ///
    /// # Errors
    /// If the store fails.
    pub fn tokens(&self, description: &Description) -> Result<Vec<FenceGuard>, Error> {
        let view = View::new(&*self.store, self.environment, PrimitiveId(description.primitive));
        tokens::stored(&view).map_err(error)
    }

    /// What a partition must know before it gets the [records](Self::records), and the length of the primitive here.
    ///
    /// # Errors
    /// If the store fails.
    pub fn measure(
        &self,
        primitive: &(PrimitiveKind, Description),
        portion: Portion<'_>,
    ) -> Result<(undo::Begin, Option<u64>), Error> {
        let (kind, description) = primitive;
        let mut begin = undo::Begin {
            level: self.level,
            temporary: description.temporary,
            is_adapted: true,
            ..Default::default()
        };
        let mut items = 0;
        self.records(primitive, portion, &mut |undo::Record { table, key, value, .. }| {
            let table = TABLES.into_iter().find(|it| *it as u32 == table).unwrap_or(Table::Data);
            begin.state_bytes += pair_bytes(table, &keys::join([&[0; 8], &key]), &value);
            match table {
                Table::Chunks => begin.object_bytes += value.len() as u64,
                Table::Payloads => begin.message_bytes += value.len() as u64,
                _ => items += u64::from(key.first() == Some(&(Record::Item as u8))),
            }
            Ok(())
        })?;
        let view = View::new(&*self.store, self.environment, PrimitiveId(description.primitive));
        let Usage { length, .. } = state_machine(*kind).usage(&view).map_err(error)?;
        Ok((begin, if kind.is_keyed() { Some(items) } else { length }))
    }

    /// Passes on the records of a portion of a primitive, with translated times.
    ///
    /// # Errors
    /// If the store or the sink fails.
    pub fn records(
        &self,
        (kind, description): &(PrimitiveKind, Description),
        Portion { is_wanted, shift_ms }: Portion<'_>,
        sink: Sink<'_>,
    ) -> Result<(), Error> {
        let view = View::new(&*self.store, self.environment, PrimitiveId(description.primitive));
        let layout = layout::of(*kind).map_err(error)?;
        let mut sink = |record| sink(times::translate(layout.times, record, Shift(shift_ms)).map_err(error)?);
        let second = layout.whole.map_or(Ok(0), |whole| whole.second_contents(&view)).map_err(error)?;
        let contents =
            [layout.contents(&view).map_err(error)?, second].into_iter().filter(|number| *number != 0);
        let of_contents = contents.flat_map(|number| TABLES.map(|table| (table, number, true)));
        for (table, number, in_contents) in
            [(Table::Data, description.primitive, false)].into_iter().chain(of_contents)
        {
            for pair in self.store.scan(table, KeyRange::prefix(number.to_be_bytes())) {
                let (key, value) = pair?;
                let record = key.get(8).copied().unwrap_or_default();
                let subkey = keys::subkey(&key);
                let is_foreign = kind.is_keyed() && record == Record::Item as u8 && !is_wanted(subkey);
                // These refer to the hidden contents of an import.
                let is_hidden = !in_contents && record == Record::Header as u8 && !subkey.is_empty();
                let is_token = !in_contents && record == Record::Fence as u8;
                if !is_foreign && !is_hidden && !is_token {
                    let key = Bytes::copy_from_slice(key.get(8..).unwrap_or_default());
                    sink(undo::Record {
                        table: table as u32,
                        in_contents,
                        key,
                        value: Bytes::from_owner(value),
                    })?;
                }
            }
        }
        let timers = self.timers.get(&view.primitive).filter(|_| layout.whole.is_some());
        timers.into_iter().flatten().try_for_each(|key| {
            sink(undo::Record { table: Table::Data as u32, key: key.clone(), ..Default::default() })
        })
    }
}

fn count(view: &View<'_>, kind: PrimitiveKind, portion: Portion<'_>) -> Outcome<u64> {
    let layout = layout::of(kind)?;
    Ok(match (layout.keys, layout.whole) {
        _ if kind.is_keyed() => {
            let holder =
                if layout.has_contents { PrimitiveId(layout.contents(view)?) } else { view.primitive };
            let all = view.store.keys(Table::Data, keys::data_range(holder, Record::Item, b""));
            all.filter(|key| (portion.is_wanted)(keys::subkey(key))).count() as u64
        }
        (Some(keys), _) if keys.index() == KeyIndex::Single => keys.version(view, b"")?.is_some().into(),
        (None, Some(whole)) if kind != PrimitiveKind::Stream => whole.has_data(view)?.into(),
        _ => state_machine(kind).usage(view)?.length.unwrap_or(0),
    })
}

/// Ends the requests that wait for messages.
fn end_waits(store: &mut dyn StateStore, environment: Environment<'_>) -> Outcome<()> {
    for (id, kind) in all_primitives(&*store)? {
        if matches!(kind, PrimitiveKind::Queue | PrimitiveKind::Stream) {
            let changes = &mut Vec::new();
            let context = &mut Context::new(store, environment, id, changes);
            let places = context.view().scan(Record::Queue).map(|pair| pair.map(|(place, _)| place));
            let places: Vec<_> = places.collect::<Result<_, _>>()?;
            if !places.is_empty() {
                state_machine(kind).session_ended(context, places)?;
            }
        }
    }
    Ok(())
}

fn error(failure: Failure) -> Error {
    match failure {
        Failure::Rejected(error) => error,
        Failure::Fault(fault) => fault.into(),
    }
}
