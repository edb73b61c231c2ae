//! Budgets: no client can use up the memory or the capacity that others need.

use std::sync::Arc;

use synod_types::AccessLevel;

use super::*;
use crate::Caller;
use crate::reads::LARGE_BYTES_MAX;

const OTHER: ClientId = 11;

/// A read that waits for this index.
fn wait_for(counter: PrimitiveId, seen_index: u64) -> request::Body {
    get(counter, Consistency::Sequential, seen_index)
}

/// A linearizable read of a map.
fn get_key(map: PrimitiveId, key: &str) -> request::Body {
    let operation = Some(query::Operation::MapGet(map::GetRequest { key: key.into(), ..Default::default() }));
    let query = Query { primitive: map.get(), operation, ..Default::default() };
    request::Body::Query(synod_proto::session::v1::Query {
        consistency: Consistency::Linearizable as i32,
        seen_index: 0,
        query: query.encode_to_vec().into(),
    })
}

/// A partition that postpones the reads of a client after 1 unread reply, and a read of a long key.
fn with_long_key(options: Options) -> (Partition, request::Body) {
    let mut partition = Partition::with(Limits::default(), Options { client_reply_bytes_max: 1, ..options });
    let (map, key) = (partition.create(PrimitiveKind::Map, "m"), "k".repeat(4_096));
    partition.put(map, &key, "x");
    partition.clients_read = false;
    (partition, get_key(map, &key))
}

impl Partition {
    /// Makes a client one of a user that can only read.
    fn introduce(&mut self, client: ClientId, user: u64) {
        let (level, applications) = (Some(AccessLevel::Read), BTreeMap::new());
        let caller = Caller { id: user, name: format!("user-{user}"), level, applications };
        self.input(Input::Caller(client, Arc::new(caller)));
    }

    /// Repeats a read until it is rejected.
    fn fill(&mut self, client: ClientId, read: &request::Body) {
        let is_rejected = |_| self.call_as(client, read.clone()) == Some(Err(ErrorCode::ResourceExhausted));
        assert!((0..LARGE_BYTES_MAX / 4_096).any(is_rejected));
    }

    /// Sends a request of another client and takes its reply.
    fn call_as(&mut self, client: ClientId, body: request::Body) -> Option<Result<reply::Body, ErrorCode>> {
        self.last_tag += 1;
        let tag = self.last_tag;
        self.input(Input::Request(client, Request { tag, body: Some(body) }));
        let (_, body) = self.replies.get_mut(&(client, tag))?.pop()?;
        Some(match body {
            reply::Body::Error(error) => Err(ErrorCode::from_number(error.code)),
            body => Ok(body),
        })
    }

    fn largest_entry(&self) -> usize {
        let entries = self.writes.iter().flat_map(|write| &write.entries);
        entries.map(|entry| entry.data.len()).max().unwrap_or_default()
    }
}

#[test]
fn log_entry_is_never_larger_than_batch_limit() {
    let options = Options { batch_bytes_max: 10_000, ..Options::default() };
    let mut partition = Partition::with(Limits::default(), options);
    partition.disk_works = false;
    let open = |client| request::Body::Open(Open { timeout_ms: 10_000, client });
    assert_eq!(partition.call(open("n".repeat(256))), Err(ErrorCode::Invalid));
    assert_eq!(partition.call(open("n".repeat(9 << 20))), Err(ErrorCode::Invalid));
    assert!(partition.writes.is_empty(), "a rejected request is not logged");
    for _ in 0..200 {
        partition.send(open("n".repeat(255)));
    }
    partition.disk_works = true;
    for write in std::mem::take(&mut partition.writes) {
        partition.replica.handle(partition.now, Input::Persisted(write.token));
    }
    partition.disk_works = false;
    partition.flush();
    let largest = partition.largest_entry();
    assert!((9_000..=10_000).contains(&largest), "{largest} bytes");
}

#[test]
fn member_with_long_address_is_rejected() {
    let mut partition = Partition::new();
    let member = Member { id: 7, client_address: "a".repeat(1_000), ..Member::default() };
    partition.input(Input::Admin(1, Admin::AddLearner(member)));
    assert_eq!(partition.admin_replies[&1], Err(ErrorCode::Invalid));
}

#[test]
fn waiting_writes_are_limited_in_bytes() {
    let options = Options { writes_queued_bytes_max: 1_000_000, ..Options::default() };
    let mut partition = Partition::with(Limits::default(), options);
    let map = partition.create(PrimitiveKind::Map, "m");
    partition.disk_works = false;
    let large = "x".repeat(300_000);
    let propose = Propose { command: command(map, put("k", &large)), ..Propose::default() };
    let tags: Vec<_> = (0..10).map(|_| partition.send(request::Body::Propose(propose.clone()))).collect();
    let rejected = tags.iter().filter(|tag| partition.reply(**tag).is_some()).count();
    assert_eq!(rejected, 5, "one write is on its way to the disk, and four wait");
}

#[test]
fn keep_alive_succeeds_while_reads_use_all_capacity() {
    let options = Options { reads_in_flight_max: 10, client_reads_in_flight_max: 5, ..Options::default() };
    let mut partition = Partition::with(Limits::default(), options);
    let hits = partition.create(PrimitiveKind::Counter, "hits");
    let session = partition.open(3_000);
    for _ in 0..5 {
        partition.send(wait_for(hits, u64::MAX));
    }
    assert_eq!(partition.keep_alive(session), Ok(()), "keep-alives have their own capacity");
    let exhausted = Some(Err(ErrorCode::ResourceExhausted));
    assert_eq!(partition.call_as(OTHER, wait_for(hits, u64::MAX)), exhausted);
    let read = get(hits, Consistency::Linearizable, 0);
    assert!(matches!(partition.call_as(OTHER, read), Some(Ok(_))), "half of the capacity is for other reads");
}

#[test]
fn reads_of_one_client_are_limited() {
    let options = Options { client_reads_in_flight_max: 3, ..Options::default() };
    let mut partition = Partition::with(Limits::default(), options);
    let hits = partition.create(PrimitiveKind::Counter, "hits");
    for _ in 0..3 {
        partition.send(wait_for(hits, u64::MAX));
    }
    assert_eq!(partition.count(hits), Err(ErrorCode::ResourceExhausted));
    let read = || get(hits, Consistency::Linearizable, 0);
    assert!(matches!(partition.call_as(OTHER, read()), Some(Ok(_))));
    partition.input(Input::Disconnected(CLIENT));
    assert_eq!(partition.count(hits), Ok(0));
}

#[test]
fn read_of_nonexistent_index_ends_with_error() {
    let mut partition = Partition::new();
    let hits = partition.create(PrimitiveKind::Counter, "hits");
    let tag = partition.send(wait_for(hits, u64::MAX));
    partition.run(ms(4_000));
    assert_eq!(partition.reply(tag), None, "the replica might still catch up");
    partition.run(ms(7_000));
    let (_, body) = partition.replies[&(CLIENT, tag)].last().unwrap().clone();
    let reply::Body::Error(error) = body else { panic!("{body:?}") };
    assert_eq!(ErrorCode::from_number(error.code), ErrorCode::Unavailable);
    assert!(error.message.contains(&u64::MAX.to_string()), "{}", error.message);
}

#[test]
fn reads_wait_until_client_has_taken_earlier_replies() {
    const VALUE_BYTES: usize = 1 << 20;
    let mut partition = Partition::new();
    let map = partition.create(PrimitiveKind::Map, "m");
    partition.put(map, "k", &"x".repeat(VALUE_BYTES));
    let read = || {
        let get = map::GetRequest { key: "k".into(), ..Default::default() };
        let query = Query {
            primitive: map.get(),
            operation: Some(query::Operation::MapGet(get)),
            ..Default::default()
        };
        request::Body::Query(synod_proto::session::v1::Query {
            consistency: Consistency::Linearizable as i32,
            seen_index: 0,
            query: query.encode_to_vec().into(),
        })
    };
    partition.clients_read = false;
    let tags: Vec<_> = (0..100).map(|_| partition.send(read())).collect();
    let served = |partition: &Partition| {
        tags.iter().filter(|tag| partition.replies.contains_key(&(CLIENT, **tag))).count()
    };
    let first = served(&partition);
    assert_eq!(first, 8, "reads beyond 8 MiB of replies are not evaluated");
    assert!(matches!(partition.call_as(OTHER, read()), Some(Ok(_))), "other clients have their own budget");
    assert!(partition.keep_alive(1).is_err(), "a reply without data is never delayed");

    partition.clients_read = true;
    partition.input(Input::RepliesSent(CLIENT, first * (VALUE_BYTES + 100)));
    assert_eq!(served(&partition), 100, "the others follow as soon as the client takes the replies");
}

#[test]
fn bug_unread_streams_of_one_user_do_not_block_reads_of_another() {
    // The limit in bytes is reached first, then the limit on the number.
    for reads_in_flight_max in [65_536, 8] {
        let (mut partition, read) = with_long_key(Options { reads_in_flight_max, ..Options::default() });
        for client in 20..24 {
            partition.introduce(client, 1);
            partition.fill(client, &read);
        }
        partition.introduce(OTHER, 2);
        assert!(matches!(partition.call_as(OTHER, read.clone()), Some(Ok(_))));
        partition.input(Input::Disconnected(20));
        partition.introduce(24, 1);
        assert!(matches!(partition.call_as(24, read), Some(Ok(_))), "reads of a closed stream do not count");
    }
}

#[test]
fn bug_postponed_reads_end_if_their_client_takes_no_replies() {
    let (mut partition, read) = with_long_key(Options::default());
    for client in 20..24 {
        partition.fill(client, &read);
    }
    assert_eq!(partition.call_as(OTHER, read.clone()), Some(Err(ErrorCode::ResourceExhausted)));
    partition.run(ms(11_000));
    assert!(matches!(partition.call_as(OTHER, read), Some(Ok(_))));
}

#[test]
fn postponed_reads_of_a_slow_client_do_not_end() {
    let (mut partition, read) = with_long_key(Options::default());
    let tags: Vec<_> = (0..5).map(|_| partition.send(read.clone())).collect();
    for tag in tags {
        assert!(matches!(partition.reply(tag), Some(Ok(_))));
        partition.run(ms(4_000));
        partition.input(Input::RepliesSent(CLIENT, 1 << 20));
    }
}

#[test]
fn bug_one_user_cannot_use_up_all_watches() {
    let mut partition = Partition::with(Limits::default(), Options { watches_max: 8, ..Options::default() });
    let primitive = partition.create(PrimitiveKind::Map, "m").get();
    let watch = |partition: &mut Partition, client, user| {
        partition.introduce(client, user);
        let body = request::Body::Watch(Watch { primitive, ..Watch::default() });
        partition.call_as(client, body).unwrap().map(drop)
    };
    assert_eq!([watch(&mut partition, 20, 1), watch(&mut partition, 21, 1)], [Ok(()), Ok(())]);
    assert_eq!(watch(&mut partition, 22, 1), Err(ErrorCode::ResourceExhausted));
    assert_eq!(watch(&mut partition, 23, 2), Ok(()));
    partition.input(Input::Disconnected(20));
    assert_eq!(watch(&mut partition, 22, 1), Ok(()));
}
