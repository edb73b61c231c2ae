//! How the keys of a multimap return in an [undo](crate::features::undo).

use synod_proto::multimap::v1::event::{Added, Event as EventKind, Replaced};

use super::MultiMap;
use crate::engine::context::{Context, Outcome, View};
use crate::features::undo::collections::{self, Moved, text};
use crate::features::undo::merge::{Index, Keys, Step, Taken};
use crate::features::undo::times::{Times, Translation};
use crate::records::collection::{self, Collection};
use crate::records::keys::Record;

impl Keys for MultiMap {
    fn index(&self) -> Index {
        Index::Contents(&[Record::Item])
    }

    fn version(&self, view: &View<'_>, key: &[u8]) -> Outcome<Option<u64>> {
        collection::read(view, text(key)?, |_, it| Ok((it.elements.len() > 0).then_some(it.version)))
    }

    fn remove(&self, context: &mut Context<'_>, key: &[u8]) -> Outcome<()> {
        collection::change(context, key, |contents, found| found.remove_all(contents))?;
        super::emit(context, text(key)?, EventKind::Replaced(Replaced::default()));
        Ok(())
    }

    fn take(&self, context: &mut Context<'_>, step: &Step<'_>) -> Outcome<Taken> {
        let Moved { taken, has_replaced, added } = collections::take(context, step, false)?;
        let values = Vec::from_iter(added.into_iter().map(|(value, _)| value));
        if has_replaced {
            super::emit(context, text(step.key)?, EventKind::Replaced(Replaced { values }));
        } else if !values.is_empty() {
            super::emit(context, text(step.key)?, EventKind::Added(Added { values }));
        }
        Ok(taken)
    }
}

impl Times for MultiMap {
    fn translate(&self, copy: &mut Translation) -> Outcome<()> {
        copy.content::<Collection>(Record::Item)
    }
}
