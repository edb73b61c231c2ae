//! Endless sequences of typical writes and reads for each primitive type. All of them succeed, and the state stays bounded.

use bytes::Bytes;
use synod_types::PrimitiveKind;

use super::{Operation, QueryOperation};
use crate::etcd::etcdserverpb as etcd;
use crate::{count_min, hash, lock, stream};

/// Number of keys, elements or messages in a full primitive.
pub const KEYS: u64 = 100_000;

fn key(number: u64) -> String {
    format!("{:064}", number.wrapping_mul(0x9e37_79b9_7f4a_7c15) % KEYS)
}

fn id(number: u64) -> String {
    number.to_string()
}

fn items(number: u64) -> Vec<Bytes> {
    vec![key(number).into()]
}

const fn bytes() -> Bytes {
    Bytes::from_static(&[7; 256])
}

/// A command with these fields, and defaults for the others.
macro_rules! command {
    ($operation:ident, $module:ident::$request:ident { $($field:ident $(: $value:expr)?),* }) => {
        Operation::$operation(crate::$module::v1::$request { $($field $(: $value)?,)* ..Default::default() })
    };
}

/// A query with these fields, and defaults for the others.
macro_rules! query {
    ($operation:ident, $module:ident::$request:ident { $($field:ident $(: $value:expr)?),* }) => {
        QueryOperation::$operation(crate::$module::v1::$request { $($field $(: $value)?,)* ..Default::default() })
    };
}

/// A typical write, and the command that removes its data if the state would grow without it. Numbers start at 0.
pub fn commands(kind: PrimitiveKind, number: u64) -> (Operation, Option<Operation>) {
    let Typical { write, removal, .. } = typical(kind);
    let removal = match removal {
        Removal::None => None,
        Removal::Own(remove) => Some(remove(number)),
        Removal::Oldest(remove) => number.checked_sub(KEYS).map(remove),
    };
    (write(number), removal)
}

/// The writes to a new primitive after which each [`read`] with a number below `count` finds data.
pub fn writes_before_reads(kind: PrimitiveKind, count: u64) -> impl Iterator<Item = Operation> {
    let Typical { write, removal, .. } = typical(kind);
    let commit: Request =
        |number| command!(ObjectsCommit, objects::CommitRequest { name: id(number), upload_id: id(number) });
    let (write, count) = match removal {
        // The typical write does not complete an object.
        _ if kind == PrimitiveKind::Objects => (commit, count),
        Removal::Own(_) => (write, 1),
        Removal::None | Removal::Oldest(_) => (write, count),
    };
    (0..count).map(write)
}

/// A typical read.
pub fn read(kind: PrimitiveKind, number: u64) -> QueryOperation {
    (typical(kind).read)(number)
}

/// Returns the command with a number.
type Request = fn(u64) -> Operation;

/// The requests of one type.
struct Typical {
    write: Request,
    removal: Removal,
    read: fn(u64) -> QueryOperation,
}

/// The command that undoes the write with a number.
enum Removal {
    /// The state stays bounded without one.
    None,
    /// It follows its write at once.
    Own(Request),
    /// It removes the oldest data of a full primitive.
    Oldest(Request),
}

const fn typical(kind: PrimitiveKind) -> Typical {
    match kind {
        PrimitiveKind::Counter => COUNTER,
        PrimitiveKind::Value => VALUE,
        PrimitiveKind::Map => MAP,
        PrimitiveKind::Set => SET,
        PrimitiveKind::Lock => LOCK,
        PrimitiveKind::Election => ELECTION,
        PrimitiveKind::MultiMap => MULTIMAP,
        PrimitiveKind::Hash => HASH,
        PrimitiveKind::List => LIST,
        PrimitiveKind::IndexedMap => INDEXED_MAP,
        PrimitiveKind::Queue => QUEUE,
        PrimitiveKind::Semaphore => SEMAPHORE,
        PrimitiveKind::Keyspace => KEYSPACE,
        PrimitiveKind::Stream => STREAM,
        PrimitiveKind::Bloom => BLOOM,
        PrimitiveKind::HyperLogLog => HYPERLOGLOG,
        PrimitiveKind::CountMin => COUNT_MIN,
        PrimitiveKind::TopK => TOP_K,
        PrimitiveKind::TDigest => T_DIGEST,
        PrimitiveKind::Objects => OBJECTS,
    }
}

const COUNTER: Typical = Typical {
    write: |_| command!(CounterIncrement, counter::IncrementRequest { delta: 1 }),
    removal: Removal::None,
    read: |_| QueryOperation::CounterGet(Default::default()),
};

const VALUE: Typical = Typical {
    write: |_| command!(ValueSet, value::SetRequest { value: bytes() }),
    removal: Removal::None,
    read: |_| QueryOperation::ValueGet(Default::default()),
};

const MAP: Typical = Typical {
    write: |number| command!(MapPut, map::PutRequest { key: key(number), value: bytes() }),
    removal: Removal::None,
    read: |number| query!(MapGet, map::GetRequest { key: key(number) }),
};

const SET: Typical = Typical {
    write: |number| command!(SetAdd, set::AddRequest { element: id(number) }),
    removal: Removal::Oldest(|number| command!(SetRemove, set::RemoveRequest { element: id(number) })),
    read: |number| query!(SetContains, set::ContainsRequest { element: id(number) }),
};

const LOCK: Typical = Typical {
    write: |number| {
        command!(
            LockAcquire,
            lock::AcquireRequest { request_id: id(number), mode: lock::v1::Mode::Write.into() }
        )
    },
    removal: Removal::Own(|number| command!(LockRelease, lock::ReleaseRequest { request_id: id(number) })),
    read: |_| QueryOperation::LockGet(Default::default()),
};

const ELECTION: Typical = Typical {
    write: |number| command!(ElectionEnter, election::EnterRequest { candidate: id(number) }),
    removal: Removal::Own(|number| {
        command!(ElectionWithdraw, election::WithdrawRequest { candidate: id(number) })
    }),
    read: |_| QueryOperation::ElectionGet(Default::default()),
};

const MULTIMAP: Typical = Typical {
    write: |number| command!(MultimapAdd, multimap::AddRequest { key: id(0), values: vec![id(number)] }),
    removal: Removal::Oldest(|number| {
        command!(MultimapRemove, multimap::RemoveRequest { key: id(0), values: vec![id(number)] })
    }),
    read: |number| query!(MultimapContains, multimap::ContainsRequest { key: id(0), value: id(number) }),
};

const HASH: Typical = Typical {
    write: |number| {
        let field = hash::v1::Field { name: key(number), value: bytes(), version: 0 };
        command!(HashSet, hash::SetRequest { key: id(0), fields: vec![field] })
    },
    removal: Removal::None,
    read: |number| query!(HashGet, hash::GetRequest { key: id(0), names: vec![key(number)] }),
};

const LIST: Typical = Typical {
    write: |_| command!(ListInsert, list::InsertRequest { values: vec![bytes()] }),
    removal: Removal::Oldest(|number| command!(ListRemove, list::RemoveRequest { position: number % KEYS })),
    read: |number| query!(ListGet, list::GetRequest { position: number, limit: 1 }),
};

const INDEXED_MAP: Typical = Typical {
    write: |number| {
        command!(IndexedMapAppend, indexed_map::AppendRequest { key: id(number), value: bytes() })
    },
    removal: Removal::Oldest(|number| {
        command!(IndexedMapRemove, indexed_map::RemoveRequest { key: id(number) })
    }),
    read: |number| query!(IndexedMapGet, indexed_map::GetRequest { key: id(number) }),
};

const QUEUE: Typical = Typical {
    write: |_| command!(QueuePush, queue::PushRequest { values: vec![bytes()] }),
    removal: Removal::Oldest(|_| command!(QueuePop, queue::PopRequest { count: 1 })),
    read: |_| query!(QueueList, queue::ListRequest { limit: 1 }),
};

const SEMAPHORE: Typical = Typical {
    write: |number| command!(SemaphoreAcquire, lock::AcquireRequest { request_id: id(number), limit: 8 }),
    removal: Removal::Own(|number| {
        command!(SemaphoreRelease, lock::ReleaseRequest { request_id: id(number) })
    }),
    read: |_| QueryOperation::SemaphoreGet(Default::default()),
};

const KEYSPACE: Typical = Typical {
    write: |number| {
        let put = etcd::PutRequest { key: key(number).into(), value: bytes(), ..Default::default() };
        let success = vec![etcd::RequestOp { request: Some(etcd::request_op::Request::RequestPut(put)) }];
        let transaction = Some(etcd::TxnRequest { success, ..Default::default() });
        command!(KeyspaceTransact, keyspace::TransactRequest { transaction })
    },
    removal: Removal::Oldest(|number| {
        command!(KeyspaceCompact, keyspace::CompactRequest { revision: number as i64 + 2 })
    }),
    read: |number| {
        let range = Some(etcd::RangeRequest { key: key(number).into(), ..Default::default() });
        query!(KeyspaceRange, keyspace::RangeRequest { range })
    },
};

const STREAM: Typical = Typical {
    write: |_| {
        let message = stream::v1::NewMessage { subject: id(0), payload: bytes(), ..Default::default() };
        command!(StreamPublish, stream::PublishRequest { messages: vec![message] })
    },
    removal: Removal::Oldest(|number| command!(StreamRemove, stream::RemoveRequest { sequence: number + 1 })),
    read: |number| query!(StreamGet, stream::GetRequest { sequence: number + 1 }),
};

const BLOOM: Typical = Typical {
    write: |number| command!(BloomAdd, bloom::AddRequest { items: items(number) }),
    removal: Removal::None,
    read: |number| query!(BloomContains, bloom::ContainsRequest { items: items(number) }),
};

const HYPERLOGLOG: Typical = Typical {
    write: |number| command!(HyperloglogAdd, hyperloglog::AddRequest { items: items(number) }),
    removal: Removal::None,
    read: |_| QueryOperation::HyperloglogCount(Default::default()),
};

const COUNT_MIN: Typical = Typical {
    write: |number| {
        let increment = count_min::v1::Increment { item: key(number).into(), count: None };
        command!(CountMinIncrement, count_min::IncrementRequest { increments: vec![increment] })
    },
    removal: Removal::None,
    read: |number| query!(CountMinQuery, count_min::QueryRequest { items: items(number) }),
};

const TOP_K: Typical = Typical {
    write: |number| command!(TopKAdd, top_k::AddRequest { items: items(number) }),
    removal: Removal::None,
    read: |_| QueryOperation::TopKList(Default::default()),
};

const T_DIGEST: Typical = Typical {
    write: |number| command!(TDigestAdd, t_digest::AddRequest { values: vec![(number % KEYS) as f64] }),
    removal: Removal::None,
    read: |_| query!(TDigestQuantile, t_digest::QuantileRequest { quantiles: vec![0.99] }),
};

const OBJECTS: Typical = Typical {
    write: |number| command!(ObjectsAppend, objects::AppendRequest { upload_id: id(number), data: bytes() }),
    removal: Removal::Own(|number| command!(ObjectsAbort, objects::AbortRequest { upload_id: id(number) })),
    read: |number| query!(ObjectsInfo, objects::InfoRequest { name: id(number) }),
};
