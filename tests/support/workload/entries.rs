//! Entries that a test writes before a fault, and reads after it.

use synod_client::Group;

/// Writes `count` entries, distributed over all partitions.
pub async fn fill(group: &Group, count: usize) {
    let map = group.map("users");
    for number in 0..count {
        map.put(format!("key-{number}"), format!("value-{number}")).await.unwrap();
    }
}

/// Asserts that the group has exactly the entries of [`fill`].
pub async fn assert_filled(group: &Group, count: usize) {
    let map = group.map("users");
    assert_eq!(map.len().await.unwrap(), count as u64);
    for number in 0..count {
        let found = map.get(format!("key-{number}")).await.unwrap().unwrap();
        assert_eq!(found.value, format!("value-{number}"));
    }
}
