//! Watchers for all keys and counters that the writers use.

use std::collections::BTreeMap;

use futures::StreamExt as _;
use synod_client::counter::Change as CounterChange;
use synod_client::map::Change as MapChange;
use synod_client::{Client, Event, EventStream};
use synod_harness::DEADLINE;
use synod_types::{PartitionId, PrimitiveId, PrimitiveKind};
use tokio::task::JoinHandle;
use tokio::time::timeout;

use super::history_checker::Acknowledged;
use super::load::{Last, MAP, counters};
use super::view::View;

/// Number of independent watchers of the map.
const MAP_WATCHERS: usize = 3;

/// A change of the map as received by a watcher: position, key, version, previous version.
type Change = (u64, String, u64, u64);

/// The running watchers.
pub struct Watchers {
    client: Client,
    goal: tokio::sync::watch::Sender<Option<Last>>,
    counters: Vec<(PrimitiveId, JoinHandle<i64>)>,
    maps: Vec<JoinHandle<BTreeMap<PartitionId, Vec<Change>>>>,
}

impl Watchers {
    /// Starts the watches. They receive everything that is written afterwards.
    pub async fn start(view: &View) -> Self {
        let (client, group) = view.client().await;
        let goal = tokio::sync::watch::Sender::new(None);
        let mut watched = Vec::new();
        for name in counters() {
            let id = PrimitiveId::of("default", PrimitiveKind::Counter, &name);
            let stream = group.counter(name).events().await.unwrap();
            watched.push((id, tokio::spawn(watch_counter(id, stream, goal.subscribe()))));
        }
        let mut maps = Vec::new();
        for _ in 0..MAP_WATCHERS {
            let stream = group.map(MAP).events().await.unwrap();
            maps.push(tokio::spawn(watch_map(stream, goal.subscribe())));
        }
        Self { client, goal, counters: watched, maps }
    }

    /// Waits until the watchers have received the final state, and checks all events.
    pub async fn check(self, last: &Last, acknowledged: &Acknowledged) {
        self.goal.send_replace(Some(last.clone()));
        for (counter, watcher) in self.counters {
            let seen = end(watcher).await;
            assert_eq!(
                seen, last.increments[&counter],
                "the watcher of a counter must receive every increment once"
            );
        }
        let mut first: Option<BTreeMap<PartitionId, Vec<Change>>> = None;
        for watcher in self.maps {
            let seen = end(watcher).await;
            check_map(&seen, acknowledged);
            assert_eq!(
                *first.get_or_insert_with(|| seen.clone()),
                seen,
                "all watchers must receive the same events"
            );
        }
        self.client.close().await;
    }
}

async fn end<T>(watcher: JoinHandle<T>) -> T {
    timeout(DEADLINE, watcher).await.expect("a watcher did not receive all events in time").unwrap()
}

type Goals = tokio::sync::watch::Receiver<Option<Last>>;

/// Takes events until the watcher has received the final state.
async fn take<C>(
    stream: &mut EventStream<C>,
    goals: &mut Goals,
    is_reached: impl Fn(&Last) -> bool,
) -> Option<Event<C>> {
    loop {
        if goals.borrow_and_update().as_ref().is_some_and(&is_reached) {
            return None;
        }
        tokio::select! {
            event = stream.next() => return Some(event.expect("the stream ended").expect("events were missed")),
            changed = goals.changed() => changed.expect("the run ended"),
        }
    }
}

/// Checks that every change starts with the previous value. Returns the final value.
async fn watch_counter(id: PrimitiveId, mut stream: EventStream<CounterChange>, mut goals: Goals) -> i64 {
    let (mut value, mut position) = (0, 0);
    while let Some(event) = take(&mut stream, &mut goals, |goal| goal.increments[&id] <= value).await {
        assert_eq!((event.change.previous, event.change.value), (value, value + 1), "{event:?}");
        assert!(event.position.get() > position, "after position {position}: {event:?}");
        (value, position) = (event.change.value, event.position.get());
    }
    value
}

async fn watch_map(
    mut stream: EventStream<MapChange>,
    mut goals: Goals,
) -> BTreeMap<PartitionId, Vec<Change>> {
    let mut seen: BTreeMap<_, Vec<_>> = BTreeMap::new();
    let mut versions: BTreeMap<String, u64> = BTreeMap::new();
    loop {
        let is_reached =
            |goal: &Last| goal.versions.iter().all(|(key, last)| versions.get(key).unwrap_or(&0) >= last);
        let Some(event) = take(&mut stream, &mut goals, is_reached).await else { return seen };
        let (key, version, previous) = match event.change {
            MapChange::Inserted { key, value } => (key, value.version.get(), 0),
            MapChange::Updated { key, value, previous } => (key, value.version.get(), previous.version.get()),
            MapChange::Removed { .. } => panic!("no client removes entries: {event:?}"),
        };
        assert_eq!(event.index.get(), version, "the version must be the index of the command");
        versions.insert(key.clone(), version);
        seen.entry(event.partition).or_default().push((event.position.get(), key, version, previous));
    }
}

/// Checks that every change arrives once and in order, and that it belongs to an acknowledged write or one with an
/// unknown outcome.
fn check_map(seen: &BTreeMap<PartitionId, Vec<Change>>, acknowledged: &Acknowledged) {
    let mut unknown = 0;
    for (partition, changes) in seen {
        let mut last: BTreeMap<&str, u64> = BTreeMap::new();
        let mut before = 0;
        for (position, key, version, previous) in changes {
            assert!(*position > before, "position {position} after {before}");
            before = *position;
            let known = last.insert(key, *version).unwrap_or(0);
            assert_eq!(*previous, known, "{key} with version {version} must follow the previous version");
            match acknowledged.versions.get(&(*partition, *version)) {
                Some(written) => assert_eq!(written, key),
                None => unknown += 1,
            }
        }
    }
    assert!(unknown <= acknowledged.unknown_puts, "{unknown} changes do not belong to any write");
    let count: usize = seen.values().map(Vec::len).sum();
    assert_eq!(
        count as u64 - unknown,
        acknowledged.versions.len() as u64,
        "every acknowledged write must be received"
    );
}
