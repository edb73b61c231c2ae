//! How the entries of a map return in an [undo](crate::features::undo).

use super::{Map, Reason, Write};
use crate::engine::context::{Context, Outcome, View};
use crate::features::undo::collections::text;
use crate::features::undo::merge::{AT_ONCE, Index, Keys, Step, Taken, exceeds_cache, ttl_ms};
use crate::features::undo::times::{Times, Translation};
use crate::records::item::Item;

impl Keys for Map {
    fn index(&self) -> Index {
        Index::Own
    }

    fn at_once(&self) -> usize {
        AT_ONCE
    }

    fn version(&self, view: &View<'_>, key: &[u8]) -> Outcome<Option<u64>> {
        Ok(super::read(view, text(key)?)?.map(|item| item.version.get()))
    }

    fn remove(&self, context: &mut Context<'_>, key: &[u8]) -> Outcome<()> {
        let Some(item) = super::read(&context.view(), text(key)?)? else { return Ok(()) };
        super::remove(context, text(key)?.to_owned(), item, Reason::Request).map(drop)
    }

    fn take(&self, context: &mut Context<'_>, step: &Step<'_>) -> Outcome<Taken> {
        let Some((value, ttl_ms)) = Item::read(&context.view().within(step.staged.own), step.key)?
            .and_then(|item| Some((item.value, ttl_ms(context, item.deadline)?)))
        else {
            return Ok(Taken::Expired);
        };
        let key = text(step.key)?;
        let version = context.version();
        let found = super::read(&context.view(), key)?;
        let before = found.as_ref().map(|found| super::entry_bytes(key, found));
        if exceeds_cache(context, before, (key.len() + value.len()) as u64) {
            return Ok(Taken::NoRoom);
        }
        super::write(context, version, key.to_owned(), Write { value, ttl_ms }, found)
            .map(|_| Taken::Restored)
    }
}

impl Times for Map {
    fn translate(&self, copy: &mut Translation) -> Outcome<()> {
        copy.item()
    }
}
