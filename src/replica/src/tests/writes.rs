//! Batching of writes into log entries.

use synod_proto::session::v1::{Propose, request};
use synod_storage::state::KeyRange;

use super::*;

impl Partition {
    fn log_index(&self) -> u64 {
        self.replica.machine().applied().log_index.get()
    }

    /// Sends increments of a counter without waiting for replies.
    fn send_increments(&mut self, counter: PrimitiveId, count: usize) -> Vec<Tag> {
        let propose = Propose { command: command(counter, increment()), ..Propose::default() };
        (0..count).map(|_| self.send(request::Body::Propose(propose.clone()))).collect()
    }
}

#[test]
fn writes_during_disk_write_share_one_entry() {
    let mut partition = Partition::new();
    let counter = partition.create(PrimitiveKind::Counter, "hits");
    let begin = partition.log_index();

    partition.disk_works = false;
    let first = partition.send_increments(counter, 1);
    let others = partition.send_increments(counter, 99);
    assert_eq!(partition.writes.len(), 1, "one write is on its way to the disk");

    partition.disk_works = true;
    partition.flush();
    assert_eq!(partition.log_index(), begin + 2, "one entry for the first, one for all others");
    for tag in first.into_iter().chain(others) {
        assert!(matches!(partition.reply(tag), Some(Ok(reply::Body::Result(_)))));
    }
    assert_eq!(partition.count(counter), Ok(100));
}

const fn shared_sync(took: Duration) -> Input {
    Input::Synced { took, is_shared: true }
}

/// A partition whose syncs have taken 2 ms, and whose next one does not end.
fn with_long_syncs() -> (Partition, PrimitiveId) {
    let mut partition = Partition::new();
    let counter = partition.create(PrimitiveKind::Counter, "hits");
    (0..100).for_each(|_| partition.report(shared_sync(ms(2))));
    partition.disk_works = false;
    (partition, counter)
}

#[test]
fn writes_during_long_sync_get_a_bounded_number_of_entries() {
    let (mut partition, counter) = with_long_syncs();
    partition.send_increments(counter, 100);
    assert_eq!(partition.writes.len(), 16);
    partition.run(ms(1));
    assert_eq!(partition.writes.len(), 17, "the others share an entry, without waiting for the sync");
    partition.disk_works = true;
    partition.flush();
    assert_eq!(partition.count(counter), Ok(100));
}

#[test]
fn writes_wait_again_if_long_sync_is_overdue() {
    let (mut partition, counter) = with_long_syncs();
    partition.send_increments(counter, 1);
    partition.run(ms(20));
    partition.send_increments(counter, 5);
    assert_eq!(partition.writes.len(), 1);
}

#[test]
fn writes_during_long_sync_of_a_single_log_share_one_entry() {
    let (mut partition, counter) = with_long_syncs();
    partition.report(Input::Synced { took: ms(2), is_shared: false });
    partition.send_increments(counter, 5);
    assert_eq!(partition.writes.len(), 1);
}

#[test]
fn few_long_syncs_of_a_busy_host_change_nothing() {
    let (mut partition, counter) = with_long_syncs();
    partition.report(shared_sync(Duration::from_micros(100)));
    (0..10).for_each(|_| partition.report(shared_sync(ms(50))));
    partition.send_increments(counter, 5);
    assert_eq!(partition.writes.len(), 1);
}

#[test]
fn write_is_proposed_immediately_when_idle() {
    let mut partition = Partition::new();
    let counter = partition.create(PrimitiveKind::Counter, "hits");
    partition.disk_works = false;
    partition.send_increments(counter, 1);
    assert_eq!(partition.writes.len(), 1);
    assert_eq!(partition.writes[0].entries.len(), 1);
}

#[test]
fn due_timer_waits_for_disk_write() {
    let mut partition = Partition::new();
    let map = partition.create(PrimitiveKind::Map, "cache");
    let ttl_ms = Some(50);
    let put = map::PutRequest { key: "key".into(), value: "value".into(), ttl_ms, ..Default::default() };
    partition.propose(0, 0, 0, map, Operation::MapPut(put)).unwrap();
    partition.disk_works = false;
    let propose = Propose { command: command(map, super::put("other", "value")), ..Propose::default() };
    let other = partition.send(request::Body::Propose(propose));
    partition.now = partition.now + ms(60);
    partition.flush();
    assert!(
        partition.replica.deadline() > partition.now,
        "nothing can be proposed before the disk write completes"
    );
    partition.disk_works = true;
    partition.run(ms(5));
    assert!(partition.reply(other).is_some());
    let timers = partition.replica.machine().store().scan(Table::Timers, KeyRange::all());
    assert_eq!(timers.count(), 0, "the timer has fired");
}

#[test]
fn set_limits_goes_before_queued_writes_while_writes_are_at_their_limit() {
    let options = Options { writes_in_flight_max: 5, ..Options::default() };
    let mut partition = Partition::with(Limits::default(), options);
    let counter = partition.create(PrimitiveKind::Counter, "hits");
    let begin = partition.replica.machine().applied().index.get();
    partition.disk_works = false;
    let increments = partition.send_increments(counter, 5);
    let rejected = partition.send_increments(counter, 1)[0];
    assert_eq!(partition.reply(rejected), Some(Err(ErrorCode::ResourceExhausted)));

    let limits = Limits { waiters: 7, ..Limits::default() };
    partition.input(Input::Admin(1, Admin::SetLimits(limits.clone())));
    partition.disk_works = true;
    partition.flush();
    assert_eq!(partition.admin_replies[&1], Ok(begin + 3));
    let changed_at = Index(begin + 3);
    let before = increments.iter().filter(|tag| partition.replies[&(CLIENT, **tag)][0].0 < changed_at);
    assert_eq!(before.count(), 1, "only the proposed write comes first");
    assert_eq!(partition.replica.status().limits, limits);
    let counts = increments.into_iter().map(|tag| match partition.reply(tag) {
        Some(Ok(reply::Body::Result(result))) => counter::IncrementResponse::decode(result).unwrap().value,
        other => panic!("not a result: {other:?}"),
    });
    assert_eq!(counts.collect::<Vec<_>>(), [1, 2, 3, 4, 5], "the writes of clients keep their order");
}

#[test]
fn backup_gets_an_entry_before_its_reply() {
    let mut partition = Partition::new();
    let map = partition.create(PrimitiveKind::Map, "m");
    partition.disk_works = false;
    partition.report(Input::RecordEntries(true));
    partition
        .send(request::Body::Propose(Propose { command: command(map, put("k", "v")), ..Default::default() }));
    let token = partition.writes.pop().unwrap().token;
    partition.report(Input::Persisted(token));
    let effects = partition.replica.flush(partition.now);
    assert!(matches!(&effects[0], Effect::Applied(entries) if entries.len() == 1));
    assert!(effects.iter().any(|effect| matches!(effect, Effect::Reply { .. })));
}

#[test]
fn stopped_replica_rejects_every_request_of_an_administrator() {
    let mut partition = Partition::new();
    partition.input(Input::DiskFailed(synod_types::Error::new(ErrorCode::Internal, "the disk failed")));
    partition.input(Input::Admin(1, Admin::Snapshot));
    partition.input(Input::Propose(2, synod_proto::log::v1::proposal::Body::Command(Bytes::new())));
    partition.input(Input::DiscardLost(3));
    assert_eq!(Vec::from_iter(partition.admin_replies.into_values()), [Err(ErrorCode::Unavailable); 3]);
}
