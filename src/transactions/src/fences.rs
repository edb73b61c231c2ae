//! The confirmation of a fencing token that a primitive with many locks cannot judge. The order of the steps matters:
//!
//! 1. Read the index of the primitive's partition.
//! 2. Send the [`questions`] to the partition of the lock's name, as linearizable queries.
//! 3. If the token is the latest one, send the [`confirmation`], and repeat the write.

use bytes::Bytes;
use prost::Message as _;
use synod_proto::primitive::v1::command::Operation as Write;
use synod_proto::primitive::v1::query::Operation as Read;
use synod_proto::primitive::v1::{Command, ConfirmFence, Query};
use synod_proto::{election, lock};
use synod_types::{PrimitiveId, PrimitiveKind};

/// An encoded query for each type that can have issued a token under this name.
pub fn questions(application: &str, name: &str, fence: u64) -> [(PrimitiveKind, Bytes); 3] {
    let grant = || lock::v1::GetRequest { primitive: None, fence };
    let reads = [
        (PrimitiveKind::Lock, Read::LockGet(grant())),
        (PrimitiveKind::Election, Read::ElectionGet(Default::default())),
        (PrimitiveKind::Semaphore, Read::SemaphoreGet(grant())),
    ];
    reads.map(|(kind, read)| {
        let primitive = PrimitiveId::of(application, kind, name).get();
        (kind, Query { primitive, must_exist: false, operation: Some(read) }.encode_to_vec().into())
    })
}

/// Whether the response to a question shows that the token is held, and that no greater one exists.
pub fn is_latest(kind: PrimitiveKind, response: Bytes, fence: u64) -> bool {
    if kind == PrimitiveKind::Election {
        let term = election::v1::GetResponse::decode(response).ok().and_then(|found| found.term);
        return term.is_some_and(|term| !term.leader.is_empty() && term.id == fence);
    }
    lock::v1::GetResponse::decode(response)
        .is_ok_and(|found| !found.holders.is_empty() && found.last_fence == fence)
}

/// The encoded command that confirms the token of a rejected one.
pub fn confirmation(rejected: &Bytes, index: u64) -> Bytes {
    let Command { primitive, guard, operation, .. } = Command::decode(rejected.clone()).unwrap_or_default();
    let destination = match operation {
        Some(Write::ListMove(request) | Write::QueueMove(request)) => request.destination,
        _ => String::new(),
    };
    let operation = Some(Write::ConfirmFence(ConfirmFence { index, destination }));
    Command { primitive, guard, operation, ..Command::default() }.encode_to_vec().into()
}
