//! An endless sequence of typical writes for each primitive type. All of them succeed, and the state stays bounded.

use bytes::Bytes;
use synod_types::PrimitiveKind;

use super::Operation;
use crate::etcd::etcdserverpb as etcd;
use crate::{count_min, hash, lock, stream};

/// Number of keys, elements or messages in a full primitive.
pub const KEYS: u64 = 100_000;

fn key(number: u64) -> String {
    format!("{:064}", number.wrapping_mul(0x9e37_79b9_7f4a_7c15) % KEYS)
}

/// A command with these fields, and defaults for the others.
macro_rules! command {
    ($operation:ident, $module:ident::$request:ident { $($field:ident $(: $value:expr)?),* }) => {
        Operation::$operation(crate::$module::v1::$request { $($field $(: $value)?,)* ..Default::default() })
    };
}

/// A typical write, and the command that removes its data if the state would grow without it. Numbers start at 0.
pub fn commands(kind: PrimitiveKind, number: u64) -> (Operation, Option<Operation>) {
    use PrimitiveKind as Kind;
    let (bytes, id) = (Bytes::from_static(&[7; 256]), |number: u64| number.to_string());
    let (items, oldest) = (|| vec![key(number).into()], number.saturating_sub(KEYS));
    let write = match kind {
        Kind::Counter => command!(CounterIncrement, counter::IncrementRequest { delta: 1 }),
        Kind::Value => command!(ValueSet, value::SetRequest { value: bytes }),
        Kind::Map => command!(MapPut, map::PutRequest { key: key(number), value: bytes }),
        Kind::Set => command!(SetAdd, set::AddRequest { element: id(number) }),
        Kind::Lock => command!(
            LockAcquire,
            lock::AcquireRequest { request_id: id(number), mode: lock::v1::Mode::Write.into() }
        ),
        Kind::Semaphore => {
            command!(SemaphoreAcquire, lock::AcquireRequest { request_id: id(number), limit: 8 })
        }
        Kind::Election => command!(ElectionEnter, election::EnterRequest { candidate: id(number) }),
        Kind::MultiMap => {
            command!(MultimapAdd, multimap::AddRequest { key: id(0), values: vec![id(number)] })
        }
        Kind::Hash => {
            let field = hash::v1::Field { name: key(number), value: bytes, version: 0 };
            command!(HashSet, hash::SetRequest { key: id(0), fields: vec![field] })
        }
        Kind::List => command!(ListInsert, list::InsertRequest { values: vec![bytes] }),
        Kind::IndexedMap => {
            command!(IndexedMapAppend, indexed_map::AppendRequest { key: id(number), value: bytes })
        }
        Kind::Queue => command!(QueuePush, queue::PushRequest { values: vec![bytes] }),
        Kind::Keyspace => {
            let put = etcd::PutRequest { key: key(number).into(), value: bytes, ..Default::default() };
            let success = vec![etcd::RequestOp { request: Some(etcd::request_op::Request::RequestPut(put)) }];
            let transaction = Some(etcd::TxnRequest { success, ..Default::default() });
            command!(KeyspaceTransact, keyspace::TransactRequest { transaction })
        }
        Kind::Stream => {
            let message = stream::v1::NewMessage { subject: id(0), payload: bytes, ..Default::default() };
            command!(StreamPublish, stream::PublishRequest { messages: vec![message] })
        }
        Kind::Bloom => command!(BloomAdd, bloom::AddRequest { items: items() }),
        Kind::HyperLogLog => command!(HyperloglogAdd, hyperloglog::AddRequest { items: items() }),
        Kind::CountMin => {
            let increment = count_min::v1::Increment { item: key(number).into(), count: None };
            command!(CountMinIncrement, count_min::IncrementRequest { increments: vec![increment] })
        }
        Kind::TopK => command!(TopKAdd, top_k::AddRequest { items: items() }),
        Kind::TDigest => command!(TDigestAdd, t_digest::AddRequest { values: vec![(number % KEYS) as f64] }),
        Kind::Objects => {
            command!(ObjectsAppend, objects::AppendRequest { upload_id: id(number), data: bytes })
        }
    };
    (write, removal(kind, number, oldest))
}

/// Ends the request with this number, or removes the oldest data of a full primitive.
fn removal(kind: PrimitiveKind, number: u64, oldest: u64) -> Option<Operation> {
    use PrimitiveKind as Kind;
    let (own, old) = (|| number.to_string(), || oldest.to_string());
    Some(match kind {
        Kind::Lock => command!(LockRelease, lock::ReleaseRequest { request_id: own() }),
        Kind::Semaphore => command!(SemaphoreRelease, lock::ReleaseRequest { request_id: own() }),
        Kind::Election => command!(ElectionWithdraw, election::WithdrawRequest { candidate: own() }),
        Kind::Objects => command!(ObjectsAbort, objects::AbortRequest { upload_id: own() }),
        _ if number < KEYS => return None,
        Kind::Set => command!(SetRemove, set::RemoveRequest { element: old() }),
        Kind::MultiMap => {
            command!(MultimapRemove, multimap::RemoveRequest { key: "0".into(), values: vec![old()] })
        }
        Kind::List => command!(ListRemove, list::RemoveRequest { position: number % KEYS }),
        Kind::IndexedMap => command!(IndexedMapRemove, indexed_map::RemoveRequest { key: old() }),
        Kind::Queue => command!(QueuePop, queue::PopRequest { count: 1 }),
        Kind::Stream => command!(StreamRemove, stream::RemoveRequest { sequence: oldest + 1 }),
        Kind::Keyspace => command!(KeyspaceCompact, keyspace::CompactRequest { revision: oldest as i64 + 2 }),
        _ => return None,
    })
}
