//! Admission: more requests arrive than a partition can serve.

use synod_proto::session::v1::{InChosenSession, in_chosen_session};
use synod_proto::types::v1::ChosenSession;

use super::*;

/// The disk stores four megabytes a second, and a sync takes this long in addition.
const SYNC: Duration = Duration::from_millis(2);
const VALUE_BYTES: usize = 50_000;

/// The puts of that size that the disk stores in a second.
const CAPACITY: usize = 76;

fn first_use(application: &str, name: &str, operation: Operation) -> Bytes {
    let kind = operation.kind().unwrap();
    let create =
        Create { application: application.into(), kind: kind.number(), name: name.into(), options: None };
    let primitive = PrimitiveId::of(application, kind, name).get();
    Command { primitive, first_use: Some(create), operation: Some(operation), ..Default::default() }
        .encode_to_vec()
        .into()
}

fn write(command: Bytes) -> request::Body {
    request::Body::Propose(Propose { command, ..Default::default() })
}

fn numbered(session_id: u64, sequence: u64, command: Bytes) -> request::Body {
    request::Body::Propose(Propose { session_id, sequence, acknowledged: 0, command })
}

fn bulk() -> Bytes {
    first_use("bulk", "files", put("key", &"x".repeat(VALUE_BYTES)))
}

/// A partition with a slow disk. Each call is a client of its own.
struct Loaded {
    partition: Partition,
    /// When the pending write of the disk ends.
    durable_at: Option<Monotonic>,
    logged_bytes: usize,
    last_client: ClientId,
    /// When each waiting call was made, and when its caller gives up.
    waiting: BTreeMap<ClientId, (Monotonic, Monotonic)>,
    /// How long each call took, and the index or the error in its reply.
    ended: BTreeMap<ClientId, (Duration, Result<Index, ErrorCode>)>,
}

impl Loaded {
    fn with(options: Options) -> Self {
        let (waiting, ended) = Default::default();
        let partition = Partition::with(Limits::default(), options);
        Self { partition, durable_at: None, logged_bytes: 0, last_client: 100, waiting, ended }
    }

    fn call_within(&mut self, timeout: Duration, body: request::Body) -> ClientId {
        self.partition.disk_works = false;
        self.last_client += 1;
        self.waiting.insert(self.last_client, (self.partition.now, self.partition.now + timeout));
        self.partition.report(Input::Request(self.last_client, Request { tag: 1, body: Some(body) }));
        self.last_client
    }

    fn call(&mut self, body: request::Body) -> ClientId {
        self.call_within(Duration::from_secs(3_600), body)
    }

    fn run(&mut self, duration: Duration) {
        let end = self.partition.now + duration;
        let partition = &mut self.partition;
        while partition.now < end {
            if self.durable_at.take_if(|at| *at <= partition.now).is_some() {
                let token = partition.writes.remove(0).token;
                partition.report(Input::Persisted(token));
            }
            partition.flush();
            if let Some(write) = partition.writes.first().filter(|_| self.durable_at.is_none()) {
                let bytes: usize = write.entries.iter().map(|entry| entry.data.len()).sum();
                self.durable_at = Some(partition.now + SYNC + Duration::from_micros(bytes as u64 / 4));
                self.logged_bytes += bytes;
            }
            let now = partition.now;
            self.waiting.retain(|client, (since, deadline)| {
                let outcome = match partition.replies.remove(&(*client, 1)).and_then(|mut it| it.pop()) {
                    Some((_, reply::Body::Error(error))) => Err(ErrorCode::from_number(error.code)),
                    Some((index, _)) => Ok(index),
                    None if now >= *deadline => Err(ErrorCode::Timeout),
                    None => return true,
                };
                self.ended.insert(*client, (now.since(*since), outcome));
                partition.report(Input::Disconnected(*client));
                false
            });
            partition.now = self.durable_at.map_or(end, |at| at.min(end)).min(now + ms(20));
        }
    }

    fn finish(&mut self) {
        while !self.waiting.is_empty() {
            self.run(ms(100));
        }
    }

    fn successes(&self) -> usize {
        self.ended.values().filter(|(_, outcome)| outcome.is_ok()).count()
    }

    fn index(&self, call: ClientId) -> Index {
        self.ended[&call].1.unwrap()
    }

    /// Ten times the capacity arrives, and a quiet application writes ten times a second. Returns the calls of that.
    fn flood(&mut self, seconds: usize, timeout: Duration) -> Vec<ClientId> {
        let tenth = |_| {
            for _ in 0..CAPACITY {
                self.call_within(timeout, write(bulk()));
                self.run(Duration::from_micros(1_250));
            }
            let quiet = self.call(write(first_use("quiet", "hits", increment())));
            self.run(ms(5));
            quiet
        };
        (0..10 * seconds).map(tenth).collect()
    }
}

#[test]
fn bug_flood_is_served_near_the_capacity_and_delays_no_other_application() {
    for timeout in [1, 3, 10, 60].map(Duration::from_secs) {
        let mut loaded = Loaded::with(Options { writes_queued_bytes_max: 48 << 20, ..Options::default() });
        let early = loaded.flood(4, timeout);
        let before = loaded.successes();
        let late = loaded.flood(16, timeout);
        let of_bulk = loaded.successes() - before - late.len();
        assert!(
            of_bulk * 10 >= 16 * CAPACITY * 8,
            "{of_bulk} puts in 16 seconds with a timeout of {timeout:?}"
        );
        assert_eq!(loaded.partition.replica.overload(), Some("bulk"));
        loaded.finish();
        let slowest = |calls: &[ClientId]| {
            calls.iter().map(|it| loaded.ended[it].1.map(|_| loaded.ended[it].0).unwrap()).max()
        };
        assert!(slowest(&early) < Some(ms(1_200)) && slowest(&late) < Some(ms(300)), "{:?}", slowest(&late));
        let refused = loaded
            .ended
            .values()
            .filter(|(took, it)| *it == Err(ErrorCode::ResourceExhausted) && *took < ms(50));
        assert!(refused.count() > 16 * CAPACITY * 7, "most are pushed back at once");

        loaded.run(ms(500));
        let next = loaded.call(write(bulk()));
        loaded.run(Duration::from_secs(6));
        assert!(loaded.ended[&next].0 < ms(100) && loaded.partition.replica.overload().is_none());
    }
}

#[test]
fn burst_is_served_however_long_it_waits() {
    let mut loaded = Loaded::with(Options::default());
    for _ in 0..12 * CAPACITY {
        loaded.call(write(bulk()));
    }
    loaded.finish();
    assert_eq!(loaded.successes(), 12 * CAPACITY);
}

#[test]
fn bug_retry_takes_the_place_of_its_original_and_an_abandoned_write_is_not_logged() {
    let mut loaded = Loaded::with(Options::default());
    let session = Some(ChosenSession {
        uuid: (7_u128 << 76 | 1 << 120).to_be_bytes().to_vec().into(),
        timeout_ms: 60_000,
    });
    let attempt = |sequence| {
        let request = Some(in_chosen_session::Request::Propose(Propose {
            sequence,
            command: bulk(),
            ..Default::default()
        }));
        request::Body::InChosenSession(InChosenSession { session: session.clone(), request })
    };
    let ahead: Vec<_> = (0..3 * CAPACITY).map(|_| loaded.call(write(bulk()))).collect();
    for sequence in 1..=20 {
        loaded.call_within(ms(500), attempt(sequence));
    }
    let canceled = loaded.call(write(bulk()));
    let behind = loaded.call(write(bulk()));
    loaded.run(ms(600));
    let cancel = request::Body::CancelWatch(CancelWatch { watch: 1 });
    loaded.partition.report(Input::Request(canceled, Request { tag: 2, body: Some(cancel) }));
    let retries: Vec<_> = (1..=14).map(|sequence| loaded.call(attempt(sequence))).collect();
    loaded.finish();
    assert!(retries.iter().all(|it| loaded.index(*it) <= loaded.index(behind)));
    assert_eq!(loaded.ended[&canceled].1, Err(ErrorCode::Unavailable));
    assert_eq!(loaded.logged_bytes / VALUE_BYTES, ahead.len() + retries.len() + 1);

    // A retry of an executed write needs neither its content nor its turn.
    let ahead: Vec<_> = (0..CAPACITY).map(|_| loaded.call(write(bulk()))).collect();
    let before = loaded.logged_bytes;
    let repeated = loaded.call(attempt(1));
    loaded.finish();
    assert!(loaded.ended[&repeated].1.is_ok() && loaded.ended[&repeated].0 < loaded.ended[&ahead[9]].0);
    assert_eq!((loaded.logged_bytes - before) / VALUE_BYTES, ahead.len());
}

#[test]
fn renewal_goes_first_and_a_release_follows_the_writes_of_its_session_and_its_lock() {
    let mut loaded = Loaded::with(Options::default());
    let [busy, idle] = [(); 2].map(|()| loaded.partition.open(60_000));
    let of_lock = |name, operation| first_use("bulk", name, operation);
    let release = |name| of_lock(name, Operation::LockRelease(lock::ReleaseRequest::default()));
    let ahead: Vec<_> = (0..3 * CAPACITY).map(|_| loaded.call(write(bulk()))).collect();
    let in_order = [
        loaded.call(numbered(busy, 1, bulk())),
        loaded.call(numbered(busy, 2, first_use("quiet", "hits", increment()))),
        loaded.call(numbered(busy, 3, release("a"))),
        loaded.call(request::Body::Close(Close { session_id: busy })),
    ];
    let acquired = loaded.call(write(of_lock("b", Operation::LockAcquire(lock::AcquireRequest::default()))));
    let withdrawn = loaded.call(write(release("b")));
    let urgent = [
        loaded.call(numbered(busy, 4, of_lock("a", Operation::LockRenew(lock::RenewRequest::default())))),
        loaded.call(numbered(idle, 1, release("c"))),
    ];
    loaded.finish();
    let took = |call: &ClientId| loaded.ended[call].0;
    assert!(urgent.iter().all(|it| took(it) <= took(&ahead[1])));
    assert!(in_order.is_sorted_by_key(took) && took(&in_order[0]) >= took(ahead.last().unwrap()));
    assert!(loaded.index(in_order[0]) <= loaded.index(in_order[1]), "the session was still open");
    assert!(took(&acquired) <= took(&withdrawn) && took(&withdrawn) >= took(ahead.last().unwrap()));
}

#[test]
fn bug_application_that_fills_the_queue_leaves_room_for_another() {
    let mut loaded = Loaded::with(Options { writes_in_flight_max: 50, ..Options::default() });
    let of_bulk: Vec<_> = (0..60).map(|_| loaded.call(write(bulk()))).collect();
    let quiet = loaded.call(write(first_use("quiet", "hits", increment())));
    assert_eq!(loaded.partition.replica.writes_in_flight(), 50);
    loaded.finish();
    let served: Vec<_> = of_bulk.iter().map(|it| loaded.ended[it].1.is_ok()).collect();
    assert_eq!(served, [[true; 49].as_slice(), &[false; 11]].concat());
    assert!(loaded.ended[&quiet].1.is_ok());
}

#[test]
fn bug_many_readers_of_one_application_do_not_delay_another() {
    let options = Options { step_work_max: 1, reads_in_flight_max: 100, ..Options::default() };
    let mut partition = Partition::with(Limits::default(), options);
    let mut read = |application: &str| {
        partition.call(write(first_use(application, "hits", increment()))).unwrap();
        get(PrimitiveId::of(application, PrimitiveKind::Counter, "hits"), Consistency::Sequential, 0)
    };
    let of_bulk = read("bulk");
    let of_quiet = read("quiet");
    let send = |partition: &mut Partition, client, body: &request::Body| {
        partition.report(Input::Request(client, Request { tag: 1, body: Some(body.clone()) }));
    };
    (100..200).for_each(|client| send(&mut partition, client, &of_bulk));
    partition.step();
    (200..210).for_each(|client| send(&mut partition, client, &of_bulk));
    send(&mut partition, 300, &of_quiet);
    let cancel = request::Body::CancelWatch(CancelWatch { watch: 1 });
    partition.report(Input::Request(199, Request { tag: 2, body: Some(cancel) }));
    for _ in 0..3 {
        partition.step();
    }
    let code = |client| match &partition.replies[&(client, 1)][0].1 {
        reply::Body::Error(error) => Some(ErrorCode::from_number(error.code)),
        _ => None,
    };
    assert_eq!(
        [300, 209, 199].map(code),
        [None, Some(ErrorCode::ResourceExhausted), Some(ErrorCode::Cancelled)]
    );
}

#[test]
fn bug_write_follows_its_session_after_the_previous_one_has_lost_its_room() {
    let mut loaded = Loaded::with(Options { writes_in_flight_max: 162, ..Options::default() });
    let session = loaded.partition.open(60_000);
    let small = |application| first_use(application, "hits", increment());
    for _ in 0..100 {
        loaded.call(write(bulk()));
    }
    let first = loaded.call(numbered(session, 1, bulk()));
    // These are the largest flow, but the first to end.
    for _ in 0..60 {
        let large = first_use("large", "files", put("key", &"x".repeat(2 * VALUE_BYTES)));
        loaded.call_within(ms(1), write(large));
    }
    let evicted = loaded.call(numbered(session, 2, small("large")));
    let last = loaded.call(numbered(session, 3, small("quiet")));
    loaded.finish();
    assert_eq!(loaded.ended[&evicted].1, Err(ErrorCode::ResourceExhausted));
    assert!(loaded.index(first) <= loaded.index(last));
}

#[test]
fn bug_close_that_waits_for_its_writes_does_not_delay_a_new_session() {
    let mut loaded = Loaded::with(Options::default());
    let session_id = loaded.partition.open(60_000);
    let ahead: Vec<_> =
        (1..=200).map(|sequence| loaded.call(numbered(session_id, sequence, bulk()))).collect();
    loaded.call(request::Body::Close(Close { session_id }));
    let opened = loaded.call(request::Body::Open(Open { timeout_ms: 60_000, ..Open::default() }));
    loaded.finish();
    assert_eq!(loaded.successes(), ahead.len() + 2);
    assert!(loaded.index(opened) < loaded.index(ahead[100]));
}

#[test]
fn bug_user_cannot_give_up_the_writes_in_the_session_of_another() {
    let mut loaded = Loaded::with(Options::default());
    let session_id = loaded.partition.open(60_000);
    let own: Vec<_> = (1..=100).map(|sequence| loaded.call(numbered(session_id, sequence, bulk()))).collect();
    let level = Some(synod_types::AccessLevel::Write);
    let stranger = crate::Caller { id: 7, name: "stranger".into(), level, applications: BTreeMap::new() };
    loaded.partition.report(Input::Caller(loaded.last_client + 1, stranger.into()));
    let foreign = Propose { session_id, sequence: 101, acknowledged: 100, command: bulk() };
    let foreign = loaded.call(request::Body::Propose(foreign));
    loaded.finish();
    assert_eq!(loaded.successes(), own.len());
    assert_eq!(loaded.ended[&foreign].1, Err(ErrorCode::SessionNotFound));
}

#[test]
fn bug_late_cancel_does_not_drop_the_next_write_with_its_tag() {
    let mut loaded = Loaded::with(Options::default());
    for _ in 0..CAPACITY {
        loaded.call(write(bulk()));
    }
    loaded.run(ms(10));
    let cancel = request::Body::CancelWatch(CancelWatch { watch: 1 });
    loaded.partition.report(Input::Request(loaded.last_client + 1, Request { tag: 2, body: Some(cancel) }));
    loaded.call(write(bulk()));
    loaded.finish();
    assert_eq!(loaded.successes(), CAPACITY + 1);
}

#[test]
fn bug_applications_with_one_write_at_a_time_do_not_starve_a_backlog() {
    let mut loaded = Loaded::with(Options { batch_bytes_max: VALUE_BYTES, ..Options::default() });
    let mut backlog = Vec::new();
    let mut calls = [0; 30];
    for step in 0..1_000 {
        if step == 200 {
            backlog.extend((0..3).map(|_| loaded.call(write(bulk()))));
        }
        for (number, call) in calls.iter_mut().enumerate() {
            if !loaded.waiting.contains_key(call) {
                let large = put("key", &"x".repeat(VALUE_BYTES));
                *call = loaded.call(write(first_use(&format!("other-{number}"), "files", large)));
            }
        }
        loaded.run(ms(5));
    }
    assert!(backlog.iter().all(|it| loaded.ended.contains_key(it)), "{} others", loaded.successes());
}

#[test]
fn bug_large_write_takes_the_room_of_one_small_write_if_only_their_number_is_limited() {
    let mut loaded = Loaded::with(Options { writes_in_flight_max: 200, ..Options::default() });
    for _ in 0..200 {
        loaded.call(write(first_use("small", "hits", increment())));
    }
    let large = loaded.call(write(bulk()));
    loaded.finish();
    assert!(loaded.ended[&large].1.is_ok());
    assert_eq!(loaded.successes(), 200);
}

#[test]
fn large_write_drops_no_small_write_if_all_of_them_together_leave_it_no_room() {
    let mut loaded = Loaded::with(Options { writes_queued_bytes_max: VALUE_BYTES / 2, ..Options::default() });
    for _ in 0..1_000 {
        loaded.call(write(first_use("small", "hits", increment())));
    }
    let accepted = loaded.partition.replica.writes_in_flight();
    let large = loaded.call(write(bulk()));
    loaded.finish();
    assert_eq!(loaded.ended[&large].1, Err(ErrorCode::ResourceExhausted));
    assert_eq!(loaded.successes(), accepted);
}

#[test]
fn bug_application_with_all_watches_leaves_a_bounded_reserve_to_others() {
    let mut partition =
        Partition::with(Limits::default(), Options { watches_max: 128, ..Options::default() });
    let accepted = |partition: &mut Partition, application: &str, watches: usize| {
        partition.call(write(first_use(application, "hits", increment()))).unwrap();
        let primitive = PrimitiveId::of(application, PrimitiveKind::Counter, "hits").get();
        let watch = request::Body::Watch(Watch { primitive, ..Watch::default() });
        (0..watches).filter(|_| partition.call(watch.clone()).is_ok()).count()
    };
    assert_eq!(accepted(&mut partition, "bulk", 200), 128);
    let of_others = (0..10).map(|number| accepted(&mut partition, &format!("quiet-{number}"), 5));
    assert_eq!(Vec::from_iter(of_others), [2, 2, 2, 2, 2, 2, 2, 2, 0, 0]);
    partition.input(Input::Disconnected(CLIENT));
    assert_eq!([("quiet-0", 200), ("bulk", 5)].map(|(name, n)| accepted(&mut partition, name, n)), [128, 2]);
}

#[test]
fn bug_writes_that_fill_an_entry_each_do_not_widen_the_window() {
    let mut loaded = Loaded::with(Options::default());
    let huge = first_use("bulk", "files", put("key", &"x".repeat(12 * VALUE_BYTES)));
    for _ in 0..100 {
        loaded.call(write(huge.clone()));
    }
    let mut slowest = Duration::ZERO;
    loaded.run(Duration::from_secs(2));
    while loaded.waiting.len() > 1 {
        let quiet = loaded.call(write(first_use("quiet", "hits", increment())));
        while loaded.waiting.contains_key(&quiet) {
            loaded.run(ms(20));
        }
        slowest = slowest.max(loaded.ended[&quiet].0);
    }
    // Each of them takes the disk 150 ms.
    assert!(slowest < ms(900), "{slowest:?}");
}

#[test]
fn bug_flood_is_served_if_its_callers_give_up_just_after_their_turn() {
    let mut loaded = Loaded::with(Options { writes_in_flight_max: 2 * CAPACITY, ..Options::default() });
    loaded.flood(5, ms(1_880));
    let before = loaded.successes();
    let of_quiet = loaded.flood(5, ms(1_880)).len();
    let of_bulk = loaded.successes() - before - of_quiet;
    assert!(of_bulk * 10 >= 5 * CAPACITY * 8, "{of_bulk} puts in 5 seconds");
}

#[test]
fn bug_burst_is_served_although_one_of_its_clients_crashes() {
    const CRASHED: ClientId = 50;
    let mut loaded = Loaded::with(Options::default());
    for tag in 0..3 * CAPACITY as u64 {
        loaded.call(write(bulk()));
        loaded.partition.report(Input::Request(CRASHED, Request { tag, body: Some(write(bulk())) }));
    }
    loaded.partition.report(Input::Disconnected(CRASHED));
    loaded.finish();
    assert_eq!(loaded.successes(), 3 * CAPACITY);
}

#[test]
fn bug_retry_of_a_write_in_the_log_is_not_logged_again() {
    let mut loaded = Loaded::with(Options::default());
    let session = loaded.partition.open(60_000);
    let backlog = |loaded: &mut Loaded| (0..2 * CAPACITY).map(|_| loaded.call(write(bulk()))).count();
    let ahead = backlog(&mut loaded);
    let mut attempt = loaded.call(numbered(session, 1, bulk()));
    let behind = backlog(&mut loaded);
    while loaded.successes() <= ahead {
        attempt = loaded.call(numbered(session, 1, bulk()));
        loaded.run(ms(10));
    }
    loaded.finish();
    assert!(loaded.ended[&attempt].1.is_ok(), "{:?}", loaded.ended[&attempt]);
    assert_eq!(loaded.logged_bytes / VALUE_BYTES, ahead + 1 + behind);
}

/// The first writes to a map do not name it. They fail until a client has created it.
#[test]
fn bug_flood_of_a_missing_primitive_delays_neither_its_creation_nor_new_sessions() {
    let mut loaded = Loaded::with(Options::default());
    let session = loaded.partition.open(60_000);
    let named = Command::decode(bulk()).unwrap();
    let nameless = Bytes::from(Command { first_use: None, ..named.clone() }.encode_to_vec());
    let create =
        Command { operation: named.first_use.clone().map(Operation::Create), first_use: None, ..named };
    let flood: Vec<_> =
        (1..=300).map(|sequence| loaded.call(numbered(session, sequence, nameless.clone()))).collect();
    loaded.run(ms(600));
    let created = loaded.call(numbered(session, 301, create.encode_to_vec().into()));
    let opened = loaded.call(request::Body::Open(Open { timeout_ms: 10_000, ..Default::default() }));
    loaded.finish();
    for call in [created, opened] {
        assert!(
            loaded.ended[&call].1.is_ok() && loaded.ended[&call].0 < ms(600),
            "{:?}",
            loaded.ended[&call]
        );
    }
    assert!(flood[150..].iter().all(|it| loaded.ended[it].1.is_ok()));
}

#[test]
fn bug_first_writes_to_many_new_maps_do_not_delay_another_application() {
    let mut loaded = Loaded::with(Options::default());
    for primitive in (0..400).map(|name| PrimitiveId::of("bulk", PrimitiveKind::Map, &name.to_string()).get())
    {
        let nameless = Command { primitive, first_use: None, ..Command::decode(bulk()).unwrap() };
        loaded.call(write(nameless.encode_to_vec().into()));
    }
    loaded.run(ms(600));
    let quiet = loaded.call(write(first_use("quiet", "hits", increment())));
    loaded.finish();
    assert!(loaded.ended[&quiet].1.is_ok() && loaded.ended[&quiet].0 < ms(900), "{:?}", loaded.ended[&quiet]);
}

#[test]
fn bug_release_does_not_lose_its_room_to_another_application() {
    let mut loaded = Loaded::with(Options { writes_in_flight_max: 50, ..Options::default() });
    let of_bulk: Vec<_> = (0..48).map(|_| loaded.call(write(bulk()))).collect();
    let of_lock = |operation| write(first_use("bulk", "a", operation));
    loaded.call(of_lock(Operation::LockAcquire(lock::AcquireRequest::default())));
    let release = loaded.call(of_lock(Operation::LockRelease(lock::ReleaseRequest::default())));
    let quiet = [(); 2].map(|()| loaded.call(write(first_use("quiet", "hits", increment()))));
    loaded.finish();
    assert_ne!(loaded.ended[&release].1, Err(ErrorCode::ResourceExhausted));
    assert_eq!(loaded.ended[&of_bulk[47]].1, Err(ErrorCode::ResourceExhausted));
    assert!(quiet.iter().all(|it| loaded.ended[it].1.is_ok()));
}

#[test]
fn bug_one_client_cannot_take_the_whole_reserve_for_reads() {
    let options = Options { step_work_max: 1, client_reads_in_flight_max: 16, ..Options::default() };
    let mut partition = Partition::with(Limits::default(), options);
    let [of_bulk, of_quiet] = ["bulk", "quiet"].map(|application| {
        partition.call(write(first_use(application, "hits", increment()))).unwrap();
        PrimitiveId::of(application, PrimitiveKind::Counter, "hits")
    });
    for tag in 0..10 {
        let body = Some(get(of_bulk, Consistency::Sequential, 0));
        partition.report(Input::Request(100, Request { tag, body }));
    }
    partition.step();
    for tag in 0..30 {
        let body = Some(get(of_quiet, Consistency::Sequential, u64::MAX));
        partition.report(Input::Request(200, Request { tag, body }));
    }
    partition.step();
    assert_eq!(partition.replies.keys().filter(|(client, _)| *client == 200).count(), 30 - 17);
}

#[test]
fn bug_flood_of_releases_leaves_room_for_another_application() {
    let mut loaded = Loaded::with(Options { writes_in_flight_max: 50, ..Options::default() });
    for _ in 0..50 {
        loaded.call(write(first_use("bulk", "a", Operation::LockRelease(lock::ReleaseRequest::default()))));
    }
    let quiet = loaded.call(write(first_use("quiet", "hits", increment())));
    loaded.finish();
    assert!(loaded.ended[&quiet].1.is_ok(), "{:?}", loaded.ended[&quiet]);
}

/// The first write to a map, and the creation of that map.
fn nameless(application: &str, name: &str, value_bytes: usize) -> [Bytes; 2] {
    let named = Command::decode(first_use(application, name, put("key", &"x".repeat(value_bytes)))).unwrap();
    let creation = named.first_use.map(Operation::Create);
    [named.operation, creation].map(|operation| {
        Command { primitive: named.primitive, operation, ..Default::default() }.encode_to_vec().into()
    })
}

#[test]
fn bug_session_that_floods_many_missing_maps_does_not_delay_the_first_write_of_another() {
    let mut loaded = Loaded::with(Options::default());
    let session = loaded.partition.open(60_000);
    for sequence in 1..=400 {
        let [put, _] = nameless("bulk", &(sequence % 20).to_string(), VALUE_BYTES);
        loaded.call(numbered(session, sequence, put));
    }
    loaded.run(ms(600));
    let [put, _] = nameless("quiet", "new", 1);
    let quiet = loaded.call(write(put));
    loaded.finish();
    let (waited, outcome) = loaded.ended[&quiet];
    assert!(outcome == Err(ErrorCode::UnknownPrimitive) && waited < ms(900), "{:?}", loaded.ended[&quiet]);
}

#[test]
fn bug_creation_passes_the_writes_that_wait_for_any_of_many_missing_maps() {
    let mut loaded = Loaded::with(Options::default());
    let session = loaded.partition.open(60_000);
    for number in 0..400 {
        let [put, _] = nameless("bulk", &(number % 20).to_string(), VALUE_BYTES);
        loaded.call(write(put));
    }
    let [put, creation] = nameless("bulk", "19", VALUE_BYTES);
    let last = loaded.call(numbered(session, 1, put));
    loaded.run(ms(600));
    let created = loaded.call(numbered(session, 2, creation));
    loaded.finish();
    assert!(loaded.ended[&last].1.is_ok(), "{:?}", loaded.ended[&last]);
    assert!(loaded.index(created) < loaded.index(last));
}

#[test]
fn bug_reads_that_wait_for_an_index_cannot_take_the_whole_reserve() {
    for (reads_in_flight_max, client_reads_in_flight_max) in [(64, 1_000), (1_000, 64)] {
        let options = Options {
            step_work_max: 1,
            reads_in_flight_max,
            client_reads_in_flight_max,
            ..Options::default()
        };
        let mut partition = Partition::with(Limits::default(), options);
        let [of_bulk, of_stuck, of_quiet] = ["bulk", "stuck", "quiet"].map(|application| {
            partition.call(write(first_use(application, "hits", increment()))).unwrap();
            PrimitiveId::of(application, PrimitiveKind::Counter, "hits")
        });
        let reads = [
            (of_bulk, 0, 0..64),
            (of_stuck, u64::MAX, 64..90),
            (of_stuck, u64::MAX, 90..120),
            (of_quiet, 0, 120..124),
        ];
        for (primitive, seen_index, tags) in reads {
            for tag in tags {
                let body = Some(get(primitive, Consistency::Sequential, seen_index));
                partition.report(Input::Request(100, Request { tag, body }));
            }
            partition.step();
        }
        partition.flush();
        let replies = (120..124).map(|tag| partition.replies[&(100, tag)].last().unwrap());
        assert_eq!(replies.filter(|(_, body)| matches!(body, reply::Body::Error(_))).count(), 0);
    }
}

#[test]
fn bug_many_releases_keep_their_room_behind_more_ordinary_writes() {
    let mut loaded = Loaded::with(Options { writes_in_flight_max: 140, ..Options::default() });
    let of_lock = |operation| write(first_use("bulk", "a", operation));
    for _ in 0..100 {
        loaded.call(of_lock(Operation::LockAcquire(lock::AcquireRequest::default())));
    }
    let releases =
        [(); 40].map(|()| loaded.call(of_lock(Operation::LockRelease(lock::ReleaseRequest::default()))));
    let quiet = loaded.call(write(first_use("quiet", "hits", increment())));
    loaded.finish();
    assert_eq!(
        releases.iter().filter(|it| loaded.ended[it].1 == Err(ErrorCode::ResourceExhausted)).count(),
        0
    );
    assert!(loaded.ended[&quiet].1.is_ok());
}
