//! The index from the IDs of release `cd5f0c6` to the primitives of this partition.
//!
//! It is derived from the registry and kept only in memory. A primitive is added when it is created. Primitives disappear in
//! many ways, so each lookup checks the registry, and each addition removes a few outdated entries.

use std::collections::BTreeSet;
use std::ops::Bound;

use synod_primitives::{description_of, descriptions, is_registered};
use synod_proto::primitive::v1::Description;
use synod_storage::state::{Fault, StateRead};
use synod_types::{Position, PrimitiveId, PrimitiveKind};

/// A smaller index keeps the entries of primitives that are gone.
pub(crate) const KEPT: usize = 4_096;

/// How many entries are examined for each new one. With 2, about half of a large index is outdated at most.
const EXAMINED: usize = 2;

/// The two IDs of a primitive.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Alias {
    pub(crate) legacy: PrimitiveId,
    pub(crate) current: PrimitiveId,
}

impl Alias {
    /// `None` if the release does not have this type.
    pub(super) fn of(application: &str, kind: u32, name: &str) -> Option<Self> {
        let kind = legacy_kind(kind)?;
        let legacy = PrimitiveId::legacy(application, kind, name);
        Some(Self { legacy, current: PrimitiveId::of(application, kind, name) })
    }

    fn described(Description { application, kind, name, primitive, .. }: &Description) -> Option<Self> {
        let legacy = PrimitiveId::legacy(application, legacy_kind(*kind)?, name);
        Some(Self { legacy, current: PrimitiveId(*primitive) })
    }
}

fn legacy_kind(number: u32) -> Option<PrimitiveKind> {
    PrimitiveKind::from_number(number).filter(|kind| *kind <= PrimitiveKind::Election)
}

/// The aliases of all existing primitives, and of some that are gone.
#[derive(Debug, Default)]
pub(crate) struct LegacyIds {
    aliases: BTreeSet<Alias>,
    /// The entry that was examined last.
    hand: Alias,
    /// The primitives that the current log entry has created. Can contain older ones, too.
    created: Vec<Alias>,
    /// Every primitive with an event after this position has an entry.
    complete_after: Position,
}

impl LegacyIds {
    /// Reads the whole registry. `position` is that of the last event.
    pub(crate) fn load(store: &dyn StateRead, position: Position) -> Result<Self, Fault> {
        let aliases =
            descriptions(store).filter_map(|found| found.map(|it| Alias::described(&it)).transpose());
        let aliases = aliases.collect::<Result<_, _>>()?;
        Ok(Self { aliases, hand: Alias::default(), created: Vec::new(), complete_after: position })
    }

    /// Starts a log entry.
    pub(crate) fn begin_entry(&mut self) {
        self.created.clear();
    }

    /// Adds a primitive that a command might have created. `position` is that of the last event before the command.
    pub(crate) fn add(
        &mut self,
        store: &dyn StateRead,
        primitive: PrimitiveId,
        position: Position,
    ) -> Result<(), Fault> {
        let Some(alias) = description_of(store, primitive)?.as_ref().and_then(Alias::described) else {
            return Ok(());
        };
        self.created.push(alias);
        if !self.aliases.insert(alias) || self.aliases.len() <= KEPT {
            return Ok(());
        }
        for _ in 0..EXAMINED {
            let next = self.aliases.range((Bound::Excluded(self.hand), Bound::Unbounded)).next();
            self.hand = next.or(self.aliases.first()).copied().unwrap_or_default();
            if !is_registered(store, self.hand.current)? {
                self.aliases.remove(&self.hand);
                self.complete_after = position;
            }
        }
        Ok(())
    }

    pub(super) fn created(&self) -> &[Alias] {
        &self.created
    }

    /// The existing primitives with this legacy ID.
    pub(super) fn find(&self, store: &dyn StateRead, legacy: PrimitiveId) -> Result<Vec<PrimitiveId>, Fault> {
        let mut found = Vec::new();
        for primitive in self.known(legacy) {
            if is_registered(store, primitive)? {
                found.push(primitive);
            }
        }
        Ok(found)
    }

    /// Whether a primitive with this legacy ID might have events after a position.
    pub(super) fn might_have_events(&self, legacy: PrimitiveId, after: Position) -> bool {
        after < self.complete_after || self.known(legacy).next().is_some()
    }

    fn known(&self, legacy: PrimitiveId) -> impl Iterator<Item = PrimitiveId> {
        let with = |current| Alias { legacy, current: PrimitiveId(current) };
        self.aliases.range(with(u64::MIN)..=with(u64::MAX)).map(|alias| alias.current)
    }

    #[cfg(test)]
    pub(crate) fn len(&self) -> usize {
        self.aliases.len()
    }
}
