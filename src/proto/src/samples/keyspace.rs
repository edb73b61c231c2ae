//! Random requests for keyspaces.

use super::{Draft, Operation, Samples, SeededRandom};

/// A write that is usually valid, unlike most samples, so that a keyspace gets a history.
pub(super) fn request(samples: &Samples, random: &mut SeededRandom) -> Draft {
    use crate::etcd::etcdserverpb::request_op::Request;
    use crate::etcd::etcdserverpb::{DeleteRangeRequest, PutRequest, RequestOp, TxnRequest};
    use crate::keyspace::v1::{CompactRequest, GrantLeaseRequest, TransactRequest};

    let (name, value, lease) =
        (samples.key(random), random.below(100).to_string(), i64::from(random.one_in(4)));
    let put = |key: &str| {
        let (key, value) = (key.to_owned().into(), value.clone().into());
        Request::RequestPut(PutRequest { key, value, lease, ..Default::default() })
    };
    let transact = |requests: Vec<Request>| {
        let success = requests.into_iter().map(|request| RequestOp { request: Some(request) }).collect();
        let transaction = Some(TxnRequest { success, ..Default::default() });
        Operation::KeyspaceTransact(TransactRequest { transaction, ..Default::default() })
    };
    Draft::Command(match random.below(8) {
        0 => Operation::KeyspaceCompact(CompactRequest {
            revision: random.between(2, 12) as i64,
            ..Default::default()
        }),
        1 => Operation::KeyspaceGrantLease(GrantLeaseRequest {
            id: 1,
            ttl_ms: random.between(500, 8_000),
            ..Default::default()
        }),
        2 | 3 => {
            let delete = DeleteRangeRequest { key: "a".into(), range_end: "b".into(), prev_kv: false };
            transact(vec![put("c"), Request::RequestDeleteRange(delete)])
        }
        4 => transact(vec![put("c"), put(&name)]),
        _ => transact(vec![put(&name)]),
    })
}
