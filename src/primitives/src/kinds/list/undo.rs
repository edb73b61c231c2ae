//! How a list returns in an [undo](crate::features::undo): from its first value on, before those that are added meanwhile.

use synod_proto::list::v1::event::{Event as EventKind, Inserted};

use super::{List, Values};
use crate::engine::context::{Context, Outcome, View};
use crate::features::expiry;
use crate::features::undo::Staged;
use crate::features::undo::collections::{has_runs, take_first};
use crate::features::undo::merge::{Index, Keys, Step, Taken, ttl_ms};
use crate::features::undo::times::{Times, Translation};
use crate::records::deadlines;
use crate::records::keys::Record;
use crate::records::tree::Place;

impl Keys for List {
    fn index(&self) -> Index {
        Index::Single
    }

    fn version(&self, view: &View<'_>, _: &[u8]) -> Outcome<Option<u64>> {
        let list = Values::read(view)?;
        Ok((list.values.len() > 0 || !list.gaps.is_empty()).then_some(list.version))
    }

    /// A write after the commit must not prevent the whole list from being replaced.
    fn begin(&self, context: &mut Context<'_>, _: Staged, replace: bool) -> Outcome<u64> {
        if replace {
            self.remove(context, b"")?;
        }
        // An empty list can have a TTL.
        expiry::disarm(context)?;
        Ok(context.version().get())
    }

    fn rival(&self, _: &View<'_>, _: &Step<'_>) -> Outcome<Option<u64>> {
        Ok(None)
    }

    fn remove(&self, context: &mut Context<'_>, _: &[u8]) -> Outcome<()> {
        super::clear::clear(context, false).map(drop)
    }

    fn take(&self, context: &mut Context<'_>, step: &Step<'_>) -> Outcome<Taken> {
        let view = context.view().within(step.staged.own);
        let mut copy = Values::read(&view)?;
        let deadline = deadlines::alarm(&view)?.map(|timer| timer.deadline);
        let Some(ttl_ms) = ttl_ms(context, deadline) else { return Ok(Taken::Expired) };
        let len = |view: &View<'_>| Values::read(view).map(|list| list.values.len() + list.gaps.len() as u64);
        // The first part takes the room for all, so that no half of the list stays.
        if step.moved == 0 && step.exceeds_length(context, len, copy.values.len())? {
            return Ok(Taken::NoRoom);
        }
        let mut staged = context.within(step.staged.own);
        let values =
            Vec::from_iter(take_first(&mut staged, &mut copy.values)?.into_iter().map(|it| it.value));
        staged.write(Record::Item, b"", &copy)?;
        if values.is_empty() {
            return Ok(Taken::Skipped);
        }
        let mut list = Values::read(&context.view())?;
        let position = step.moved.min(list.values.len());
        let count = values.len() as u64;
        let elements = values.iter().cloned().map(super::element);
        if has_runs(context) {
            list.values.insert_all(context, position, elements)?;
        } else {
            for (place, element) in (position..).zip(elements) {
                list.values.insert(context, Place::Position(place), element)?;
            }
        }
        list.note_inserted(position, count, false);
        list.write(context)?;
        ttl_ms.map_or(Ok(()), |ttl_ms| expiry::arm(context, ttl_ms))?;
        super::emit(context, EventKind::Inserted(Inserted { position, values }));
        Ok(if copy.values.len() == 0 { Taken::Restored } else { Taken::Partly(step.moved + count) })
    }
}

impl Times for List {
    /// Only the alarm has a time.
    fn translate(&self, _: &mut Translation) -> Outcome<()> {
        Ok(())
    }
}
