//! The requests of programs that were built with the client of release `cd5f0c6`.

use std::sync::Arc;

use synod_proto::election::v1 as election;
use synod_proto::primitive::v1::{Delete, DeleteResponse, Describe, DescribeResponse, Scan, scan};
use synod_proto::session::v1 as session;
use synod_proto::set::v1 as set;
use synod_proto::value::v1 as value;
use synod_protocol::{Leadership, Message};
use synod_types::{AccessLevel, Term};

use super::leadership::{message, one_of_three};
use super::snapshots::copy;
use super::transactions::{lock, unlock};
use super::*;
use crate::Caller;
use crate::legacy::{KEPT, LegacyClients};

/// Two maps with the same legacy ID: application and name.
const SHOP: (&str, &str) = ("shop", "ajaljlfekmiigbmn");
const BANK: (&str, &str) = ("bank", "pdhfchnmnnnlcicc");
const COLLIDING: PrimitiveId = PrimitiveId(0x4375_1a4d_72fb_9b34);

/// Another client, of this release.
const CURRENT: ClientId = 11;

fn old(kind: PrimitiveKind, name: &str) -> PrimitiveId {
    PrimitiveId::legacy("default", kind, name)
}

/// A name whose legacy ID could also be a current ID of the same type, or could not.
fn name_with_shape(kind: PrimitiveKind, looks_current: bool) -> String {
    (0..)
        .map(|number| format!("p{number}"))
        .find(|name| old(kind, name).has_kind(kind) == looks_current)
        .unwrap()
}

fn creation((application, name): (&str, &str), kind: PrimitiveKind) -> Create {
    Create { application: application.into(), kind: kind.number(), name: name.into(), options: None }
}

fn map_get(key: &str) -> query::Operation {
    query::Operation::MapGet(map::GetRequest { key: key.into(), ..Default::default() })
}

fn describe(application: &str) -> query::Operation {
    query::Operation::Describe(Describe { application: application.into(), ..Default::default() })
}

fn set_value(value: &'static str) -> Operation {
    Operation::ValueSet(value::SetRequest { value: value.into(), ..Default::default() })
}

impl Partition {
    fn with_legacy_client() -> Self {
        let mut partition = Self::new();
        partition.reconnect();
        partition
    }

    /// Sends the following requests on a new stream, of which the replica knows only that it is not authenticated.
    fn reconnect(&mut self) {
        self.input(Input::Disconnected(CLIENT));
        self.report(Input::LegacyClient(CLIENT));
    }

    /// Executes a command of a client of this release, which creates the primitive if necessary.
    fn write_as_current(
        &mut self,
        name: (&str, &str),
        kind: PrimitiveKind,
        operation: Operation,
    ) -> PrimitiveId {
        let primitive = PrimitiveId::of(name.0, kind, name.1);
        let (first_use, operation) = (Some(creation(name, kind)), Some(operation));
        let command = Command { primitive: primitive.get(), first_use, operation, ..Default::default() };
        let propose = Propose { command: command.encode_to_vec().into(), ..Default::default() };
        self.input(Input::Request(CURRENT, Request { tag: 1, body: Some(request::Body::Propose(propose)) }));
        let reply = self.replies.remove(&(CURRENT, 1)).unwrap().pop().unwrap().1;
        assert!(matches!(reply, reply::Body::Result(_)), "{reply:?}");
        primitive
    }

    fn create_as_legacy(
        &mut self,
        name: (&str, &str),
        kind: PrimitiveKind,
    ) -> Result<PrimitiveId, ErrorCode> {
        let primitive = PrimitiveId::legacy(name.0, kind, name.1);
        self.propose(0, 0, 0, primitive, Operation::Create(creation(name, kind))).map(|_| primitive)
    }

    fn ask<R: prost::Message + Default>(
        &mut self,
        primitive: PrimitiveId,
        operation: query::Operation,
    ) -> Result<R, ErrorCode> {
        let query = Query { primitive: primitive.get(), operation: Some(operation), must_exist: false };
        let query = session::Query { query: query.encode_to_vec().into(), ..Default::default() };
        match self.call(request::Body::Query(query))? {
            reply::Body::Result(result) => Ok(R::decode(result).unwrap()),
            other => panic!("not a result: {other:?}"),
        }
    }

    fn value_at(&mut self, map: PrimitiveId, key: &str) -> Result<Bytes, ErrorCode> {
        self.ask::<map::GetResponse>(map, map_get(key)).map(|entry| entry.value)
    }

    /// The keys in the first chunk of a listing.
    fn listing(&mut self, map: PrimitiveId) -> Result<Vec<String>, ErrorCode> {
        let operation = Some(scan::Operation::MapList(Default::default()));
        let scan = Scan { primitive: map.get(), must_exist: false, operation }.encode_to_vec().into();
        let body = Some(request::Body::Scan(session::Scan { scan, ..Default::default() }));
        self.replica.handle(self.now, Input::Request(CLIENT, Request { tag: 0, body }));
        for effect in self.replica.flush(self.now) {
            match effect {
                Effect::Scan { mut chunks, .. } => {
                    let chunk = map::ListResponse::decode(chunks.next_chunk().unwrap().unwrap()).unwrap();
                    return Ok(chunk.entries.into_iter().map(|entry| entry.key).collect());
                }
                other => self.carry_out(other),
            }
        }
        Err(self.reply(0).unwrap().unwrap_err())
    }

    fn last_position(&self) -> u64 {
        self.replica.machine().history().last().get()
    }
}

#[test]
fn legacy_client_reads_and_changes_data_of_a_current_client() {
    for looks_current in [false, true] {
        let mut partition = Partition::with_legacy_client();
        let name = name_with_shape(PrimitiveKind::Map, looks_current);
        let current = partition.write_as_current(("default", &name), PrimitiveKind::Map, put("a", "1"));
        let map = old(PrimitiveKind::Map, &name);
        assert_eq!(partition.value_at(map, "a"), Ok("1".into()));
        partition.reconnect();
        partition.put(map, "b", "2");
        partition.reconnect();
        assert_eq!(partition.listing(map), Ok(vec!["a".into(), "b".into()]));
        partition.reconnect();
        assert_eq!(partition.value_at(current, "b"), Ok("2".into()));
    }
}

/// So the log has only commands that release `2179b389` executes in the same way.
#[test]
fn legacy_writes_of_every_type_are_logged_with_current_ids() {
    let acquire = lock::AcquireRequest { request_id: "r".into(), mode: 1, ..Default::default() };
    let writes = [
        (PrimitiveKind::Counter, increment()),
        (PrimitiveKind::Value, set_value("v")),
        (PrimitiveKind::Map, put("k", "v")),
        (
            PrimitiveKind::Set,
            Operation::SetAdd(set::AddRequest { element: "e".into(), ..Default::default() }),
        ),
        (PrimitiveKind::Lock, Operation::LockAcquire(acquire)),
        (
            PrimitiveKind::Election,
            Operation::ElectionEnter(election::EnterRequest { candidate: "c".into(), primitive: None }),
        ),
    ];
    for (kind, write) in writes {
        let mut partition = Partition::with_legacy_client();
        let (session, id) = (partition.open(10_000), old(kind, "p"));
        assert_eq!(partition.propose(session, 1, 0, id, write.clone()), Err(ErrorCode::UnknownPrimitive));
        partition.disk_works = false;
        let mut logged = Vec::new();
        for (sequence, operation) in [(2, Operation::Create(creation(("default", "p"), kind))), (3, write)] {
            let command = command(id, operation);
            let propose = Propose { session_id: session, sequence, acknowledged: 0, command };
            let tag = partition.send(request::Body::Propose(propose));
            for persist in std::mem::take(&mut partition.writes) {
                logged.extend(
                    persist.entries.iter().flat_map(|it| Batch::decode(it.data.clone()).unwrap().proposals),
                );
                partition.input(Input::Persisted(persist.token));
            }
            assert!(matches!(partition.reply(tag), Some(Ok(_))), "{kind}");
        }
        let ids = logged.into_iter().map(|proposal| match proposal.body {
            Some(synod_proto::log::v1::proposal::Body::Command(it)) => Command::decode(it).unwrap().primitive,
            other => panic!("not a command: {other:?}"),
        });
        assert_eq!(ids.collect::<Vec<_>>(), [PrimitiveId::of("default", kind, "p").get(); 2], "{kind}");
    }
}

#[test]
fn legacy_id_finds_primitive_after_restart() {
    let mut partition = Partition::new();
    partition.write_as_current(("default", "hits"), PrimitiveKind::Counter, increment());
    let mut next = partition.restart_from_snapshot();
    next.reconnect();
    assert_eq!(next.count(old(PrimitiveKind::Counter, "hits")), Ok(1));
}

#[test]
fn read_with_an_id_that_finds_nothing_is_an_error() {
    let mut partition = Partition::new();
    let name = name_with_shape(PrimitiveKind::Map, false);
    partition.write_as_current(("default", &name), PrimitiveKind::Map, put("a", "1"));
    let map = old(PrimitiveKind::Map, &name);
    assert_eq!(partition.value_at(map, "a"), Err(ErrorCode::UnknownPrimitive), "the client is not admitted");
    assert_eq!(partition.listing(map), Err(ErrorCode::UnknownPrimitive));
    let watch = partition.watch(COLLIDING, 0, None);
    assert_eq!(partition.reply(watch), Some(Err(ErrorCode::UnknownPrimitive)));

    partition.reconnect();
    let missing =
        |looks_current| old(PrimitiveKind::Counter, &name_with_shape(PrimitiveKind::Counter, looks_current));
    assert_eq!(partition.count(missing(false)), Err(ErrorCode::UnknownPrimitive));
    assert_eq!(partition.count(missing(true)), Ok(0), "as release 2179b389 expects of a missing primitive");
    partition.value_at(map, "a").unwrap();
    assert_eq!(partition.count(missing(true)), Err(ErrorCode::UnknownPrimitive));
}

#[test]
fn id_that_does_not_fit_its_name_is_rejected() {
    let mut partition = Partition::with_legacy_client();
    let (kind, other) = (PrimitiveKind::Map, ("default", "other"));
    let created = partition.propose(0, 0, 0, old(kind, "m"), Operation::Create(creation(other, kind)));
    assert_eq!(created, Err(ErrorCode::Invalid));
    let (primitive, description) = (PrimitiveId::of("default", kind, "m").get(), Some(creation(other, kind)));
    let watch = partition.call(request::Body::Watch(Watch { primitive, description, ..Watch::default() }));
    assert_eq!(watch, Err(ErrorCode::UnknownPrimitive));
}

#[test]
fn translation_does_not_drop_unknown_fields() {
    let mut partition = Partition::with_legacy_client();
    let hits = partition.create_as_legacy(("default", "hits"), PrimitiveKind::Counter).unwrap();
    // Field 15 with the value 1.
    let command = [&command(hits, increment())[..], &[15 << 3, 1]].concat().into();
    let rejected = partition.call(request::Body::Propose(Propose { command, ..Default::default() }));
    assert_eq!(rejected, Err(ErrorCode::NotSupported));
    assert_eq!(partition.count(hits), Ok(0));
}

#[test]
fn applications_with_the_same_name_stay_separate() {
    let mut partition = Partition::with_legacy_client();
    partition.write_as_current(("bank", "users"), PrimitiveKind::Map, put("a", "secret"));
    let own = PrimitiveId::legacy("shop", PrimitiveKind::Map, "users");
    partition.create_as_legacy(("shop", "users"), PrimitiveKind::Map).unwrap();
    assert_eq!(partition.value_at(own, "a"), Err(ErrorCode::NotFound));
}

#[test]
fn legacy_client_cannot_create_or_find_a_primitive_with_the_id_of_another() {
    for (application, name) in [SHOP, BANK] {
        assert_eq!(PrimitiveId::legacy(application, PrimitiveKind::Map, name), COLLIDING);
    }
    let mut partition = Partition::with_legacy_client();
    partition.write_as_current(BANK, PrimitiveKind::Map, put("a", "secret"));
    assert_eq!(partition.create_as_legacy(SHOP, PrimitiveKind::Map), Err(ErrorCode::Forbidden));
    assert_eq!(partition.ask(COLLIDING, describe("shop")), Ok(DescribeResponse::default()));
    let own: DescribeResponse = partition.ask(COLLIDING, describe("bank")).unwrap();
    assert_eq!(own.primitives.iter().map(|it| it.primitive).collect::<Vec<_>>(), [COLLIDING.get()]);
}

#[test]
fn id_of_two_primitives_reaches_neither() {
    let mut partition = Partition::with_legacy_client();
    partition.write_as_current(BANK, PrimitiveKind::Map, put("a", "secret"));
    partition.write_as_current(SHOP, PrimitiveKind::Map, put("a", "own"));
    assert_eq!(partition.value_at(COLLIDING, "a"), Err(ErrorCode::Forbidden));
    assert_eq!(partition.listing(COLLIDING), Err(ErrorCode::Forbidden));
    assert_eq!(partition.ask::<()>(COLLIDING, describe("shop")), Err(ErrorCode::Forbidden));
    for write in [put("a", "changed"), Operation::Delete(Delete {})] {
        assert_eq!(partition.propose(0, 0, 0, COLLIDING, write), Err(ErrorCode::Forbidden));
    }
    let watch = partition.watch(COLLIDING, 0, None);
    assert_eq!(partition.reply(watch), Some(Err(ErrorCode::Forbidden)));
    partition.write_as_current(BANK, PrimitiveKind::Map, Operation::Delete(Delete {}));
    assert_eq!(partition.value_at(COLLIDING, "a"), Ok("own".into()));
}

#[test]
fn ids_of_an_authenticated_client_are_never_translated() {
    let mut partition = Partition::with_legacy_client();
    let bank = partition.write_as_current(BANK, PrimitiveKind::Map, put("a", "secret"));
    for level in [None, Some(AccessLevel::Administer)] {
        partition.reconnect();
        let applications = [("shop".to_owned(), AccessLevel::Administer)].into();
        partition
            .input(Input::Caller(CLIENT, Arc::new(Caller { id: 1, name: "u".into(), level, applications })));
        assert_eq!(partition.value_at(COLLIDING, "a"), Err(ErrorCode::UnknownPrimitive));
        assert_eq!(partition.propose(0, 0, 0, COLLIDING, put("a", "x")), Err(ErrorCode::UnknownPrimitive));
        let watch = partition.watch(COLLIDING, 0, None);
        assert_eq!(partition.reply(watch), Some(Err(ErrorCode::UnknownPrimitive)));
    }
    assert_eq!(partition.value_at(bank, "a"), Ok("secret".into()));
}

#[test]
fn client_is_not_translated_after_it_has_used_a_current_id() {
    let mut partition = Partition::with_legacy_client();
    let bank = partition.write_as_current(BANK, PrimitiveKind::Map, put("a", "secret"));
    partition.value_at(bank, "a").unwrap();
    assert_eq!(partition.value_at(COLLIDING, "a"), Err(ErrorCode::UnknownPrimitive));
}

/// A name can be chosen whose legacy ID is the current ID of another primitive.
#[test]
fn legacy_client_does_not_reach_a_primitive_by_its_current_id() {
    let mut partition = Partition::with_legacy_client();
    let bank = partition.write_as_current(BANK, PrimitiveKind::Map, put("a", "secret"));
    partition.create_as_legacy(("shop", "m"), PrimitiveKind::Map).unwrap();
    assert_eq!(partition.value_at(bank, "a"), Err(ErrorCode::Forbidden));
}

#[test]
fn retry_gets_the_first_result_after_its_translation_has_changed() {
    let mut partition = Partition::with_legacy_client();
    let (session, hits) = (partition.open(10_000), old(PrimitiveKind::Counter, "hits"));
    assert_eq!(partition.increment(session, 1, 0, hits), Err(ErrorCode::UnknownPrimitive));
    partition.create_as_legacy(("default", "hits"), PrimitiveKind::Counter).unwrap();
    assert_eq!(partition.increment(session, 1, 0, hits), Err(ErrorCode::UnknownPrimitive));
    assert_eq!(partition.increment(session, 2, 0, hits), Ok(1));
    for _ in 0..2 {
        let deleted = partition.propose(session, 3, 0, hits, Operation::Delete(Delete {})).unwrap();
        assert_eq!(DeleteResponse::decode(deleted), Ok(DeleteResponse { deleted: true }));
        partition.reconnect();
    }
    assert_eq!(partition.increment(session, 2, 0, hits), Ok(1));
}

#[test]
fn new_leader_does_not_report_a_primitive_as_missing_before_it_has_caught_up() {
    let partition = Partition::new();
    let mut clients = LegacyClients::default();
    clients.admit(CLIENT);
    let leadership = partition.replica.leadership();
    let leadership = Leadership { term: Term(leadership.term.get() + 1), ..leadership };
    let mut propose = Propose { command: command(COLLIDING, put("a", "1")), ..Default::default() };
    let translated = clients.translate_write(partition.replica.machine(), leadership, CLIENT, &mut propose);
    assert_eq!(translated.map_err(|error| error.code()), Err(ErrorCode::Unavailable));
}

#[test]
fn watch_of_a_missing_primitive_gets_all_events_after_its_creation() {
    let mut partition = Partition::with_legacy_client();
    let map = partition.watch(old(PrimitiveKind::Map, "m"), 0, Some(watch::Filter::Prefix("a".into())));
    for key in ["a1", "b", "a2"] {
        partition.write_as_current(("default", "m"), PrimitiveKind::Map, put(key, "x"));
        partition.write_as_current(("other", "m"), PrimitiveKind::Map, put("a3", "x"));
    }
    assert_eq!(partition.keys(map), ["a1", "a2"]);

    let value = partition.watch(old(PrimitiveKind::Value, "v"), 0, None);
    for write in [set_value("1"), Operation::ValueDelete(Default::default()), set_value("2")] {
        partition.write_as_current(("default", "v"), PrimitiveKind::Value, write);
    }
    assert_eq!(partition.events[&(CLIENT, value)].len(), 3, "the value disappears in between");
}

#[test]
fn watch_resumes_from_the_history_or_reports_missed_events() {
    let mut partition = Partition::with_legacy_client();
    let (name, kind) = (("default", "m"), PrimitiveKind::Map);
    partition.write_as_current(name, kind, put("a", "x"));
    let after = partition.last_position();
    partition.write_as_current(name, kind, put("b", "x"));
    let watch = partition.watch(old(kind, "m"), after, None);
    assert_eq!(partition.keys(watch), ["b"]);
    let never_created = partition.watch(old(kind, "other"), after, None);
    assert!(matches!(partition.reply(never_created), Some(Ok(_))));

    partition.write_as_current(name, kind, Operation::Delete(Delete {}));
    let restarted = partition.restart_from_snapshot();
    for mut partition in [partition, restarted] {
        partition.reconnect();
        let watch = partition.watch(old(kind, "m"), after, None);
        assert_eq!(partition.reply(watch), Some(Err(ErrorCode::Compacted)));
    }
}

#[test]
fn watch_must_start_again_after_its_replica_has_received_a_snapshot() {
    const SNAPSHOT: u32 = 7;
    let mut leader = Partition::new();
    leader.write_as_current(("default", "m"), PrimitiveKind::Map, put("a", "x"));
    let after = leader.last_position();
    leader.write_as_current(("default", "m"), PrimitiveKind::Map, put("b", "x"));
    leader.input(Input::Admin(1, Admin::Snapshot));
    let job = leader.snapshots.pop().unwrap();

    let mut follower = Partition { replica: one_of_three(), ..Partition::new() };
    follower.reconnect();
    let watch = follower.watch(old(PrimitiveKind::Map, "m"), after, None);
    assert!(matches!(follower.reply(watch), Some(Ok(_))));
    let Input::Message(offer) = message(2, SNAPSHOT, 9) else { panic!("not a message") };
    let (message, (store, history)) = (Message { snapshot: Some(job.metadata.clone()), ..offer }, copy(&job));
    follower.replica.handle(follower.now, Input::SnapshotReceived { message, store, history, bytes: 0 });
    for effect in follower.replica.flush(follower.now) {
        if !matches!(effect, Effect::Send(..)) {
            follower.carry_out(effect);
        }
    }
    assert_eq!(follower.reply(watch), Some(Err(ErrorCode::Unavailable)));
    follower.disk_works = false;
    let watch = follower.watch(old(PrimitiveKind::Map, "m"), after, None);
    assert_eq!(follower.keys(watch), ["b"]);
}

#[test]
fn put_of_an_equal_value_keeps_the_version_at_every_level() {
    let mut partition = super::feature_level::partition(Features::default());
    partition.reconnect();
    let map = partition.create_as_legacy(("default", "m"), PrimitiveKind::Map).unwrap();
    let version = |partition: &mut Partition| {
        map::PutResponse::decode(partition.propose(0, 0, 0, map, put("k", "v")).unwrap()).unwrap().version
    };
    let first = version(&mut partition);
    assert_eq!(version(&mut partition), first);
    partition.input(Input::Admin(1, Admin::RaiseFeatureLevel(FeatureLevel::LATEST)));
    assert_eq!(version(&mut partition), first);
}

#[test]
fn adding_an_existing_element_keeps_its_ttl() {
    let mut partition = Partition::with_legacy_client();
    let tags = partition.create_as_legacy(("default", "tags"), PrimitiveKind::Set).unwrap();
    let short = Some(1_000);
    for (element, ttl_ms, added) in
        [("a", None, true), ("a", short, false), ("b", short, true), ("b", None, false)]
    {
        let add = set::AddRequest { element: element.into(), ttl_ms, primitive: None };
        let response = partition.propose(0, 0, 0, tags, Operation::SetAdd(add)).unwrap();
        assert_eq!(set::AddResponse::decode(response), Ok(set::AddResponse { added }));
    }
    partition.run(ms(2_000));
    let found = ["a", "b"].map(|element| {
        let contains = set::ContainsRequest { element: element.into(), primitive: None };
        partition
            .ask::<set::ContainsResponse>(tags, query::Operation::SetContains(contains))
            .unwrap()
            .contains
    });
    assert_eq!(found, [true, false]);
}

#[test]
fn key_of_a_transaction_returns_errors_that_a_legacy_client_retries() {
    let mut partition = Partition::with_legacy_client();
    let current = partition.write_as_current(("default", "m"), PrimitiveKind::Map, put("a", "1"));
    let (session, map) = (partition.open(10_000), old(PrimitiveKind::Map, "m"));
    lock(&mut partition, current, &["a"]);
    partition.reconnect();
    assert_eq!(partition.propose(session, 1, 0, map, put("a", "2")), Err(ErrorCode::Unavailable));
    partition.reconnect();
    unlock(&mut partition, current);
    partition.reconnect();
    partition.propose(session, 1, 0, map, put("a", "2")).unwrap();

    // The next write is proposed before the lock is applied.
    let change = map::PutRequest { key: "a".into(), value: "3".into(), ..Default::default() };
    let change = Some(map::transact_request::operation::Operation::Put(change));
    let operations = vec![map::transact_request::Operation { operation: change, number: 0 }];
    let prepare =
        Operation::MapPrepare(map::PrepareRequest { transaction: None, operations, timeout_ms: 1_000 });
    let propose = Propose { command: command(current, prepare), ..Default::default() };
    let request = Request { tag: 1, body: Some(request::Body::Propose(propose)) };
    partition.replica.handle(partition.now, Input::Request(CURRENT, request));
    assert_eq!(partition.propose(session, 2, 0, map, put("a", "4")), Err(ErrorCode::Timeout));
    assert_eq!(partition.value_at(map, "a"), Err(ErrorCode::Unavailable));
    assert_eq!(partition.listing(map), Err(ErrorCode::Unavailable));
    partition.run(ms(2_000));
    assert_eq!(partition.value_at(map, "a"), Ok("2".into()));
}

#[test]
fn list_of_primitives_is_complete_without_pages() {
    let mut partition = Partition::new();
    for number in 0..4_000 {
        partition.write_as_current(
            ("default", &format!("n{number:059}")),
            PrimitiveKind::Counter,
            increment(),
        );
    }
    partition.write_as_current(("other", "n"), PrimitiveKind::Counter, increment());
    let page: DescribeResponse = partition.ask(PrimitiveId(0), describe("default")).unwrap();
    assert_ne!(page.next_page, 0, "other clients get pages");
    partition.reconnect();
    let all: DescribeResponse = partition.ask(PrimitiveId(0), describe("default")).unwrap();
    assert_eq!((all.primitives.len(), all.next_page), (4_000, 0));
}

#[test]
fn index_forgets_primitives_that_are_gone_and_keeps_the_others() {
    let mut partition = Partition::with_legacy_client();
    partition.write_as_current(("default", "hits"), PrimitiveKind::Counter, increment());
    let after = partition.last_position();
    for number in 0..3 * KEPT {
        for write in [set_value("x"), Operation::ValueDelete(Default::default())] {
            partition.write_as_current(("default", &format!("v{number}")), PrimitiveKind::Value, write);
        }
    }
    assert!(partition.replica.machine().legacy_ids().len() < KEPT + 10);
    assert_eq!(partition.count(old(PrimitiveKind::Counter, "hits")), Ok(1));
    for number in 0..20 {
        let watch = partition.watch(old(PrimitiveKind::Value, &format!("v{number}")), after, None);
        assert_eq!(partition.reply(watch), Some(Err(ErrorCode::Compacted)));
    }
}
