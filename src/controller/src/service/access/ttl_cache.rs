//! A cache with expiration.

use std::collections::HashMap;
use std::hash::Hash;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use tokio::time::Instant;

/// A cache with a limited number of entries. Each entry has its own expiration time. If the cache is full, the entry
/// that expires first is removed.
pub struct TtlCache<K, V> {
    entries: Mutex<HashMap<K, (Instant, V)>>,
    entries_max: usize,
}

impl<K: Clone + Eq + Hash, V: Clone> TtlCache<K, V> {
    /// An empty cache for at most this many entries.
    pub fn new(entries_max: usize) -> Self {
        Self { entries: Mutex::default(), entries_max }
    }

    /// The value of a key, unless it has expired.
    pub fn get(&self, key: &K) -> Option<V> {
        let entries = self.entries.lock().unwrap_or_else(PoisonError::into_inner);
        let (end, value) = entries.get(key)?;
        (Instant::now() < *end).then(|| value.clone())
    }

    /// Stores a value for this long.
    pub fn put(&self, key: K, value: V, ttl: Duration) {
        let mut entries = self.entries.lock().unwrap_or_else(PoisonError::into_inner);
        let now = Instant::now();
        if entries.len() >= self.entries_max && !entries.contains_key(&key) {
            entries.retain(|_, (end, _)| now < *end);
        }
        if entries.len() >= self.entries_max && !entries.contains_key(&key) {
            let first = entries.iter().min_by_key(|(_, (end, _))| *end).map(|(key, _)| key.clone());
            first.map(|first| entries.remove(&first));
        }
        entries.insert(key, (now + ttl, value));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn entry_is_removed_when_it_expires() {
        let cache = TtlCache::new(2);
        cache.put("a", 1, Duration::from_secs(5));
        tokio::time::advance(Duration::from_millis(4_999)).await;
        assert_eq!(cache.get(&"a"), Some(1));
        tokio::time::advance(Duration::from_millis(1)).await;
        assert_eq!(cache.get(&"a"), None);
    }

    #[tokio::test(start_paused = true)]
    async fn full_cache_removes_the_entry_that_expires_first() {
        let cache = TtlCache::new(3);
        for (key, seconds) in [("a", 30), ("b", 5), ("c", 30), ("d", 20)] {
            cache.put(key, seconds, Duration::from_secs(seconds));
        }
        let known = ["a", "b", "c", "d"].map(|key| cache.get(&key));
        assert_eq!(known, [Some(30), None, Some(30), Some(20)]);
        cache.put("a", 1, Duration::from_secs(1));
        assert_eq!(cache.get(&"c"), Some(30), "replacing an entry must not remove another one");
        tokio::time::advance(Duration::from_secs(1)).await;
        cache.put("e", 9, Duration::from_secs(9));
        assert_eq!(cache.entries.lock().unwrap().len(), 3, "expired entries are removed first");
    }
}
