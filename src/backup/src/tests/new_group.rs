//! What a restored group keeps of all types, and what it does not.

use synod_proto::keyspace::v1::{ChangesRequest, ChangesResponse, TransactResponse};
use synod_proto::samples::typical;
use synod_proto::types::v1::ChosenSession;
use synod_proto::{election, indexed_map, lock as locks, map, stream};
use synod_types::Index;

use super::*;

/// The types with numbers that clients compare.
const NUMBERED: [PrimitiveKind; 5] = [
    PrimitiveKind::Map,
    PrimitiveKind::Lock,
    PrimitiveKind::Keyspace,
    PrimitiveKind::Stream,
    PrimitiveKind::IndexedMap,
];

fn write(kind: PrimitiveKind, name: &str, number: u64) -> Proposal {
    match typical::commands(kind, number).0 {
        Write::LockAcquire(acquire) => {
            let name = format!("{name}{number}");
            command(
                &name,
                Write::LockAcquire(locks::v1::AcquireRequest { lease_ms: Some(60_000), ..acquire }),
            )
        }
        other => command(name, other),
    }
}

/// The version, fencing token, revision, sequence number or index that a write has issued.
fn issued(kind: PrimitiveKind, outcome: Outcome) -> u64 {
    let response = outcome.result.unwrap();
    match kind {
        PrimitiveKind::Map => map::v1::PutResponse::decode(response).unwrap().version,
        PrimitiveKind::Lock => match locks::v1::AcquireResponse::decode(response).unwrap().outcome.unwrap() {
            locks::v1::acquire_response::Outcome::Granted(granted) => granted.fence,
            queued @ locks::v1::acquire_response::Outcome::Queued(_) => panic!("{queued:?}"),
        },
        PrimitiveKind::Keyspace => TransactResponse::decode(response).unwrap().revision.unsigned_abs(),
        PrimitiveKind::Stream => stream::v1::PublishResponse::decode(response).unwrap().messages[0].sequence,
        _ => indexed_map::v1::AppendResponse::decode(response).unwrap().index,
    }
}

#[test]
fn numbers_continue_above_those_of_the_old_group_and_of_an_earlier_restore() {
    for kind in NUMBERED {
        let world = World::new();
        let mut leader = world.leader();
        leader.propose(write(kind, "before", 0));
        world.pass(1);
        leader.upload();
        let (repository, names) = (world.repository(), ["before", "after"]);
        let plan = repository.plan(None, None).unwrap();
        // These writes are lost, and the clock of the first restore is behind.
        let mut highest = names
            .map(|name| (1..5).map(|it| issued(kind, leader.propose(write(kind, name, it)))).max().unwrap());
        for now_ms in [START_MS - 60_000, START_MS + 60_000] {
            let mut machine = restore(&repository, &plan, now_ms).unwrap().remove(0);
            let next = names.map(|name| issued(kind, execute(&mut machine, write(kind, name, 1))));
            assert!(next[0] > highest[0] && next[1] > highest[1], "{kind}: {next:?} after {highest:?}");
            highest = next;
        }
    }
}

#[test]
fn message_of_a_queue_keeps_its_record_and_its_id_stays_taken() {
    use synod_proto::queue::v1 as wire;
    let headers = vec![wire::MessageHeader { name: "tenant".into(), value: "eu".into() }];
    let records = ["chosen", ""].map(|id| wire::MessageRecord {
        id: id.into(),
        headers: headers.clone(),
        ..Default::default()
    });
    let request =
        wire::PushRequest { values: vec!["job".into(); 2], records: records.to_vec(), ..Default::default() };
    let push = || command("jobs", Write::QueuePush(request.clone()));
    let results = |outcome: Outcome| wire::PushResponse::decode(outcome.result.unwrap()).unwrap().results;
    let world = World::new();
    let mut leader = world.leader();
    let pushed = results(leader.propose(push()));
    let now_ms = world.count(&mut leader, 1);
    let (mut machine, _) = restored(&world, ID, PrimitiveKind::Map, now_ms);
    for result in pushed {
        let record = |machine: &Machine| {
            let get = Read::QueueGet(wire::GetRequest { primitive: None, id: result.id.clone() });
            let found: wire::GetResponse = query(machine, id(PrimitiveKind::Queue, "jobs"), get).unwrap();
            found.message.unwrap().record.unwrap()
        };
        assert_eq!(record(&machine), record(&lock(&leader.machine)));
    }
    assert!(results(execute(&mut machine, push())).iter().map(|result| result.duplicate).eq([true, false]));
}

#[test]
fn two_restores_of_a_group_that_was_just_restored_share_no_numbers() {
    let (first, second) = (World::new(), World::new());
    first.count(&mut first.leader(), 1);
    let restored = restore(&first.repository(), &first.repository().plan(None, None).unwrap(), START_MS);
    second.count(&mut second.node_with(restored.unwrap().remove(0), 1 << 20, 0), 1);
    let (repository, plan) = (second.repository(), second.repository().plan(None, None).unwrap());
    let [earlier, later] =
        [2_000, 3_000].map(|ms| restore(&repository, &plan, START_MS + ms).unwrap()[0].applied());
    assert!(later.index.get() > earlier.index.get() + 1_000_000, "{later:?} after {earlier:?}");
}

/// A group that has started from the end of a backup, and the first number that it issues.
fn restored(world: &World, id: &str, kind: PrimitiveKind, now_ms: u64) -> (Machine, u64) {
    let repository = world.repository();
    let mut machine =
        restore(&repository, &repository.plan(Some(id), None).unwrap(), now_ms).unwrap().remove(0);
    let number = issued(kind, execute(&mut machine, write(kind, "before", now_ms)));
    (machine, number)
}

#[test]
fn bug_restore_of_the_original_is_above_earlier_restores_of_restores() {
    for (kind, is_clock_right) in NUMBERED.into_iter().flat_map(|kind| [(kind, true), (kind, false)]) {
        let mut world = World::new();
        // The numbers in the store are ahead of the clock of this host, too.
        world.pass(60 * 365 * 86_400_000);
        let mut leader = world.leader();
        leader.propose(write(kind, "before", 0));
        world.count(&mut leader, 1);
        let mut highest = 0;
        for (source, id) in [(ID, "b"), ("b", "c"), ("c", "d")] {
            let (machine, number) = restored(&world, source, kind, world.pass(1_000));
            assert!(number > highest, "{kind}: {number} after {highest}");
            (highest, world.settings.id) = (number, id.to_owned());
            world.node_with(machine, 1 << 20, 0).upload();
        }
        // Either the clock or the store is enough.
        if is_clock_right {
            std::fs::remove_dir_all(world.path("store/d")).unwrap();
        }
        let now_ms = if is_clock_right { world.pass(1_000) } else { START_MS - 86_400_000 };
        assert!(restored(&world, ID, kind, now_ms).1 > highest, "{kind}, {is_clock_right}");
    }
}

#[test]
fn restore_fails_while_the_numbers_of_other_groups_are_unknown() {
    let world = World::new();
    world.count(&mut world.leader(), 1);
    world.store.has_no_root.store(true, SeqCst);
    assert_fails(world.repository().plan(Some(ID), None), "unreachable");
    world.store.has_no_root.store(false, SeqCst);
    world.repository().plan(Some(ID), None).unwrap();
}

#[test]
fn session_that_began_after_the_cut_does_not_continue() {
    let world = World::new();
    let now_ms = world.count(&mut world.leader(), 1) + 9_000;
    let repository = world.repository();
    let mut machine = restore(&repository, &repository.plan(None, None).unwrap(), now_ms).unwrap().remove(0);
    let results = [now_ms - 1, now_ms].map(|began_ms| {
        let uuid = (u128::from(began_ms) << 80 | 7 << 76).to_be_bytes().to_vec().into();
        let chosen_session = Some(ChosenSession { uuid, timeout_ms: 5_000 });
        let proposal = Proposal { chosen_session, sequence: 1, user: 3, ..increment() };
        execute(&mut machine, proposal).result.map(drop).map_err(|error| error.code())
    });
    assert_eq!(results, [Err(ErrorCode::SessionNotFound), Ok(())]);
}

#[test]
fn locks_sessions_and_watches_end() {
    let world = World::new();
    let mut leader = world.leader();
    let Index(session_id) = leader.propose(open_session()).index;
    let acquire = |request_id: &str, outlives_session| locks::v1::AcquireRequest {
        request_id: request_id.into(),
        mode: locks::v1::Mode::Write.into(),
        lease_ms: Some(60_000),
        outlives_session,
        ..Default::default()
    };
    let held = [
        command("lock", Write::LockAcquire(acquire("holder", true))),
        command("lock", Write::LockAcquire(acquire("waiter", true))),
        command(
            "permits",
            Write::SemaphoreAcquire(locks::v1::AcquireRequest { limit: 1, ..acquire("holder", false) }),
        ),
        write(PrimitiveKind::Election, "election", 0),
        write(PrimitiveKind::Keyspace, "etcd", 0),
    ];
    for (sequence, proposal) in (1..).zip(held) {
        leader.propose(Proposal { session_id, sequence, ..proposal }).result.unwrap();
    }
    leader.propose(command("sessionless", Write::LockAcquire(acquire("holder", false)))).result.unwrap();
    world.pass(1);
    leader.upload();
    let (repository, old) = (world.repository(), lock(&leader.machine).applied());
    let plan = repository.plan(None, None).unwrap();
    let [mut machine, other] = [0, 1].map(|_| restore(&repository, &plan, START_MS + 5).unwrap().remove(0));
    assert_eq!(machine.state_hash(), other.state_hash(), "all members get the same state");

    for (kind, name) in [
        (PrimitiveKind::Lock, "lock"),
        (PrimitiveKind::Lock, "sessionless"),
        (PrimitiveKind::Semaphore, "permits"),
    ] {
        let found: locks::v1::GetResponse = query(&machine, id(kind, name), typical::read(kind, 0)).unwrap();
        assert_eq!((found.holders.len(), found.queue.len(), found.unavailable_ms), (0, 0, 0), "{name}");
    }
    let election =
        query(&machine, id(PrimitiveKind::Election, "election"), typical::read(PrimitiveKind::Election, 0));
    assert_eq!(
        election.map(|it: election::v1::GetResponse| it.term.unwrap_or_default()),
        Ok(Default::default())
    );
    let late = execute(&mut machine, Proposal { session_id, sequence: 9, ..increment() });
    assert_eq!(late.result.unwrap_err().code(), ErrorCode::SessionNotFound);
    assert!(!machine.history().reaches_back_to(old.position));
    let changes = Read::KeyspaceChanges(ChangesRequest { after_revision: 2, ..Default::default() });
    let changes: ChangesResponse = query(&machine, id(PrimitiveKind::Keyspace, "etcd"), changes).unwrap();
    assert!(changes.compacted_revision > 2, "{changes:?}");
    assert_eq!(machine.members().iter().map(|member| member.id).collect::<Vec<_>>(), [START_MS + 5]);
    assert_eq!(machine.configuration().group, format!("default/group-{}", START_MS + 5));
}

#[test]
fn new_group_needs_enough_space_and_another_name_for_more_partitions() {
    let world = World::new();
    world.count(&mut world.leader(), 1);
    let (repository, plan) = (world.repository(), world.repository().plan(None, None).unwrap());
    let bytes = repository.replay(&plan, 0, MemoryStore::default(), &mut |_| {}).unwrap().store().bytes();
    let [tiny, small] = [100, bytes * 3 / 4].map(|state_bytes| {
        let mut new = bootstrap(0, 1, START_MS);
        new.configuration.limits.state_bytes = state_bytes;
        new
    });
    for (new, cause) in [
        (tiny, "or more, but the limit is 100: raise limits.stateBytes"),
        (small, "bytes, but the limit is"),
        (bootstrap(0, 2, START_MS), "give the new group another name"),
    ] {
        assert_fails(repository.restore(&plan, &new, MemoryStore::default(), &mut |_| Ok(())), cause);
    }
}
