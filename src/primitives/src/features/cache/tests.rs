//! Tests of the limits of caches, without a leader that chooses entries.

use proptest::prelude::*;
use synod_proto::primitive::v1::command::Operation;
use synod_proto::primitive::v1::event::Event;
use synod_proto::primitive::v1::evict::Victim;
use synod_proto::primitive::v1::options::OfType;
use synod_proto::primitive::v1::query::Operation as Query;
use synod_proto::primitive::v1::{
    Command, Create, CreateResponse, Delete, Evict, EvictResponse, Eviction, Options, StatsRequest,
    StatsResponse,
};
use synod_proto::samples::Samples;
use synod_proto::{hash, map};
use synod_types::{ErrorCode, FeatureLevel, PrimitiveId, PrimitiveKind, SlotTable};

use super::*;
use crate::testing::{Machine, described};

/// A map or hash in its own state machine.
struct Tested {
    machine: Machine,
    kind: PrimitiveKind,
    id: PrimitiveId,
}

const fn entries(max_entries: u64) -> Eviction {
    Eviction { max_entries, max_bytes: 0, policy: 0, default_ttl_ms: 0 }
}

impl Tested {
    fn new(kind: PrimitiveKind) -> Self {
        let mut machine = Machine::new();
        let id = machine.create(kind, "c");
        Self { machine, kind, id }
    }

    fn configure(&mut self, eviction: Option<Eviction>) -> Result<CreateResponse, ErrorCode> {
        let options = match self.kind {
            PrimitiveKind::Map => OfType::Map(map::v1::Options { eviction }),
            _ => OfType::Hash(hash::v1::Options { eviction }),
        };
        let (id, create) = described(self.kind, "c");
        let options = Some(Options { of_type: Some(options) });
        self.machine.apply(id, Operation::Create(Create { options, ..create }))
    }

    /// Writes a new value of 10 bytes, and returns its version.
    fn put(&mut self, key: &str) -> u64 {
        let (key, value) = (key.to_owned(), format!("{:010}", self.machine.index.get()).into());
        let put = match self.kind {
            PrimitiveKind::Map => Operation::MapPut(map::v1::PutRequest { key, value, ..Default::default() }),
            _ => {
                let field = hash::v1::Field { name: "f".into(), value, version: 0 };
                let fields = vec![field];
                Operation::HashSet(hash::v1::SetRequest { key, fields, ..Default::default() })
            }
        };
        self.machine.apply::<()>(self.id, put).unwrap();
        self.machine.index.get()
    }

    fn evict(&mut self, victims: &[(&str, u64)]) -> u64 {
        let victim =
            |(key, version): &(&str, u64)| Victim { key: (*key).to_owned().into(), version: *version };
        let evict = Operation::Evict(Evict { victims: victims.iter().map(victim).collect() });
        self.machine.apply::<EvictResponse>(self.id, evict).unwrap().evicted
    }

    fn stats(&mut self) -> StatsResponse {
        let stats = match self.kind {
            PrimitiveKind::Map => Query::MapStats(StatsRequest::default()),
            _ => Query::HashStats(StatsRequest::default()),
        };
        self.machine.query(self.id, stats).unwrap()
    }

    fn keys(&self) -> Vec<String> {
        let found = cache_entries(&self.machine.store, self.machine.environment(), self.id, b"", 10_000);
        let keys = found.unwrap().entries.into_iter().map(|entry| String::from_utf8(entry.key).unwrap());
        keys.collect()
    }
}

const KINDS: [PrimitiveKind; 2] = [PrimitiveKind::Map, PrimitiveKind::Hash];

#[test]
fn evict_removes_unchanged_entries_only_while_a_limit_is_exceeded() {
    for kind in KINDS {
        let mut cache = Tested::new(kind);
        cache.configure(Some(entries(2))).unwrap();
        let versions = ["a", "b", "c", "d"].map(|key| cache.put(key));
        assert_eq!(crowded_caches(&cache.machine.store, 9), Ok(vec![cache.id]));
        let changed = cache.put("a");
        cache.machine.take_changes();
        let victims =
            [("a", versions[0]), ("x", 1), ("b", versions[1]), ("c", versions[2]), ("d", versions[3])];
        assert_eq!(cache.evict(&victims), 2);
        assert_eq!(cache.keys(), ["a", "d"]);
        let evicted = cache.machine.take_changes().into_iter().map(|change| match change.event {
            Event::Map(map::v1::Event { key, event: Some(map::v1::event::Event::Removed(it)) }) => {
                (key, it.evicted)
            }
            Event::Hash(hash::v1::Event { key, event: Some(hash::v1::event::Event::Deleted(it)) }) => {
                (key, it.evicted)
            }
            other => panic!("unexpected event: {other:?}"),
        });
        assert_eq!(evicted.collect::<Vec<_>>(), [("b".to_owned(), true), ("c".to_owned(), true)]);
        assert_eq!(crowded_caches(&cache.machine.store, 9), Ok(vec![]));
        assert_eq!(cache.evict(&[("a", changed)]), 0, "the limit holds");
        assert_eq!((cache.stats().entries, cache.stats().evictions), (2, 2));
    }
}

#[test]
fn limits_attach_and_detach_while_entries_exist() {
    for kind in KINDS {
        let mut cache = Tested::new(kind);
        for number in 0..900 {
            cache.put(&format!("{number:04}"));
        }
        cache.configure(Some(entries(5_000))).unwrap();
        assert!((1..900).contains(&cache.stats().entries), "the work of one command is bounded");
        cache.put("0000x");
        cache.put("9999");
        assert!(cache.machine.advance_ms(0) > 1);
        let bytes = if kind == PrimitiveKind::Map { 14 } else { 15 };
        assert_eq!((cache.stats().entries, cache.stats().bytes), (902, 902 * bytes + 1));
        cache.configure(None).unwrap();
        assert_eq!(cache.stats(), StatsResponse::default());
        assert_eq!((cache.keys().len(), caches(&cache.machine.store).unwrap().len()), (902, 0));
        assert_eq!(cache.evict(&[("0000", 1)]), 0);
        cache.configure(Some(entries(5_000))).unwrap();
        let deleted = cache.machine.apply::<()>(cache.id, Operation::Delete(Delete {}));
        assert_eq!(deleted, Ok(()));
        cache.machine.advance_ms(0);
        assert!(cache.machine.is_empty(), "nothing stays behind");
    }
}

#[test]
fn writes_hold_the_second_limit_without_a_leader() {
    for kind in KINDS {
        let mut cache = Tested::new(kind);
        cache.configure(Some(entries(10))).unwrap();
        for number in 0..1_500 {
            cache.put(&format!("{:04}", number * 7 % 1_500));
            assert!(cache.stats().entries <= 10 + ENTRIES_ABOVE);
        }
        assert_eq!(cache.stats().evictions, 1_500 - 10 - ENTRIES_ABOVE);
        assert!(cache.keys().contains(&format!("{:04}", 1_499 * 7 % 1_500)), "the last write stays");
    }
}

#[test]
fn writes_without_a_ttl_get_the_default() {
    for kind in KINDS {
        let mut cache = Tested::new(kind);
        cache.put("before");
        cache.configure(Some(Eviction { default_ttl_ms: 100, ..entries(0) })).unwrap();
        cache.put("a");
        cache.machine.advance_ms(60);
        cache.put("a");
        cache.put("b");
        assert_eq!(cache.machine.advance_ms(99), 0);
        assert_eq!(cache.machine.advance_ms(1), 2);
        assert_eq!((cache.keys(), cache.stats().expirations), (vec!["before".to_owned()], 2));
        let too_long = cache.configure(Some(Eviction { default_ttl_ms: u64::MAX, ..entries(0) }));
        assert_eq!(too_long, Err(ErrorCode::Invalid));
    }
}

#[test]
fn each_partition_has_an_equal_share_of_the_limits() {
    let mut cache = Tested::new(PrimitiveKind::Map);
    cache.machine.placement.slots = SlotTable::new(3).unwrap();
    cache.configure(Some(Eviction { max_bytes: 300, ..entries(10) })).unwrap();
    let state = Cache::read(&cache.machine.store, cache.id).unwrap().unwrap();
    assert_eq!((state.limits.max_entries, state.limits.max_bytes), (4, 100));
}

proptest! {
    /// The numbers match the entries after every command, whatever it does.
    #[test]
    fn entries_and_bytes_are_exact(
        kind in prop::sample::select(KINDS.to_vec()),
        steps in prop::collection::vec((0u8..12, prop::collection::vec(any::<u64>(), 0..24)), 1..80),
    ) {
        let (samples, mut cache) = (Samples::default(), Tested::new(kind));
        for (action, numbers) in steps {
            let mut numbers = numbers.into_iter();
            let mut random = |bound| numbers.next().and_then(|number| number.checked_rem(bound)).unwrap_or(0);
            match action {
                0 => _ = cache.configure((random(4) > 0).then(|| entries(random(4)))),
                1 => _ = cache.machine.advance_ms(random(200)),
                _ => {
                    let operation = samples.command(kind, cache.machine.index.get(), &mut random);
                    let command = Command { primitive: cache.id.get(), operation, ..Default::default() };
                    _ = cache.machine.apply_encoded(command);
                }
            }
            let Some(state) = Cache::read(&cache.machine.store, cache.id).unwrap() else { continue };
            let found = cache_entries(&cache.machine.store, cache.machine.environment(), cache.id, b"", 100);
            let found = found.unwrap().entries;
            let bytes = found.iter().map(|entry| entry.bytes).sum::<u64>();
            prop_assert_eq!(state.size(), (found.len() as u64, bytes));
        }
    }
}

#[test]
fn entry_that_can_never_fit_is_rejected_by_every_write() {
    use map::v1::transact_request::Operation as Numbered;
    use map::v1::transact_request::operation::Operation as Part;
    let (key, value) = (|| "k".to_owned(), || bytes::Bytes::from(vec![0; 100]));
    let put = map::v1::PutRequest { key: key(), value: value(), ..Default::default() };
    let operations = vec![Numbered { operation: Some(Part::Put(put.clone())), number: 0 }];
    let fields = vec![hash::v1::Field { name: "g".into(), value: value().slice(..95), version: 0 }];
    for write in [
        Operation::MapPut(put),
        Operation::MapInsert(map::v1::InsertRequest {
            key: "new".into(),
            value: value(),
            ..Default::default()
        }),
        Operation::MapUpdate(map::v1::UpdateRequest { key: key(), value: value(), ..Default::default() }),
        Operation::MapIncrement(map::v1::IncrementRequest { key: key().repeat(100), ..Default::default() }),
        Operation::MapTransact(map::v1::TransactRequest { operations: operations.clone(), primitive: None }),
        Operation::MapPrepare(map::v1::PrepareRequest { operations, timeout_ms: 100, transaction: None }),
        // The field fits alone, but not with the other one of its key.
        Operation::HashSet(hash::v1::SetRequest { key: key(), fields, ..Default::default() }),
        Operation::HashIncrement(hash::v1::IncrementRequest {
            key: key(),
            name: key().repeat(95),
            ..Default::default()
        }),
    ] {
        for (level, result) in
            [(FeatureLevel::LATEST, Err(ErrorCode::Invalid)), (FeatureLevel::FIRST, Ok(()))]
        {
            let mut cache = Tested::new(write.kind().unwrap());
            cache.machine.level = level;
            cache.configure(Some(Eviction { max_bytes: 100, ..entries(0) })).unwrap();
            cache.put("k");
            assert_eq!(cache.machine.apply::<()>(cache.id, write.clone()), result, "{write:?}");
        }
    }
}
