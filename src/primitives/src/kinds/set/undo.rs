//! How the elements of a set return in an [undo](crate::features::undo).

use bytes::Bytes;
use synod_proto::set::v1::event::{Added, Event as EventKind};

use super::Set;
use crate::engine::context::{Context, Outcome, View};
use crate::features::undo::collections::text;
use crate::features::undo::merge::{AT_ONCE, Index, Keys, Step, Taken, ttl_ms};
use crate::features::undo::times::{Times, Translation};
use crate::records::item::Item;
use crate::records::{count, purge};

impl Keys for Set {
    fn index(&self) -> Index {
        Index::Own
    }

    fn at_once(&self) -> usize {
        AT_ONCE
    }

    fn version(&self, view: &View<'_>, element: &[u8]) -> Outcome<Option<u64>> {
        Ok(super::read(view, text(element)?)?.map(|item| item.version.get()))
    }

    fn remove(&self, context: &mut Context<'_>, element: &[u8]) -> Outcome<()> {
        let Some(item) = purge::read(&context.view(), element)? else { return Ok(()) };
        super::remove(context, text(element)?.to_owned(), &item, false)
    }

    fn take(&self, context: &mut Context<'_>, step: &Step<'_>) -> Outcome<Taken> {
        let copy = Item::read(&context.view().within(step.staged.own), step.key)?;
        let Some(ttl_ms) = copy.and_then(|item| ttl_ms(context, item.deadline)) else {
            return Ok(Taken::Expired);
        };
        let found = purge::read(&context.view(), step.key)?;
        purge::replace(context, step.key)?;
        Item::write(context, step.key, Bytes::new(), ttl_ms, found.as_ref())?;
        if found.is_none() {
            count::increment(context)?;
            super::emit(context, text(step.key)?.to_owned(), EventKind::Added(Added {}));
        }
        Ok(Taken::Restored)
    }
}

impl Times for Set {
    fn translate(&self, copy: &mut Translation) -> Outcome<()> {
        copy.item()
    }
}
