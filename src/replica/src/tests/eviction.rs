//! Caches: which entries the leader evicts, and how well their limits hold.

use std::collections::BTreeSet;

use synod_effort::by_effort;
use synod_proto::primitive::v1::eviction::Policy;
use synod_proto::primitive::v1::options::OfType;
use synod_proto::primitive::v1::{Eviction, Options as PrimitiveOptions, StatsRequest, StatsResponse};
use synod_storage::state::KeyRange;

use super::*;

/// A map with limits.
struct Cache {
    partition: Partition,
    map: PrimitiveId,
}

fn eviction(policy: Policy, max_entries: u64) -> Option<Eviction> {
    Some(Eviction { max_entries, policy: policy.into(), ..Eviction::default() })
}

impl Cache {
    fn new(policy: Policy, max_entries: u64) -> Self {
        let mut partition = Partition::new();
        let map = partition.create(PrimitiveKind::Map, "cache");
        let mut cache = Self { partition, map };
        cache.configure(eviction(policy, max_entries));
        cache
    }

    fn configure(&mut self, eviction: Option<Eviction>) {
        let options = Some(PrimitiveOptions { of_type: Some(OfType::Map(map::Options { eviction })) });
        let (application, name) = ("default".to_owned(), "cache".to_owned());
        let create = Create { application, kind: PrimitiveKind::Map.number(), name, options };
        self.partition.propose(0, 0, 0, self.map, Operation::Create(create)).unwrap();
    }

    fn put(&mut self, key: &str) {
        self.partition.put(self.map, key, "value");
    }

    fn read<M: prost::Message + Default>(&mut self, operation: query::Operation) -> Result<M, ErrorCode> {
        let query = Query { primitive: self.map.get(), operation: Some(operation), ..Default::default() };
        let body = request::Body::Query(synod_proto::session::v1::Query {
            consistency: Consistency::Linearizable as i32,
            seen_index: 0,
            query: query.encode_to_vec().into(),
        });
        match self.partition.call(body)? {
            reply::Body::Result(result) => Ok(M::decode(result).unwrap()),
            other => panic!("not a result: {other:?}"),
        }
    }

    fn get(&mut self, key: &str) -> bool {
        let get = map::GetRequest { key: key.into(), ..Default::default() };
        self.read::<map::GetResponse>(query::Operation::MapGet(get)).is_ok()
    }

    fn stats(&mut self) -> StatsResponse {
        self.read(query::Operation::MapStats(StatsRequest::default())).unwrap()
    }

    /// The keys that exist, without reads that count.
    fn keys(&self) -> BTreeSet<String> {
        let machine = self.partition.replica.machine();
        let environment = machine.query_environment();
        let found = synod_primitives::cache_entries(machine.store(), environment, self.map, b"", 1_000_000);
        found.unwrap().entries.into_iter().map(|entry| String::from_utf8(entry.key).unwrap()).collect()
    }

    /// A new leader that starts from a snapshot.
    fn restart(mut self) -> Self {
        self.partition.input(Input::Admin(1_000_000, Admin::Snapshot));
        let SnapshotJob { state, metadata, history } = self.partition.snapshots.pop().unwrap();
        let mut store = MemoryStore::default();
        for table in Table::ALL {
            for pair in state.scan(table, KeyRange::all()) {
                let (key, value) = pair.unwrap();
                store.put(table, &key, &value).unwrap();
            }
        }
        let partition = Partition::start(Box::new(store), history, metadata, Options::default());
        Self { partition, ..self }
    }
}

fn set(keys: &[&str]) -> BTreeSet<String> {
    keys.iter().map(|key| (*key).to_owned()).collect()
}

#[test]
fn recently_read_entries_survive() {
    let mut cache = Cache::new(Policy::LeastRecentlyUsed, 3);
    for key in ["c", "b", "a"] {
        cache.put(key);
    }
    assert!(cache.get("b") && cache.get("c"));
    cache.put("d");
    assert_eq!(cache.keys(), set(&["b", "c", "d"]));
    cache.put("e");
    assert_eq!(cache.keys(), set(&["c", "d", "e"]), "b was read before c");
}

#[test]
fn oldest_entries_are_evicted_although_they_are_read() {
    let mut cache = Cache::new(Policy::Oldest, 3);
    for key in ["c", "b", "a"] {
        cache.put(key);
    }
    assert!(cache.get("c"));
    cache.put("d");
    assert_eq!(cache.keys(), set(&["a", "b", "d"]));
}

#[test]
fn frequently_read_entries_survive() {
    let mut cache = Cache::new(Policy::LeastFrequentlyUsed, 100);
    let hot: Vec<_> = (0..10).map(|number| format!("hot{number}")).collect();
    for key in &hot {
        cache.put(key);
        for _ in 0..5 {
            assert!(cache.get(key));
        }
    }
    for number in 0..500 {
        let key = format!("cold{number}");
        cache.put(&key);
        assert!(cache.get(&key), "a new entry is not evicted at once");
    }
    let keys = cache.keys();
    assert_eq!(keys.len(), 100);
    assert!(hot.iter().all(|key| keys.contains(key)), "{keys:?}");
}

/// The keys are in the order of their writes, so every page has either old or new entries.
#[test]
fn large_cache_evicts_old_entries_wherever_they_are() {
    let size: usize = by_effort(1_000, 5_000);
    for policy in [Policy::Oldest, Policy::LeastRecentlyUsed] {
        let mut cache = Cache::new(policy, size.try_into().unwrap());
        for number in 0..4 * size {
            cache.put(&format!("{number:06}"));
        }
        cache.partition.run(ms(100));
        let keys = cache.keys();
        assert_eq!(keys.len(), size);
        for (newest, least) in [(size / 2, size * 48 / 100), (2 * size, size * 9 / 10)] {
            let kept = keys.range(format!("{:06}", 4 * size - newest)..).count();
            assert!(kept > least, "{kept} of the newest {newest}");
        }
    }
}

#[test]
fn limit_holds_under_continuous_puts() {
    let mut cache = Cache::new(Policy::LeastRecentlyUsed, 1_000);
    for round in 0..100 {
        // While the disk is busy, writes wait, and then share one entry.
        cache.partition.disk_works = false;
        for number in 0..100 {
            let command = command(cache.map, put(&format!("{round}/{number}"), "value"));
            cache.partition.send(request::Body::Propose(Propose { command, ..Propose::default() }));
        }
        cache.partition.disk_works = true;
        cache.partition.flush();
        let entries = cache.keys().len();
        assert!(entries <= 1_200, "{entries} entries");
    }
    cache.partition.run(ms(10));
    assert_eq!((cache.keys().len(), cache.stats().evictions), (1_000, 9_000));
}

#[test]
fn lower_limit_reduces_the_cache_in_steps() {
    let mut cache = Cache::new(Policy::LeastRecentlyUsed, 0);
    for number in 0..5_000 {
        cache.put(&number.to_string());
    }
    let before = cache.partition.replica.machine().applied().log_index.get();
    cache.configure(eviction(Policy::LeastRecentlyUsed, 10));
    cache.partition.run(ms(100));
    assert_eq!(cache.keys().len(), 10);
    let entries = cache.partition.replica.machine().applied().log_index.get() - before;
    assert!(entries >= 6, "the work of one command is bounded");
}

#[test]
fn new_leader_continues_with_the_order_of_the_writes() {
    let mut cache = Cache::new(Policy::LeastRecentlyUsed, 3);
    for key in ["c", "b", "a"] {
        cache.put(key);
    }
    assert!(cache.get("c"));
    let mut cache = cache.restart();
    assert_eq!(cache.stats(), StatsResponse { entries: 3, bytes: 18, ..StatsResponse::default() });
    cache.put("d");
    assert_eq!(cache.keys(), set(&["a", "b", "d"]));
}

#[test]
fn detached_cache_keeps_all_entries() {
    let mut cache = Cache::new(Policy::Oldest, 3);
    for key in ["a", "b", "c", "d"] {
        cache.put(key);
    }
    cache.configure(None);
    cache.put("e");
    cache.put("f");
    assert_eq!(cache.keys(), set(&["b", "c", "d", "e", "f"]));
}

#[test]
fn reads_are_counted_only_for_caches() {
    let mut cache = Cache::new(Policy::Oldest, 3);
    cache.put("a");
    assert!(cache.get("a") && !cache.get("b") && cache.get("a"));
    let stats = cache.stats();
    assert_eq!((stats.hits, stats.misses), (2, 1));
    cache.configure(None);
    assert!(cache.get("a"));
    assert_eq!(cache.stats(), StatsResponse::default());
}

#[test]
fn locked_entry_does_not_keep_the_leader_busy() {
    let mut cache = Cache::new(Policy::Oldest, 2);
    cache.put("a");
    cache.put("b");
    transactions::lock(&mut cache.partition, cache.map, &["a"]);
    cache.partition.disk_works = false;
    let command = command(cache.map, put("c", "value"));
    cache.partition.send(request::Body::Propose(Propose { command, ..Propose::default() }));
    for _ in 0..50 {
        for write in std::mem::take(&mut cache.partition.writes) {
            cache.partition.replica.handle(cache.partition.now, Input::Persisted(write.token));
        }
        cache.partition.flush();
    }
    assert!(cache.partition.writes.is_empty(), "evictions are proposed without end");
    assert_eq!(cache.keys(), set(&["a", "c"]), "the next entry is evicted instead");
}

#[test]
fn leader_waits_if_all_entries_of_a_cache_are_locked() {
    let mut cache = Cache::new(Policy::Oldest, 2);
    cache.put("a");
    cache.put("b");
    transactions::lock(&mut cache.partition, cache.map, &["a", "b"]);
    cache.configure(eviction(Policy::Oldest, 1));
    assert!(cache.partition.replica.deadline() > cache.partition.now, "nothing can be evicted now");
    assert_eq!(cache.keys(), set(&["a", "b"]));
    transactions::unlock(&mut cache.partition, cache.map);
    cache.partition.run(ms(200));
    assert_eq!(cache.keys(), set(&["b"]));
}

#[test]
fn large_cache_evicts_although_its_oldest_quarter_is_locked() {
    let mut cache = Cache::new(Policy::Oldest, 10_000);
    let keys: Vec<_> = (0..2_000).map(|number| format!("{number:04}")).collect();
    keys.iter().for_each(|key| cache.put(key));
    let oldest: Vec<_> = keys[..600].iter().map(String::as_str).collect();
    for (begun_at, keys) in (1..).zip(oldest.chunks(100)) {
        let transaction = map::Transaction { decided_by: 7, begun_at };
        transactions::lock_by(&mut cache.partition, cache.map, transaction, keys);
    }
    cache.configure(eviction(Policy::Oldest, 1_900));
    cache.partition.run(ms(1_000));
    let left = cache.keys();
    assert!(left.len() <= 1_900, "{}", left.len());
    assert!(oldest.iter().all(|key| left.contains(*key)));
}
