//! The merge of keys with many elements: those of hashes and multimaps, and lists.

use synod_types::{Feature, LogTime};

use super::merge::{Step, Taken, exceeds_cache, ttl_ms};
use crate::engine::context::{Context, Failure, Outcome};
use crate::features::cache;
use crate::records::collection::{self, Collection};
use crate::records::keys::Record;
use crate::records::tree::{Element, Place, Tree};

/// How many elements one timer moves, and after how many bytes it stops. All replicas must use the same numbers.
const AT_ONCE: usize = 250;
const BYTES_AT_ONCE: usize = 256 << 10;

/// The work of moving an element with its neighbors. The store counts only bytes, and an element can have a single one.
const ELEMENT_WORK: u64 = 500;

/// What one timer has done to a key.
pub(crate) struct Moved {
    pub(crate) taken: Taken,
    /// Whether it has removed the earlier elements.
    pub(crate) has_replaced: bool,
    pub(crate) added: Vec<(String, Element)>,
}

impl Moved {
    const fn nothing(taken: Taken) -> Self {
        Self { taken, has_replaced: false, added: Vec::new() }
    }
}

/// Whether elements move in runs. At feature level 5, they have moved one by one.
pub(crate) const fn has_runs(context: &Context<'_>) -> bool {
    context.environment.has(Feature::HarmlessUndo)
}

/// Removes the first elements from a tree of the copy, and returns them. Store the tree afterward.
pub(crate) fn take_first(copy: &mut Context<'_>, tree: &mut Tree) -> Outcome<Vec<Element>> {
    let mut elements = Vec::new();
    let mut bytes = 0;
    while elements.len() < AT_ONCE && bytes < BYTES_AT_ONCE {
        let run = if has_runs(copy) {
            let run = tree.take_first_leaf(copy)?;
            copy.environment.meter.charge(ELEMENT_WORK * run.len() as u64);
            run
        } else {
            Vec::from_iter(tree.remove(copy, Place::Position(0))?)
        };
        if run.is_empty() {
            break;
        }
        bytes += run.iter().map(|element| element.key.len() + element.value.len()).sum::<usize>();
        elements.extend(run);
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
    let (len, bytes) = collection::read(&view, text(step.key)?, |_, found| {
        Ok((found.elements.len(), found.elements.bytes()))
    })?;
    if ttl_ms(context, copy.deadline_ms.map(LogTime)).is_none() {
        return Ok(Moved::nothing(Taken::Expired));
    }
    let key_bytes = step.key.len() as u64;
    let after =
        key_bytes.saturating_add(copy.elements.bytes()).saturating_add(if is_first { 0 } else { bytes });
    // The first part takes the room for all. A later refusal would leave half a key, which the next undo would keep.
    if cache::check_fit(&view, after).is_err()
        || (is_first
            && (exceeds_cache(context, (len > 0).then_some(key_bytes + bytes), after)
                || step.exceeds_length(context, |_| Ok(0), copy.elements.len())?))
    {
        return Ok(Moved::nothing(Taken::NoRoom));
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
        let added = add_missing(contents, &mut collection.elements, named, is_first)?;
        if !has_versions {
            collection.version = version;
        }
        let taken = match (copy.elements.len(), collection.elements.len()) {
            (0, 0) => Taken::Expired,
            (_, _) if copy.elements.len() > 0 && moved > step.moved => Taken::Partly(moved),
            _ => Taken::Restored,
        };
        Ok(Moved { taken, has_replaced, added })
    })
}

/// Adds ascending elements that a tree lacks, and returns them. `is_new` is whether it has no others.
fn add_missing(
    contents: &mut Context<'_>,
    tree: &mut Tree,
    named: Vec<(String, Element)>,
    is_new: bool,
) -> Outcome<Vec<(String, Element)>> {
    if has_runs(contents) && named.first().is_some_and(|(_, first)| tree.ends_before(&first.key)) {
        tree.insert_all(contents, tree.len(), named.iter().map(|(_, element)| element.clone()))?;
        return Ok(named);
    }
    let mut added = Vec::new();
    for (name, element) in named {
        let place = Place::Key(name.as_bytes());
        if is_new || tree.get(&contents.view(), place)?.is_none() {
            tree.put(contents, place, element.clone())?;
            added.push((name, element));
        }
    }
    Ok(added)
}

/// Decodes a key or the name of an element.
pub(crate) fn text(stored: &[u8]) -> Outcome<&str> {
    str::from_utf8(stored).map_err(|_| Failure::unreadable("key"))
}
