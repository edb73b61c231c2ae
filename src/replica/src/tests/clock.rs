//! Numbers that follow the clock: fencing tokens after a rollback, and the first revision of a keyspace.

use synod_proto::election::v1 as election;
use synod_proto::keyspace::v1::TransactResponse;
use synod_proto::samples::typical;
use synod_storage::state::KeyRange;

use super::*;
use crate::ClockKeyspace;

const START_MS: u64 = 1_800_000_000_000;
const HOUR_MS: u64 = 3_600_000;

/// The state of a replica, as in a snapshot of its volume.
struct Volume(Box<dyn StateStore>, SnapshotMetadata);

impl Volume {
    fn new(level: u32) -> Self {
        let (mut bootstrap, mut store) = (bootstrap_configuration(Limits::default()), MemoryStore::default());
        bootstrap.configuration.feature_level = FeatureLevel(level);
        bootstrap.configuration.bootstrapped_at = LogTime(START_MS);
        bootstrap.write(&mut store).unwrap();
        Self(Box::new(store), bootstrap.metadata())
    }

    fn of(partition: &mut Partition) -> Self {
        partition.input(Input::Admin(2, Admin::Snapshot));
        let (job, mut store) = (partition.snapshots.pop().unwrap(), MemoryStore::default());
        for table in Table::ALL {
            for (key, value) in job.state.scan(table, KeyRange::all()).map(Result::unwrap) {
                store.put(table, &key, &value).unwrap();
            }
        }
        store.commit().unwrap();
        Self(Box::new(store), job.metadata)
    }

    fn start(&self, wall_ms: u64) -> Partition {
        self.start_with(wall_ms, Options::default())
    }

    fn start_with(&self, wall_ms: u64, options: Options) -> Partition {
        let (now, snapshot) = (Monotonic::from_nanos(1), self.1.clone());
        let start = Start { snapshot: snapshot.clone(), ..Start::default() };
        let protocol = Box::new(Raft::new(now, MEMBER, raft::Options::default(), start).unwrap());
        let machine = Machine::load(self.0.fork().unwrap(), History::default(), options.features).unwrap();
        let replica = Replica::new(now, MEMBER, options, protocol, machine, snapshot, 0);
        let mut partition = Partition { replica, now, ..Partition::new() };
        partition.set_wall_clock(wall_ms);
        while !partition.replica.is_leading() {
            partition.run(ms(1));
        }
        partition
    }
}

impl Partition {
    fn write_to(&mut self, name: &str, session: u64, operation: Operation) -> Result<Bytes, ErrorCode> {
        let primitive = self.create(operation.kind().unwrap(), name);
        self.propose(session, u64::from(session != 0), 0, primitive, operation)
    }

    /// The token of a request with a lease of 1 second, or `None` if it waits.
    fn request_lock(&mut self, name: &str, request_id: &str) -> Result<Option<u64>, ErrorCode> {
        let acquire = lock::AcquireRequest {
            request_id: request_id.into(),
            mode: lock::Mode::Write.into(),
            lease_ms: Some(1_000),
            max_wait_ms: Some(60_000),
            ..Default::default()
        };
        let response = self.write_to(name, 0, Operation::LockAcquire(acquire))?;
        Ok(match lock::AcquireResponse::decode(response).unwrap().outcome.unwrap() {
            lock::acquire_response::Outcome::Granted(granted) => Some(granted.fence),
            lock::acquire_response::Outcome::Queued(_) => None,
        })
    }

    /// The token of a new lock.
    fn token(&mut self) -> u64 {
        let name = self.replica.machine().applied().index.to_string();
        self.request_lock(&name, "request").unwrap().unwrap()
    }

    fn last_of_many_tokens(&mut self) -> u64 {
        std::iter::repeat_with(|| self.token()).nth(20).unwrap()
    }

    fn next_revision(&mut self, name: &str) -> i64 {
        let put = typical::commands(PrimitiveKind::Keyspace, 0).0;
        TransactResponse::decode(self.write_to(name, 0, put).unwrap()).unwrap().revision
    }
}

#[test]
fn first_token_rises_after_each_rollback_however_short_the_downtime() {
    for (level, rises) in [(5, false), (6, true)] {
        let mut partition = Volume::new(level).start(START_MS);
        let volume = Volume::of(&mut partition);
        for passed_ms in [100, 200, HOUR_MS, HOUR_MS + 100] {
            let lost = partition.last_of_many_tokens();
            partition = volume.start(START_MS + passed_ms);
            assert_eq!(partition.token() > lost, rises, "level {level}, after {passed_ms} ms");
        }
    }
}

#[test]
fn term_and_token_of_a_waiter_rise_after_a_rollback() {
    let mut original = Volume::new(6).start(START_MS);
    original.request_lock("l", "holder").unwrap();
    assert_eq!(original.request_lock("l", "waiter"), Ok(None));
    let volume = Volume::of(&mut original);
    let lost = original.last_of_many_tokens();

    let mut copy = volume.start(START_MS + 100);
    copy.run(ms(1_500));
    assert!(copy.request_lock("l", "waiter").unwrap() > Some(lost));
    let (session, enter) =
        (copy.open(60_000), election::EnterRequest { candidate: "a".into(), ..Default::default() });
    let response = copy.write_to("e", session, Operation::ElectionEnter(enter)).unwrap();
    assert!(election::EnterResponse::decode(response).unwrap().term.unwrap().id > lost);
}

#[test]
fn raise_of_the_level_overtakes_the_tokens_that_an_earlier_raise_has_led_to() {
    let volume = Volume::new(5);
    let [lost, first] = [START_MS, START_MS + 100].map(|wall_ms| {
        let mut partition = volume.start(wall_ms);
        partition.input(Input::Admin(1, Admin::RaiseFeatureLevel(FeatureLevel(6))));
        if wall_ms == START_MS { partition.last_of_many_tokens() } else { partition.token() }
    });
    assert!(first > lost);
}

#[test]
fn tokens_rise_and_fit_into_json_with_any_clock() {
    let mut partition = Volume::new(6).start(START_MS);
    for wall_ms in [0, START_MS - HOUR_MS, START_MS + HOUR_MS, START_MS, 1 << 50, START_MS] {
        let last = partition.token();
        partition = Volume::of(&mut partition).start(wall_ms);
        assert!((last + 1..1 << 53).contains(&partition.token()), "{wall_ms}");
    }
}

#[test]
fn recovery_overtakes_a_lost_leader_change_and_stays_below_a_later_rollback() {
    let volume = Volume::of(&mut Volume::new(6).start(START_MS));
    let lost = volume.start(START_MS + 10 * HOUR_MS).token();
    let mut survivor =
        Machine::load(volume.0.fork().unwrap(), History::default(), Features::default()).unwrap();
    let member = Member { id: 9, ..Member::default() };
    survivor.recover_at(&member, synod_types::Term(1), START_MS + 11 * HOUR_MS).unwrap();
    let later = volume.start(START_MS + 11 * HOUR_MS + 100).token();
    assert!((lost + 1..later).contains(&survivor.applied().index.get()));
}

#[test]
fn withdrawn_request_without_a_session_stays_withdrawn_after_a_leader_change() {
    let mut partition = Volume::new(6).start(START_MS);
    let release = lock::ReleaseRequest { request_id: "late".into(), ..Default::default() };
    partition.write_to("l", 0, Operation::LockRelease(release)).unwrap();
    let mut partition = Volume::of(&mut partition).start(START_MS + HOUR_MS);
    assert!(partition.request_lock("l", "late").is_err());
    assert!(partition.request_lock("l", "other").unwrap().is_some());
}

#[test]
fn only_the_unused_keyspace_for_etcd_starts_at_the_clock() {
    let options = |is_provisional| Options {
        clock_keyspace: Some(ClockKeyspace { name: "etcd".to_owned(), is_provisional }),
        ..Options::default()
    };
    for (level, is_provisional, is_by_clock) in
        [(6, true, true), (5, true, false), (5, false, true), (1, false, true)]
    {
        let mut partition = Volume::new(level).start_with(START_MS, options(is_provisional));
        assert_eq!(partition.next_revision("etcd") > 1 << 32, is_by_clock, "level {level}");
        assert_eq!(partition.next_revision("other"), 2);
    }
    let mut used = Volume::new(6).start(START_MS);
    assert_eq!(used.next_revision("etcd"), 2);
    assert_eq!(Volume::of(&mut used).start_with(START_MS, options(true)).next_revision("etcd"), 3);
}
