//! Removal of all items of a map or set, in steps that each take little time.
//!
//! A clear takes effect at once for all reads and writes: items with an earlier version no longer exist. They are then
//! removed one by one, each with its event: the first [`AT_ONCE`] by the clear itself, the others by a timer that
//! removes one item and sets itself again. A write to a key first removes the old item, so the events of a key are in
//! order.
//!
//! The removal continues after the primitive was deleted, also if it was created again.
//!
//! The progress is missing if all items exist. Every read looks for it, so it is in the small table `Registry`.

use bytes::Bytes;
use synod_storage::state::Table;
use synod_types::PrimitiveKind;

use crate::engine::context::{Context, Failure, Outcome, View, decode};
use crate::engine::state_machine::state_machine;
use crate::records::item::Item;
use crate::records::{count, keys};

/// How many items a clear examines itself. All replicas must use the same number.
const AT_ONCE: u64 = 100;

/// The tags are persisted: they and their meaning never change.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct Purge {
    /// Items with an earlier version no longer exist.
    #[prost(uint64, tag = "1")]
    before: u64,
    /// Items with a smaller subkey were examined.
    #[prost(bytes = "vec", tag = "2")]
    next: Vec<u8>,
    /// The type of the primitive, which might be deleted.
    #[prost(uint32, tag = "3")]
    kind: u32,
}

impl Purge {
    fn read(view: &View<'_>) -> Outcome<Option<Self>> {
        let stored = view.store.get(Table::Registry, &keys::registry_purge(view.primitive))?;
        stored.map(|stored| decode(stored, "progress of a clear")).transpose()
    }

    /// Examines the next item, and removes it if it no longer exists. Returns whether there was one.
    fn step(&mut self, context: &mut Context<'_>) -> Outcome<bool> {
        let Some((subkey, stored)) = context.view().item_from(&self.next)? else { return Ok(false) };
        self.next = [&subkey[..], b"\0"].concat();
        let item = Item::decode(Bytes::from_owner(stored))?;
        if item.version.get() < self.before {
            self.remove(context, subkey, item)?;
        }
        Ok(true)
    }

    fn remove(&self, context: &mut Context<'_>, subkey: Vec<u8>, item: Item) -> Outcome<()> {
        item.remove(context, &subkey)?;
        let kind = PrimitiveKind::from_number(self.kind);
        let kind = kind.ok_or_else(|| Failure::unreadable("progress of a clear"))?;
        state_machine(kind).cleared(context, subkey, item)
    }

    /// Saves the progress, and sets the timer that continues.
    fn pause(&self, context: &mut Context<'_>) -> Outcome<()> {
        context.set_purge(Some(self))?;
        context.set_timer(context.now(), b"")?;
        Ok(())
    }
}

/// The item under a subkey, unless it was cleared.
pub(crate) fn read(view: &View<'_>, subkey: &[u8]) -> Outcome<Option<Item>> {
    let Some(item) = Item::read(view, subkey)? else { return Ok(None) };
    let is_cleared = item.version.get() < cleared_before(view)?;
    Ok((!is_cleared).then_some(item))
}

/// Items with an earlier version were cleared.
pub(crate) fn cleared_before(view: &View<'_>) -> Outcome<u64> {
    Ok(Purge::read(view)?.map_or(0, |purge| purge.before))
}

/// Removes the item under a subkey if it was cleared, before a new item takes its place.
pub(crate) fn replace(context: &mut Context<'_>, subkey: &[u8]) -> Outcome<()> {
    let view = context.view();
    if let Some(purge) = Purge::read(&view)?
        && let Some(item) = Item::read(&view, subkey)?
        && item.version.get() < purge.before
    {
        purge.remove(context, subkey.to_vec(), item)?;
    }
    Ok(())
}

/// Removes all items, and returns their number.
pub(crate) fn clear(context: &mut Context<'_>, kind: PrimitiveKind) -> Outcome<u64> {
    let removed = count::read(&context.view())?;
    count::reset(context)?;
    if let Some(cache) = context.cache() {
        cache.clear();
    }
    let is_paused = Purge::read(&context.view())?.is_some();
    let mut purge = Purge { before: context.version().get(), next: Vec::new(), kind: kind.number() };
    for _ in 0..AT_ONCE {
        if !purge.step(context)? {
            context.set_purge(None)?;
            return Ok(removed);
        }
        if context.is_exhausted() {
            break;
        }
    }
    if is_paused {
        // The timer of the earlier clear continues.
        context.set_purge(Some(&purge))?;
    } else {
        purge.pause(context)?;
    }
    Ok(removed)
}

/// Continues a clear.
pub(crate) fn timer_fired(context: &mut Context<'_>) -> Outcome<()> {
    let Some(mut purge) = Purge::read(&context.view())? else { return Ok(()) };
    if purge.step(context)? {
        return purge.pause(context);
    }
    Ok(context.set_purge(None)?)
}

#[cfg(test)]
mod tests {
    use prost::Message as _;
    use synod_proto::map::v1 as wire;
    use synod_proto::primitive::v1::command::Operation;
    use synod_proto::primitive::v1::event::Event;
    use synod_proto::primitive::v1::{Delete, DeleteResponse, Scan, query, scan};
    use synod_storage::state::StateStore as _;
    use synod_types::{ErrorCode, PrimitiveId};

    use super::*;
    use crate::testing::Machine;

    const ENTRIES: u64 = AT_ONCE + 200;

    fn put(machine: &mut Machine, map: PrimitiveId, key: &str) {
        let request = wire::PutRequest { key: key.into(), ttl_ms: Some(60_000), ..Default::default() };
        let _: wire::PutResponse = machine.apply(map, Operation::MapPut(request)).unwrap();
    }

    fn full_map() -> (Machine, PrimitiveId) {
        let mut machine = Machine::new();
        let map = machine.create(PrimitiveKind::Map, "m");
        for number in 0..ENTRIES {
            put(&mut machine, map, &format!("{number:04}"));
        }
        machine.take_changes();
        (machine, map)
    }

    /// The changes since the last call, as `+key` and `-key`.
    fn changes(machine: &mut Machine) -> Vec<String> {
        let line = |event| match event {
            Event::Map(wire::Event { key, event: Some(wire::event::Event::Inserted(_)) }) => {
                format!("+{key}")
            }
            Event::Map(wire::Event { key, event: Some(wire::event::Event::Removed(_)) }) => format!("-{key}"),
            other => panic!("unexpected event: {other:?}"),
        };
        machine.take_events().into_iter().map(line).collect()
    }

    #[test]
    fn clear_of_a_large_map_takes_effect_at_once_and_emits_every_event() {
        let (mut machine, map) = full_map();
        let clear = Operation::MapClear(wire::ClearRequest::default());
        assert_eq!(machine.apply(map, clear.clone()), Ok(wire::ClearResponse { removed: ENTRIES }));
        let mut seen = changes(&mut machine);
        assert_eq!(seen.len() as u64, AT_ONCE, "the work of one command is bounded");

        let last = format!("{:04}", ENTRIES - 1);
        let get = wire::GetRequest { key: last.clone(), ..Default::default() };
        let found: Result<wire::GetResponse, _> = machine.query(map, query::Operation::MapGet(get));
        assert_eq!(found, Err(ErrorCode::NotFound));
        put(&mut machine, map, &last);
        let len = query::Operation::MapLen(wire::LenRequest::default());
        assert_eq!(machine.query(map, len), Ok(wire::LenResponse { entries: 1 }));

        assert!(machine.advance_ms(0) >= ENTRIES - AT_ONCE - 1, "timers remove the others");
        seen.extend(changes(&mut machine));
        let removed: Vec<_> = seen.iter().filter(|change| change.starts_with('-')).cloned().collect();
        assert_eq!(removed.len() as u64, ENTRIES, "one event for each entry");
        let of_last: Vec<_> = seen.into_iter().filter(|change| change.ends_with(&last)).collect();
        assert_eq!(of_last, [format!("-{last}"), format!("+{last}")], "the events of a key are in order");
        assert_eq!(machine.advance_ms(0), 0);
        assert_eq!(machine.apply(map, clear), Ok(wire::ClearResponse { removed: 1 }));
    }

    #[test]
    fn deleted_map_can_be_created_again_before_all_entries_are_removed() {
        let (mut machine, map) = full_map();
        let deleted = machine.apply(map, Operation::Delete(Delete {}));
        assert_eq!(deleted, Ok(DeleteResponse { deleted: true }));
        machine.create(PrimitiveKind::Map, "m");
        let list = Some(scan::Operation::MapList(wire::ListRequest::default()));
        let scan = Scan { primitive: map.get(), operation: list, must_exist: false };
        let mut chunks =
            crate::scan(machine.store.snapshot(), machine.environment(), &scan).unwrap().unwrap();
        while let Some(chunk) = chunks.next_chunk().unwrap() {
            let chunk = wire::ListResponse::decode(chunk).unwrap();
            assert!(chunk.entries.is_empty());
        }
        let deleted = machine.apply(map, Operation::Delete(Delete {}));
        assert_eq!(deleted, Ok(DeleteResponse { deleted: true }));
        machine.advance_ms(0);
        assert!(machine.is_empty(), "nothing stays behind");
        assert_eq!(changes(&mut machine).len() as u64, ENTRIES);
    }
}
