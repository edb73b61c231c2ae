//! A scan returns what the same transaction returns from the log, whatever happens to the keyspace between its steps.

use proptest::collection::vec;
use proptest::prelude::*;
use synod_proto::etcd::etcdserverpb::compare::TargetUnion;
use synod_proto::etcd::etcdserverpb::request_op::Request;
use synod_proto::etcd::etcdserverpb::response_op::Response;
use synod_proto::etcd::etcdserverpb::{self as etcd, Compare, RequestOp, TxnRequest, TxnResponse};
use synod_proto::primitive::v1::Scan;
use synod_storage::state::StateStore as _;

use super::*;
use crate::kinds::keyspace::tests::{Keyspace, delete, everything, put};

fn key() -> impl Strategy<Value = String> {
    "[a-e]{1,2}"
}

fn range_end() -> impl Strategy<Value = Bytes> {
    prop_oneof![Just(String::new()), Just("\0".to_owned()), key()].prop_map(Bytes::from)
}

/// Some values are larger than a chunk.
fn write() -> impl Strategy<Value = Request> {
    prop_oneof![
        6 => (key(), "[xy]{0,2}", prop_oneof![Just(1), Just(70)])
            .prop_map(|(key, value, times)| put(&key, &value.repeat(times))),
        1 => key().prop_map(|key| delete(&key, "")),
    ]
}

fn revision() -> impl Strategy<Value = i64> {
    prop_oneof![4 => Just(0), 1 => 1..40_i64]
}

prop_compose! {
    fn range()(
        key in "[a-c]", range_end in range_end(), limit in 0..6_i64, revision in revision(),
        sort_order in 0..3, sort_target in 0..5, keys_only in prop::bool::weighted(0.2),
        count_only in prop::bool::weighted(0.1), min_mod_revision in revision(), max_create_revision in revision(),
    ) -> etcd::RangeRequest {
        etcd::RangeRequest {
            key: key.into(), range_end, limit, revision, sort_order, sort_target, keys_only, count_only, min_mod_revision,
            max_create_revision, ..Default::default()
        }
    }
}

prop_compose! {
    fn comparison()(key in key(), range_end in range_end(), result in 0..4, version in 0..3_i64) -> Compare {
        Compare { key: key.into(), range_end, result, target: 0, target_union: Some(TargetUnion::Version(version)) }
    }
}

fn transaction(operation: impl Strategy<Value = Request> + Clone) -> impl Strategy<Value = TxnRequest> {
    let branch = vec(operation.prop_map(|request| RequestOp { request: Some(request) }), 0..3);
    (vec(comparison(), 0..3), branch.clone(), branch).prop_map(|(compare, success, failure)| TxnRequest {
        compare,
        success,
        failure,
    })
}

fn nested_transaction() -> impl Strategy<Value = TxnRequest> {
    let operation = range().prop_map(Request::RequestRange);
    transaction(operation.prop_recursive(2, 8, 2, |inner| transaction(inner).prop_map(Request::RequestTxn)))
}

/// Reads all chunks. After each, the keyspace loses all keys and its history. Returns the revision and the response.
fn scan(keyspace: &mut Keyspace, operation: Operation) -> Result<(i64, Vec<u8>), ErrorCode> {
    let request = Scan { primitive: keyspace.id.get(), must_exist: false, operation: Some(operation) };
    let started = crate::scan(keyspace.machine.store.snapshot(), keyspace.machine.environment(), &request);
    let mut chunks = started.unwrap().map_err(|error| error.code())?;
    let mut start = None;
    let mut response = Vec::new();
    while let Some(chunk) = chunks.next_chunk().unwrap() {
        let chunk = ReadChunk::decode(chunk).unwrap();
        if let Some(error) = chunk.error {
            assert!(chunks.is_done());
            return Err(Error::from(error).code());
        }
        start = start.or((chunk.revision > 0).then_some((chunk.revision, chunk.length)));
        assert!(chunk.data.len() <= CHUNK_BYTES && (start.is_some() || chunk.data.is_empty()));
        response.extend_from_slice(&chunk.data);
        keyspace.run(vec![delete("a", "z")]).unwrap();
        let revision = keyspace.put("a", "later");
        keyspace.compact(revision).unwrap();
        keyspace.machine.advance_ms(1_000);
    }
    assert_eq!(start.unwrap().1, response.len() as u64);
    Ok((start.unwrap().0, response))
}

fn filled(writes: Vec<Request>, compacted: i64) -> Keyspace {
    let mut keyspace = Keyspace::new();
    keyspace.put("a", "first");
    let revision = writes.into_iter().map(|write| keyspace.run(vec![write]).unwrap().0).last().unwrap_or(2);
    keyspace.compact(compacted.min(revision)).unwrap();
    keyspace
}

proptest! {
    #[test]
    fn range_has_the_result_of_the_log(writes in vec(write(), 0..60), compacted in 1..9_i64, range in range()) {
        let mut keyspace = filled(writes, compacted);
        let expected = keyspace.run(vec![Request::RequestRange(range.clone())]).map(|(revision, mut responses)| {
            let Some(Response::ResponseRange(found)) = responses.remove(0).response else { panic!("not a range") };
            (revision, etcd::RangeResponse { header: None, ..found }.encode_to_vec())
        });
        let request = RangeRequest { range: Some(range), ..Default::default() };
        prop_assert_eq!(scan(&mut keyspace, Operation::KeyspaceRange(request)), expected);
    }

    #[test]
    fn transaction_has_the_result_of_the_log(
        writes in vec(write(), 30..60), compacted in 1..4_i64, transaction in nested_transaction(),
    ) {
        let mut keyspace = filled(writes, compacted);
        let expected = keyspace.transact(transaction.clone()).map(|done| {
            let response = TxnResponse { header: None, succeeded: done.succeeded, responses: done.responses };
            (done.revision, response.encode_to_vec())
        });
        let request = TransactRequest { transaction: Some(transaction), ..Default::default() };
        prop_assert_eq!(scan(&mut keyspace, Operation::KeyspaceTransact(request)), expected);
    }
}

#[test]
fn transaction_with_a_write_in_any_branch_is_rejected() {
    let success = vec![RequestOp { request: Some(Request::RequestRange(everything())) }];
    let failure = vec![RequestOp { request: Some(put("a", "1")) }];
    let transaction = Some(TxnRequest { compare: Vec::new(), success, failure });
    let request = Operation::KeyspaceTransact(TransactRequest { transaction, ..Default::default() });
    assert_eq!(scan(&mut Keyspace::new(), request), Err(ErrorCode::Invalid));
}
