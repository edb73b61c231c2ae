//! Translates the log times in the records of a backup into those of the running partition.
//!
//! Each partition has its own distance from wall time, so the same moment has other numbers in another group. The client translates
//! every record before it sends it. Wall times stay as they are.

use bytes::Bytes;
use prost::Message;
use synod_proto::primitive::v1::undo;
use synod_storage::state::Table;
use synod_types::LogTime;

use crate::engine::context::{Failure, Outcome, decode_from, encode};
use crate::engine::timers::StoredTimer;
use crate::records::item::Item;
use crate::records::keys::Record;
use crate::records::tree::Node;

/// The log time of the running partition minus that of the backup at the same moment, in milliseconds.
#[derive(Clone, Copy)]
pub(crate) struct Shift(pub(crate) i64);

/// A log time in milliseconds, or a value that contains some.
pub(crate) trait Translate {
    fn translate(&mut self, shift: Shift);
}

/// Where a type has log times. The test `records_of_every_type_translate_into_those_of_another_clock` finds a missing one.
pub(crate) trait Times: Sync {
    /// Translates a record. Those that all types share are done already.
    fn translate(&self, copy: &mut Translation) -> Outcome<()>;
}

/// A record that is being translated.
pub(crate) struct Translation {
    record: undo::Record,
    shift: Shift,
}

impl Translate for u64 {
    /// 0 means "never". From 2^63 on, the deadline of a pending message is only its order.
    fn translate(&mut self, Shift(shift_ms): Shift) {
        if self.cast_signed() > 0 {
            *self = self.saturating_add_signed(shift_ms).max(1);
        }
    }
}

impl Translate for LogTime {
    fn translate(&mut self, shift: Shift) {
        self.0.translate(shift);
    }
}

impl Translate for StoredTimer {
    fn translate(&mut self, shift: Shift) {
        self.deadline_ms.translate(shift);
    }
}

impl<T: Translate> Translate for Option<T> {
    fn translate(&mut self, shift: Shift) {
        if let Some(value) = self {
            value.translate(shift);
        }
    }
}

/// Translates the time that begins at an offset of a key, if the key is long enough.
pub(crate) fn translate_at(key: &mut [u8], offset: usize, shift: Shift) {
    if let Some(bytes) = key.get_mut(offset..).and_then(|rest| rest.first_chunk_mut()) {
        let mut time_ms = u64::from_be_bytes(*bytes);
        time_ms.translate(shift);
        *bytes = time_ms.to_be_bytes();
    }
}

/// Translates a record of a primitive of this type.
pub(super) fn translate(times: &dyn Times, record: undo::Record, shift: Shift) -> Outcome<undo::Record> {
    if shift.0 == 0 {
        return Ok(record);
    }
    let mut copy = Translation { record, shift };
    if copy.is_in(Table::Data, Record::Deadline) {
        copy.time_in_subkey(0)?;
    } else if copy.is_in(Table::Data, Record::Alarm) {
        copy.value::<StoredTimer>()?;
    } else if copy.is_in(Table::Data, Record::Node) {
        copy.value::<Node>()?;
    } else {
        times.translate(&mut copy)?;
    }
    Ok(copy.record)
}

impl Translation {
    /// Whether this is such a record in a table, of the primitive or of its contents.
    pub(crate) fn is_in(&self, table: Table, record: Record) -> bool {
        self.record.table == table as u32 && self.record.key.first() == Some(&(record as u8))
    }

    /// Whether this is such a record of the primitive itself.
    pub(crate) fn is_own(&self, record: Record) -> bool {
        !self.record.in_contents && self.is_in(Table::Data, record)
    }

    /// Whether this is such a record of the contents, in the table `Data`.
    pub(crate) fn is_content(&self, record: Record) -> bool {
        self.record.in_contents && self.is_in(Table::Data, record)
    }

    /// Translates a structured value.
    pub(crate) fn value<M: Message + Default + Translate>(&mut self) -> Outcome<()> {
        let mut value: M = decode_from(self.record.value.clone())
            .ok_or_else(|| Failure::unreadable("record with a time"))?;
        value.translate(self.shift);
        self.record.value = encode(&value).into();
        Ok(())
    }

    /// Translates the record if it is such a record of the contents.
    pub(crate) fn content<M: Message + Default + Translate>(&mut self, record: Record) -> Outcome<()> {
        if self.is_content(record) { self.value::<M>() } else { Ok(()) }
    }

    /// Translates the record if it is the header of the primitive.
    pub(crate) fn header<M: Message + Default + Translate>(&mut self) -> Outcome<()> {
        if self.is_own(Record::Header) { self.value::<M>() } else { Ok(()) }
    }

    /// Translates the record if it is an [`Item`] of the primitive itself.
    pub(crate) fn item(&mut self) -> Outcome<()> {
        if self.is_own(Record::Item) {
            let mut item = Item::decode(self.record.value.clone())?;
            item.deadline.translate(self.shift);
            self.record.value = item.encode().into();
        }
        Ok(())
    }

    /// Translates the subkey with a function.
    pub(crate) fn subkey(
        &mut self,
        translate: impl FnOnce(&mut Vec<u8>, Shift) -> Outcome<()>,
    ) -> Outcome<()> {
        let (record, subkey) = self.record.key.split_at_checked(1).unwrap_or_default();
        let mut subkey = subkey.to_vec();
        translate(&mut subkey, self.shift)?;
        self.record.key = Bytes::from([record, &subkey].concat());
        Ok(())
    }

    /// Translates the time that begins at an offset of the subkey.
    pub(crate) fn time_in_subkey(&mut self, offset: usize) -> Outcome<()> {
        self.subkey(|subkey, shift| {
            translate_at(subkey, offset, shift);
            Ok(())
        })
    }
}
