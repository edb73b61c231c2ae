//! Watches: events arrive in order, without gaps or duplicates, and a slow watch never delays writers.

use super::*;

fn prefix(prefix: &'static str) -> Option<watch::Filter> {
    Some(watch::Filter::Prefix(Bytes::from_static(prefix.as_bytes())))
}

#[test]
fn watch_is_acknowledged_then_receives_events_in_order() {
    let mut partition = Partition::new();
    let map = partition.create(PrimitiveKind::Map, "m");
    partition.put(map, "before", "x");
    let watch = partition.watch(map, 0, None);
    assert!(matches!(partition.reply(watch), Some(Ok(reply::Body::Watching(_)))));
    for key in ["a", "b", "a"] {
        partition.put(map, key, &format!("{:?}", partition.now));
        partition.run(ms(1));
    }
    assert_eq!(partition.keys(watch), ["a", "b", "a"]);
    let positions: Vec<_> = partition.events[&(CLIENT, watch)].iter().map(|event| event.position).collect();
    assert!(positions.is_sorted_by(|a, b| a < b), "{positions:?}");
}

#[test]
fn watch_filters_select_matching_keys() {
    let mut partition = Partition::new();
    let map = partition.create(PrimitiveKind::Map, "m");
    let other = partition.create(PrimitiveKind::Map, "other");
    let exact = partition.watch(map, 0, Some(watch::Filter::Key(Bytes::from_static(b"ab"))));
    let wide = partition.watch(map, 0, prefix("a"));
    let narrow = partition.watch(map, 0, prefix("abc"));
    let all = partition.watch(map, 0, prefix(""));
    for key in ["a", "ab", "abc", "b"] {
        partition.put(map, key, "x");
        partition.put(other, key, "x");
    }
    assert_eq!(partition.keys(exact), ["ab"]);
    assert_eq!(partition.keys(wide), ["a", "ab", "abc"]);
    assert_eq!(partition.keys(narrow), ["abc"]);
    assert_eq!(partition.keys(all), ["a", "ab", "abc", "b"]);
}

#[test]
fn watch_resumes_after_last_seen_position() {
    let mut partition = Partition::new();
    let map = partition.create(PrimitiveKind::Map, "m");
    let first = partition.watch(map, 0, None);
    partition.put(map, "a", "x");
    partition.put(map, "b", "x");
    let seen = partition.positions[&(CLIENT, first)];
    partition.input(Input::Disconnected(CLIENT));
    partition.put(map, "c", "x");
    partition.put(map, "d", "x");
    let second = partition.watch(map, seen.get(), None);
    partition.put(map, "e", "x");
    assert_eq!(partition.keys(first), ["a", "b"]);
    assert_eq!(partition.keys(second), ["c", "d", "e"]);
}

/// The position before the first change is valid: a watch that resumes there misses nothing.
#[test]
fn watch_resumes_before_the_first_change() {
    let mut partition = Partition::new();
    let map = partition.create(PrimitiveKind::Map, "m");
    let first = partition.watch(map, 0, None);
    let Some(Ok(reply::Body::Watching(began))) = partition.reply(first) else { panic!("not acknowledged") };
    partition.input(Input::Disconnected(CLIENT));
    partition.put(map, "a", "x");
    let second = partition.watch(map, began.position, None);
    partition.flush();
    assert_eq!(partition.keys(second), ["a"]);
}

#[test]
fn watch_from_compacted_position_is_rejected() {
    let limits = Limits { history_changes: 3, ..Limits::default() };
    let mut partition = Partition::with(limits, Options::default());
    let map = partition.create(PrimitiveKind::Map, "m");
    let begin = partition.replica.machine().applied().position.get();
    for key in ["a", "b", "c", "d", "e"] {
        partition.put(map, key, "x");
    }
    let gap = partition.watch(map, begin + 1, None);
    assert_eq!(partition.reply(gap), Some(Err(ErrorCode::Compacted)));
    let no_gap = partition.watch(map, begin + 2, None);
    partition.flush();
    assert_eq!(partition.keys(no_gap), ["c", "d", "e"]);
}

/// A partition with a history of 3 changes, a map with one entry, and the position after that entry.
fn with_short_history() -> (Partition, PrimitiveId, u64) {
    let mut partition =
        Partition::with(Limits { history_changes: 3, ..Limits::default() }, Options::default());
    let flags = partition.create(PrimitiveKind::Map, "flags");
    partition.put(flags, "sale", "off");
    let seen = partition.replica.machine().applied().position.get();
    (partition, flags, seen)
}

fn move_history_on(partition: &mut Partition) {
    let busy = partition.create(PrimitiveKind::Map, "busy");
    for number in 0..10 {
        partition.put(busy, &number.to_string(), "x");
    }
}

#[test]
fn watch_that_has_missed_nothing_resumes_also_after_a_restart() {
    let (mut partition, flags, seen) = with_short_history();
    move_history_on(&mut partition);
    partition.put(flags, "kept", "in the history");
    let restarted = partition.restart_from_snapshot();
    for mut partition in [partition, restarted] {
        let latest = partition.replica.machine().applied().position.get();
        let watch = partition.watch(flags, seen, None);
        let started = synod_proto::session::v1::Watching { position: seen, latest };
        assert_eq!(partition.reply(watch), Some(Ok(reply::Body::Watching(started))));
        partition.put(flags, "sale", "on");
        assert_eq!(partition.keys(watch), ["kept", "sale"]);
    }
}

#[test]
fn watch_learns_at_once_that_it_has_caught_up_with_a_change_of_the_same_flush() {
    let (mut partition, flags, _) = with_short_history();
    let busy = partition.create(PrimitiveKind::Map, "busy");
    let seen = partition.replica.machine().applied().position;
    partition.disk_works = false;
    let propose = Propose { command: command(busy, put("a", "x")), ..Propose::default() };
    partition.send(request::Body::Propose(propose));
    partition.disk_works = true;
    for write in std::mem::take(&mut partition.writes) {
        partition.replica.handle(partition.now, Input::Persisted(write.token));
    }
    let watch = partition.watch(flags, seen.get(), None);
    let started = synod_proto::session::v1::Watching { position: seen.get(), latest: seen.next().get() };
    assert_eq!(partition.reply(watch), Some(Ok(reply::Body::Watching(started))));
    assert_eq!(partition.positions.get(&(CLIENT, watch)), Some(&seen.next()));
}

#[test]
fn watch_that_has_missed_any_kind_of_change_is_rejected_also_after_a_restart() {
    use synod_proto::map::v1::{ExpireRequest, RemoveRequest};
    for missed in [
        put("sale", "on"),
        Operation::MapRemove(RemoveRequest { key: "sale".into(), ..Default::default() }),
        Operation::MapClear(Default::default()),
        Operation::MapExpire(ExpireRequest { primitive: None, key: "sale".into(), ttl_ms: Some(1) }),
        Operation::Delete(Default::default()),
    ] {
        let (mut partition, flags, seen) = with_short_history();
        partition.propose(0, 0, 0, flags, missed.clone()).unwrap();
        partition.run(ms(500));
        partition.create(PrimitiveKind::Map, "flags");
        move_history_on(&mut partition);
        let restarted = partition.restart_from_snapshot();
        for mut partition in [partition, restarted] {
            let watch = partition.watch(flags, seen, None);
            assert_eq!(partition.reply(watch), Some(Err(ErrorCode::Compacted)), "{missed:?}");
        }
    }
}

#[test]
fn watch_continues_if_a_batch_of_other_changes_exceeds_history() {
    let (mut partition, flags, _) = with_short_history();
    let (busy, watch) = (partition.create(PrimitiveKind::Map, "busy"), partition.watch(flags, 0, None));
    partition.disk_works = false;
    for key in ["a", "b", "c", "d", "e", "f"] {
        let propose = Propose { command: command(busy, put(key, "x")), ..Propose::default() };
        partition.send(request::Body::Propose(propose));
    }
    partition.disk_works = true;
    partition.flush();
    partition.put(flags, "sale", "on");
    assert_eq!(partition.keys(watch), ["sale"]);
}

#[test]
fn slow_watch_does_not_delay_writes_and_misses_nothing() {
    let options = Options { events_in_flight_bytes_max: 200, ..Options::default() };
    let mut partition = Partition::with(Limits::default(), options);
    let map = partition.create(PrimitiveKind::Map, "m");
    let watch = partition.watch(map, 0, None);
    partition.clients_read = false;
    let keys: Vec<_> = (0..100).map(|number| format!("key-{number:03}")).collect();
    for key in &keys {
        partition.put(map, key, "x");
    }
    let handed_out = partition.keys(watch).len();
    assert!((1..20).contains(&handed_out), "{handed_out} events are in flight");
    partition.clients_read = true;
    let unsent = partition.unsent_bytes.remove(&CLIENT).unwrap();
    partition.input(Input::EventsSent(CLIENT, unsent));
    assert_eq!(partition.keys(watch), keys);
    partition.put(map, "live again", "x");
    assert_eq!(partition.keys(watch).last().map(String::as_str), Some("live again"));
}

#[test]
fn watch_that_falls_behind_history_ends_with_compacted() {
    let options = Options { events_in_flight_bytes_max: 50, ..Options::default() };
    let limits = Limits { history_changes: 10, ..Limits::default() };
    let mut partition = Partition::with(limits, options);
    let map = partition.create(PrimitiveKind::Map, "m");
    let watch = partition.watch(map, 0, None);
    partition.reply(watch);
    partition.clients_read = false;
    for number in 0..50 {
        partition.put(map, &number.to_string(), "x");
    }
    let unsent = partition.unsent_bytes.remove(&CLIENT).unwrap();
    partition.input(Input::EventsSent(CLIENT, unsent));
    assert_eq!(partition.reply(watch), Some(Err(ErrorCode::Compacted)));
    assert_eq!(partition.replica.status().watches, 0);
}

#[test]
fn canceled_watch_receives_no_events() {
    let mut partition = Partition::new();
    let map = partition.create(PrimitiveKind::Map, "m");
    let watch = partition.watch(map, 0, None);
    partition.put(map, "a", "x");
    partition.call(request::Body::CancelWatch(CancelWatch { watch })).unwrap();
    partition.put(map, "b", "x");
    assert_eq!(partition.keys(watch), ["a"]);
}

#[test]
fn idle_watch_receives_progress() {
    let mut partition = Partition::new();
    let map = partition.create(PrimitiveKind::Map, "m");
    let watch = partition.watch(map, 0, prefix("nothing"));
    partition.put(map, "a", "x");
    assert_eq!(partition.positions.get(&(CLIENT, watch)), None);
    partition.run(ms(6_000));
    let last = partition.replica.machine().history().last();
    assert_eq!(partition.positions[&(CLIENT, watch)], last);
}

/// A replica that catches up can apply more changes at once than the history keeps.
#[test]
fn watch_ends_if_batch_exceeds_history() {
    let mut partition =
        Partition::with(Limits { history_changes: 2, ..Limits::default() }, Options::default());
    let map = partition.create(PrimitiveKind::Map, "m");
    let watch = partition.watch(map, 0, None);
    partition.put(map, "a", "x");
    partition.disk_works = false;
    for key in ["b", "c", "d", "e"] {
        let propose = Propose { command: command(map, put(key, "x")), ..Propose::default() };
        partition.send(request::Body::Propose(propose));
    }
    partition.disk_works = true;
    partition.flush();
    // "b" was written alone; the others shared an entry, which is one more than the history keeps.
    assert_eq!(partition.keys(watch), ["a", "b"], "the watch does not skip missing changes");
    assert_eq!(partition.reply(watch), Some(Err(ErrorCode::Compacted)));
}

/// A watch can be behind only because another watch has used up the budget of their client.
#[test]
fn watch_continues_while_history_contains_everything_that_it_selects() {
    let limits = Limits { history_changes: 10, ..Limits::default() };
    let options = Options { events_in_flight_bytes_max: 200, ..Options::default() };
    let mut partition = Partition::with(limits, options);
    let map = partition.create(PrimitiveKind::Map, "m");
    let (busy, rare) = (partition.watch(map, 0, prefix("a")), partition.watch(map, 0, prefix("z")));
    for tag in [busy, rare] {
        assert!(matches!(partition.reply(tag), Some(Ok(reply::Body::Watching(_)))));
    }
    for number in 0..20 {
        partition.put(map, &format!("a{number}"), "x");
    }
    partition.clients_read = false;
    for number in 0..6 {
        partition.put(map, &format!("a{number}"), "y");
    }
    partition.put(map, "z", "the only change that the rare watch selects, and the newest");
    assert_eq!(partition.keys(rare), [""; 0], "the busy watch has used up the budget");
    let unsent = partition.unsent_bytes.remove(&CLIENT).unwrap();
    partition.clients_read = true;
    partition.input(Input::EventsSent(CLIENT, unsent));
    assert_eq!((partition.reply(busy), partition.reply(rare)), (None, None), "neither has ended");
    assert_eq!(partition.keys(rare), ["z"]);
    assert_eq!(partition.keys(busy).len(), 26);
}

/// The same for a watch that resumes while its client has no capacity.
#[test]
fn resumed_watch_skips_changes_that_it_does_not_select() {
    let limits = Limits { history_changes: 10, ..Limits::default() };
    let options = Options { events_in_flight_bytes_max: 1, ..Options::default() };
    let mut partition = Partition::with(limits, options);
    let map = partition.create(PrimitiveKind::Map, "m");
    let busy = partition.watch(map, 0, prefix("a"));
    let begin = partition.replica.machine().applied().position.get();
    partition.clients_read = false;
    partition.put(map, "a", "uses up the budget");
    partition.put(map, "b", "x");
    let rare = partition.watch(map, begin, prefix("z"));
    assert!(matches!(partition.reply(rare), Some(Ok(reply::Body::Watching(_)))));
    for number in 0..20 {
        partition.put(map, &format!("b{number}"), "x");
    }
    partition.put(map, "z", "x");
    let unsent = partition.unsent_bytes.remove(&CLIENT).unwrap();
    partition.clients_read = true;
    partition.input(Input::EventsSent(CLIENT, unsent));
    assert_eq!(partition.reply(rare), None, "the watch has not ended");
    assert_eq!((partition.keys(busy), partition.keys(rare)), (vec!["a".to_owned()], vec!["z".to_owned()]));
}

#[test]
fn long_filter_counts_as_several_watches() {
    let mut partition = Partition::with(Limits::default(), Options { watches_max: 10, ..Options::default() });
    let map = partition.create(PrimitiveKind::Map, "m");
    let long = partition.watch(map, 0, Some(watch::Filter::Key(vec![b'k'; 4_096].into())));
    let rejected = partition.watch(map, 0, None);
    assert_eq!(partition.reply(rejected), Some(Err(ErrorCode::ResourceExhausted)));
    partition.call(request::Body::CancelWatch(CancelWatch { watch: long })).unwrap();
    let accepted = partition.watch(map, 0, None);
    assert!(matches!(partition.reply(accepted), Some(Ok(_))));
}

#[test]
fn bug_watch_with_the_tag_of_a_waiting_one_leaves_nothing_of_it() {
    let mut partition = Partition::new();
    let maps = ["first", "second"].map(|name| partition.create(PrimitiveKind::Map, name));
    let (tag, seen_index) = (1_000, partition.replica.machine().applied().index.get() + 1);
    for map in maps {
        let body =
            Some(request::Body::Watch(Watch { primitive: map.get(), seen_index, ..Default::default() }));
        partition.input(Input::Request(CLIENT, Request { tag, body }));
    }
    partition.create(PrimitiveKind::Counter, "next");
    for (map, key) in maps.into_iter().zip(["a", "b"]) {
        partition.put(map, key, "x");
    }
    assert_eq!(partition.keys(tag), ["b"]);
}
