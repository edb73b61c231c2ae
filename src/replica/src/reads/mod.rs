//! Reads in flight. Linearizable reads wait until leadership is confirmed, sequential reads wait for an index, and both
//! wait while their client has not received earlier replies. A keep-alive is a linearizable read that extends a deadline.
//!
//! Keep-alives are counted separately, so that no number of reads can end a session.

pub(crate) mod reply_budget;
pub(crate) mod turns;
pub(crate) mod usage;
pub(crate) mod watches;

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet, VecDeque};

use synod_proto::primitive::v1::{Query, Scan};
use synod_protocol::ReadReady;
use synod_types::{Index, LogIndex, SessionId};

use crate::event::{ClientId, Tag};
use crate::reads::turns::{Application, Reader, Turns};
use crate::reads::usage::{Usage, User};
use crate::reads::watches::Filter;

/// Reads up to this encoded size are limited only by their number.
const SMALL_BYTES: usize = 128;

/// Maximum encoded size of all larger reads. Decoded, a list of short items is many times as large.
pub(crate) const LARGE_BYTES_MAX: usize = 8 << 20;

/// The type of a read.
#[derive(Debug)]
pub(crate) enum Read {
    /// A query with a single result.
    Query(Box<Query>),
    /// A scan, answered in chunks.
    Scan(Box<Scan>),
    /// A keep-alive: reads nothing, but restarts the timeout of the session.
    KeepAlive(SessionId),
    /// The start of a watch, and the application of its primitive if the client has proven it.
    Watch(Filter, synod_types::Position, Option<String>),
}

/// A read and the client that waits for it.
#[derive(Debug)]
pub(crate) struct Waiting {
    pub(crate) client: ClientId,
    pub(crate) user: User,
    pub(crate) tag: Tag,
    /// The size of the query, scan or filter as it was received.
    pub(crate) bytes: usize,
    pub(crate) read: Read,
}

impl Waiting {
    const fn is_keep_alive(&self) -> bool {
        matches!(self.read, Read::KeepAlive(_))
    }
}

/// Reads that have not been answered yet.
#[derive(Debug, Default)]
pub(crate) struct Reads {
    /// Reads that arrived since the last confirmation was requested.
    arrived: Vec<Waiting>,
    /// Reads that wait for the confirmation with this context.
    confirming: VecDeque<(u64, Vec<Waiting>)>,
    /// Confirmed reads, served once this entry is applied.
    confirmed: VecDeque<(LogIndex, Vec<Waiting>)>,
    /// Reads served once this command is applied. The second number preserves the order of arrival.
    sequential: BTreeMap<(Index, u64), Waiting>,
    /// Reads that could be served, except that their client must first receive earlier replies, or other reads
    /// have used the work of the step.
    postponed: BTreeMap<Reader, VecDeque<Waiting>>,
    /// The number of readers in `postponed`.
    backlogs: BTreeMap<Application, usize>,
    /// The clients that had postponed reads when stalled reads were last taken, and have had none of them served since.
    stalled: BTreeSet<Reader>,
    last_served: Reader,
    last_context: u64,
    arrivals: u64,
    /// The last sequential read that had arrived when overdue reads were last taken.
    arrived_before: u64,
    reads: Usage,
    keep_alives: Usage,
    large_bytes: Usage,
}

impl Reads {
    /// Number of waiting reads like this one: keep-alives or others.
    pub(crate) fn in_flight(&self, waiting: &Waiting) -> &Usage {
        if waiting.is_keep_alive() { &self.keep_alives } else { &self.reads }
    }

    /// Number of reads that wait for an index.
    pub(crate) fn waiting_for_index(&self) -> usize {
        self.sequential.len()
    }

    fn count_of(&mut self, waiting: &Waiting) -> &mut Usage {
        if waiting.is_keep_alive() { &mut self.keep_alives } else { &mut self.reads }
    }

    /// Whether there is memory for this read. One user can use a quarter of it, and one client half. Reads that wait for an
    /// index are accepted only while half of it is free.
    pub(crate) fn fits(&self, waiting: &Waiting, waits_for_index: bool) -> bool {
        if waiting.bytes <= SMALL_BYTES {
            return true;
        }
        let total = self.large_bytes.total();
        let share = if waits_for_index { total } else { self.large_bytes.of_client(waiting.client) };
        share + waiting.bytes <= LARGE_BYTES_MAX / 2
            && total + waiting.bytes <= LARGE_BYTES_MAX
            && !self.large_bytes.exceeds_share(waiting.user, waiting.bytes, LARGE_BYTES_MAX)
    }

    fn reserve(&mut self, waiting: &Waiting) {
        self.count_of(waiting).add(waiting.client, waiting.user, 1);
        if waiting.bytes > SMALL_BYTES {
            self.large_bytes.add(waiting.client, waiting.user, waiting.bytes);
        }
    }

    fn release(&mut self, waiting: &Waiting) {
        self.count_of(waiting).remove(waiting.client, 1);
        if waiting.bytes > SMALL_BYTES {
            self.large_bytes.remove(waiting.client, waiting.bytes);
        }
    }

    /// Removes reads that were taken from a queue from the counts.
    fn taken(&mut self, reads: Vec<Waiting>) -> Vec<Waiting> {
        for waiting in &reads {
            self.release(waiting);
        }
        reads
    }

    /// Adds a linearizable read.
    pub(crate) fn push_linearizable(&mut self, waiting: Waiting) {
        self.reserve(&waiting);
        self.arrived.push(waiting);
    }

    /// Adds a sequential read, which waits until the command `seen` is applied.
    pub(crate) fn push_sequential(&mut self, seen: Index, waiting: Waiting) {
        self.reserve(&waiting);
        self.arrivals += 1;
        self.sequential.insert((seen, self.arrivals), waiting);
    }

    /// Puts a read aside for a later step.
    pub(crate) fn postpone(&mut self, application: Application, waiting: Waiting) {
        self.reserve(&waiting);
        let reads = self.postponed.entry((waiting.client, application)).or_default();
        *self.backlogs.entry(application).or_default() += usize::from(reads.is_empty());
        reads.push_back(waiting);
    }

    /// Whether reads are postponed, but none of this application.
    pub(crate) fn has_backlog_only_of_others(&self, application: Application) -> bool {
        !self.backlogs.is_empty() && !self.backlogs.contains_key(&application)
    }

    /// The turns of the readers with postponed reads, beginning after the one whose read was taken last.
    pub(crate) fn turns(&self) -> Turns {
        Turns::new(self.postponed.keys().copied(), self.last_served)
    }

    /// Takes the oldest postponed read of a reader.
    pub(crate) fn take_postponed(&mut self, reader: Reader) -> Option<Waiting> {
        let waiting = self.take_at(reader, 0)?;
        self.stalled.remove(&reader);
        self.last_served = reader;
        Some(waiting)
    }

    fn take_at(&mut self, reader: Reader, position: usize) -> Option<Waiting> {
        let reads = self.postponed.get_mut(&reader)?;
        let waiting = reads.remove(position)?;
        if reads.is_empty() {
            self.remove_reader(reader);
        }
        self.release(&waiting);
        Some(waiting)
    }

    fn remove_reader(&mut self, reader: Reader) -> Option<VecDeque<Waiting>> {
        let reads = self.postponed.remove(&reader)?;
        self.stalled.remove(&reader);
        if let Entry::Occupied(mut readers) = self.backlogs.entry(reader.1) {
            *readers.get_mut() -= 1;
            if *readers.get() == 0 {
                readers.remove();
            }
        }
        Some(reads)
    }

    fn postponed_of(&self, client: ClientId) -> impl Iterator<Item = (&Reader, &VecDeque<Waiting>)> {
        self.postponed.range((client, Application::MIN)..=(client, Application::MAX))
    }

    /// Removes a postponed read. Returns whether there was one.
    pub(crate) fn cancel(&mut self, client: ClientId, tag: Tag) -> bool {
        let place = self
            .postponed_of(client)
            .find_map(|(reader, reads)| Some((*reader, reads.iter().position(|it| it.tag == tag)?)));
        place.and_then(|(reader, position)| self.take_at(reader, position)).is_some()
    }

    /// Takes the postponed reads of the clients that have made no progress since the previous call.
    pub(crate) fn take_stalled(&mut self) -> Vec<Waiting> {
        let stalled = std::mem::take(&mut self.stalled);
        let stalled = stalled.into_iter().filter_map(|reader| self.remove_reader(reader)).flatten().collect();
        self.stalled = self.postponed.keys().copied().collect();
        self.taken(stalled)
    }

    /// Starts a confirmation for the reads that have arrived. Returns its context, or `None` if there are no reads.
    pub(crate) fn start_confirmation(&mut self) -> Option<u64> {
        if self.arrived.is_empty() {
            return None;
        }
        self.last_context += 1;
        self.confirming.push_back((self.last_context, std::mem::take(&mut self.arrived)));
        Some(self.last_context)
    }

    /// Marks reads as confirmed after the protocol has confirmed leadership.
    pub(crate) fn confirm(&mut self, ready: ReadReady) {
        while let Some((context, _)) = self.confirming.front()
            && *context <= ready.context
        {
            self.confirmed.extend(self.confirming.pop_front().map(|(_, reads)| (ready.index, reads)));
        }
    }

    /// Takes the confirmed reads that can be served now, in order of arrival.
    pub(crate) fn take_confirmed(&mut self, applied: LogIndex) -> Vec<Waiting> {
        let mut ready = Vec::new();
        while let Some((index, _)) = self.confirmed.front()
            && *index <= applied
        {
            ready.extend(self.confirmed.pop_front().into_iter().flat_map(|(_, reads)| reads));
        }
        self.taken(ready)
    }

    /// Takes the sequential reads that can be served now, by index and then in order of arrival.
    pub(crate) fn take_sequential(&mut self, applied: Index) -> Vec<Waiting> {
        if self.sequential.is_empty() {
            return Vec::new();
        }
        let later = self.sequential.split_off(&(applied.next(), 0));
        let ready = std::mem::replace(&mut self.sequential, later).into_values().collect();
        self.taken(ready)
    }

    /// Takes the sequential reads that were already waiting at the previous call, and the index that each waits for.
    pub(crate) fn take_overdue(&mut self) -> Vec<(Index, Waiting)> {
        let arrived_before = std::mem::replace(&mut self.arrived_before, self.arrivals);
        let is_overdue = |(_, arrival): &(Index, u64), _: &mut Waiting| *arrival <= arrived_before;
        let overdue: Vec<_> = self.sequential.extract_if(.., is_overdue).collect();
        for (_, waiting) in &overdue {
            self.release(waiting);
        }
        overdue.into_iter().map(|((seen, _), waiting)| (seen, waiting)).collect()
    }

    /// Removes and returns the linearizable reads after leadership was lost. Postponed reads remain: their state is
    /// confirmed.
    pub(crate) fn take_linearizable(&mut self) -> Vec<Waiting> {
        let mut lost = std::mem::take(&mut self.arrived);
        lost.extend(self.confirming.drain(..).flat_map(|(_, reads)| reads));
        lost.extend(self.confirmed.drain(..).flat_map(|(_, reads)| reads));
        self.taken(lost)
    }

    /// Removes all reads of a client.
    pub(crate) fn remove_client(&mut self, client: ClientId) {
        if !(self.reads.remove_client(client) | self.keep_alives.remove_client(client)) {
            return;
        }
        self.large_bytes.remove_client(client);
        let keep = |waiting: &Waiting| waiting.client != client;
        self.arrived.retain(keep);
        self.confirming.iter_mut().for_each(|(_, reads)| reads.retain(keep));
        self.confirmed.iter_mut().for_each(|(_, reads)| reads.retain(keep));
        self.sequential.retain(|_, waiting| keep(waiting));
        for reader in Vec::from_iter(self.postponed_of(client).map(|(reader, _)| *reader)) {
            self.remove_reader(reader);
        }
    }
}
