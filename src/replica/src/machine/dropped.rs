//! What the [history](super::History) remembers of the changes that it has dropped: the position of the last one of each primitive.
//! So a watch of a quiet primitive resumes however busy the others were.
//!
//! Each answer is an upper bound, so a watch never skips a change. It is exact for a primitive that exists and has changed.
//! Primitives that are gone, such as unused locks, have no limit in number. Beyond [`PRIMITIVES_MIN`], they share one position for each
//! type.

use std::ops::Bound::{Excluded, Unbounded};

use imbl::OrdMap;
use synod_types::{Position, PrimitiveId, PrimitiveKind};

/// Up to this number of primitives, none is forgotten.
const PRIMITIVES_MIN: usize = 4_096;

/// How many primitives are examined for each new one. So those that are gone stay a minority.
const EXAMINED_PER_NEW: usize = 3;

/// Approximate size of a record in a snapshot.
const RECORD_BYTES: u64 = 24;

/// The last dropped changes. Cheap to clone.
#[derive(Clone, Debug, Default)]
pub(super) struct Dropped {
    /// Nothing is known about the changes up to here.
    unknown: Position,
    by_primitive: OrdMap<PrimitiveId, Position>,
    /// The newest entry, which is not in `by_primitive` yet. Consecutive changes often belong to one primitive.
    latest: Option<(PrimitiveId, Position)>,
    /// For the primitives without an entry, by the number of their type.
    by_kind: OrdMap<u32, Position>,
    /// The primitive that was examined last, and how many are due.
    hand: PrimitiveId,
    due: usize,
}

fn kind_of(primitive: PrimitiveId) -> u32 {
    PrimitiveKind::ALL.into_iter().find(|kind| primitive.has_kind(*kind)).map_or(0, PrimitiveKind::number)
}

impl Dropped {
    /// Any primitive might have had changes up to this position.
    pub(super) fn unknown_through(unknown: Position) -> Self {
        Self { unknown, ..Self::default() }
    }

    /// No change of a primitive after the returned position was dropped.
    pub(super) fn last_of(&self, primitive: PrimitiveId) -> Position {
        let latest = self.latest.filter(|(of, _)| *of == primitive).map(|(_, position)| position);
        let own = latest.or_else(|| self.by_primitive.get(&primitive).copied());
        own.or_else(|| self.by_kind.get(&kind_of(primitive)).copied()).unwrap_or_default().max(self.unknown)
    }

    /// Records the next dropped change.
    pub(super) fn add(&mut self, primitive: PrimitiveId, position: Position) {
        if let Some((previous, position)) = self.latest.replace((primitive, position))
            && previous != primitive
            && self.by_primitive.insert(previous, position).is_none()
            && self.by_primitive.len() > PRIMITIVES_MIN
        {
            self.due += EXAMINED_PER_NEW;
        }
    }

    /// Forgets some of the primitives that are gone, if there are new ones.
    pub(super) fn sweep(&mut self, exists: impl Fn(PrimitiveId) -> bool) {
        for _ in 0..std::mem::take(&mut self.due) {
            let next = self.by_primitive.range((Excluded(self.hand), Unbounded)).next();
            let first = || self.by_primitive.iter().next();
            let Some((&primitive, &position)) = next.or_else(first) else { return };
            self.hand = primitive;
            if !exists(primitive) {
                self.by_primitive.remove(&primitive);
                let shared = self.by_kind.entry(kind_of(primitive)).or_default();
                *shared = position.max(*shared);
            }
        }
    }

    /// The size of the records.
    pub(super) fn bytes(&self) -> u64 {
        self.by_primitive.len() as u64 * RECORD_BYTES
    }

    /// The records for a snapshot. Each value is a position. Its key is empty, the number of a type, or the ID of a primitive.
    pub(super) fn into_records(self) -> impl Iterator<Item = (Vec<u8>, [u8; 8])> {
        let kinds = self.by_kind.into_iter().map(|(kind, position)| (kind.to_be_bytes().to_vec(), position));
        let primitives = self.by_primitive.into_iter().chain(self.latest);
        let primitives = primitives.map(|(id, position)| (id.get().to_be_bytes().to_vec(), position));
        let all = kinds.chain(primitives).chain([(Vec::new(), self.unknown)]);
        all.map(|(key, position)| (key, position.get().to_be_bytes()))
    }

    /// Adds a record from a snapshot, in their order. Returns `None` if it cannot be read.
    pub(super) fn restore(&mut self, key: &[u8], value: &[u8]) -> Option<()> {
        let position = Position(u64::from_be_bytes(value.try_into().ok()?));
        if key.is_empty() {
            self.unknown = position;
        } else if let Ok(kind) = key.try_into() {
            self.by_kind.insert(u32::from_be_bytes(kind), position);
        } else {
            self.by_primitive.insert(PrimitiveId(u64::from_be_bytes(key.try_into().ok()?)), position);
        }
        Some(())
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;

    fn id(kind: PrimitiveKind, number: u64) -> PrimitiveId {
        PrimitiveId::of("default", kind, &number.to_string())
    }

    fn restored(dropped: &Dropped) -> Dropped {
        let mut restored = Dropped::unknown_through(Position(u64::MAX));
        dropped.clone().into_records().for_each(|(key, value)| restored.restore(&key, &value).unwrap());
        restored
    }

    #[test]
    fn flood_of_primitives_that_are_gone_hides_no_change_and_takes_bounded_space() {
        let (mut dropped, mut truth) = (Dropped::unknown_through(Position(5)), BTreeMap::new());
        let kept = [id(PrimitiveKind::Map, 0), id(PrimitiveKind::Lock, 0)];
        let changed = (0..10 * PRIMITIVES_MIN as u64).map(|it| id(PrimitiveKind::Lock, 1 + it * it % 50_021));
        for (position, primitive) in (6..).map(Position).zip(kept.into_iter().chain(changed)) {
            dropped.add(primitive, position);
            dropped.sweep(|it| kept.contains(&it));
            truth.insert(primitive, position);
            assert!(dropped.by_primitive.len() <= PRIMITIVES_MIN + kept.len());
        }
        for dropped in [restored(&dropped), dropped] {
            assert!(truth.iter().all(|(primitive, last)| dropped.last_of(*primitive) >= *last));
            assert_eq!(kept.map(|it| dropped.last_of(it)), [Position(6), Position(7)]);
            assert_eq!(dropped.last_of(id(PrimitiveKind::Map, 1)), Position(5), "it has never changed");
        }
    }

    #[test]
    fn malformed_record_is_rejected() {
        assert_eq!(Dropped::default().restore(&[0; 5], &[0; 8]), None);
        assert_eq!(Dropped::default().restore(&[], &[0; 7]), None);
    }
}
