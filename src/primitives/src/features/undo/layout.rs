//! Where each type has its records, and how a copy of them becomes visible.

use synod_types::PrimitiveKind;

use super::merge::{Index, Keys};
use super::sketches::Sketch;
use super::swap::Whole;
use super::times::Times;
use crate::engine::context::{Failure, Outcome, View};
use crate::kinds::{
    counter, hash, indexed_map, keyspace, list, map, multimap, objects, queue, set, stream, value,
};
use crate::records::keys::Record;

/// What an undo must know about a type.
#[derive(Clone, Copy)]
pub(super) struct Layout {
    pub(super) has_contents: bool,
    pub(super) times: &'static dyn Times,
    pub(super) keys: Option<&'static dyn Keys>,
    pub(super) whole: Option<&'static dyn Whole>,
}

/// What a commit does.
pub(super) enum Way {
    Merge(&'static dyn Keys),
    Swap(&'static dyn Whole),
    Keep,
}

/// The field with which every header of a type with contents begins.
#[derive(Clone, Copy, PartialEq, prost::Message)]
pub(super) struct Contents {
    #[prost(uint64, tag = "1")]
    pub(super) number: u64,
}

/// Whether an undo can bring back a primitive of this type. The others have only the requests of running clients.
pub fn can_undo(kind: PrimitiveKind) -> bool {
    of(kind).is_ok()
}

pub(super) fn of(kind: PrimitiveKind) -> Outcome<Layout> {
    let merged = |keys: &'static dyn Keys| Layout {
        has_contents: matches!(keys.index(), Index::Contents(_)),
        times: keys,
        keys: Some(keys),
        whole: None,
    };
    let swapped = |has_contents, whole: &'static dyn Whole| Layout {
        has_contents,
        times: whole,
        keys: None,
        whole: Some(whole),
    };
    Ok(match kind {
        PrimitiveKind::Counter => merged(&counter::Counter),
        PrimitiveKind::Value => merged(&value::Value),
        PrimitiveKind::Map => merged(&map::Map),
        PrimitiveKind::Set => merged(&set::Set),
        PrimitiveKind::MultiMap => merged(&multimap::MultiMap),
        PrimitiveKind::Hash => merged(&hash::Hash),
        PrimitiveKind::List => merged(&list::List),
        PrimitiveKind::IndexedMap => merged(&indexed_map::IndexedMap),
        PrimitiveKind::Queue => merged(&queue::Queue),
        PrimitiveKind::Objects => merged(&objects::Objects),
        PrimitiveKind::Keyspace => Layout { whole: Some(&keyspace::Keyspace), ..merged(&keyspace::Keyspace) },
        PrimitiveKind::Stream => swapped(true, &stream::Stream),
        PrimitiveKind::Bloom => swapped(true, &Sketch::Bloom),
        PrimitiveKind::HyperLogLog => swapped(false, &Sketch::HyperLogLog),
        PrimitiveKind::CountMin => swapped(true, &Sketch::CountMin),
        PrimitiveKind::TopK => swapped(true, &Sketch::TopK),
        PrimitiveKind::TDigest => swapped(false, &Sketch::TDigest),
        PrimitiveKind::Lock | PrimitiveKind::Semaphore | PrimitiveKind::Election => {
            let message = format!("the type {kind} stores no data, so it has no undo: use another type");
            return Err(Failure::invalid_field("kind", message));
        }
    })
}

impl Layout {
    /// The number of the contents of a primitive, or 0.
    pub(super) fn contents(self, view: &View<'_>) -> Outcome<u64> {
        if self.has_contents { contents(view) } else { Ok(0) }
    }

    /// A type with both ways is swapped only if it has no data.
    pub(super) fn way(self, view: &View<'_>, replace: bool) -> Outcome<Way> {
        Ok(match (self.whole, self.keys) {
            (Some(whole), keys) if !whole.has_data(view)? || (replace && keys.is_none()) => Way::Swap(whole),
            (_, Some(keys))
                if replace || keys.index() != Index::Single || keys.version(view, b"")?.is_none() =>
            {
                Way::Merge(keys)
            }
            _ => Way::Keep,
        })
    }
}

/// The number of the contents of a primitive whose type has them, or 0.
pub(super) fn contents(view: &View<'_>) -> Outcome<u64> {
    Ok(view.read::<Contents>(Record::Header, b"", "header")?.unwrap_or_default().number)
}
