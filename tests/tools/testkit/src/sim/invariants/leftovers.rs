//! What has ended takes no space. A primitive that its first use has created disappears with its last record, and the records of
//! a primitive that is gone disappear with the last timer that removes them.

use std::collections::BTreeMap;

use synod_primitives::{description_of, descriptions};
use synod_replica::machine::Machine;
use synod_storage::state::{KeyRange, StateRead, Table};
use synod_types::{PrimitiveId, PrimitiveKind};

use super::{Check, Violation};

/// A check reads the whole registry, so it runs only after this many entries.
const INTERVAL: u64 = 16;

/// The primitive of the timers that remove records of any other one.
const REMOVALS: u64 = 1;

/// The primitives that had records at the last check, with the index of their creation.
#[derive(Default)]
pub(super) struct Leftovers(BTreeMap<u64, u64>);

impl Leftovers {
    /// Checks the state after a committed entry.
    pub(super) fn check(&mut self, machine: &Machine) -> Check {
        if !machine.applied().log_index.get().is_multiple_of(INTERVAL) {
            return Ok(());
        }
        let store = machine.store();
        let has_records = |id: u64| store.size(Table::Data, &id.to_be_bytes()).pairs > 0;
        for (id, created_index) in &self.0 {
            let found = description_of(store, PrimitiveId(*id))?;
            let is_left = match &found {
                Some(found) => {
                    let is_keyed =
                        PrimitiveKind::from_number(found.kind).is_some_and(PrimitiveKind::is_keyed);
                    found.temporary && !is_keyed && found.created_index == *created_index && !has_records(*id)
                }
                None => has_records(*id) && !is_being_removed(store, *id),
            };
            if is_left {
                let what = format!("primitive {id} has ended, but its name or its records stay: {found:?}");
                return Err(Violation::new("leftovers", what));
            }
        }
        for found in descriptions(store) {
            let found = found?;
            self.0.insert(found.primitive, found.created_index);
        }
        self.0.retain(|id, _| has_records(*id));
        Ok(())
    }
}

fn is_being_removed(store: &dyn StateRead, id: u64) -> bool {
    let owners = [id, REMOVALS].map(u64::to_be_bytes);
    let mut timers = store.keys(Table::Timers, KeyRange::all());
    timers.any(|key| owners.iter().any(|owner| key.get(16..24) == Some(owner.as_slice())))
}
