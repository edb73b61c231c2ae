//! Requests to the primitives of the simulation.

use synod_proto::primitive::v1::command::Operation;
use synod_proto::primitive::v1::options::OfType;
use synod_proto::primitive::v1::query::Operation as QueryOperation;
use synod_proto::primitive::v1::{CollectionOptions, Command, Create, Eviction, Options, Query, Scan};
use synod_proto::samples::Draft;
use synod_proto::{bloom, hash, map, queue, semaphore, set};
use synod_types::{PrimitiveId, PrimitiveKind};

use super::random::SeededRandom;
use super::workload::{APPLICATION, ClientRequest, primitive};

/// A key of the maximum length.
pub(super) const LONG_KEY: &str =
    "a key as long as the limit, which is also the prefix of a watch and of a listing";

pub(super) const KEYS: [&str; 4] = ["a", "ab", "b", LONG_KEY];

impl ClientRequest {
    /// The request for a primitive. The first use creates primitives that are not keyed.
    pub(super) fn of(draft: Draft, kind: PrimitiveKind, number: u64, random: &mut SeededRandom) -> Self {
        let (primitive, name) = primitive(kind, number);
        let primitive = primitive.get();
        match draft {
            Draft::Command(operation) => {
                let first_use = (!kind.is_keyed()).then(|| creation(kind, name));
                let operation = Some(operation);
                let expected_version = (has_versions(kind) && random.one_in(8)).then_some(0);
                Self::Command(Command { primitive, first_use, guard: None, expected_version, operation })
            }
            Draft::Query(operation) => {
                let query = Query { primitive, operation: Some(operation), ..Default::default() };
                if random.one_in(4) { Self::Sequential(query) } else { Self::Query(query) }
            }
            Draft::Scan(operation) => {
                let scan = Scan { primitive, operation: Some(operation), ..Default::default() };
                if random.one_in(2) { Self::SequentialScan(scan) } else { Self::Scan(scan) }
            }
        }
    }
}

/// Whether commands can have an expected version, and the model of the type knows it.
pub(super) const fn has_versions(kind: PrimitiveKind) -> bool {
    use PrimitiveKind as Kind;
    matches!(kind, Kind::List | Kind::MultiMap | Kind::Queue | Kind::Objects | Kind::HyperLogLog | Kind::TopK)
}

pub(super) fn creation(kind: PrimitiveKind, name: String) -> Create {
    Create { application: APPLICATION.to_owned(), kind: kind.number(), name, options: None }
}

/// Limits that the workload reaches. Hashes are caches with fewer entries than keys.
fn options(kind: PrimitiveKind) -> Option<Options> {
    let (eviction, default_ttl_ms) = (Some(Eviction { max_entries: 2, ..Eviction::default() }), 2_000);
    let of_type = match kind {
        PrimitiveKind::Hash => OfType::Hash(hash::v1::Options { eviction }),
        PrimitiveKind::IndexedMap => OfType::IndexedMap(CollectionOptions { max_len: 3, default_ttl_ms }),
        PrimitiveKind::List => OfType::List(CollectionOptions { max_len: 6, default_ttl_ms }),
        PrimitiveKind::MultiMap => OfType::Multimap(CollectionOptions { max_len: 3, default_ttl_ms }),
        PrimitiveKind::Objects => OfType::Objects(CollectionOptions { max_len: 3, default_ttl_ms }),
        PrimitiveKind::Queue => {
            OfType::Queue(queue::v1::Options { max_len: 6, default_ttl_ms, max_deliveries: 2 })
        }
        PrimitiveKind::Semaphore => OfType::Semaphore(semaphore::v1::Options { limit: 3 }),
        _ => return None,
    };
    Some(Options { of_type: Some(of_type) })
}

pub(super) fn create(kind: PrimitiveKind, name: String) -> Operation {
    Operation::Create(Create { options: options(kind), ..creation(kind, name) })
}

/// A cheap read of an existing primitive.
pub(super) fn cheap_read() -> Query {
    let (id, _) = primitive(PrimitiveKind::Counter, 0);
    Query {
        primitive: id.get(),
        operation: Some(QueryOperation::CounterGet(Default::default())),
        ..Default::default()
    }
}

/// Reads that together cover the whole state of a primitive.
pub(super) fn reads_of_all(kind: PrimitiveKind, id: PrimitiveId) -> Vec<Query> {
    let query = |operation| Query { primitive: id.get(), operation: Some(operation), ..Default::default() };
    let of_keys = |read: &dyn Fn(String) -> QueryOperation| {
        KEYS.iter().map(|key| query(read((*key).to_owned()))).collect::<Vec<_>>()
    };
    match kind {
        PrimitiveKind::Counter => vec![query(QueryOperation::CounterGet(Default::default()))],
        PrimitiveKind::Value => vec![query(QueryOperation::ValueGet(Default::default()))],
        PrimitiveKind::Lock => vec![query(QueryOperation::LockGet(Default::default()))],
        PrimitiveKind::Election => vec![query(QueryOperation::ElectionGet(Default::default()))],
        PrimitiveKind::Map => {
            of_keys(&|key| QueryOperation::MapGet(map::v1::GetRequest { key, ..Default::default() }))
        }
        PrimitiveKind::Set => of_keys(&|element| {
            QueryOperation::SetContains(set::v1::ContainsRequest { element, ..Default::default() })
        }),
        PrimitiveKind::Stream => vec![
            query(QueryOperation::StreamInfo(Default::default())),
            query(QueryOperation::StreamList(Default::default())),
        ],
        PrimitiveKind::Bloom => {
            // The frequent items of the samples.
            let items = ["", "0", "1", "2", "same"].map(bytes::Bytes::from).to_vec();
            vec![query(QueryOperation::BloomContains(bloom::v1::ContainsRequest { primitive: None, items }))]
        }
        PrimitiveKind::CountMin => vec![query(QueryOperation::CountMinQuery(Default::default()))],
        PrimitiveKind::TDigest => vec![query(QueryOperation::TDigestInfo(Default::default()))],
        // Without a model, nothing learns from the reads.
        _ => Vec::new(),
    }
}
