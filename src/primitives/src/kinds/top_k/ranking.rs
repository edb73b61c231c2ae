//! The items in the list, by item and by count. All functions need the context or view of the contents.

use bytes::Bytes;
use synod_proto::top_k::v1::Counted;

use crate::engine::context::{Context, Failure, Outcome, View};
use crate::records::keys::Record;

const FORMAT: u8 = 1;

/// The subkey of `Queue`: the highest count comes first, then the first item.
fn place(item: &[u8], count: u32) -> Vec<u8> {
    [&(!count).to_be_bytes(), item].concat()
}

fn parse(place: &[u8]) -> Outcome<Counted> {
    let (count, item) = place.split_first_chunk().ok_or_else(|| Failure::unreadable("frequent item"))?;
    Ok(Counted { item: Bytes::copy_from_slice(item), count: !u32::from_be_bytes(*count) })
}

/// The count of an item in the list.
pub(super) fn count_of(view: &View<'_>, item: &[u8]) -> Outcome<Option<u32>> {
    let Some(stored) = view.get(Record::Holder, item)? else { return Ok(None) };
    match stored.split_first() {
        Some((&FORMAT, count)) => count.try_into().ok().map(u32::from_le_bytes).map(Some),
        _ => None,
    }
    .ok_or_else(|| Failure::unreadable("frequent item"))
}

/// All items in the list.
pub(super) fn all(view: &View<'_>) -> Outcome<Vec<Counted>> {
    view.scan(Record::Queue).map(|found| parse(&found?.0)).collect()
}

/// The last item in the list.
pub(super) fn last(view: &View<'_>) -> Outcome<Option<Counted>> {
    let last = view.last_before(Record::Queue, &[u8::MAX; 4])?;
    last.map(|(place, _)| parse(&place)).transpose()
}

/// Adds an item to the list.
pub(super) fn insert(context: &mut Context<'_>, item: &[u8], count: u32) -> Outcome<()> {
    let [a, b, c, d] = count.to_le_bytes();
    context.put(Record::Holder, item, &[FORMAT, a, b, c, d])?;
    Ok(context.put(Record::Queue, &place(item, count), &[FORMAT])?)
}

/// Removes an item from the list.
pub(super) fn remove(context: &mut Context<'_>, item: &[u8], count: u32) -> Outcome<()> {
    context.delete(Record::Holder, item)?;
    Ok(context.delete(Record::Queue, &place(item, count))?)
}
