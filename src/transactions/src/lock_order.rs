//! The order in which clients and nodes acquire several locks, so that two callers never wait for each other.

use std::collections::BTreeMap;

/// Maximum number of locks in a call.
pub const LOCKS_MAX: usize = 64;

/// Orders locks by partition, then by name, without duplicates. Of too many locks, it returns one more than the maximum.
///
/// The clients of all versions must use the same order, so it must never change.
pub fn ordered<T>(locks: impl IntoIterator<Item = T>, place: impl Fn(&T) -> (u32, &str)) -> Vec<T> {
    let mut ordered = BTreeMap::new();
    for lock in locks {
        let (partition, name) = place(&lock);
        ordered.insert((partition, name.to_owned()), lock);
        if ordered.len() > LOCKS_MAX {
            break;
        }
    }
    ordered.into_values().collect()
}
