//! How the keys of a hash return in an [undo](crate::features::undo).

use synod_proto::hash::v1::Field;
use synod_proto::hash::v1::event::{Deleted, Event as EventKind, Updated};

use super::Hash;
use crate::engine::context::{Context, Outcome, View};
use crate::features::undo::collections::{self, Moved, text};
use crate::features::undo::merge::{Index, Keys, Step, Taken};
use crate::features::undo::times::{Times, Translation};
use crate::records::collection::{self, Collection};
use crate::records::keys::Record;

impl Keys for Hash {
    fn index(&self) -> Index {
        Index::Contents(&[Record::Item])
    }

    fn version(&self, view: &View<'_>, key: &[u8]) -> Outcome<Option<u64>> {
        collection::read(view, text(key)?, |_, it| Ok((it.elements.len() > 0).then(|| it.elements.version())))
    }

    fn remove(&self, context: &mut Context<'_>, key: &[u8]) -> Outcome<()> {
        collection::change(context, key, |contents, found| found.remove_all(contents))?;
        super::emit(context, text(key)?, EventKind::Deleted(Deleted::default()));
        Ok(())
    }

    fn take(&self, context: &mut Context<'_>, step: &Step<'_>) -> Outcome<Taken> {
        let Moved { taken, has_replaced, added } = collections::take(context, step, true)?;
        if has_replaced {
            super::emit(context, text(step.key)?, EventKind::Deleted(Deleted::default()));
        }
        if !added.is_empty() {
            let fields =
                added.into_iter().map(|(name, it)| Field { name, value: it.value, version: it.version });
            super::emit(context, text(step.key)?, EventKind::Updated(Updated { fields: fields.collect() }));
        }
        Ok(taken)
    }
}

impl Times for Hash {
    fn translate(&self, copy: &mut Translation) -> Outcome<()> {
        copy.content::<Collection>(Record::Item)
    }
}
