//! Tests of writes that take several steps.

use prost::Message as _;
use synod_effort::{by_effort, variable_or};
use synod_proto::etcd::etcdserverpb::request_op::Request;
use synod_proto::etcd::etcdserverpb::{DeleteRangeRequest, PutRequest, RangeRequest, RequestOp, TxnRequest};
use synod_proto::keyspace::v1::{
    ChangesRequest, ChangesResponse, RevokeLeaseRequest, TransactRequest, TransactResponse,
};
use synod_proto::primitive::v1::Command;
use synod_proto::primitive::v1::command::Operation;
use synod_proto::primitive::v1::query::Operation as Query;
use synod_types::{ErrorCode, FeatureLevel};

use super::tests::{Keyspace, everything, put};
use crate::Meter;

const KEYS: i64 = 24_000;
const LEASE: i64 = 7;

/// A keyspace with many keys of one lease.
fn large(keys: i64) -> Keyspace {
    let mut keyspace = Keyspace::new();
    keyspace.machine.limits.transaction_operations = 1_000;
    keyspace.grant(LEASE, 60_000).unwrap();
    let leased = |number| {
        let key = format!("k{number:07}").into();
        Request::RequestPut(PutRequest { key, value: "v".into(), lease: LEASE, ..Default::default() })
    };
    for first in (0..keys).step_by(1_000) {
        keyspace.run((first..first + 1_000).map(leased).collect()).unwrap();
    }
    keyspace
}

fn delete_all() -> Request {
    Request::RequestDeleteRange(DeleteRangeRequest { key: "k".into(), range_end: "l".into(), prev_kv: false })
}

fn transact(requests: Vec<Request>) -> Operation {
    let success = requests.into_iter().map(|request| RequestOp { request: Some(request) }).collect();
    let transaction = Some(TxnRequest { success, ..Default::default() });
    Operation::KeyspaceTransact(TransactRequest { transaction, ..Default::default() })
}

impl Keyspace {
    fn copy(&self, level: FeatureLevel) -> Self {
        let mut machine = self.machine.restored();
        machine.level = level;
        Self { machine, id: self.id }
    }

    fn begin_command(&mut self, operation: Operation) {
        let command = Command { primitive: self.id.get(), operation: Some(operation), ..Default::default() };
        self.machine.begin(command).unwrap();
    }

    /// The revision, and the number of keys.
    fn count(&mut self) -> (i64, i64) {
        let found = self.read(RangeRequest { count_only: true, ..everything() }).unwrap();
        let (revision, mut count, mut key) = (found.revision, found.count, found.next_key);
        while !key.is_empty() {
            let found = self.read(RangeRequest { key, revision, count_only: true, ..everything() }).unwrap();
            (count, key) = (count + found.count, found.next_key);
        }
        (revision, count)
    }

    /// The number of changes of the revision after this one, which are read in pages.
    fn changes_after(&mut self, after_revision: i64) -> i64 {
        let (mut count, mut first) = (0, 0);
        loop {
            let request = ChangesRequest { after_revision, first_change: Some(first), ..Default::default() };
            let page: ChangesResponse = self.machine.query(self.id, Query::KeyspaceChanges(request)).unwrap();
            assert!(page.changes.iter().all(|changes| changes.revision == after_revision + 1));
            count += page.changes.iter().map(|changes| changes.events.len() as i64).sum::<i64>();
            if page.next_change == 0 {
                return count;
            }
            first = page.next_change;
        }
    }
}

#[test]
fn bug_deletion_of_many_keys_has_one_revision_and_its_steps_are_invisible() {
    let mut full = large(KEYS);
    let (revision, _) = full.count();
    let revoke = Operation::KeyspaceRevokeLease(RevokeLeaseRequest { id: LEASE, ..Default::default() });
    for operation in
        [Some(revoke), Some(transact(vec![delete_all()])), None].into_iter().take(by_effort(1, 3))
    {
        let (mut keyspace, is_command) = (full.copy(FeatureLevel::LATEST), operation.is_some());
        match operation {
            Some(operation) => keyspace.begin_command(operation),
            None => {
                keyspace.machine.now = keyspace.machine.now.plus_ms(60_000);
                assert!(keyspace.machine.fire_timer(keyspace.machine.now));
            }
        }
        // A new leader continues from a snapshot.
        keyspace = keyspace.copy(FeatureLevel::LATEST);
        assert_eq!((keyspace.count(), keyspace.changes_after(revision)), ((revision, KEYS), 0));
        assert_eq!(keyspace.run(vec![put("other", "")]), Err(ErrorCode::Unavailable));
        assert_eq!(keyspace.freeze(true), Err(ErrorCode::Unavailable));
        keyspace.grant(8, 1_000).unwrap();
        assert_eq!(keyspace.renew(&[8]), [1_000]);
        loop {
            let start = keyspace.machine.meter.total();
            if !keyspace.machine.fire_timer(keyspace.machine.now) {
                break;
            }
            assert!(keyspace.machine.meter.since(start) < Meter::BUDGET / 2);
        }
        assert_eq!(keyspace.machine.completed.len(), usize::from(is_command));
        assert_eq!((keyspace.count(), keyspace.changes_after(revision)), ((revision + 1, 0), KEYS));
        assert_eq!(keyspace.put("other", ""), revision + 2);
    }
}

/// `SYNOD_DELETED_KEYS` sets the larger number of keys. The test prints the figures for `docs/contributing/benchmarks.md`.
#[test]
#[expect(clippy::disallowed_types, clippy::print_stdout, reason = "the report")]
fn work_of_a_deletion_is_linear_in_its_keys() {
    let keys = variable_or("SYNOD_DELETED_KEYS", 10_000, 100_000);
    let [tenth, whole] = [keys / 10, keys].map(|keys| {
        let mut keyspace = large(keys);
        let (work, begin) = (keyspace.machine.meter.total(), std::time::Instant::now());
        keyspace.begin_command(transact(vec![delete_all()]));
        let mut steps = vec![begin.elapsed()];
        while keyspace.machine.fire_timer(keyspace.machine.now) {
            steps.push(begin.elapsed().saturating_sub(steps.iter().sum()));
        }
        let (work, longest) = (keyspace.machine.meter.since(work), steps.iter().max().unwrap());
        println!("{keys} keys: {:.2?} in {} steps, the longest {longest:.1?}", begin.elapsed(), steps.len());
        assert_eq!(keyspace.count().1, 0);
        work
    });
    assert!(whole < 11 * tenth, "{whole} and {tenth}");
}

#[test]
fn long_transaction_has_the_response_of_the_first_level_or_changes_nothing() {
    let full = large(KEYS);
    let count = Request::RequestRange(RangeRequest { count_only: true, ..everything() });
    let operation = transact(vec![put("a", "1"), delete_all(), count, put("z", "2")]);
    let [first, latest] = [FeatureLevel::FIRST, FeatureLevel::LATEST].map(|level| {
        let mut keyspace = full.copy(level);
        let response: TransactResponse = keyspace.machine.apply(keyspace.id, operation.clone()).unwrap();
        (response.encode_to_vec(), keyspace.all())
    });
    assert_eq!(first, latest);

    let mut keyspace = full.copy(FeatureLevel::LATEST);
    let without_lease = Request::RequestPut(PutRequest { key: "z".into(), lease: 9, ..Default::default() });
    assert_eq!(keyspace.run(vec![delete_all(), without_lease]), Err(ErrorCode::NotFound));
}
