//! Counts the waiting messages and the dead letters of a partition, in a snapshot of its state.
//!
//! The number of names is large, so only the queues and consumers with the most messages are reported one by one.

use std::cmp::Reverse;

use prost::Message;
use synod_primitives::{Environment, Meter, descriptions, query};
use synod_proto::primitive::v1::query::Operation;
use synod_proto::primitive::v1::{Description, Query};
use synod_proto::{queue, stream};
use synod_replica::machine::Machine;
use synod_storage::state::StateRead;
use synod_types::PrimitiveKind;

/// The work after which a count ends. Its result is then too low.
const WORK_MAX: u64 = 10 * Meter::BUDGET;

/// How many queues and consumers of a partition are reported by name.
const NAMED_MAX: usize = 100;

/// The messages of a queue or a consumer, or of all primitives of one type.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Backlog {
    /// Messages that are due and not delivered. A message of a stream counts once for each consumer.
    pub(super) messages: u64,
    /// Messages that are delivered and not acknowledged.
    pub(super) in_progress: u64,
    pub(super) dead_letters: u64,
}

/// A queue, or a consumer of a stream.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Named {
    pub(super) application: String,
    pub(super) name: String,
    /// `None` for a queue.
    pub(super) consumer: Option<String>,
    pub(super) backlog: Backlog,
}

/// The messages of a partition.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Backlogs {
    pub(super) queues: Backlog,
    pub(super) streams: Backlog,
    pub(super) named: Vec<Named>,
    /// The number of queues and consumers with messages that are not in `named`.
    pub(super) omitted: u64,
}

impl Backlogs {
    fn add(&mut self, of: &Description, consumer: Option<String>, backlog: Backlog) {
        let sum = if consumer.is_some() { &mut self.streams } else { &mut self.queues };
        sum.messages += backlog.messages;
        sum.dead_letters += backlog.dead_letters;
        // Work to do comes before dead letters. Among equals, the same ones stay in each sample.
        let rank = |it: &Backlog| Reverse((it.messages + it.in_progress, it.dead_letters));
        let place = self.named.partition_point(|other| rank(&other.backlog) <= rank(&backlog));
        let (application, name) = (of.application.clone(), of.name.clone());
        self.named.insert(place, Named { application, name, consumer, backlog });
        if self.named.len() > NAMED_MAX {
            self.omitted +=
                u64::from(self.named.pop().is_some_and(|last| last.backlog != Backlog::default()));
        }
    }
}

/// Takes a snapshot in constant time, and returns the count, which can run on any thread.
pub(super) fn count_later(machine: &Machine) -> impl FnOnce() -> Backlogs + Send + use<> {
    let (store, current) = (machine.store().snapshot(), machine.query_environment());
    let (limits, placement) = (current.limits.clone(), current.placement.clone());
    let Environment { level, index, position, now, leader_since, wall_offset_ms, .. } = current;
    let Environment { session, sequence, acknowledged, user, .. } = current;
    move || {
        let meter = Meter::default();
        let environment = Environment {
            level,
            meter: &meter,
            limits: &limits,
            placement: &placement,
            index,
            position,
            now,
            leader_since,
            wall_offset_ms,
            session,
            sequence,
            acknowledged,
            user,
        };
        Reader { store: &*store, environment }.count()
    }
}

struct Reader<'a> {
    store: &'a dyn StateRead,
    environment: Environment<'a>,
}

impl Reader<'_> {
    fn count(&self) -> Backlogs {
        let mut backlogs = Backlogs::default();
        for description in descriptions(self.store).map_while(Result::ok) {
            match PrimitiveKind::from_number(description.kind) {
                Some(PrimitiveKind::Queue) => self.add_queue(&description, &mut backlogs),
                Some(PrimitiveKind::Stream) => self.add_stream(&description, &mut backlogs),
                _ => {}
            }
        }
        backlogs
    }

    /// The response to a query. It is empty if the query fails or the work is used up, which also ends each loop over pages.
    fn read<R: Message + Default>(&self, primitive: u64, operation: Operation) -> R {
        if self.is_exhausted() {
            return R::default();
        }
        let request = Query { primitive, must_exist: false, operation: Some(operation) };
        let response = query(self.store, self.environment, &request).ok().and_then(Result::ok);
        response.and_then(|response| R::decode(response).ok()).unwrap_or_default()
    }

    fn is_exhausted(&self) -> bool {
        self.environment.meter.total() > WORK_MAX
    }

    fn add_queue(&self, queue: &Description, to: &mut Backlogs) {
        // An autoscaler would take an empty response for an empty queue.
        if !self.is_exhausted() {
            let len: queue::v1::LenResponse =
                self.read(queue.primitive, Operation::QueueLen(Default::default()));
            to.add(
                queue,
                None,
                Backlog { messages: len.ready, in_progress: len.received, dead_letters: len.dead },
            );
        }
    }

    fn add_stream(&self, stream: &Description, to: &mut Backlogs) {
        let mut after = String::new();
        loop {
            let request = stream::v1::ListConsumersRequest { primitive: None, after: after.clone() };
            let page: stream::v1::ListConsumersResponse =
                self.read(stream.primitive, Operation::StreamListConsumers(request));
            for consumer in page.consumers.into_iter().take_while(|_| !self.is_exhausted()) {
                let backlog = self.of_consumer(stream.primitive, &consumer.name, consumer.pending);
                to.add(stream, Some(consumer.name.clone()), backlog);
                after = consumer.name;
            }
            if !page.more {
                return;
            }
        }
    }

    fn of_consumer(&self, stream: u64, consumer: &str, in_progress: u64) -> Backlog {
        let messages = sum_of_pages(|sequence| {
            let request =
                stream::v1::BacklogRequest { primitive: None, consumer: consumer.to_owned(), sequence };
            let page: stream::v1::BacklogResponse = self.read(stream, Operation::StreamBacklog(request));
            (page.messages, page.next_sequence)
        });
        let dead_letters = sum_of_pages(|sequence| {
            let request =
                stream::v1::ListFailedRequest { primitive: None, consumer: consumer.to_owned(), sequence };
            let page: stream::v1::ListFailedResponse =
                self.read(stream, Operation::StreamListFailed(request));
            (page.messages.len() as u64, page.next_sequence)
        });
        Backlog { messages, in_progress, dead_letters }
    }
}

/// `page` returns the count from a sequence number on, and where the next page starts: 0 after the last one.
fn sum_of_pages(page: impl Fn(u64) -> (u64, u64)) -> u64 {
    let pages = std::iter::successors(Some(page(0)), |(_, next)| (*next != 0).then(|| page(*next)));
    pages.map(|(count, _)| count).sum()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_largest_backlogs_have_names_but_all_count() {
        let mut backlogs = Backlogs::default();
        for messages in (0..150).map(|number| number * 7 % 150) {
            let queue = Description { name: messages.to_string(), ..Default::default() };
            backlogs.add(&queue, None, Backlog { messages, ..Backlog::default() });
        }
        let names = backlogs.named.iter().map(|it| it.name.parse::<u64>().unwrap());
        assert!(names.eq((50..150).rev()));
        assert_eq!((backlogs.queues.messages, backlogs.omitted), ((0..150).sum(), 49));
    }
}
