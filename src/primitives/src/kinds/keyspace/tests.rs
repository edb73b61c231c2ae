//! Tests of keys, revisions, transactions and compaction.

use std::collections::BTreeMap;

use bytes::Bytes;
use proptest::prelude::*;
use synod_effort::by_effort;
use synod_proto::etcd::etcdserverpb::compare::{CompareResult, CompareTarget, TargetUnion};
use synod_proto::etcd::etcdserverpb::range_request::{SortOrder, SortTarget};
use synod_proto::etcd::etcdserverpb::request_op::Request;
use synod_proto::etcd::etcdserverpb::response_op::Response;
use synod_proto::etcd::etcdserverpb::{
    Compare, DeleteRangeRequest, PutRequest, RangeRequest as Range, RequestOp, ResponseOp, TxnRequest,
};
use synod_proto::etcd::mvccpb::KeyValue;
use synod_proto::keyspace::v1::{
    ChangesRequest, ChangesResponse, CompactRequest, CompactResponse, HistoryRequest, HistoryResponse,
    Options, RangeRequest, RangeResponse, TransactRequest, TransactResponse,
};
use synod_proto::primitive::v1::command::Operation;
use synod_proto::primitive::v1::options::OfType;
use synod_proto::primitive::v1::query::Operation as Query;
use synod_proto::primitive::v1::{self as primitive, Create, CreateResponse};
use synod_storage::state::StateRead as _;
use synod_types::{ErrorCode, PrimitiveId, PrimitiveKind};

use crate::testing::{Machine, described};

pub(super) struct Keyspace {
    pub(super) machine: Machine,
    pub(super) id: PrimitiveId,
}

pub(super) fn put(key: &str, value: &str) -> Request {
    Request::RequestPut(PutRequest {
        key: key.to_owned().into(),
        value: value.to_owned().into(),
        ..Default::default()
    })
}

pub(super) fn delete(key: &str, range_end: &str) -> Request {
    let (key, range_end) = (key.to_owned().into(), range_end.to_owned().into());
    Request::RequestDeleteRange(DeleteRangeRequest { key, range_end, prev_kv: true })
}

fn get(key: &str) -> Request {
    Request::RequestRange(Range { key: key.to_owned().into(), ..Default::default() })
}

fn operations(requests: Vec<Request>) -> Vec<RequestOp> {
    requests.into_iter().map(|request| RequestOp { request: Some(request) }).collect()
}

pub(super) fn everything() -> Range {
    Range { key: "\0".into(), range_end: "\0".into(), ..Default::default() }
}

fn keys(found: &[KeyValue]) -> Vec<&str> {
    found.iter().map(|found| std::str::from_utf8(&found.key).unwrap()).collect()
}

impl Keyspace {
    pub(super) fn new() -> Self {
        let mut machine = Machine::new();
        let id = machine.create_on_first_use(PrimitiveKind::Keyspace, "k");
        Self { machine, id }
    }

    pub(super) fn transact(&mut self, transaction: TxnRequest) -> Result<TransactResponse, ErrorCode> {
        let request = TransactRequest { transaction: Some(transaction), ..Default::default() };
        self.machine.apply(self.id, Operation::KeyspaceTransact(request))
    }

    /// Executes operations without comparisons. Returns the new revision and the responses.
    pub(super) fn run(&mut self, requests: Vec<Request>) -> Result<(i64, Vec<ResponseOp>), ErrorCode> {
        let done = self.transact(TxnRequest { success: operations(requests), ..Default::default() })?;
        Ok((done.revision, done.responses))
    }

    pub(super) fn put(&mut self, key: &str, value: &str) -> i64 {
        self.run(vec![put(key, value)]).unwrap().0
    }

    pub(super) fn read(&mut self, range: Range) -> Result<RangeResponse, ErrorCode> {
        let request = RangeRequest { range: Some(range), ..Default::default() };
        self.machine.query(self.id, Query::KeyspaceRange(request))
    }

    pub(super) fn all(&mut self) -> Vec<KeyValue> {
        self.read(everything()).unwrap().kvs
    }

    pub(super) fn compact(&mut self, revision: i64) -> Result<CompactResponse, ErrorCode> {
        let request = CompactRequest { revision, ..Default::default() };
        self.machine.apply(self.id, Operation::KeyspaceCompact(request))
    }

    /// The revision and the version number of each stored version of a key.
    pub(super) fn history(&mut self, key: &str) -> Vec<(i64, i64)> {
        let request = HistoryRequest { key: key.to_owned().into(), ..Default::default() };
        let found: HistoryResponse = self.machine.query(self.id, Query::KeyspaceHistory(request)).unwrap();
        found.versions.iter().map(|found| (found.mod_revision, found.version)).collect()
    }

    pub(super) fn changes(&mut self, after_revision: i64) -> ChangesResponse {
        let request = ChangesRequest { after_revision, ..Default::default() };
        self.machine.query(self.id, Query::KeyspaceChanges(request)).unwrap()
    }
}

#[test]
fn each_write_has_a_revision_and_keys_count_their_versions() {
    let mut keyspace = Keyspace::new();
    assert_eq!(keyspace.read(everything()).unwrap().revision, 1);
    assert_eq!(keyspace.put("a", "1"), 2);
    assert_eq!(keyspace.run(vec![put("b", "1"), put("a", "2")]).unwrap().0, 3);
    assert_eq!(keyspace.run(vec![delete("c", "")]).unwrap().0, 3, "nothing was deleted");
    let found = keyspace.all();
    let seen: Vec<_> =
        found.iter().map(|it| (&*it.value, it.create_revision, it.mod_revision, it.version)).collect();
    assert_eq!(seen, [(&b"2"[..], 2, 3, 2), (b"1", 3, 3, 1)]);
    keyspace.run(vec![delete("a", "")]).unwrap();
    keyspace.put("a", "3");
    assert_eq!((keyspace.all()[0].create_revision, keyspace.all()[0].version), (5, 1));
}

#[test]
fn operations_of_a_transaction_see_those_before_them() {
    let mut keyspace = Keyspace::new();
    keyspace.put("a", "1");
    let (revision, responses) =
        keyspace.run(vec![get("a"), put("a", "2"), get("a"), delete("b", "z")]).unwrap();
    assert_eq!(revision, 3);
    let seen: Vec<_> = responses
        .into_iter()
        .map(|response| match response.response.unwrap() {
            Response::ResponseRange(range) => (range.header.unwrap().revision, range.kvs[0].value.clone()),
            Response::ResponsePut(put) => (put.header.unwrap().revision, Bytes::new()),
            Response::ResponseDeleteRange(delete) => (delete.header.unwrap().revision, Bytes::new()),
            Response::ResponseTxn(_) => panic!("the transaction has no nested one"),
        })
        .collect();
    assert_eq!(seen, [(2, "1".into()), (3, "".into()), (3, "2".into()), (3, "".into())]);
}

#[test]
fn comparisons_of_missing_keys_follow_etcd() {
    let mut keyspace = Keyspace::new();
    keyspace.put("a", "1");
    let mut holds = |key: &str, end: &str, target, result: CompareResult, target_union| {
        let (key, range_end) = (key.to_owned().into(), end.to_owned().into());
        let target: CompareTarget = target;
        let compare = Compare { result: result.into(), target: target.into(), key, target_union, range_end };
        keyspace.transact(TxnRequest { compare: vec![compare], ..Default::default() }).unwrap().succeeded
    };
    use CompareResult::{Equal, Greater, NotEqual};
    let value = |value: &'static str| Some(TargetUnion::Value(value.into()));
    assert!(holds("a", "", CompareTarget::Value, Equal, value("1")));
    assert!(!holds("b", "", CompareTarget::Value, NotEqual, value("1")));
    assert!(holds("b", "", CompareTarget::Create, Equal, Some(TargetUnion::CreateRevision(0))));
    assert!(!holds("b", "", CompareTarget::Version, Greater, Some(TargetUnion::Version(0))));
    assert!(holds("a", "c", CompareTarget::Mod, Equal, Some(TargetUnion::ModRevision(2))));
    assert!(!holds("b", "c", CompareTarget::Value, Equal, value("")));
    assert!(holds("b", "c", CompareTarget::Lease, Equal, None));
}

#[test]
fn transaction_that_changes_a_key_twice_is_rejected() {
    let mut keyspace = Keyspace::new();
    let nested = |success, failure| {
        let (success, failure) = (operations(success), operations(failure));
        Request::RequestTxn(TxnRequest { compare: Vec::new(), success, failure })
    };
    let rejected = [
        vec![put("a", "1"), put("a", "2")],
        vec![put("b", "1"), delete("a", "c")],
        vec![nested(vec![put("a", "1")], vec![]), put("a", "2")],
        vec![delete("a", "c"), nested(vec![], vec![put("b", "1")])],
        vec![nested(vec![put("b", "1")], vec![]), nested(vec![], vec![delete("a", "c")])],
    ];
    for requests in rejected {
        assert_eq!(keyspace.run(requests).map(drop), Err(ErrorCode::Invalid));
        let message = keyspace.machine.last_error();
        assert!(message.starts_with("duplicate key given in txn request: "), "{message}");
    }
    keyspace.run(vec![delete("a", "c"), delete("b", "d")]).unwrap();
    keyspace.run(vec![nested(vec![put("a", "1")], vec![put("a", "2")])]).unwrap();
    keyspace.run(vec![nested(vec![put("a", "1")], vec![delete("a", "")])]).unwrap();
}

#[test]
fn rejected_transaction_changes_nothing() {
    let mut keyspace = Keyspace::new();
    keyspace.put("a", "1");
    let leased = PutRequest { key: "b".into(), lease: 7, ..Default::default() };
    let ignoring = PutRequest { key: "b".into(), ignore_value: true, ..Default::default() };
    let future = Range { revision: 9, ..everything() };
    for (request, code) in [
        (Request::RequestPut(leased), ErrorCode::NotFound),
        (Request::RequestPut(ignoring), ErrorCode::Invalid),
        (Request::RequestRange(future), ErrorCode::Invalid),
        (Request::RequestPut(PutRequest::default()), ErrorCode::Invalid),
    ] {
        assert_eq!(keyspace.run(vec![put("a", "2"), request]).map(drop), Err(code));
    }
    assert_eq!(keyspace.all()[0].value, "1");
}

#[test]
fn transaction_cannot_return_more_than_the_limit() {
    let large = "x".repeat(1 << 20);
    let mut keyspace = Keyspace::new();
    // Each read returns what the transaction itself has put.
    let reads = |count| (0..count).map(|_| get("b"));
    let repeated = [put("b", &large)].into_iter().chain(reads(5)).collect();
    assert_eq!(keyspace.run(repeated).map(drop), Err(ErrorCode::ResourceExhausted));
    assert!(keyspace.all().is_empty(), "a rejected transaction changes nothing");
    keyspace.run([put("b", &large)].into_iter().chain(reads(3)).collect()).unwrap();
    // Each read returns the large key after the deleted one.
    keyspace.put("a", "small");
    let first = Request::RequestRange(Range { limit: 1, ..everything() });
    let moved = [delete("a", "")].into_iter().chain(vec![first; 5]).collect();
    assert_eq!(keyspace.run(moved).map(drop), Err(ErrorCode::ResourceExhausted));
    // Each put returns its large previous value.
    let mut replaced = Vec::new();
    for key in ["c", "d", "e", "f", "g"] {
        keyspace.put(key, &large);
        let key = key.into();
        replaced.push(Request::RequestPut(PutRequest { key, prev_kv: true, ..Default::default() }));
    }
    assert_eq!(keyspace.run(replaced).map(drop), Err(ErrorCode::ResourceExhausted));
}

#[test]
fn changes_of_a_revision_have_limited_previous_values() {
    let mut keyspace = Keyspace::new();
    let large = "x".repeat(1 << 20);
    for number in 0..34 {
        keyspace.put(&format!("{number:02}"), &large);
    }
    let (key, range_end) = ("0".into(), "9".into());
    let deletion = DeleteRangeRequest { key, range_end, prev_kv: false };
    let (revision, _) = keyspace.run(vec![Request::RequestDeleteRange(deletion)]).unwrap();
    let page = keyspace.changes(revision - 1);
    let events = &page.changes[0].events;
    let previous = events.iter().filter(|event| event.prev_kv.is_some()).count();
    assert_eq!((events.len(), previous), (34, 32));
}

#[test]
fn changes_of_a_range_from_the_empty_key_stop_at_its_end() {
    let mut keyspace = Keyspace::new();
    let inside = keyspace.put("a", "");
    keyspace.put("z", "");
    let request = ChangesRequest { range_end: "m".into(), ..Default::default() };
    let page: ChangesResponse = keyspace.machine.query(keyspace.id, Query::KeyspaceChanges(request)).unwrap();
    let revisions: Vec<_> = page.changes.iter().map(|change| change.revision).collect();
    assert_eq!(revisions, [inside]);
}

#[test]
fn page_of_a_past_revision_passes_a_limited_number_of_later_keys() {
    let mut keyspace = Keyspace::new();
    keyspace.machine.limits.transaction_operations = 25_000;
    let revision = keyspace.put("z", "");
    keyspace.run((0..25_000).map(|number| put(&format!("{number:05}"), "")).collect()).unwrap();
    let first = keyspace.read(Range { revision, ..everything() }).unwrap();
    assert_eq!((first.count, &*first.next_key), (0, &b"20000"[..]));
    let rest = keyspace.read(Range { key: first.next_key, revision, ..everything() }).unwrap();
    assert_eq!(keys(&rest.kvs), ["z"]);
}

#[test]
fn ranges_are_sorted_filtered_and_limited_as_in_etcd() {
    let mut keyspace = Keyspace::new();
    for key in ["c", "b", "a"] {
        keyspace.put(key, key);
    }
    let by_mod = Range { sort_target: SortTarget::Mod.into(), limit: 1, ..everything() };
    let ascending = Range { sort_order: SortOrder::Ascend.into(), ..by_mod.clone() };
    assert_eq!(keys(&keyspace.read(by_mod).unwrap().kvs), ["b"], "only the first two keys are sorted");
    assert_eq!(keys(&keyspace.read(ascending).unwrap().kvs), ["c"]);
    let descending = Range { sort_order: SortOrder::Descend.into(), ..everything() };
    assert_eq!(keys(&keyspace.read(descending).unwrap().kvs), ["c", "b", "a"]);
    let filtered = keyspace.read(Range { min_mod_revision: 3, limit: 1, ..everything() }).unwrap();
    assert_eq!((keys(&filtered.kvs), filtered.more, filtered.count), (vec!["a"], true, 3));
    let counted = keyspace.read(Range { count_only: true, ..everything() }).unwrap();
    assert_eq!((counted.kvs.len(), counted.more, counted.count), (0, false, 3));
    let reversed = Range { key: "b".into(), range_end: "a".into(), ..Default::default() };
    assert_eq!(keyspace.read(reversed).unwrap().count, 0);
}

#[test]
fn large_range_is_read_in_pages() {
    let mut keyspace = Keyspace::new();
    keyspace.machine.limits.transaction_operations = 1_000;
    for first in 0..25 {
        let puts = (0..1_000).map(|number| put(&format!("{:05}", first * 1_000 + number), "")).collect();
        keyspace.run(puts).unwrap();
    }
    let first = keyspace.read(Range { limit: 10, ..everything() }).unwrap();
    assert_eq!(
        (first.kvs.len(), first.count, &*first.next_key, first.more),
        (10, 20_000, &b"20000"[..], true)
    );
    let rest = Range { key: first.next_key, count_only: true, revision: first.revision, ..everything() };
    assert_eq!(keyspace.read(rest).unwrap().count, 5_000);
    keyspace.put("00000", &"x".repeat(1 << 20));
    let large = keyspace.read(everything()).unwrap();
    assert_eq!((large.kvs.len(), &*large.next_key), (1, &b"00001"[..]));
}

#[test]
fn compaction_keeps_the_newest_versions_of_each_key() {
    let mut keyspace = Keyspace::new();
    let (id, create) = described(PrimitiveKind::Keyspace, "k");
    let options =
        Some(primitive::Options { of_type: Some(OfType::Keyspace(Options { history: 3, max_age_ms: 0 })) });
    let _: CreateResponse =
        keyspace.machine.apply(id, Operation::Create(Create { options, ..create })).unwrap();
    for value in ["1", "2", "3", "4", "5"] {
        keyspace.put("a", value);
        keyspace.put("b", value);
    }
    keyspace.run(vec![delete("b", "")]).unwrap();
    assert_eq!(keyspace.history("a"), [(10, 5), (8, 4), (6, 3), (4, 2), (2, 1)]);
    assert_eq!(keyspace.history("b")[..2], [(12, 0), (11, 5)]);
    let revision = keyspace.put("c", "1");
    keyspace.compact(revision).unwrap();
    assert_eq!(keyspace.history("a"), [(10, 5), (8, 4), (6, 3)]);
    assert_eq!(keyspace.history("b"), []);
}

#[test]
fn compaction_removes_old_versions_in_steps() {
    let mut keyspace = Keyspace::new();
    for value in 0..300 {
        keyspace.put("a", &value.to_string());
    }
    keyspace.run(vec![delete("a", "")]).unwrap();
    keyspace.put("b", "1");
    assert_eq!(keyspace.compact(400), Err(ErrorCode::Invalid));
    assert_eq!(keyspace.compact(303).unwrap().revision, 303);
    assert_eq!(keyspace.compact(303), Err(ErrorCode::Compacted));
    assert!(keyspace.machine.store.len() > 250, "the work of one command is bounded");
    assert_eq!(keyspace.read(Range { revision: 302, ..everything() }), Err(ErrorCode::Compacted));
    assert_eq!(keyspace.machine.advance_ms(5), 1, "steps have pauses");
    keyspace.machine.limits.state_bytes = 1;
    assert_eq!(keyspace.machine.advance_ms(5), 11, "a full partition needs the space at once");
    // The registry has two records. The others are the header, the key and its change.
    assert_eq!(keyspace.machine.store.len(), 5);
}

/// What a keyspace must return: the keys after each revision.
#[derive(Default)]
struct Model(Vec<BTreeMap<String, (String, i64)>>);

#[derive(Clone, Debug)]
enum Step {
    Put(usize, u8),
    Delete(usize, usize),
    Both(usize, u8, usize),
    Compact(u8),
}

const KEYS: [&str; 6] = ["a", "a\0", "a\0b", "ab", "b", "c"];

fn step() -> impl Strategy<Value = Step> {
    prop_oneof![
        6 => (0..6usize, any::<u8>()).prop_map(|(key, value)| Step::Put(key, value)),
        3 => (0..6usize, 0..6usize).prop_map(|(from, to)| Step::Delete(from, to)),
        2 => (0..3usize, any::<u8>(), 3..6usize).prop_map(|(key, value, other)| Step::Both(key, value, other)),
        1 => (0..9u8).prop_map(Step::Compact),
    ]
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(by_effort(16, 256)))]

    #[test]
    fn every_revision_since_the_compacted_one_can_be_read_and_watched(steps in prop::collection::vec(step(), 1..60)) {
        let (mut keyspace, mut model) = (Keyspace::new(), Model(vec![BTreeMap::new(); 2]));
        let mut compacted = 0;
        for step in steps {
            let mut now = model.0.last().unwrap().clone();
            let revision = model.0.len() as i64;
            let mut set = |key: usize, value: u8| now.insert(KEYS[key].into(), (value.to_string(), revision));
            match step {
                Step::Put(key, value) => {
                    set(key, value);
                    keyspace.put(KEYS[key], &value.to_string());
                }
                Step::Both(key, value, other) => {
                    set(key, value);
                    now.remove(KEYS[other]);
                    let requests = vec![put(KEYS[key], &value.to_string()), delete(KEYS[other], "")];
                    keyspace.run(requests).unwrap();
                }
                Step::Delete(from, to) => {
                    now.retain(|key, _| !(KEYS[from] <= key.as_str() && key.as_str() < KEYS[to]));
                    keyspace.run(vec![delete(KEYS[from], KEYS[to])]).unwrap();
                }
                Step::Compact(back) => {
                    let revision = revision - 1 - i64::from(back);
                    compacted = keyspace.compact(revision).map_or(compacted, |_| revision);
                }
            }
            if Some(&now) != model.0.last() {
                model.0.push(now);
            }
        }
        let last = model.0.len() as i64 - 1;
        for revision in compacted.max(1)..=last {
            let found = keyspace.read(Range { revision, ..everything() }).unwrap().kvs;
            let text = |bytes: &Bytes| String::from_utf8(bytes.to_vec()).unwrap();
            let found: BTreeMap<_, _> =
                found.iter().map(|it| (text(&it.key), (text(&it.value), it.mod_revision))).collect();
            prop_assert_eq!(&found, &model.0[revision as usize], "revision {}", revision);
        }
        let changes = keyspace.changes(compacted);
        prop_assert_eq!(changes.through_revision, last);
        let mut seen = compacted.max(1);
        for change in changes.changes {
            seen += 1;
            prop_assert_eq!(change.revision, seen);
            let (before, after) = (&model.0[seen as usize - 1], &model.0[seen as usize]);
            for event in change.events {
                let key = String::from_utf8(event.kv.as_ref().unwrap().key.to_vec()).unwrap();
                let value = |found: Option<&KeyValue>| found.map(|found| (found.value.to_vec(), found.mod_revision));
                let expected = |at: &BTreeMap<String, (String, i64)>| at.get(&key).map(|it| (it.0.clone().into_bytes(), it.1));
                prop_assert_eq!(value(event.prev_kv.as_ref()), expected(before));
                let is_put = event.r#type == 0;
                prop_assert_eq!(value(event.kv.as_ref().filter(|_| is_put)), expected(after));
            }
        }
        prop_assert_eq!(seen, last);
    }
}
