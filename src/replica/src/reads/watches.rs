//! Watches: cursors in the change history. Applying entries never waits for a watch.
//!
//! A watch is a position and a filter. An index by primitive and key finds the watches for each change, so the cost of
//! a change depends only on the number of its own watches.
//!
//! Each client has a limit on the bytes of events that were handed out and not yet reported as sent. At the limit, a
//! watch stops just before the next change that it selects, and later continues from the history. It ends with an error
//! only if the history has dropped a later change of its primitive. It also stops before an event whose payload must be repaired.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use synod_storage::state::Fault;
use synod_types::{Error, ErrorCode, Position, PrimitiveId};

use crate::event::{ClientId, Tag};
use crate::machine::{History, Recorded};
use crate::reads::turns::Application;
use crate::reads::usage::{Usage, User};

/// The error for a payload of which no member has a copy, if a fault is of one.
type Loss<'a> = &'a dyn Fn(&Fault) -> Option<Error>;

/// Maximum number of changes that watches read from the history in one turn, so that many watches that resume at the
/// same time do not delay other requests.
const HISTORY_READS_MAX: usize = 50_000;

/// A watch counts once more toward the limit for each part of this size in its filter.
const FILTER_BYTES: usize = 256;

/// The error for a watch that has missed changes.
pub(crate) fn compacted() -> Error {
    let message =
        "the change history no longer contains this position: read the state again and watch from there";
    Error::new(ErrorCode::Compacted, message)
}

/// The changes that a watch selects.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Filter {
    pub(crate) primitive: PrimitiveId,
    pub(crate) keys: Keys,
}

/// The selected keys of a primitive.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Keys {
    All,
    Exactly(Bytes),
    Prefix(Bytes),
}

impl Keys {
    /// The length of the key or prefix.
    pub(crate) const fn bytes(&self) -> usize {
        match self {
            Self::All => 0,
            Self::Exactly(key) | Self::Prefix(key) => key.len(),
        }
    }
}

impl Filter {
    /// What a watch with this filter counts toward the limit on watches.
    const fn weight(&self) -> usize {
        1 + self.keys.bytes() / FILTER_BYTES
    }

    fn matches(&self, recorded: &Recorded) -> bool {
        self.primitive == recorded.primitive
            && match &self.keys {
                _ if recorded.key().is_empty() => true,
                Keys::All => true,
                Keys::Exactly(key) => recorded.key() == key,
                Keys::Prefix(prefix) => recorded.key().starts_with(prefix),
            }
    }
}

/// Identifies a watch by its client and the tag of the watch request.
pub(crate) type WatchId = (ClientId, Tag);

/// Events for one watch.
#[derive(Debug, PartialEq)]
pub(crate) struct Delivery {
    pub(crate) watch: WatchId,
    pub(crate) events: Vec<Bytes>,
    /// All events of the watch up to this position have been delivered.
    pub(crate) position: Position,
}

#[derive(Debug)]
struct Watch {
    application: Application,
    filter: Filter,
    /// All selected events up to this position have been handed out. If the watch is behind because its client has no
    /// capacity, the next change is the first one that it selects.
    position: Position,
    /// Whether the watch must read from the history when its client has capacity again.
    behind: bool,
}

#[derive(Debug, Default)]
struct Client {
    bytes_in_flight: usize,
    behind: BTreeSet<Tag>,
}

/// The watches on one primitive, by filter.
#[derive(Debug, Default)]
struct ByKey {
    all: BTreeSet<WatchId>,
    exactly: BTreeMap<Bytes, BTreeSet<WatchId>>,
    prefix: BTreeMap<Bytes, BTreeSet<WatchId>>,
    /// The number of watches for each prefix length in `prefix`.
    prefix_lengths: BTreeMap<usize, usize>,
}

/// All watches of a replica.
#[derive(Debug)]
pub(crate) struct Watches {
    watches: BTreeMap<WatchId, Watch>,
    /// What the watches count toward their limit.
    weight: Usage,
    weight_by_application: BTreeMap<Application, usize>,
    index: BTreeMap<PrimitiveId, ByKey>,
    clients: BTreeMap<ClientId, Client>,
    /// Watches that are behind and whose client might have capacity.
    ready: BTreeSet<WatchId>,
    /// Watches that are behind because a payload of their next event cannot be read.
    unread: BTreeSet<WatchId>,
    /// Every watch that is not behind has received all events up to this position.
    seen: Position,
    bytes_in_flight_max: usize,
}

impl Watches {
    pub(crate) fn new(seen: Position, bytes_in_flight_max: usize) -> Self {
        Self {
            watches: BTreeMap::new(),
            weight: Usage::default(),
            weight_by_application: BTreeMap::new(),
            index: BTreeMap::new(),
            clients: BTreeMap::new(),
            ready: BTreeSet::new(),
            unread: BTreeSet::new(),
            seen,
            bytes_in_flight_max,
        }
    }

    /// Number of watches.
    pub(crate) fn len(&self) -> usize {
        self.watches.len()
    }

    /// Number of watches, where one with a long filter counts several times.
    pub(crate) fn weight(&self) -> &Usage {
        &self.weight
    }

    /// The part of [`Self::weight`] that belongs to an application.
    pub(crate) fn weight_of(&self, application: Application) -> usize {
        self.weight_by_application.get(&application).copied().unwrap_or_default()
    }

    /// Whether this watch exists.
    pub(crate) fn contains(&self, watch: WatchId) -> bool {
        self.watches.contains_key(&watch)
    }

    /// The primitive of a watch, if the watch exists.
    pub(crate) fn primitive_of(&self, watch: WatchId) -> Option<PrimitiveId> {
        self.watches.get(&watch).map(|watch| watch.filter.primitive)
    }

    /// Adds a watch for all changes after `position`. The history must still contain those of its primitive.
    /// If `position` is before `latest`, the watch reads from the history, and so is told when it has caught up.
    pub(crate) fn add(
        &mut self,
        watch: WatchId,
        user: User,
        application: Application,
        filter: Filter,
        position: Position,
        latest: Position,
    ) {
        // Two requests with the same tag can have waited together.
        self.remove(watch);
        self.weight.add(watch.0, user, filter.weight());
        *self.weight_by_application.entry(application).or_default() += filter.weight();
        self.index.entry(filter.primitive).or_default().insert(&filter.keys, watch);
        let behind = position < self.seen.max(latest);
        let client = self.clients.entry(watch.0).or_default();
        if behind {
            client.behind.insert(watch.1);
            self.ready.insert(watch);
        }
        self.watches.insert(watch, Watch { application, filter, position, behind });
    }

    /// Ends a watch. Returns whether it existed.
    pub(crate) fn remove(&mut self, watch: WatchId) -> bool {
        let Some(removed) = self.watches.remove(&watch) else { return false };
        self.weight.remove(watch.0, removed.filter.weight());
        if let Entry::Occupied(mut weight) = self.weight_by_application.entry(removed.application) {
            *weight.get_mut() -= removed.filter.weight();
            if *weight.get() == 0 {
                weight.remove();
            }
        }
        let primitive = removed.filter.primitive;
        if let Some(by_key) = self.index.get_mut(&primitive) {
            by_key.remove(&removed.filter.keys, watch);
            if by_key.is_empty() {
                self.index.remove(&primitive);
            }
        }
        if let Some(client) = self.clients.get_mut(&watch.0) {
            client.behind.remove(&watch.1);
        }
        self.ready.remove(&watch);
        self.unread.remove(&watch);
        true
    }

    /// The watches of a client.
    fn of_client(&self, client: ClientId) -> Vec<WatchId> {
        self.watches.range((client, Tag::MIN)..=(client, Tag::MAX)).map(|(watch, _)| *watch).collect()
    }

    /// Ends all watches of a client.
    pub(crate) fn remove_client(&mut self, client: ClientId) {
        for watch in self.of_client(client) {
            self.remove(watch);
        }
        self.clients.remove(&client);
    }

    /// Records that events were sent to a client.
    pub(crate) fn sent(&mut self, client: ClientId, bytes: usize) {
        let Some(state) = self.clients.get_mut(&client) else { return };
        state.bytes_in_flight = state.bytes_in_flight.saturating_sub(bytes);
        if state.bytes_in_flight < self.bytes_in_flight_max {
            self.ready.extend(state.behind.iter().map(|tag| (client, *tag)));
        }
    }

    /// Switches to another history: every watch continues from its current position.
    pub(crate) fn rebase(&mut self) {
        for (watch, state) in &mut self.watches {
            if !state.behind {
                state.position = state.position.max(self.seen);
            }
            state.behind = true;
            self.clients.entry(watch.0).or_default().behind.insert(watch.1);
            self.ready.insert(*watch);
        }
    }

    /// Delivers new changes, and older ones to watches that are behind, as far as their clients have capacity. Returns
    /// the deliveries, and the watches that have ended, with the reason.
    pub(crate) fn advance(
        &mut self,
        history: &History,
        loss: Loss<'_>,
    ) -> (Vec<Delivery>, Vec<(WatchId, Error)>) {
        let mut deliveries: BTreeMap<WatchId, Vec<Bytes>> = BTreeMap::new();
        if !self.watches.is_empty() {
            if history.reaches_back_to(self.seen) {
                for recorded in history.since(self.seen) {
                    self.deliver(recorded, &mut deliveries);
                }
            } else {
                // More changes were applied at once than the history keeps.
                self.rebase();
            }
        }
        self.seen = history.last();
        let mut deliveries: Vec<_> = deliveries
            .into_iter()
            .map(|(watch, events)| {
                let position = self.watches.get(&watch).map_or(self.seen, |state| state.position);
                Delivery { watch, events, position }
            })
            .collect();
        let lost = self.catch_up(history, &mut deliveries, loss);
        (deliveries, lost)
    }

    /// Delivers one new change to the watches that select it.
    fn deliver(&mut self, recorded: &Recorded, deliveries: &mut BTreeMap<WatchId, Vec<Bytes>>) {
        let Some(by_key) = self.index.get(&recorded.primitive) else { return };
        let mut shared = None;
        for id in by_key.watching(recorded.key()) {
            let (Some(watch), Some(client)) = (self.watches.get_mut(&id), self.clients.get_mut(&id.0)) else {
                continue;
            };
            if watch.behind || recorded.position <= watch.position {
                continue;
            }
            let has_capacity = client.bytes_in_flight < self.bytes_in_flight_max;
            let event =
                has_capacity.then(|| shared.get_or_insert_with(|| recorded.read(|_| false).ok()).clone());
            let Some(event) = event.flatten() else {
                watch.behind = true;
                watch.position = recorded.position.previous();
                client.behind.insert(id.1);
                self.ready.extend(has_capacity.then_some(id));
                continue;
            };
            client.bytes_in_flight += event.len();
            watch.position = recorded.position;
            deliveries.entry(id).or_default().push(event);
        }
    }

    /// Whether watches can continue from the history without waiting for anything.
    pub(crate) fn has_work(&self) -> bool {
        !self.ready.is_empty()
    }

    /// Whether watches wait for a payload that could not be read.
    pub(crate) fn wait_for_files(&self) -> bool {
        !self.unread.is_empty()
    }

    /// Lets these watches try again.
    pub(crate) fn retry(&mut self) {
        self.ready.append(&mut self.unread);
    }

    /// Delivers older changes to watches that are behind, while their clients have capacity. Returns the watches that
    /// have missed changes.
    fn catch_up(
        &mut self,
        history: &History,
        deliveries: &mut Vec<Delivery>,
        loss: Loss<'_>,
    ) -> Vec<(WatchId, Error)> {
        let (mut lost, mut reads_left) = (Vec::new(), HISTORY_READS_MAX);
        for id in std::mem::take(&mut self.ready) {
            let (Some(watch), Some(client)) = (self.watches.get_mut(&id), self.clients.get_mut(&id.0)) else {
                continue;
            };
            if !history.is_complete_for(watch.filter.primitive, watch.position) {
                lost.push((id, compacted()));
                continue;
            }
            let (begin, mut events) = (watch.position, Vec::new());
            watch.behind = false;
            for recorded in history.since(begin) {
                let is_selected = watch.filter.matches(recorded);
                if reads_left == 0 {
                    self.ready.insert(id);
                }
                if reads_left == 0 || (is_selected && client.bytes_in_flight >= self.bytes_in_flight_max) {
                    watch.behind = true;
                    break;
                }
                reads_left -= 1;
                match is_selected.then(|| recorded.read(|fault| loss(fault).is_some())) {
                    None => {}
                    Some(Ok(event)) => {
                        client.bytes_in_flight += event.len();
                        events.push(event);
                    }
                    Some(Err(fault)) => {
                        watch.behind = true;
                        self.unread.insert(id);
                        lost.extend(loss(&fault).map(|error| (id, error)));
                        break;
                    }
                }
                watch.position = recorded.position;
            }
            if !watch.behind {
                client.behind.remove(&id.1);
            }
            if watch.position > begin {
                deliveries.push(Delivery { watch: id, events, position: watch.position });
            }
        }
        for (watch, _) in &lost {
            self.remove(*watch);
        }
        lost
    }

    /// Reports the current position to every watch that is not behind and has received nothing since its last position.
    pub(crate) fn progress(&mut self) -> Vec<Delivery> {
        let seen = self.seen;
        let update = |(id, watch): (&WatchId, &mut Watch)| {
            (!watch.behind && watch.position < seen).then(|| {
                watch.position = seen;
                Delivery { watch: *id, events: Vec::new(), position: seen }
            })
        };
        self.watches.iter_mut().filter_map(update).collect()
    }
}

impl ByKey {
    fn insert(&mut self, keys: &Keys, watch: WatchId) {
        match keys {
            Keys::All => drop(self.all.insert(watch)),
            Keys::Exactly(key) => drop(self.exactly.entry(key.clone()).or_default().insert(watch)),
            Keys::Prefix(prefix) => {
                self.prefix.entry(prefix.clone()).or_default().insert(watch);
                *self.prefix_lengths.entry(prefix.len()).or_default() += 1;
            }
        }
    }

    fn remove(&mut self, keys: &Keys, watch: WatchId) {
        let from = |map: &mut BTreeMap<Bytes, BTreeSet<WatchId>>, key: &Bytes| {
            if let Some(watches) = map.get_mut(key) {
                watches.remove(&watch);
                if watches.is_empty() {
                    map.remove(key);
                }
            }
        };
        match keys {
            Keys::All => drop(self.all.remove(&watch)),
            Keys::Exactly(key) => from(&mut self.exactly, key),
            Keys::Prefix(prefix) => {
                from(&mut self.prefix, prefix);
                if let Some(count) = self.prefix_lengths.get_mut(&prefix.len()) {
                    *count -= 1;
                    if *count == 0 {
                        self.prefix_lengths.remove(&prefix.len());
                    }
                }
            }
        }
    }

    fn is_empty(&self) -> bool {
        self.all.is_empty() && self.exactly.is_empty() && self.prefix.is_empty()
    }

    /// All watches that select a key. A change without a key is about the whole primitive, so all watches select it.
    fn watching(&self, key: &[u8]) -> Vec<WatchId> {
        let mut found: Vec<_> = self.all.iter().copied().collect();
        if key.is_empty() {
            found.extend(self.exactly.values().chain(self.prefix.values()).flatten());
            return found;
        }
        found.extend(self.exactly.get(key).into_iter().flatten());
        for length in self.prefix_lengths.keys() {
            let Some(prefix) = key.get(..*length) else { break };
            found.extend(self.prefix.get(prefix).into_iter().flatten());
        }
        found
    }
}
