//! The admission queue: the writes of clients that wait for the log.
//!
//! Without a backlog, it is a plain list. With one, each application has a *flow* for its renewals and releases, and another for its
//! other writes. The flows take turns by cost, as in start-time fair queueing, and the first kind counts much less.
//!
//! - The writes of a session keep their order, and none passes an ordinary write of its primitive. Only renewals do, because they
//!   depend on none, and the creation of a missing primitive.
//! - A retry takes the place of its original, or waits for its result if that is in the log. A write that has waited is dropped if its caller has given up.
//! - A flow refuses writes that would wait too long. As in CoDel, that needs a standing queue: a burst can use the whole capacity.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use synod_proto::log::v1::Proposal;
use synod_proto::log::v1::proposal::Body;
use synod_proto::primitive::v1::Command;
use synod_proto::primitive::v1::command::Operation;
use synod_types::{Error, ErrorCode, Monotonic, PrimitiveId, Reason};
use xxhash_rust::xxh3::xxh3_64;

use super::flow::{BRIEF, Flow};
use super::proposals::Waiter;
use crate::event::{ClientId, Tag};
use crate::machine::{Machine, commands};

/// The cost of a renewal or release is divided by this.
const URGENT_WEIGHT: u64 = 16;

/// A search for the largest flow looks at this many. With more flows, none has much of the queue.
const SEARCHED_MAX: usize = 64;

/// Missing primitives have this many flows. Further ones share another, or their number would be their weight.
const MISSING_MAX: usize = 8;

/// The maximum number of canceled requests that are remembered. Some of them have left the queue already.
const CANCELED_MAX: usize = 1 << 16;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Class {
    #[default]
    Ordinary,
    Renewal,
    /// It gives something up. So it stays if its caller has gone, and goes first unless it must follow another write.
    Release,
}

/// What the queue must know of a write.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Subject {
    pub(crate) primitive: u64,
    pub(crate) class: Class,
    /// Whether it creates its primitive, without options.
    pub(crate) only_creates: bool,
    /// Whether etcd's Auth might protect its primitive afterwards.
    pub(crate) might_enable_auth: bool,
    /// The UUID of a chosen session that is closed by its ID.
    pub(crate) closes: Option<u128>,
}

impl Subject {
    pub(crate) const fn of(command: &Command) -> Self {
        use Operation as O;
        let class = match command.operation {
            Some(
                O::LockRenew(_)
                | O::SemaphoreRenew(_)
                | O::KeyspaceRenewLeases(_)
                | O::QueueExtend(_)
                | O::StreamExtend(_),
            ) => Class::Renewal,
            Some(
                O::LockRelease(_)
                | O::LockForceRelease(_)
                | O::SemaphoreRelease(_)
                | O::SemaphoreForceRelease(_)
                | O::ElectionWithdraw(_)
                | O::QueueWithdraw(_)
                | O::StreamWithdraw(_),
            ) => Class::Release,
            _ => Class::Ordinary,
        };
        let only_creates = matches!(&command.operation, Some(O::Create(create)) if create.options.is_none());
        let might_enable_auth = synod_primitives::might_enable_auth(command);
        Self { primitive: command.primitive, class, only_creates, might_enable_auth, closes: None }
    }
}

/// The user, and the UUID or the ID of a session. Only the log checks that the session belongs to that user.
type SessionKey = (u64, u128);

/// A session and a sequence number, which all attempts of a write have.
type WriteId = (SessionKey, u64);

#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
struct FlowKey {
    /// False for renewals and releases.
    is_ordinary: bool,
    application: Arc<str>,
    /// If the application is unknown, because a primitive does not exist: the primitive that began the flow, or `u64::MAX`
    /// beyond [`MISSING_MAX`]. Otherwise 0.
    missing: u64,
}

impl FlowKey {
    fn new(is_ordinary: bool, application: Arc<str>, primitive: u64) -> Self {
        Self { is_ordinary, missing: if application.is_empty() { primitive } else { 0 }, application }
    }
}

/// A flow, and the number of a write in it.
type Place = (FlowKey, u64);

#[derive(Debug)]
pub(crate) struct Write {
    pub(crate) proposal: Proposal,
    pub(crate) waiter: Waiter,
    /// Its size in a batch.
    pub(crate) bytes: usize,
    pub(crate) since: Monotonic,
    pub(crate) subject: Subject,
}

impl Write {
    fn session(&self) -> Option<SessionKey> {
        let Proposal { session_id, chosen_session, user, .. } = &self.proposal;
        let uuid = chosen_session.as_ref().and_then(|it| Some(u128::from_be_bytes(*it.uuid.first_chunk()?)));
        let of_id = (*session_id != 0).then_some(u128::from(*session_id));
        uuid.or(self.subject.closes).or(of_id).map(|session| (*user, session))
    }

    fn id(&self) -> Option<WriteId> {
        Some((self.session()?, self.proposal.sequence)).filter(|(_, sequence)| *sequence != 0)
    }

    /// The application of its primitive. Empty for a session, and for an unknown primitive.
    fn application(&self, machine: &Machine) -> Arc<str> {
        let stored = synod_primitives::name_of(machine.store(), PrimitiveId(self.subject.primitive));
        let named = || {
            let Some(Body::Command(encoded)) = &self.proposal.body else { return None };
            match *commands::decode(encoded).ok()? {
                Command { operation: Some(Operation::Create(create)), .. } => Some(create),
                Command { first_use, .. } => first_use,
            }
        };
        let named = || {
            named().map(|it| it.application).filter(|it| synod_types::Application::new(it.as_str()).is_ok())
        };
        stored.map(|(application, _)| application).or_else(named).unwrap_or_default().into()
    }
}

/// A write in a flow.
#[derive(Debug)]
pub(super) struct Sorted {
    pub(super) write: Write,
    /// Grows with each arrival.
    pub(super) number: u64,
    /// Whether its session and its primitive count it.
    is_ordered: bool,
}

/// The writes of a session in the flows.
#[derive(Debug, Default)]
struct Session {
    /// The flow of each one, by its number.
    flows: BTreeMap<u64, FlowKey>,
    by_sequence: BTreeMap<u64, Place>,
    /// The client no longer waits for the writes up to this one.
    acknowledged: u64,
}

#[derive(Debug, Default)]
pub(crate) struct Queue {
    /// The writes that no flow has yet, in the order of their arrival.
    arrived: VecDeque<Write>,
    flows: BTreeMap<FlowKey, Flow>,
    /// The flows by the cost that they have had served, in virtual time.
    turns: BTreeSet<(u64, FlowKey)>,
    virtual_time: u64,
    sessions: BTreeMap<SessionKey, Session>,
    /// The application and the number of the writes of each primitive in the flows.
    primitives: BTreeMap<u64, (Arc<str>, usize)>,
    /// The flow and the number of the ordinary writes of each primitive that was missing when they arrived.
    awaited: BTreeMap<u64, (FlowKey, usize)>,
    canceled: BTreeSet<(ClientId, Tag)>,
    /// The flow, the arrival and the ID of the writes that have waited, and are now in the log.
    logged: BTreeMap<(ClientId, Tag), (FlowKey, Monotonic, Option<WriteId>)>,
    /// The retries of each of those. They arrive again when it has a result.
    retries: BTreeMap<WriteId, Vec<Write>>,
    last_number: u64,
    len: usize,
    bytes: usize,
    /// The writes that have left the queue without reaching the log.
    pub(super) refused: Vec<(Waiter, Error)>,
}

impl Queue {
    pub(super) const fn len(&self) -> usize {
        self.len
    }

    pub(super) const fn bytes(&self) -> usize {
        self.bytes
    }

    pub(super) fn push(&mut self, write: Write) {
        // A cancel can be late, and a client can use the tag of an answered request again.
        if let Some(request) = write.waiter.request() {
            self.canceled.remove(&request);
        }
        self.len += 1;
        self.bytes += write.bytes;
        self.arrived.push_back(write);
    }

    /// Records that a caller has given up, although its client remains.
    pub(super) fn cancel(&mut self, client: ClientId, tag: Tag) {
        if self.canceled.len() >= CANCELED_MAX {
            self.canceled.pop_first();
        }
        self.canceled.extend((self.len > 0).then_some((client, tag)));
    }

    /// Sorts the arrivals into flows if there is a backlog: more than an entry of `entry_bytes` takes, or a write that has waited.
    pub(super) fn sort_backlog(&mut self, now: Monotonic, machine: &Machine, entry_bytes: usize) {
        let Some(first) = self.arrived.front() else { return };
        if !self.flows.is_empty() || self.bytes > entry_bytes || now.since(first.since) >= BRIEF {
            self.sort(now, machine, entry_bytes);
        }
    }

    fn sort(&mut self, now: Monotonic, machine: &Machine, entry_bytes: usize) {
        while let Some(mut write) = self.arrived.pop_front() {
            if let Some(retries) = write.id().and_then(|id| self.retries.get_mut(&id)) {
                retries.push(write);
                continue;
            }
            self.len -= 1;
            self.bytes -= write.bytes;
            if self.join(&write) {
                continue;
            }
            let is_repeated = shorten_if_executed(&mut write, machine);
            let Subject { primitive, class, only_creates, .. } = write.subject;
            let is_queued = self.primitives.contains_key(&primitive);
            let previous = self.previous_flow(&write);
            // The writes that wait for a missing primitive would all fail, and be sent again.
            let is_awaited = only_creates && !is_queued && self.awaited.contains_key(&primitive);
            let is_ordered = class != Class::Renewal && !is_repeated && !is_awaited;
            let is_urgent = !is_ordered || class == Class::Release && !is_queued && previous.is_none();
            // A close waits behind the writes of its session. In the flow without an application, it would hold up new sessions.
            let followed = previous.filter(|_| is_ordered && primitive == 0).cloned();
            let key = followed.unwrap_or_else(|| self.flow_of(&write, !is_urgent, machine));
            let flow = self.flows.get(&key).filter(|_| class == Class::Ordinary);
            if let Some(wait) = flow.and_then(|flow| flow.excessive_wait(now, entry_bytes)) {
                let why = format!("this write would wait {:.1} seconds", wait.as_secs_f64());
                self.refused.push((write.waiter, overloaded(&key, &why)));
                continue;
            }
            self.last_number += 1;
            self.add(key, Sorted { write, number: self.last_number, is_ordered }, now);
        }
    }

    /// The flow of the last waiting write of the same session.
    fn previous_flow(&self, write: &Write) -> Option<&FlowKey> {
        self.sessions.get(&write.session()?)?.flows.values().next_back()
    }

    fn flow_of(&self, write: &Write, is_ordinary: bool, machine: &Machine) -> FlowKey {
        let primitive = write.subject.primitive;
        let queued = self.primitives.get(&primitive).map(|(application, _)| application.clone());
        let key = FlowKey::new(is_ordinary, queued.unwrap_or_else(|| write.application(machine)), primitive);
        if key.missing == 0 {
            return key;
        }
        // It must wait for those writes anyway, and so one session cannot take all flows.
        let awaited = self.awaited.get(&primitive).map(|(key, _)| key);
        let followed = awaited.or_else(|| self.previous_flow(write).filter(|it| it.missing != 0));
        if let Some(followed) = followed.filter(|it| is_ordinary && it.is_ordinary) {
            return followed.clone();
        }
        let shared = FlowKey { missing: u64::MAX, ..key.clone() };
        let mut of_missing = self.flows.range(&FlowKey { missing: 1, ..key.clone() }..=&shared);
        if self.flows.contains_key(&key) || of_missing.nth(MISSING_MAX - 1).is_none() { key } else { shared }
    }

    /// Lets a retry take the place of its original, unless it would then pass an earlier write of its session.
    fn join(&mut self, retry: &Write) -> bool {
        let session = retry.session().and_then(|key| self.sessions.get(&key));
        let mut earlier = session.into_iter().flat_map(|it| it.by_sequence.range(..=retry.proposal.sequence));
        let Some((_, (key, number))) = earlier.next_back() else { return false };
        let keeps_order = earlier.next_back().is_none_or(|(_, (_, previous))| previous < number);
        let original = self.flows.get_mut(key).and_then(|flow| flow.find(*number));
        let is_same = |Proposal { sequence, body, user, restriction, .. }: &Proposal| {
            let new = &retry.proposal;
            (*sequence, *user, restriction, body) == (new.sequence, new.user, &new.restriction, &new.body)
        };
        let Some(original) = original.filter(|it| keeps_order && is_same(&it.proposal)) else { return false };
        let replaced =
            Error::ambiguous(ErrorCode::Unavailable, "another attempt of this write has taken its place");
        self.refused.push((std::mem::replace(&mut original.waiter, retry.waiter), replaced));
        true
    }

    fn add(&mut self, key: FlowKey, sorted: Sorted, now: Monotonic) {
        let Sorted { write, number, is_ordered } = &sorted;
        self.len += 1;
        self.bytes += write.bytes;
        if *is_ordered && write.subject.primitive != 0 && key.missing == 0 {
            self.primitives
                .entry(write.subject.primitive)
                .or_insert_with(|| (key.application.clone(), 0))
                .1 += 1;
        }
        if key.is_ordinary && key.missing != 0 && write.subject.primitive != 0 {
            self.awaited.entry(write.subject.primitive).or_insert_with(|| (key.clone(), 0)).1 += 1;
        }
        if let Some(session) = write.session().filter(|_| *is_ordered) {
            let session = self.sessions.entry(session).or_default();
            session.flows.insert(*number, key.clone());
            session.acknowledged = session.acknowledged.max(write.proposal.acknowledged);
            session.by_sequence.insert(write.proposal.sequence, (key.clone(), *number));
        }
        let flow = self.flows.entry(key).or_insert_with_key(|key| {
            self.turns.insert((self.virtual_time, key.clone()));
            Flow::new(self.virtual_time, now)
        });
        flow.push(sorted);
    }

    fn remove(&mut self, key: &FlowKey, position: usize) -> Option<Write> {
        let flow = self.flows.get_mut(key)?;
        let Sorted { write, number, is_ordered } = flow.remove(position)?;
        self.len -= 1;
        self.bytes -= write.bytes;
        if flow.is_empty() {
            self.turns.remove(&(flow.turn, key.clone()));
            self.flows.remove(key);
        }
        if is_ordered && key.missing == 0 {
            count_down(&mut self.primitives, write.subject.primitive);
        } else if key.is_ordinary && key.missing != 0 {
            count_down(&mut self.awaited, write.subject.primitive);
        }
        if let Some(Entry::Occupied(mut entry)) =
            write.session().filter(|_| is_ordered).map(|it| self.sessions.entry(it))
        {
            let session = entry.get_mut();
            session.flows.remove(&number);
            if session.by_sequence.get(&write.proposal.sequence).is_some_and(|(_, it)| *it == number) {
                session.by_sequence.remove(&write.proposal.sequence);
            }
            if session.flows.is_empty() {
                entry.remove();
            }
        }
        Some(write)
    }

    /// Takes the next write for the log, unless it has more than `bytes_max`. Call [`Self::sort_backlog`] before the first one.
    pub(super) fn pop(
        &mut self,
        now: Monotonic,
        bytes_max: usize,
        is_connected: impl Fn(ClientId) -> bool,
    ) -> Option<Write> {
        if self.flows.is_empty() {
            self.canceled.clear();
            self.forget_logged();
            let write = self.arrived.pop_front_if(|it| it.bytes <= bytes_max)?;
            self.len -= 1;
            self.bytes -= write.bytes;
            return Some(write);
        }
        loop {
            let is_free = |it: &&Sorted| {
                let session =
                    it.write.session().filter(|_| it.is_ordered).and_then(|key| self.sessions.get(&key));
                session.is_none_or(|session| session.flows.keys().next() == Some(&it.number))
            };
            let next = |(_, key): &(u64, FlowKey)| {
                Some((key.clone(), self.flows.get(key)?.first().filter(is_free)?))
            };
            let (key, Sorted { write, .. }) = self.turns.iter().find_map(next)?;
            let waited = now.since(write.since);
            let bytes = write.bytes;
            let can_drop = write.subject.class == Class::Ordinary && waited >= BRIEF;
            let is_abandoned = can_drop && self.is_abandoned(write, &is_connected);
            let request = write.waiter.request();
            let since = write.since;
            let id = write.id();
            let flow = self.flows.get_mut(&key)?;
            let refusal = if is_abandoned {
                flow.abandoned(waited, request.map(|(client, _)| client).filter(|it| !is_connected(*it)));
                Error::new(ErrorCode::Unavailable, "the write was dropped, because its caller had given up")
            } else if can_drop && flow.is_too_late(waited) {
                overloaded(&key, "its callers give up before their turn")
            } else if bytes > bytes_max {
                return None;
            } else {
                self.turns.remove(&(flow.turn, key.clone()));
                self.virtual_time = self.virtual_time.max(flow.turn);
                let cost = flow.served(bytes, now) / if key.is_ordinary { 1 } else { URGENT_WEIGHT };
                flow.turn = self.virtual_time + cost;
                self.turns.insert((flow.turn, key.clone()));
                if let Some(request) = request.filter(|_| can_drop) {
                    self.logged.insert(request, (key.clone(), since, id));
                    id.into_iter().for_each(|id| _ = self.retries.entry(id).or_default());
                }
                let write = self.remove(&key, 0);
                // A flow that ends forgets its turn. If time stood still, a succession of such flows would starve all others.
                if !self.flows.contains_key(&key) {
                    self.virtual_time += cost.div_ceil(self.flows.len() as u64 + 1);
                }
                return write;
            };
            let dropped = self.remove(&key, 0)?;
            if let Some(request) = request {
                self.canceled.remove(&request);
            }
            self.refused.push((dropped.waiter, refusal));
        }
    }

    /// Records that writes have left the log. A caller that has given up in the meantime shows its patience, too. Otherwise a
    /// wait just below the timeout would make each write too late, unnoticed.
    pub(super) fn ended(
        &mut self,
        waiters: &[Waiter],
        now: Monotonic,
        is_connected: impl Fn(ClientId) -> bool,
    ) {
        if self.logged.is_empty() {
            return;
        }
        for request @ (client, _) in waiters.iter().filter_map(|it| it.request()) {
            let Some((key, since, id)) = self.logged.remove(&request) else { continue };
            let retries = id.and_then(|id| self.retries.remove(&id)).unwrap_or_default();
            let gone = (!is_connected(client)).then_some(client);
            if (self.canceled.remove(&request) || gone.is_some())
                && retries.is_empty()
                && let Some(flow) = self.flows.get_mut(&key)
            {
                flow.abandoned(now.since(since), gone);
            }
            self.arrived.extend(retries);
        }
    }

    fn forget_logged(&mut self) {
        if !self.logged.is_empty() {
            self.logged.clear();
            self.arrived.extend(std::mem::take(&mut self.retries).into_values().flatten());
        }
    }

    fn is_abandoned(&self, write: &Write, is_connected: impl Fn(ClientId) -> bool) -> bool {
        let Some((client, tag)) = write.waiter.request() else { return false };
        let session = write.session().and_then(|key| self.sessions.get(&key));
        !is_connected(client)
            || self.canceled.contains(&(client, tag))
            || session.is_some_and(|it| (1..=it.acknowledged).contains(&write.proposal.sequence))
    }

    /// Keeps the write that has just filled a full queue, at the cost of the last one of a much larger flow. Otherwise it takes that
    /// write out again, and returns false. `lacks_bytes` tells whether the queue is full by size, and not only by number.
    pub(super) fn make_room(
        &mut self,
        now: Monotonic,
        machine: &Machine,
        entry_bytes: usize,
        lacks_bytes: bool,
    ) -> bool {
        let Some(write) = self.arrived.pop_back() else { return false };
        self.len -= 1;
        self.bytes -= write.bytes;
        self.sort(now, machine, entry_bytes);
        if self.join(&write) {
            return true;
        }
        let own = self.flow_of(&write, write.subject.class == Class::Ordinary, machine);
        let own_cost = self.flows.get(&own).map_or(0, Flow::cost) + Flow::cost_of(write.bytes);
        // The queue must not grow, whatever the sizes of the writes.
        let needed = if lacks_bytes { write.bytes } else { 1 };
        let can_yield = |flow: &Flow| flow.cost() > 2 * own_cost && flow.bytes() >= needed as u64;
        let Some(key) = self.largest().filter(|(_, flow)| can_yield(flow)).map(|(key, _)| key.clone()) else {
            return false;
        };
        let mut freed = 0;
        while freed < needed {
            let position = self.flows.get(&key).and_then(Flow::next_to_drop);
            let Some(last) = position.and_then(|position| self.remove(&key, position)) else { return false };
            freed += last.bytes;
            self.refused
                .push((last.waiter, overloaded(&key, "another application needs the room in the queue")));
        }
        self.push(write);
        true
    }

    fn largest(&self) -> Option<(&FlowKey, &Flow)> {
        // The leader does not repeat the end of an expired session.
        let searched = self
            .turns
            .iter()
            .rev()
            .filter(|(_, key)| key.is_ordinary || !key.application.is_empty())
            .take(SEARCHED_MAX);
        searched.filter_map(|(_, key)| self.flows.get_key_value(key)).max_by_key(|(_, flow)| flow.cost())
    }

    /// The application with the most waiting writes, if they are a standing queue.
    pub(super) fn heaviest(&self, now: Monotonic, entry_bytes: usize) -> Option<Arc<str>> {
        self.largest()
            .filter(|(_, flow)| flow.is_standing(now, entry_bytes))
            .map(|(key, _)| key.application.clone())
    }

    /// All queued writes, in no order.
    pub(super) fn writes(&self) -> impl Iterator<Item = &Write> {
        self.flows.values().flat_map(Flow::writes).chain(&self.arrived)
    }

    /// Takes the matching writes. If there are any, the others count as new arrivals.
    pub(super) fn take(&mut self, matches: impl Fn(&Proposal) -> bool) -> Vec<Waiter> {
        self.forget_logged();
        if !self.writes().any(|write| matches(&write.proposal)) {
            return Vec::new();
        }
        let Self { arrived, flows, refused, .. } = std::mem::take(self);
        self.refused = refused;
        let mut sorted: Vec<_> = flows.into_values().flat_map(Flow::into_sorted).collect();
        sorted.sort_unstable_by_key(|it| it.number);
        let all = sorted.into_iter().map(|it| it.write).chain(arrived);
        let (taken, kept): (Vec<_>, Vec<_>) = all.partition(|write| matches(&write.proposal));
        kept.into_iter().for_each(|write| self.push(write));
        taken.into_iter().map(|write| write.waiter).collect()
    }
}

fn count_down<T>(counts: &mut BTreeMap<u64, (T, usize)>, primitive: u64) {
    if let Entry::Occupied(mut entry) = counts.entry(primitive) {
        entry.get_mut().1 -= 1;
        if entry.get().1 == 0 {
            entry.remove();
        }
    }
}

/// Replaces a command that was executed already by its hash, with which the log finds the result.
fn shorten_if_executed(write: &mut Write, machine: &Machine) -> bool {
    let proposal = &mut write.proposal;
    let Some(Body::Command(command)) = &proposal.body else { return false };
    let is_executed = proposal.sequence != 0
        && matches!(write.waiter, Waiter::Client(..))
        && machine.has_result_of(proposal).unwrap_or(false);
    if is_executed {
        proposal.body = Some(Body::RejectedCommand(xxh3_64(command)));
        write.bytes = super::proposals::len_in_batch(proposal);
    }
    is_executed
}

fn overloaded(FlowKey { application, .. }: &FlowKey, why: &str) -> Error {
    let who = if application.is_empty() {
        "clients write".to_owned()
    } else {
        format!("application \"{application}\" writes")
    };
    Reason::TooManyRequests
        .error(format!("{who} more than the partition can store, and {why}: write less, or try again later"))
}
