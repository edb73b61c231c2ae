//! The IDs of messages.
//!
//! An *assigned* ID consists of the time of the push, the contents and the place, so it needs no space. A chosen ID is stored with
//! its message, and so is an assigned one whose message has got another place. The record [`ID`] then has the place.
//!
//! That record stays until the message has left and the duplicate window has ended. The push sets the deadline of the window,
//! so the removal of a message never needs space.

use synod_storage::state::Blob;
use synod_types::LogTime;

use super::record::{self, ID, MIDDLE, Stored};
use super::transition::Transition;
use crate::engine::context::{Outcome, View, decode};
use crate::engine::timers::StoredTimer;
use crate::features::undo::times::{Shift, Translate};
use crate::records::deadlines;
use crate::records::keys::Record;

/// What the subkey of the deadline of a window starts with. The ID follows, so it is longer than a receipt or a place.
const WINDOW: &[u8; 9] = b"window of";

/// A stored ID. The tags are persisted: they and their meaning never change.
#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct Entry {
    /// Empty if the message has left.
    #[prost(bytes = "vec", tag = "1")]
    place: Vec<u8>,
    #[prost(message, optional, tag = "2")]
    window: Option<StoredTimer>,
}

impl Translate for Entry {
    fn translate(&mut self, shift: Shift) {
        self.window.translate(shift);
    }
}

impl Entry {
    fn read(contents: &View<'_>, id: &[u8]) -> Outcome<Self> {
        Ok(contents.read(ID, id, "ID of a message")?.unwrap_or_default())
    }
}

/// The ID of a message in these contents.
pub(super) fn of(message: &Stored, contents: u64) -> String {
    if !message.id.is_empty() {
        return message.id.clone();
    }
    let (mut id, order) = (String::with_capacity(40), message.order() ^ MIDDLE);
    for (mark, number) in
        [('@', message.pushed_ms), ('-', contents), ('-', u64::from(message.priority)), ('-', order)]
    {
        id.push(mark);
        push_hex(&mut id, number);
    }
    id
}

/// An ID for a message that has none. It begins like an assigned one, but names no place.
pub(super) fn of_record(contents: u64, record: Record, subkey: &[u8]) -> String {
    let number = subkey.iter().fold(0, |number, byte| number << 8 | u128::from(*byte));
    format!("@{contents:x}-{:x}-{number:x}", record as u8)
}

/// As the format `{:x}`, which is slower.
fn push_hex(text: &mut String, number: u64) {
    for place in (0..=(number | 1).ilog2() / 4).rev() {
        let digit = (number >> (4 * place)) as u8 & 0xf;
        text.push(char::from(if digit < 10 { b'0' + digit } else { b'a' + digit - 10 }));
    }
}

/// The contents and the place in an assigned ID.
pub(super) fn parse(id: &str) -> Option<(u64, [u8; 9])> {
    let parts = id.strip_prefix('@')?.split('-').map(|part| u64::from_str_radix(part, 16).ok());
    let [_, contents, priority, order]: [u64; 4] = parts.collect::<Option<Vec<_>>>()?.try_into().ok()?;
    Some((contents, record::place(priority.try_into().ok()?, order ^ MIDDLE)))
}

/// The only place that a message with this ID can have.
pub(super) fn place_of(contents: &View<'_>, id: &str) -> Outcome<Option<[u8; 9]>> {
    let stored = <[u8; 9]>::try_from(Entry::read(contents, id.as_bytes())?.place).ok();
    let assigned = || parse(id).filter(|(of, _)| *of == contents.primitive.get()).map(|(_, place)| place);
    Ok(stored.or_else(assigned))
}

/// Whether a stored ID has a message, or is within its duplicate window.
pub(super) fn is_taken(contents: &View<'_>, id: &str) -> Outcome<bool> {
    let Entry { place, window } = Entry::read(contents, id.as_bytes())?;
    Ok(!place.is_empty() || window.is_some_and(|end| end.deadline_ms > contents.environment.now.get()))
}

/// The rest of the duplicate window in the record of an ID, if its message has left.
pub(super) fn window_after_message(view: &View<'_>, stored: Blob) -> Outcome<Option<u64>> {
    let Entry { place, window } = decode(stored, "ID of a message")?;
    let left_ms = window.map(|end| end.deadline_ms.saturating_sub(view.environment.now.get()));
    Ok(left_ms.filter(|left_ms| *left_ms > 0 && place.is_empty()))
}

/// The ID, if this is the subkey of the deadline of a window.
pub(super) fn of_deadline(subkey: &[u8]) -> Option<&[u8]> {
    subkey.strip_prefix(WINDOW).filter(|id| !id.is_empty())
}

fn deadline_of(id: &[u8]) -> Vec<u8> {
    [WINDOW.as_slice(), id].concat()
}

impl Transition<'_, '_> {
    /// Lets the stored ID of a message lead to its place. Without a new window, an earlier one continues.
    pub(super) fn bind_id(&mut self, message: &Stored, window_ms: u64) -> Outcome<()> {
        let id = message.id.as_bytes();
        if id.is_empty() {
            return Ok(());
        }
        let mut window = Entry::read(&self.view(), id)?.window;
        if window_ms > 0 {
            self.cancel_window(id, window)?;
            self.header.windows += 1;
            let end = self.context.now().plus_ms(window_ms);
            window = Some(deadlines::set(&mut self.contents(), end, &deadline_of(id))?.into());
        }
        self.store_id(id, &Entry { place: message.place().to_vec(), window })
    }

    /// Gives an ID the duplicate window that it has in other contents, unless it has one here.
    pub(super) fn adopt_window(&mut self, contents: u64, id: &[u8]) -> Outcome<()> {
        let end = Entry::read(&self.view().within(contents), id)?.window.map(|it| it.timer().deadline);
        self.add_window(id, end.unwrap_or_default())
    }

    /// Gives an ID a duplicate window, unless it has one.
    pub(super) fn add_window(&mut self, id: &[u8], end: LogTime) -> Outcome<()> {
        let entry = Entry::read(&self.view(), id)?;
        if end <= self.context.now() || entry.window.is_some() {
            return Ok(());
        }
        self.header.windows += 1;
        let window = Some(deadlines::set(&mut self.contents(), end, &deadline_of(id))?.into());
        self.store_id(id, &Entry { window, ..entry })
    }

    /// Records that a message has left.
    pub(super) fn unbind_id(&mut self, message: &Stored) -> Outcome<()> {
        let id = message.id.as_bytes();
        if id.is_empty() {
            return Ok(());
        }
        let entry = Entry::read(&self.view(), id)?;
        self.store_id(id, &Entry { place: Vec::new(), ..entry })
    }

    /// Ends the duplicate window of an ID, if it has one.
    pub(super) fn end_window(&mut self, id: &[u8]) -> Outcome<()> {
        let entry = Entry::read(&self.view(), id)?;
        self.cancel_window(id, entry.window)?;
        self.store_id(id, &Entry { window: None, ..entry })
    }

    fn cancel_window(&mut self, id: &[u8], window: Option<StoredTimer>) -> Outcome<()> {
        let Some(window) = window else { return Ok(()) };
        self.header.windows = self.header.windows.saturating_sub(1);
        deadlines::cancel(&mut self.contents(), window.timer(), &deadline_of(id))
    }

    fn store_id(&mut self, id: &[u8], entry: &Entry) -> Outcome<()> {
        if *entry == Entry::default() {
            self.contents().delete(ID, id)?;
        } else {
            self.contents().write(ID, id, entry)?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn hex_digits_equal_the_formatted_ones() {
        for number in (0..64).map(|shift| 0xfedc_ba98_7654_3210_u64 >> shift).chain(0..300) {
            let mut text = String::new();
            super::push_hex(&mut text, number);
            assert_eq!(text, format!("{number:x}"));
        }
    }
}
