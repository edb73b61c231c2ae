//! A partition below the oldest served level: its leader raises it, and requests wait for that.

use synod_proto::log::v1::Proposal;
use synod_proto::log::v1::proposal::Body;
use synod_protocol::{Entry, EntryKind, Message};
use synod_types::{LogIndex, Term};

use super::leadership::{APPEND, message, one_of_three_at};
use super::*;
use crate::machine::Effects;
use crate::replica::upgrade::raise_entry;

/// The log that a leader of an earlier release has written, and the state after it.
pub(super) struct OldLog(Machine);

impl OldLog {
    fn at(level: FeatureLevel) -> Self {
        Self::in_store(MemoryStore::default(), level)
    }

    pub(super) fn in_store(mut store: MemoryStore, level: FeatureLevel) -> Self {
        let mut bootstrap = bootstrap_configuration(Limits::default());
        bootstrap.configuration.feature_level = level;
        bootstrap.write(&mut store).unwrap();
        Self(Machine::load(Box::new(store), History::default(), Features::default()).unwrap())
    }

    pub(super) fn create(&mut self, kind: PrimitiveKind, name: &str) -> PrimitiveId {
        let primitive = PrimitiveId::of("default", kind, name);
        let create =
            Create { application: "default".into(), kind: kind.number(), name: name.into(), options: None };
        self.execute(primitive, Operation::Create(create));
        primitive
    }

    pub(super) fn execute(&mut self, primitive: PrimitiveId, operation: Operation) {
        let body = Some(Body::Command(command(primitive, operation)));
        let proposals = vec![Proposal { body, ..Proposal::default() }];
        let effects =
            self.append(Batch { time_ms: self.0.applied().time.get(), proposals, ..Batch::default() });
        assert!(effects.outcomes[0].result.is_ok(), "{effects:?}");
    }

    fn append(&mut self, batch: Batch) -> Effects {
        let index = self.0.applied().log_index.next();
        let entry =
            Entry { term: Term(1), index, kind: EntryKind::Normal, data: batch.encode_to_vec().into() };
        self.0.apply(&entry).unwrap()
    }

    /// Starts a replica of this version from the state. It does not lead yet.
    pub(super) fn start(self) -> Partition {
        let now = Monotonic::from_nanos(1);
        let membership = self.0.members().membership().clone();
        let snapshot = SnapshotMetadata { index: self.0.applied().log_index, term: Term(1), membership };
        let start = Start { snapshot: snapshot.clone(), ..Start::default() };
        let protocol = Box::new(Raft::new(now, MEMBER, raft::Options::default(), start).unwrap());
        Partition::of(Replica::new(now, MEMBER, Options::default(), protocol, self.0, snapshot, 0))
    }
}

#[test]
fn leader_raises_only_a_level_that_is_not_served_and_keeps_the_data() {
    for (level, raised) in [(1, 5), (2, 5), (3, 5), (4, 5), (5, 5), (6, 6)] {
        let mut log = OldLog::at(FeatureLevel(level));
        let counter = log.create(PrimitiveKind::Counter, "c");
        log.execute(counter, increment());
        let before = log.0.applied().log_index.get();

        let mut partition = log.start();
        partition.run_until_leading();
        let status = partition.replica.status();
        assert_eq!(status.feature_level, FeatureLevel(raised));
        // Every leader begins with an empty entry, and announces itself in another one.
        assert_eq!(status.applied.get() - before, 2 + u64::from(level != raised), "level {level}");
        assert_eq!(partition.count(counter), Ok(1));
    }
}

/// Below level 4, a recovery leaves no mark that renewals might be lost. It relies on the restart.
#[test]
fn leases_of_level_3_restart_with_the_leader_that_raises_it() {
    let mut log = OldLog::at(FeatureLevel(3));
    let primitive = log.create(PrimitiveKind::Lock, "l");
    let acquire = lock::AcquireRequest {
        request_id: "holder".into(),
        mode: lock::Mode::Write.into(),
        lease_ms: Some(60_000),
        ..Default::default()
    };
    log.execute(primitive, Operation::LockAcquire(acquire));
    log.append(Batch { time_ms: log.0.applied().time.get() + 58_000, ..Batch::default() });

    let mut partition = log.start();
    partition.run_until_leading();
    let operation = Some(query::Operation::LockGet(Default::default()));
    let query = Query { primitive: primitive.get(), operation, ..Default::default() };
    for (wait_ms, holders) in [(59_000, 1), (2_000, 0)] {
        partition.run(ms(wait_ms));
        let machine = partition.replica.machine();
        let response = synod_primitives::query(machine.store(), machine.query_environment(), &query);
        assert_eq!(lock::GetResponse::decode(response.unwrap().unwrap()).unwrap().holders.len(), holders);
    }
}

#[test]
fn full_volume_does_not_prevent_the_raise() {
    let mut partition = OldLog::at(FeatureLevel::FIRST).start();
    partition.report(Input::FreeBytes(0));
    partition.run_until_leading();
    assert!(partition.replica.is_volume_full() && partition.replica.machine().is_served());
}

#[test]
fn leader_holds_requests_until_the_raise_is_applied() {
    let mut log = OldLog::at(FeatureLevel::FIRST);
    let counter = log.create(PrimitiveKind::Counter, "c");
    let mut partition = log.start();
    partition.disk_works = false;
    // The leader proposes the raise when it applies its first entry.
    while partition.replica.machine().applied().term == Term(1) {
        assert!(partition.now < Monotonic::default() + ms(5_000), "a single member elects itself");
        for write in std::mem::take(&mut partition.writes) {
            partition.report(Input::Persisted(write.token));
        }
        partition.run(ms(1));
    }
    let write = Propose { command: command(counter, increment()), ..Propose::default() };
    let tags = [
        partition.send(request::Body::Propose(write)),
        partition.send(get(counter, Consistency::Linearizable, 0)),
        partition.send(get(counter, Consistency::Sequential, 0)),
        partition.watch(counter, 0, None),
    ];
    partition.run(ms(100));
    assert!(!partition.replica.machine().is_served());
    assert!(partition.replies.is_empty(), "{:?}", partition.replies);
    let logged: Vec<_> = partition.writes.iter().flat_map(|write| &write.entries).collect();
    let [raise] = logged[..] else { panic!("not only the raise is logged: {logged:?}") };
    let time = LogTime(Batch::decode(raise.data.clone()).unwrap().time_ms);
    assert_eq!(raise.data, raise_entry(time));

    partition.disk_works = true;
    partition.flush();
    for tag in tags {
        assert!(matches!(partition.reply(tag), Some(Ok(_))), "request {tag}");
    }
    assert_eq!(partition.count(counter), Ok(1));
}

#[test]
fn follower_serves_reads_only_after_the_raise() {
    let mut partition = Partition::of(one_of_three_at(FeatureLevel(4)));
    let counter = PrimitiveId::of("default", PrimitiveKind::Counter, "c");
    let early = partition.send(get(counter, Consistency::Sequential, 0));
    assert_eq!(partition.reply(early), None);
    partition.run(3 * Options::default().read_timeout);
    assert_eq!(partition.reply(early), Some(Err(ErrorCode::Unavailable)));

    let late = partition.send(get(counter, Consistency::Sequential, 0));
    let Input::Message(empty) = message(2, APPEND, 2) else { panic!("not a message") };
    let data = raise_entry(LogTime(2_000_000));
    let raise = Entry { term: Term(2), index: LogIndex(2), kind: EntryKind::Normal, data };
    let append =
        Message { index: LogIndex(1), log_term: Term(1), commit: LogIndex(2), entries: vec![raise], ..empty };
    partition.input(Input::Message(append));
    assert!(matches!(partition.reply(late), Some(Ok(_))));
}
