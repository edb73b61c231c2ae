//! How the entries of an indexed map return in an [undo](crate::features::undo): each at its index, or at the end if another
//! entry keeps that index.

use synod_proto::indexed_map::v1::event::{Appended, Event as EventKind};

use super::{Header, IndexedMap, Stored};
use crate::engine::context::{Context, Failure, Outcome, View};
use crate::engine::recovery;
use crate::features::undo::Staged;
use crate::features::undo::merge::{AT_ONCE, Index, Keys, Step, Taken, ttl_ms};
use crate::features::undo::times::{Shift, Times, Translate, Translation};
use crate::records::keys::{self, Record};

fn at(view: &View<'_>, index: &[u8]) -> Outcome<Option<Stored>> {
    view.within(Header::read(view)?.contents).read(Record::Item, index, "entry")
}

fn copy(view: &View<'_>, step: &Step<'_>) -> Outcome<Stored> {
    let found = view.within(step.staged.contents).read::<Stored>(Record::Item, step.key, "entry")?;
    found.filter(|found| !found.key.is_empty()).ok_or_else(|| Failure::unreadable("entry"))
}

fn with_key(view: &View<'_>, key: &str) -> Outcome<Option<(u64, Stored)>> {
    match super::find(&view.within(Header::read(view)?.contents), key, 0) {
        Err(Failure::Rejected(_)) => Ok(None),
        found => found.map(Some),
    }
}

fn number(index: &[u8]) -> Outcome<u64> {
    keys::subkey_number(index).ok_or_else(|| Failure::unreadable("index of an entry"))
}

impl Keys for IndexedMap {
    fn index(&self) -> Index {
        Index::Contents(&[Record::Item])
    }

    fn at_once(&self) -> usize {
        AT_ONCE
    }

    fn begin(&self, context: &mut Context<'_>, staged: Staged, _: bool) -> Outcome<u64> {
        let view = context.view();
        let header = Header::read(&view)?;
        let copy = Header::read(&view.within(staged.own))?;
        if copy.last_index > header.last_index {
            Header { last_index: copy.last_index.max(recovery::floor(&view)?), ..header }.write(context)?;
        }
        Ok(context.version().get())
    }

    fn version(&self, view: &View<'_>, index: &[u8]) -> Outcome<Option<u64>> {
        Ok(at(view, index)?.map(|found| found.version))
    }

    fn rival(&self, view: &View<'_>, step: &Step<'_>) -> Outcome<Option<u64>> {
        Ok(with_key(view, &copy(view, step)?.key)?.map(|(_, found)| found.version))
    }

    fn remove(&self, context: &mut Context<'_>, index: &[u8]) -> Outcome<()> {
        let Some(found) = at(&context.view(), index)? else { return Ok(()) };
        super::remove(context, number(index)?, found, false).map(drop)
    }

    fn take(&self, context: &mut Context<'_>, step: &Step<'_>) -> Outcome<Taken> {
        let copy = copy(&context.view(), step)?;
        let mut index = number(step.key)?;
        let Some(ttl_ms) = ttl_ms(context, copy.timer.map(|it| it.timer().deadline)) else {
            return Ok(Taken::Expired);
        };
        if step.exceeds_length(context, |view| Ok(Header::read(view)?.entries), 1)? {
            return Ok(Taken::NoRoom);
        }
        context.within(step.staged.contents).delete(Record::Request, copy.key.as_bytes())?;
        if let Some((index, rival)) = with_key(&context.view(), &copy.key)? {
            super::remove(context, index, rival, false)?;
        }
        match at(&context.view(), step.key)? {
            Some(other) if step.overwrites(other.version) => {
                drop(super::remove(context, index, other, false)?)
            }
            Some(_) => index = Header::read(&context.view())?.last_index.saturating_add(1),
            None => {}
        }
        let header = Header::read(&context.view())?;
        let version = context.version().get();
        let contents = if header.contents == 0 { version } else { header.contents };
        Header { contents, last_index: header.last_index.max(index), entries: header.entries + 1 }
            .write(context)?;
        let mut contents = context.within(contents);
        contents.put(Record::Request, copy.key.as_bytes(), &index.to_be_bytes())?;
        let entry = Stored { version, ..copy }.write(&mut contents, index, ttl_ms, None)?;
        super::emit(context, &entry.key.clone(), EventKind::Appended(Appended { entry: Some(entry) }));
        Ok(Taken::Restored)
    }
}

impl Times for IndexedMap {
    fn translate(&self, copy: &mut Translation) -> Outcome<()> {
        copy.content::<Stored>(Record::Item)
    }
}

impl Translate for Stored {
    fn translate(&mut self, shift: Shift) {
        self.timer.translate(shift);
    }
}
