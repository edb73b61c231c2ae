//! The methods of the nodes that the console can call. All of them only read.

use std::sync::LazyLock;

use prost_reflect::{DescriptorPool, MethodDescriptor};
use synod_types::{Error, ErrorCode, shortened};

/// The name in the route, the method, and the fields of its request that are parameters. The console sets the field
/// `primitive` itself. A parameter has the last name of its path.
pub(super) type Row = (&'static str, &'static str, &'static [&'static str]);

/// Methods with a finite response.
pub(super) const READS: &[Row] = &[
    ("keys", "group.v1.Group/List", &["kind", "prefix", "start", "after", "limit"]),
    ("len", "group.v1.Group/Len", &["kind"]),
    ("options", "group.v1.Group/GetOptions", &["kind"]),
    ("ttl", "group.v1.Group/Ttl", &["kind", "ttl.keys", "ttl.of_key"]),
    ("map-entry", "map.v1.Map/Get", &["key"]),
    ("hash-fields", "hash.v1.Hash/Fields", &["key", "after", "limit"]),
    ("multimap-values", "multimap.v1.MultiMap/Get", &["key", "after", "limit"]),
    ("list", "list.v1.List/Get", &["position", "limit"]),
    ("indexed-map", "indexed_map.v1.IndexedMap/List", &["after", "limit"]),
    ("keyspace", "keyspace.v1.Keyspace/Range", &["range.key", "range.range_end", "range.limit"]),
    ("objects", "objects.v1.Objects/List", &["prefix", "start", "after", "limit"]),
    ("counter", "counter.v1.Counter/Get", &[]),
    ("value", "value.v1.Value/Get", &[]),
    ("lock", "lock.v1.Lock/Get", &[]),
    ("semaphore", "semaphore.v1.Semaphore/Get", &[]),
    ("election", "election.v1.Election/Get", &[]),
    ("queue", "queue.v1.Queue/Len", &[]),
    ("queue-messages", "queue.v1.Queue/List", &["dead", "state", "after", "limit"]),
    ("queue-message", "queue.v1.Queue/Get", &["id"]),
    ("stream", "stream.v1.Stream/Info", &[]),
    (
        "stream-messages",
        "stream.v1.Stream/List",
        &["sequence", "filter", "limit", "newest_first", "since_ms"],
    ),
    ("stream-consumers", "stream.v1.Stream/ListConsumers", &["after"]),
    ("stream-backlog", "stream.v1.Stream/Backlog", &["consumer"]),
    ("stream-pending", "stream.v1.Stream/ListPending", &["consumer", "after", "limit"]),
    ("stream-failed", "stream.v1.Stream/ListFailed", &["consumer", "sequence"]),
    ("bloom", "bloom.v1.Bloom/Info", &[]),
    ("hyperloglog", "hyperloglog.v1.HyperLogLog/Count", &[]),
    ("top-k", "top_k.v1.TopK/List", &[]),
    ("t-digest", "t_digest.v1.TDigest/Info", &[]),
];

/// Methods that stream changes.
pub(super) const WATCHES: &[Row] = &[
    ("events", "group.v1.Group/Watch", &["kind", "prefix"]),
    ("keyspace", "group.v1.Group/Follow", &["key", "range_end"]),
];

/// Its request has a group and an application instead of a primitive.
pub(super) const LIST_PRIMITIVES: &str = "group.v1.Group/ListPrimitives";

pub(super) fn find(rows: &'static [Row], name: &str) -> Result<&'static Row, Error> {
    rows.iter().find(|(known, ..)| *known == name).ok_or_else(|| {
        let known = rows.iter().map(|(known, ..)| *known).collect::<Vec<_>>().join(", ");
        Error::new(ErrorCode::NotFound, format!("unknown read \"{}\": use one of {known}", shortened(name)))
    })
}

pub(super) fn method(path: &str) -> Result<MethodDescriptor, Error> {
    static POOL: LazyLock<Option<DescriptorPool>> =
        LazyLock::new(|| DescriptorPool::decode(synod_proto::DESCRIPTORS).ok());
    let found = path.split_once('/').and_then(|(service, name)| {
        POOL.as_ref()?
            .get_service_by_name(&format!("synod.{service}"))?
            .methods()
            .find(|it| it.name() == name)
    });
    found.ok_or_else(|| Error::new(ErrorCode::Internal, format!("the protocol has no method {path}")))
}
