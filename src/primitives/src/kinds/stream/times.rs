//! Where the records of a stream have log times, for their [translation](crate::features::undo::times).

use synod_storage::state::Table;

use super::cleanup::Delivered;
use super::record::{Consumer, Header, Known, Pending, Stored};
use super::{Stream, envelope};
use crate::engine::context::Outcome;
use crate::features::undo::times::{Shift, Times, Translate, Translation, translate_at};
use crate::records::keys::Record;

impl Times for Stream {
    fn translate(&self, copy: &mut Translation) -> Outcome<()> {
        if copy.is_content(Record::Item) || copy.is_in(Table::Payloads, Record::Item) {
            copy.subkey(envelope::translate)?;
            return copy.value::<Stored>();
        }
        if copy.is_content(Record::Holder) {
            // The deadline follows the number of the consumer.
            copy.time_in_subkey(size_of::<u64>())?;
            return copy.value::<Pending>();
        }
        copy.header::<Header>()?;
        copy.content::<Consumer>(Record::Consumer)?;
        copy.content::<Delivered>(Record::Delivered)?;
        copy.content::<Known>(Record::Request)
    }
}

impl Translate for Header {
    fn translate(&mut self, shift: Shift) {
        self.removal.translate(shift);
        self.forgetting.translate(shift);
        self.cleanup.translate(shift);
        self.restored_ms.translate(shift);
    }
}

impl Translate for Consumer {
    fn translate(&mut self, shift: Shift) {
        self.used_ms.translate(shift);
        self.delivery.translate(shift);
        self.expiry.translate(shift);
        self.failure.translate(shift);
        self.shared_ms.translate(shift);
        translate_at(&mut self.unchecked, 0, shift);
    }
}

impl Translate for Pending {
    fn translate(&mut self, shift: Shift) {
        if let Some(details) = &mut self.details {
            details.since_ms.translate(shift);
        }
    }
}

impl Translate for Delivered {
    fn translate(&mut self, shift: Shift) {
        self.deadline_ms.translate(shift);
    }
}

impl Translate for Known {
    fn translate(&mut self, shift: Shift) {
        self.time_ms.translate(shift);
    }
}
