//! The commit that puts a copy in the place of a primitive at once. Its contents stay where they are.

use prost::Message as _;
use synod_proto::primitive::v1::Create;
use synod_storage::state::{KeyRange, Table};

use super::layout::{self, Contents};
use super::staging::{Staged, Staging};
use super::times::Times;
use super::{Undos, admit};
use crate::engine::apply::remove_unused;
use crate::engine::context::{Context, Failure, Outcome, View};
use crate::engine::state_machine::state_machine;
use crate::engine::{registry, timers};
use crate::records::keys::{self, Record, Timer};

/// A type that returns as a whole. It has few records outside of its contents.
pub(crate) trait Whole: Times {
    /// Whether a swap would lose anything.
    fn has_data(&self, view: &View<'_>) -> Outcome<bool>;

    /// The last number that the primitive has counted by itself. By default, it counts none.
    fn last_number(&self, _: &View<'_>) -> Outcome<u64> {
        Ok(0)
    }

    /// Further contents, which the copy unites with the first ones. By default 0, for none.
    fn second_contents(&self, _: &View<'_>) -> Outcome<u64> {
        Ok(0)
    }

    /// How many messages of the copy cannot return, because they exceed the limits in the primitive's own options. By default 0.
    fn without_room(&self, _: &View<'_>, _: Staged) -> Outcome<u64> {
        Ok(0)
    }

    /// Prepares the primitive for its deletion, if that would end the work of its clients.
    fn make_way(&self, _: &mut Context<'_>, _: Staged) -> Outcome<()> {
        Ok(())
    }

    /// Continues above the last number of the replaced primitive, and tells watchers.
    fn arrive(&self, context: &mut Context<'_>, last_number: u64) -> Outcome<()>;
}

impl Undos<'_> {
    pub(super) fn swap(&mut self, staging: &Staging, whole: &dyn Whole) -> Outcome<()> {
        let (primitive, kind) = admit::identify(&staging.create)?;
        let found = registry::description_of(&*self.store, primitive)?;
        let last_number = whole.last_number(&self.view(primitive))?;
        let is_temporary = staging.begin.temporary && found.as_ref().is_none_or(|it| it.temporary);
        // Rejects another primitive with the same ID.
        self.create(Create { options: None, ..staging.create.clone() }, is_temporary)?;
        if self.is_harmless() {
            whole.make_way(&mut self.context(primitive), staging.staged())?;
        }
        state_machine(kind).delete(&mut self.context(primitive))?;
        registry::delete(self.store, primitive)?;
        self.create(staging.create.clone(), is_temporary)?;

        let staged = staging.staged();
        let has_contents = layout::of(kind)?.contents(&self.view(primitive).within(staged.own))? != 0;
        let records = self.store.scan(Table::Data, KeyRange::prefix(staged.own.to_be_bytes()));
        for (key, value) in records.collect::<Result<Vec<_>, _>>()? {
            let record = key.get(8).copied().unwrap_or_default();
            let subkey = keys::subkey(&key);
            let mut value = value.to_vec();
            if record == Record::Deadline as u8 {
                let (timer, subkey) = Timer::split(subkey).ok_or_else(|| Failure::unreadable("timer"))?;
                timers::set(self.store, timer, primitive, subkey)?;
            } else if record != Record::Fence as u8 {
                if record == Record::Header as u8 && has_contents {
                    // In protobuf, the last value of a field counts.
                    Contents { number: staged.contents }.encode_raw(&mut value);
                }
                self.store.put(
                    Table::Data,
                    &keys::join([&primitive.get().to_be_bytes(), &[record], subkey]),
                    &value,
                )?;
            }
        }
        if !has_contents {
            crate::records::contents::discard_later(self.store, &self.environment, staged.contents)?;
        }
        whole.arrive(&mut self.context(primitive), last_number)?;
        if let Some(options) = found.and_then(|it| it.options).filter(|_| !staging.begin.replace) {
            self.create(Create { options: Some(options), ..staging.create.clone() }, is_temporary)?;
        }
        remove_unused(self.store, self.environment, primitive, kind)
    }
}
