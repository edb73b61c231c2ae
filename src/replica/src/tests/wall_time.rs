//! Wall time: what a restart, a pause and a wrong clock do to TTLs, locks and timestamps.

use synod_proto::peer::v1 as peer;
use synod_storage::state::KeyRange;

use super::*;

/// The wall clock at the start. Log time has lost most of that.
const START_MS: u64 = 1_700_000_000_000;
const HOUR_MS: u64 = 3_600_000;

impl Partition {
    /// A partition of the latest level with entries that expire after 1 and 3 hours, and a lock with a lease of 1 second.
    fn with_deadlines() -> Self {
        let mut partition = Self::new();
        let map = partition.create(PrimitiveKind::Map, "m");
        for hours in [1, 3] {
            let put = map::PutRequest {
                key: hours.to_string(),
                ttl_ms: Some(hours * HOUR_MS),
                ..Default::default()
            };
            partition.propose(0, 0, 0, map, Operation::MapPut(put)).unwrap();
        }
        partition.create(PrimitiveKind::Lock, "l");
        partition.acquire("first").unwrap();
        partition.set_wall_clock(START_MS);
        partition
    }

    fn acquire(&mut self, request_id: &str) -> Result<Bytes, ErrorCode> {
        let acquire = lock::AcquireRequest {
            request_id: request_id.into(),
            mode: lock::Mode::Write.into(),
            lease_ms: Some(1_000),
            max_wait_ms: Some(0),
            ..Default::default()
        };
        self.propose(
            0,
            0,
            0,
            PrimitiveId::of("default", PrimitiveKind::Lock, "l"),
            Operation::LockAcquire(acquire),
        )
    }

    pub(super) fn set_wall_clock(&mut self, wall_ms: u64) {
        self.report(Input::WallClock(wall_ms));
        self.flush();
    }

    /// The number of entries in the map, and the hours from the start to the wall time of the partition.
    fn entries_and_hours(&self) -> (u64, u64) {
        let machine = self.replica.machine();
        let primitive = PrimitiveId::of("default", PrimitiveKind::Map, "m").get();
        let len = Query {
            primitive,
            operation: Some(query::Operation::MapLen(Default::default())),
            must_exist: false,
        };
        let len =
            synod_primitives::query(machine.store(), machine.query_environment(), &len).unwrap().unwrap();
        let hours = (machine.query_environment().wall_ms() - START_MS) / HOUR_MS;
        (map::LenResponse::decode(len).unwrap().entries, hours)
    }

    /// Starts another replica with the same state, and lets it lead.
    fn restarted(&mut self, wall_ms: u64) -> Self {
        self.input(Input::Admin(2, Admin::Snapshot));
        let job = self.snapshots.pop().unwrap();
        let mut store = MemoryStore::default();
        for table in Table::ALL {
            for (key, value) in job.state.scan(table, KeyRange::all()).map(Result::unwrap) {
                store.put(table, &key, &value).unwrap();
            }
        }
        let (now, options) = (Monotonic::from_nanos(1), Options::default());
        let start = Start { snapshot: job.metadata.clone(), ..Start::default() };
        let protocol = Box::new(Raft::new(now, MEMBER, raft::Options::default(), start).unwrap());
        let machine = Machine::load(Box::new(store), History::default(), options.features).unwrap();
        let replica = Replica::new(now, MEMBER, options, protocol, machine, job.metadata, 0);
        let mut restarted = Self { replica, now, ..Self::new() };
        restarted.set_wall_clock(wall_ms);
        while !restarted.replica.is_leading() {
            restarted.run(ms(1));
        }
        restarted
    }

    /// Checks that the lock is held for its full lease from now, and no longer.
    fn expect_full_lease(&mut self) {
        self.run(ms(990));
        assert_eq!(self.acquire("second"), Err(ErrorCode::Expired));
        self.run(ms(20));
        self.acquire("second").unwrap();
    }
}

#[test]
fn first_wall_time_changes_no_deadline() {
    let mut partition = Partition::with_deadlines();
    assert_eq!(partition.entries_and_hours(), (2, 0));
    partition.expect_full_lease();
}

#[test]
fn downtime_counts_for_ttls_and_not_for_leases() {
    let mut partition = Partition::with_deadlines().restarted(START_MS + 2 * HOUR_MS);
    assert_eq!(partition.entries_and_hours(), (1, 2));
    partition.expect_full_lease();
}

#[test]
fn pause_of_the_leader_counts_for_ttls_and_not_for_leases() {
    let mut partition = Partition::with_deadlines();
    partition.now = partition.now + ms(2 * HOUR_MS);
    partition.set_wall_clock(START_MS + 2 * HOUR_MS);
    assert_eq!(partition.entries_and_hours(), (1, 2));
    partition.expect_full_lease();
}

#[test]
fn clock_that_is_set_changes_timestamps_and_no_deadline() {
    let mut partition = Partition::with_deadlines();
    for hours in [100_000, 2, 0] {
        partition.set_wall_clock(START_MS + hours * HOUR_MS);
        assert_eq!(partition.entries_and_hours(), (2, hours));
    }
    partition.expect_full_lease();
}

#[test]
fn leader_ignores_its_clock_if_another_member_disagrees() {
    let mut partition = Partition::with_deadlines();
    let learner =
        Member { id: 2, node: "node-1".into(), peer_address: "node-1:5678".into(), ..Member::default() };
    partition.input(Input::Admin(3, Admin::AddLearner(learner)));
    let (kind, term) =
        (synod_protocol::MessageKind::HeartbeatResponse as u32, partition.replica.leadership().term.get());
    let response = peer::Replication { kind, term, wall_ms: Some(START_MS), ..Default::default() };
    let body = Some(peer::message::Body::Raft(response));
    let message =
        crate::wire::message_from_wire(peer::Message { from: 2, to: 1, body, ..Default::default() });
    partition.input(Input::Message(message.unwrap()));
    partition.now = partition.now + ms(2_000);
    partition.set_wall_clock(START_MS + 100_000 * HOUR_MS);
    assert_eq!(partition.entries_and_hours(), (2, 0));
}
