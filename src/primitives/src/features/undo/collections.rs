//! The merge of keys with many elements: those of hashes and multimaps, and lists.

use super::merge::{Step, Taken, ttl_ms};
use crate::engine::context::{Context, Failure, Outcome};
use crate::features::cache;
use crate::records::collection::{self, Collection};
use crate::records::keys::Record;
use crate::records::tree::{Element, Place, Tree};
use synod_types::LogTime;

/// How many elements one timer moves, and after how many bytes it stops. All replicas must use the same numbers.
const AT_ONCE: usize = 250;
const BYTES_AT_ONCE: usize = 256 << 10;

/// What one timer has done to a key.
pub(crate) struct Moved {
    pub(crate) taken: Taken,
    /// Whether it has removed the earlier elements.
    pub(crate) has_replaced: bool,
    pub(crate) added: Vec<(String, Element)>,
}

/// Removes the first elements from a tree of the copy, and returns them. Store the tree afterward.
pub(crate) fn take_first(copy: &mut Context<'_>, tree: &mut Tree) -> Outcome<Vec<Element>> {
    let mut elements = Vec::new();
    let mut bytes = 0;
    while elements.len() < AT_ONCE
        && bytes < BYTES_AT_ONCE
        && let Some(element) = tree.remove(copy, Place::Position(0))?
    {
        bytes += element.key.len() + element.value.len();
        elements.push(element);
    }
    Ok(elements)
}

/// Moves the next elements of a key. `has_versions` is whether each has its own. Those that were written meanwhile stay.
pub(crate) fn take(context: &mut Context<'_>, step: &Step<'_>, has_versions: bool) -> Outcome<Moved> {
    let found =
        context.view().within(step.staged.contents).read(Record::Item, step.key, "elements of a key")?;
    let mut copy: Collection = found.unwrap_or_default();
    let view = context.view();
    let is_first = step.moved == 0;
    let existing = collection::read(&view, text(step.key)?, |_, found| Ok(found.elements.bytes()))?;
    let bytes = (step.key.len() as u64).saturating_add(copy.elements.bytes()).saturating_add(if is_first {
        0
    } else {
        existing
    });
    if ttl_ms(context, copy.deadline_ms.map(LogTime)).is_none() || cache::check_fit(&view, bytes).is_err() {
        return Ok(Moved { taken: Taken::Skipped, has_replaced: false, added: Vec::new() });
    }
    let mut staged = context.within(step.staged.contents);
    let elements = take_first(&mut staged, &mut copy.elements)?;
    staged.write(Record::Item, step.key, &copy)?;
    let moved = step.moved + elements.len() as u64;
    let version = context.version().get();
    let mut named = Vec::new();
    for element in elements.into_iter().filter(|it| ttl_ms(context, it.deadline_ms.map(LogTime)).is_some()) {
        let element = Element { version: if has_versions { version } else { 0 }, ..element };
        named.push((text(&element.key)?.to_owned(), element));
    }
    collection::change(context, step.key, |contents, collection| {
        let has_replaced = is_first && collection.elements.len() > 0;
        if is_first || collection.elements.len() == 0 {
            collection.remove_all(contents)?;
            collection.deadline_ms = copy.deadline_ms;
        }
        let mut added = Vec::new();
        for (name, element) in named {
            let place = Place::Key(name.as_bytes());
            if is_first || collection.elements.get(&contents.view(), place)?.is_none() {
                collection.elements.put(contents, place, element.clone())?;
                added.push((name, element));
            }
        }
        if !has_versions {
            collection.version = version;
        }
        let taken = match (copy.elements.len(), collection.elements.len()) {
            (0, 0) => Taken::Skipped,
            (_, _) if copy.elements.len() > 0 && moved > step.moved => Taken::Partly(moved),
            _ => Taken::Restored,
        };
        Ok(Moved { taken, has_replaced, added })
    })
}

/// Decodes a key or the name of an element.
pub(crate) fn text(stored: &[u8]) -> Outcome<&str> {
    str::from_utf8(stored).map_err(|_| Failure::unreadable("key"))
}
