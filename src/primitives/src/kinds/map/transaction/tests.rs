//! Tests of the rules for each command of a transaction over several partitions, and of other operations on locked keys.

use synod_proto::map::v1 as wire;
use synod_proto::map::v1::transact_request::operation::Operation as Part;
use synod_proto::map::v1::{Outcome, Transaction};
use synod_proto::primitive::v1::command::Operation;
use synod_proto::primitive::v1::query::Operation as Query;
use synod_proto::primitive::v1::scan::Operation as Scan;
use synod_proto::primitive::v1::{Delete, DeleteResponse};
use synod_storage::state::StateStore as _;
use synod_types::{ErrorCode, PrimitiveKind};

use crate::kinds::map::tests::{Map, versioned};

const TIMEOUT_MS: u64 = 1_000;

/// A transaction that another partition decides.
const FOREIGN: Transaction = Transaction { decided_by: 7, begun_at: 40 };

fn put(key: &str, value: &'static [u8]) -> Part {
    Part::Put(wire::PutRequest { key: key.into(), value: value.into(), ..Default::default() })
}

fn put_for_ms(key: &str, value: &'static [u8], ttl_ms: u64) -> Part {
    let ttl_ms = Some(ttl_ms);
    Part::Put(wire::PutRequest { key: key.into(), value: value.into(), ttl_ms, ..Default::default() })
}

fn remove(key: &str) -> Part {
    Part::Remove(wire::RemoveRequest { key: key.into(), ..Default::default() })
}

fn read(key: &str) -> Part {
    Part::Read(wire::ReadRequest { key: key.into() })
}

impl Map {
    fn prepare(
        &mut self,
        transaction: Option<Transaction>,
        parts: impl IntoIterator<Item = Part>,
    ) -> Result<wire::PrepareResponse, ErrorCode> {
        let part = |part| wire::transact_request::Operation { operation: Some(part), number: 0 };
        let operations = parts.into_iter().map(part).collect();
        let request = wire::PrepareRequest { transaction, operations, timeout_ms: TIMEOUT_MS };
        self.machine.apply(self.id, Operation::MapPrepare(request))
    }

    fn begin(&mut self, parts: impl IntoIterator<Item = Part>) -> u64 {
        self.prepare(None, parts).unwrap().transaction.unwrap().begun_at
    }

    fn decide(&mut self, begun_at: u64, commit: bool) -> Outcome {
        let request = wire::DecideRequest { begun_at, commit, participants: vec![3, 4] };
        let decided: wire::OutcomeResponse =
            self.machine.apply(self.id, Operation::MapDecide(request)).unwrap();
        decided.outcome()
    }

    fn resolve(&mut self, transaction: Transaction, commit: bool) -> Result<(), ErrorCode> {
        let request = wire::ResolveRequest { transaction: Some(transaction), commit };
        self.machine.apply(self.id, Operation::MapResolve(request))
    }

    fn outcome(&mut self, begun_at: u64) -> wire::OutcomeResponse {
        let request = wire::OutcomeRequest { begun_at, decided_by: None };
        self.machine.query(self.id, Query::MapOutcome(request)).unwrap()
    }

    /// The transactions that the leader must end, since the last call.
    fn reported(&mut self) -> Vec<Transaction> {
        self.machine.take_unfinished().into_iter().map(|unfinished| unfinished.transaction).collect()
    }

    fn locks(&mut self, keys: &[&str], prefix: &str) -> Vec<Transaction> {
        let keys = keys.iter().map(|key| (*key).to_owned()).collect();
        let request = wire::LocksRequest { keys, prefix: prefix.into() };
        let found: wire::LocksResponse = self.machine.query(self.id, Query::MapLocks(request)).unwrap();
        found.transactions
    }

    fn get_anyway(&mut self, key: &str) -> Result<wire::GetResponse, ErrorCode> {
        let request = wire::GetRequest { key: key.into(), ignore_transactions: true, ..Default::default() };
        self.machine.query(self.id, Query::MapGet(request))
    }

    /// The keys of a listing.
    fn list(&mut self, prefix: &str, ignore_transactions: bool) -> Result<Vec<String>, ErrorCode> {
        let request = wire::ListRequest { prefix: prefix.into(), ignore_transactions, ..Default::default() };
        let scan = synod_proto::primitive::v1::Scan {
            primitive: self.id.get(),
            operation: Some(Scan::MapList(request)),
            must_exist: false,
        };
        let begun = crate::scan(self.machine.store.snapshot(), self.machine.environment(), &scan).unwrap();
        let mut chunks = begun.map_err(|error| error.code())?;
        let chunk = chunks.next_chunk().unwrap().unwrap();
        let chunk = <wire::ListResponse as prost::Message>::decode(chunk).unwrap();
        Ok(chunk.entries.into_iter().map(|entry| entry.key).collect())
    }
}

#[test]
fn commit_applies_the_changes_with_the_versions_of_the_prepared_results() {
    let mut map = Map::new();
    let a = map.put("a", b"1", None).unwrap().version;
    let c = map.put("c", b"3", None).unwrap().version;
    let prepared = map.prepare(None, [put("a", b"2"), put("b", b"2"), remove("c"), read("d")]).unwrap();
    let begun_at = prepared.transaction.unwrap().begun_at;
    let result = |version, previous| wire::transact_response::Result { version, previous };
    let expected = [
        result(begun_at, Some(versioned(b"1", a))),
        result(begun_at, None),
        result(0, Some(versioned(b"3", c))),
        result(0, None),
    ];
    assert_eq!(prepared.results, expected);
    map.put("other", b"1", None).unwrap();
    map.events();
    assert_eq!(map.decide(begun_at, true), Outcome::Committed);
    assert_eq!(map.get("a"), Ok((b"2".to_vec(), begun_at)));
    assert_eq!(map.get("b"), Ok((b"2".to_vec(), begun_at)));
    assert_eq!(map.get("c"), Err(ErrorCode::NotFound));
    assert_eq!(map.len(), 3);
    let index = map.machine.index;
    let changes = map.machine.take_changes();
    let keys: Vec<_> = changes.iter().map(|change| &*change.key).collect();
    assert_eq!(keys, [b"a", b"b", b"c"]);
    assert!(changes.iter().all(|change| change.index == index), "events are in the order of their indexes");
}

#[test]
fn abort_leaves_only_what_was_there_before() {
    let mut map = Map::new();
    map.put("a", b"1", Some(60_000)).unwrap();
    let before = map.machine.hash();
    map.events();
    let begun_at = map.begin([put("a", b"2"), put("b", b"2"), read("c")]);
    assert_eq!(map.decide(begun_at, false), Outcome::Aborted);
    assert_eq!((map.machine.hash(), map.events()), (before, vec![]));
}

#[test]
fn first_decision_is_final() {
    let mut map = Map::new();
    let (one, other) = (map.begin([put("a", b"1")]), map.begin([put("b", b"1")]));
    assert_eq!(map.decide(one, true), Outcome::Committed);
    assert_eq!(map.decide(one, false), Outcome::Committed);
    assert_eq!(map.decide(other, false), Outcome::Aborted);
    assert_eq!(map.decide(other, true), Outcome::Aborted);
    assert_eq!(map.get("b"), Err(ErrorCode::NotFound));
    assert_eq!(map.outcome(one).participants, [3, 4]);
    let forget = Operation::MapForget(wire::ForgetRequest { begun_at: one });
    map.machine.apply::<wire::ForgetResponse>(map.id, forget).unwrap();
    assert_eq!(map.outcome(one).outcome(), Outcome::Aborted);
}

#[test]
fn undecided_transaction_is_aborted_after_its_timeout() {
    let mut map = Map::new();
    let begun_at = map.begin([put("a", b"1")]);
    map.machine.advance_ms(TIMEOUT_MS - 1);
    assert_eq!(map.outcome(begun_at).outcome(), Outcome::Undecided);
    map.machine.change_leader_after_ms(1);
    assert_eq!(map.outcome(begun_at).outcome(), Outcome::Aborted);
    assert_eq!(map.decide(begun_at, true), Outcome::Aborted);
    assert_eq!(map.get("a"), Err(ErrorCode::NotFound));
    map.put("a", b"2", None).unwrap();
}

#[test]
fn committed_transaction_is_remembered_after_its_timeout() {
    let mut map = Map::new();
    let begun_at = map.begin([put("a", b"1")]);
    map.decide(begun_at, true);
    map.machine.advance_ms(4_999);
    assert_eq!(map.reported(), []);
    map.machine.advance_ms(1);
    let transaction = Transaction { decided_by: 0, begun_at };
    assert_eq!(map.reported(), [transaction], "the leader must end it everywhere");
    map.machine.advance_ms(600_000);
    assert!((4..10).contains(&map.reported().len()), "less and less often");
    assert_eq!(map.outcome(begun_at).outcome(), Outcome::Committed);
}

#[test]
fn participant_waits_for_the_decision_and_applies_it_once() {
    let mut map = Map::new();
    map.prepare(Some(FOREIGN), [put("a", b"1"), remove("b")]).unwrap_err();
    map.put("b", b"0", None).unwrap();
    map.prepare(Some(FOREIGN), [put("a", b"1"), remove("b")]).unwrap();
    map.machine.advance_ms(TIMEOUT_MS);
    assert_eq!(map.get("a"), Err(ErrorCode::Locked), "it cannot know the decision");
    assert_eq!(map.reported(), [FOREIGN], "the leader must ask for it");
    assert_eq!(map.resolve(FOREIGN, true), Ok(()));
    assert_eq!((map.get("a").unwrap().0, map.get("b")), (b"1".to_vec(), Err(ErrorCode::NotFound)));
    let later = map.put("a", b"2", None).unwrap().version;
    assert_eq!(map.resolve(FOREIGN, true), Ok(()), "a late copy changes nothing");
    assert_eq!(map.get("a"), Ok((b"2".to_vec(), later)));
    assert_eq!(map.len(), 1);
    map.machine.advance_ms(600_000);
    assert_eq!(map.reported(), []);
}

#[test]
fn participant_knows_whether_a_transaction_has_ended_there() {
    let mut map = Map::new();
    let ask = |map: &mut Map| {
        let Transaction { decided_by, begun_at } = FOREIGN;
        let request = wire::OutcomeRequest { begun_at, decided_by: Some(decided_by) };
        let response: wire::OutcomeResponse = map.machine.query(map.id, Query::MapOutcome(request)).unwrap();
        response.outcome()
    };
    map.prepare(Some(FOREIGN), [put("a", b"1")]).unwrap();
    assert_eq!(ask(&mut map), Outcome::Undecided);
    map.resolve(FOREIGN, true).unwrap();
    assert_eq!(ask(&mut map), Outcome::Aborted);
}

#[test]
fn prepare_rejects_invalid_requests() {
    let mut map = Map::new();
    let begun_at = map.begin([put("a", b"1")]);
    let here = Transaction { decided_by: 0, begun_at };
    assert_eq!(map.prepare(Some(here), [put("b", b"1")]).err(), Some(ErrorCode::Invalid));
    assert_eq!(map.resolve(here, true), Err(ErrorCode::Invalid), "only the decision ends it here");
    assert_eq!(map.prepare(None, []).err(), Some(ErrorCode::Invalid));
    assert_eq!(map.prepare(None, [put("b", b"1"), read("b")]).err(), Some(ErrorCode::Conflict));
    map.prepare(Some(FOREIGN), [put("b", b"1")]).unwrap();
    assert_eq!(map.prepare(Some(FOREIGN), [put("c", b"1")]).err(), Some(ErrorCode::Conflict));
}

#[test]
fn writes_and_other_transactions_are_rejected_while_a_key_is_locked() {
    let mut map = Map::new();
    map.put("a", b"1", None).unwrap();
    let begun_at = map.begin([read("a"), put("b", b"1")]);
    for key in ["a", "b"] {
        assert_eq!(map.put(key, b"2", None).err(), Some(ErrorCode::Locked));
        assert_eq!(map.insert(key, b"2").err(), Some(ErrorCode::Locked));
        assert_eq!(map.update(key, b"2", 0).err(), Some(ErrorCode::Locked));
        assert_eq!(map.remove(key, 0).err(), Some(ErrorCode::Locked));
        assert_eq!(map.increment(key, 1), Err(ErrorCode::Locked));
        assert_eq!(map.transact([read(key)]).err(), Some(ErrorCode::Locked));
        assert_eq!(
            map.prepare(Some(FOREIGN), [put("c", b"1"), put(key, b"1")]).err(),
            Some(ErrorCode::Locked)
        );
        assert_eq!(map.locks(&[key, "c"], ""), [Transaction { decided_by: 0, begun_at }]);
    }
    assert_eq!(
        map.machine.last_error(),
        "operation 2: transaction 3 of partition 0 is in progress: retry after it has ended"
    );
    map.decide(begun_at, false);
    map.put("a", b"2", None).unwrap();
    assert_eq!(map.locks(&["a", "b"], ""), []);
}

#[test]
fn reads_are_rejected_only_if_the_transaction_might_change_the_entry() {
    let mut map = Map::new();
    let a = map.put("a", b"1", None).unwrap().version;
    let b = map.put("b", b"1", None).unwrap().version;
    let begun_at = map.begin([read("a"), put("b", b"2"), put("c", b"2"), read("d")]);
    assert_eq!(map.get("a"), Ok((b"1".to_vec(), a)));
    assert_eq!(map.get("d"), Err(ErrorCode::NotFound));
    assert_eq!((map.get("b"), map.get("c")), (Err(ErrorCode::Locked), Err(ErrorCode::Locked)));
    let found = map.get_anyway("b").unwrap();
    assert_eq!((found.value, found.version), (b"1".as_slice().into(), b));
    assert_eq!(found.change.unwrap().value, Some(versioned(b"2", begun_at)));
    let missing = map.get_anyway("c").unwrap();
    assert_eq!((missing.version, missing.change.unwrap().value), (0, Some(versioned(b"2", begun_at))));
}

#[test]
fn listings_and_lengths_wait_for_changes_unless_they_ignore_them() {
    let mut map = Map::new();
    map.put("a", b"1", None).unwrap();
    map.put("ab", b"1", None).unwrap();
    let begun_at = map.begin([remove("ab"), put("b", b"1"), read("c")]);
    assert_eq!(map.list("", false), Err(ErrorCode::Locked));
    assert_eq!(map.list("a", false), Err(ErrorCode::Locked));
    assert_eq!(map.list("c", false), Ok(vec![]), "it does not change this key");
    assert_eq!(map.list("", true), Ok(vec!["a".to_owned(), "ab".to_owned()]));
    let len =
        |ignore_transactions| Query::MapLen(wire::LenRequest { ignore_transactions, ..Default::default() });
    assert_eq!(map.machine.query::<wire::LenResponse>(map.id, len(false)), Err(ErrorCode::Locked));
    assert_eq!(map.machine.query(map.id, len(true)), Ok(wire::LenResponse { entries: 2 }));
    map.decide(begun_at, true);
    assert_eq!(map.list("", false), Ok(vec!["a".to_owned(), "b".to_owned()]));
}

#[test]
fn clear_is_rejected_while_a_key_is_locked() {
    let mut map = Map::new();
    map.put("a", b"1", None).unwrap();
    let begun_at = map.begin([read("a")]);
    let clear = || Operation::MapClear(wire::ClearRequest::default());
    assert_eq!(map.machine.apply::<wire::ClearResponse>(map.id, clear()), Err(ErrorCode::Locked));
    assert_eq!(map.locks(&[], "").len(), 1);
    map.decide(begun_at, true);
    assert_eq!(map.clear(), 1);
}

#[test]
fn delete_removes_locks_and_aborts_undecided_transactions() {
    let mut map = Map::new();
    map.put("a", b"1", None).unwrap();
    let committed = map.begin([put("c", b"1")]);
    map.decide(committed, true);
    let begun_at = map.begin([put("a", b"2"), put("b", b"2")]);
    map.prepare(Some(FOREIGN), [put("d", b"2")]).unwrap();
    map.events();
    let deleted = map.machine.apply(map.id, Operation::Delete(Delete {}));
    assert_eq!(deleted, Ok(DeleteResponse { deleted: true }));
    let keys: Vec<_> = map.events().into_iter().map(|event| event.key).collect();
    assert_eq!(keys, ["a", "c"], "missing entries have no event");
    assert_eq!(map.outcome(begun_at).outcome(), Outcome::Aborted);
    assert_eq!(map.outcome(committed).outcome(), Outcome::Committed, "other partitions can still ask");
    map.machine.advance_ms(5_000);
    assert!(map.machine.is_empty());
}

#[test]
fn deletion_keeps_the_decisions_of_a_new_map() {
    let mut map = Map::new();
    for number in 0..150 {
        let begun_at = map.begin([put(&number.to_string(), b"1")]);
        map.decide(begun_at, true);
    }
    let _: DeleteResponse = map.machine.apply(map.id, Operation::Delete(Delete {})).unwrap();
    map.machine.create(PrimitiveKind::Map, "m");
    let begun_at = map.begin([put("a", b"1")]);
    assert_eq!(map.decide(begun_at, true), Outcome::Committed);
    map.machine.advance_ms(0);
    assert_eq!(map.outcome(begun_at).outcome(), Outcome::Committed);
}

#[test]
fn ttl_starts_with_the_commit_and_ends_only_without_a_lock() {
    let mut map = Map::new();
    map.put("kept", b"1", Some(100)).unwrap();
    let begun_at = map.begin([put_for_ms("new", b"1", 100), read("kept")]);
    map.machine.advance_ms(200);
    assert!(map.get("kept").is_ok(), "the transaction has read it");
    map.events();
    map.decide(begun_at, true);
    let expired = map.events().into_iter().filter(|event| event.key == "kept").count();
    assert_eq!((expired, map.get("kept")), (1, Err(ErrorCode::NotFound)));
    map.machine.advance_ms(99);
    assert!(map.get("new").is_ok());
    map.machine.advance_ms(1);
    assert_eq!(map.get("new"), Err(ErrorCode::NotFound));
    assert_eq!(map.len(), 0);
}

#[test]
fn full_partition_rejects_new_transactions_and_ends_prepared_ones() {
    let mut map = Map::new();
    let begun_at = map.begin([put("a", b"1")]);
    map.prepare(Some(FOREIGN), [put("b", b"1")]).unwrap();
    map.machine.limits.state_bytes = 1;
    assert_eq!(map.prepare(None, [put("c", b"1")]).err(), Some(ErrorCode::ResourceExhausted));
    assert_eq!(map.decide(begun_at, true), Outcome::Committed);
    assert_eq!(map.resolve(FOREIGN, true), Ok(()));
    assert_eq!(map.len(), 2);
}

#[test]
fn end_of_a_session_does_not_end_its_transactions() {
    let mut map = Map::new();
    map.machine.session = synod_types::SessionId(9);
    let begun_at = map.begin([put("a", b"1")]);
    map.machine.end_session(synod_types::SessionId(9));
    assert_eq!(map.decide(begun_at, true), Outcome::Committed);
}
