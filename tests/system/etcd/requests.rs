//! Random requests of etcd clients, and their responses without what differs between servers.

use synod_proto::etcd::etcdserverpb::compare::TargetUnion;
use synod_proto::etcd::etcdserverpb::request_op::Request as Operation;
use synod_proto::etcd::etcdserverpb::*;
use tonic::{Response, Status};

use super::server::Clients;

/// A random number generator (splitmix64).
pub(crate) struct Random(pub(crate) u64);

impl Random {
    pub(crate) fn below(&mut self, bound: u64) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mixed = (self.0 ^ (self.0 >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        (mixed ^ (mixed >> 31)) % bound
    }

    fn one_in(&mut self, bound: u64) -> bool {
        self.below(bound) == 0
    }

    fn pick<T: Copy>(&mut self, from: &[T]) -> T {
        from[usize::try_from(self.below(from.len() as u64)).unwrap()]
    }
}

/// A request.
#[derive(Clone, Debug)]
pub(crate) enum Request {
    Range(RangeRequest),
    Put(PutRequest),
    Delete(DeleteRangeRequest),
    Txn(TxnRequest),
    Compact(CompactionRequest),
    Grant(LeaseGrantRequest),
    Revoke(LeaseRevokeRequest),
    TimeToLive(LeaseTimeToLiveRequest),
    Watch(WatchCreateRequest),
}

const KEYS: [&[u8]; 9] = [b"a", b"a\0", b"a\0b", b"ab", b"b", b"\xff", b"c", b"d", b""];
const ENDS: [&[u8]; 8] = [b"", b"", b"\0", b"b", b"c", b"\xff\xff", b"a", b"a\0b"];
const VALUES: [&[u8]; 4] = [b"1", b"2", b"", b"longer"];
const LEASES: [i64; 5] = [0, 0, 0, 7, 8];

fn key(random: &mut Random) -> bytes::Bytes {
    // An empty key is invalid, so it is rare.
    let all = if random.one_in(12) { &KEYS[..] } else { &KEYS[..8] };
    bytes::Bytes::from_static(random.pick(all))
}

/// A revision near the current one, or 0.
fn revision(random: &mut Random, current: i64) -> i64 {
    if random.one_in(2) { 0 } else { (current + 1 - random.below(12) as i64).max(0) }
}

fn range(random: &mut Random, current: i64) -> RangeRequest {
    let mut range = RangeRequest {
        key: key(random),
        range_end: bytes::Bytes::from_static(random.pick(&ENDS)),
        limit: random.pick(&[0, 0, 1, 2, 3]),
        revision: revision(random, current),
        keys_only: random.one_in(5),
        count_only: random.one_in(6),
        serializable: random.one_in(4),
        ..Default::default()
    };
    if random.one_in(2) {
        range.sort_order = random.pick(&[0, 1, 2, 2, 1, 9]);
        // The order of equal values is not defined, but etcd keeps the order of the keys in ranges as small as these.
        range.sort_target = random.pick(&[0, 0, 1, 2, 3, 4, 9]);
    }
    if random.one_in(4) {
        range.min_mod_revision = revision(random, current);
        range.max_mod_revision = revision(random, current);
        range.min_create_revision = revision(random, current);
        range.max_create_revision = revision(random, current);
    }
    range
}

fn put(random: &mut Random) -> PutRequest {
    PutRequest {
        key: key(random),
        value: bytes::Bytes::from_static(random.pick(&VALUES)),
        lease: random.pick(&LEASES),
        prev_kv: random.one_in(2),
        ignore_value: random.one_in(12),
        ignore_lease: random.one_in(12),
    }
}

fn delete(random: &mut Random) -> DeleteRangeRequest {
    let range_end = bytes::Bytes::from_static(random.pick(&ENDS));
    DeleteRangeRequest { key: key(random), range_end, prev_kv: random.one_in(2) }
}

fn compare(random: &mut Random, current: i64) -> Compare {
    let number = revision(random, current);
    let target = random.pick(&[0, 1, 2, 3, 4]);
    let union = match target {
        0 => TargetUnion::Version(number % 4),
        1 => TargetUnion::CreateRevision(number),
        2 => TargetUnion::ModRevision(number),
        3 => TargetUnion::Value(bytes::Bytes::from_static(b"1")),
        _ => TargetUnion::Lease(number % 9),
    };
    let range_end =
        if random.one_in(3) { bytes::Bytes::from_static(random.pick(&ENDS)) } else { Default::default() };
    let result = random.pick(&[0, 0, 1, 2, 3]);
    Compare { result, target, key: key(random), target_union: Some(union), range_end }
}

fn operations(random: &mut Random, current: i64, depth: u32) -> Vec<RequestOp> {
    let (count, mut has_nested) = (random.below(4), depth == 0);
    // At most one nested transaction: etcd accepts that one puts a key and the next one deletes it, Synod does not.
    let mut operation = |random: &mut Random| match random.below(if has_nested { 7 } else { 8 }) {
        0..3 => Operation::RequestPut(put(random)),
        3 | 4 => Operation::RequestRange(range(random, current)),
        5 | 6 => {
            let mut delete = delete(random);
            // etcd does not notice that a transaction puts a key and deletes it if the deleted range has no end. Synod does.
            if *delete.range_end == [0] {
                delete.range_end = bytes::Bytes::from_static(b"\xff\xff");
            }
            Operation::RequestDeleteRange(delete)
        }
        _ => {
            has_nested = true;
            Operation::RequestTxn(transaction(random, current, depth - 1))
        }
    };
    (0..count).map(|_| RequestOp { request: Some(operation(random)) }).collect()
}

fn transaction(random: &mut Random, current: i64, depth: u32) -> TxnRequest {
    let compare = (0..random.below(3)).map(|_| compare(random, current)).collect();
    TxnRequest {
        compare,
        success: operations(random, current, depth),
        failure: operations(random, current, depth),
    }
}

/// A watch of past revisions, of which some are compacted.
fn watch(random: &mut Random, current: i64) -> WatchCreateRequest {
    WatchCreateRequest {
        key: key(random),
        range_end: bytes::Bytes::from_static(random.pick(&ENDS)),
        start_revision: (current - random.below(25) as i64).max(1),
        filters: (0..2).filter(|_| random.one_in(6)).collect(),
        prev_kv: random.one_in(2),
        watch_id: random.pick(&[0, 5]),
        ..Default::default()
    }
}

impl Request {
    pub(crate) fn random(random: &mut Random, current: i64) -> Self {
        match random.below(44) {
            0..10 => Self::Range(range(random, current)),
            10..20 => Self::Put(put(random)),
            20..25 => Self::Delete(delete(random)),
            25..35 => Self::Txn(transaction(random, current, 2)),
            35 => Self::Compact(CompactionRequest {
                revision: revision(random, current).max(1),
                physical: false,
            }),
            36 | 37 => Self::Grant(LeaseGrantRequest { ttl: 3_600, id: random.pick(&[7, 8]) }),
            38 => Self::Revoke(LeaseRevokeRequest { id: random.pick(&[7, 8, 9]) }),
            39..43 => Self::Watch(watch(random, current)),
            _ => Self::TimeToLive(LeaseTimeToLiveRequest { id: random.pick(&[7, 8, 9]), keys: true }),
        }
    }

    /// Sends the request. Returns the new revision, and the encoded response without what differs between servers.
    pub(crate) async fn send(self, clients: &mut Clients) -> (Option<i64>, Vec<u8>) {
        let Clients { kv, lease, .. } = clients;
        match self {
            Self::Range(request) => answer(kv.range(request).await, |it| &mut it.header),
            Self::Put(request) => answer(kv.put(request).await, |it| &mut it.header),
            Self::Delete(request) => answer(kv.delete_range(request).await, |it| &mut it.header),
            Self::Txn(request) => answer(kv.txn(request).await, |it| &mut it.header),
            Self::Compact(request) => answer(kv.compact(request).await, |it| &mut it.header),
            Self::Grant(request) => answer(lease.lease_grant(request).await, |it| &mut it.header),
            Self::Revoke(request) => answer(lease.lease_revoke(request).await, |it| &mut it.header),
            Self::Watch(request) => (None, super::watches::replay(clients, request).await),
            Self::TimeToLive(request) => {
                let response = lease.lease_time_to_live(request).await;
                // Time passes between the requests to two servers, and etcd does not sort the keys.
                let response = response.map(|response| {
                    response.map(|mut it| {
                        it.keys.sort();
                        LeaseTimeToLiveResponse { ttl: it.ttl.signum(), ..it }
                    })
                });
                answer(response, |it| &mut it.header)
            }
        }
    }
}

fn answer<R: prost::Message>(
    response: Result<Response<R>, Status>,
    header: fn(&mut R) -> &mut Option<ResponseHeader>,
) -> (Option<i64>, Vec<u8>) {
    match response {
        Ok(response) => {
            let mut response = response.into_inner();
            let revision = header(&mut response).as_ref().map(|header| header.revision);
            *header(&mut response) =
                revision.map(|revision| ResponseHeader { revision, ..Default::default() });
            (revision, response.encode_to_vec())
        }
        Err(status) => (None, format!("{:?}: {}", status.code(), status.message()).into_bytes()),
    }
}

/// An encoded response, for messages.
pub(crate) fn shown(encoded: &[u8]) -> String {
    encoded.escape_ascii().to_string()
}
