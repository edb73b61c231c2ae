//! Counts the waiting messages and the dead letters of a partition, in a snapshot of its state.
//!
//! The number of names is large, so only the queues and consumers with the most or the oldest messages are reported one by one.

use prost::Message;
use synod_primitives::{Environment, Meter, descriptions, query};
use synod_proto::primitive::v1::query::Operation;
use synod_proto::primitive::v1::{DeliveryCounts, Description, MessageState, Query};
use synod_proto::{queue, stream};
use synod_storage::state::StateRead;
use synod_types::PrimitiveKind;

/// The work after which a count ends. Its result is then too low.
const WORK_MAX: u64 = 10 * Meter::BUDGET;

/// How many queues and consumers of a partition are reported by name.
const NAMED_MAX: usize = 100;

/// How many others are reported because of the age of their messages.
const OLDEST_MAX: usize = 20;

/// The messages of a queue or a consumer, or of all primitives of one type.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Backlog {
    /// Messages that are due and not delivered. A message of a stream counts once for each consumer.
    pub(super) messages: u64,
    /// Messages that are delivered and not acknowledged.
    pub(super) in_progress: u64,
    pub(super) dead_letters: u64,
    /// Without the retrying messages.
    pub(super) delayed: u64,
    pub(super) retrying: u64,
    pub(super) running: u64,
    pub(super) oldest_ready_age_ms: u64,
    pub(super) outcomes: DeliveryCounts,
    /// Only for a queue, like `is_paused`.
    pub(super) suspects: u64,
    pub(super) is_paused: bool,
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
    /// Of the others, those with the oldest ready messages.
    pub(super) oldest: Vec<Named>,
    /// The number of queues and consumers with messages that are in neither list.
    pub(super) omitted: u64,
}

impl Backlogs {
    fn add(&mut self, of: &Description, consumer: Option<String>, backlog: Backlog) {
        let sum = if consumer.is_some() { &mut self.streams } else { &mut self.queues };
        sum.messages += backlog.messages;
        sum.dead_letters += backlog.dead_letters;
        let new = Named { application: of.application.clone(), name: of.name.clone(), consumer, backlog };
        // Work to do comes before dead letters. For a consumer, `in_progress` includes the three states.
        let size = |it: &Backlog| {
            (it.messages + it.in_progress.max(it.delayed + it.retrying + it.running), it.dead_letters)
        };
        let mut omitted = insert(&mut self.named, NAMED_MAX, new, size);
        if let Some(waiting) = omitted.take_if(|it| it.backlog.oldest_ready_age_ms > 0) {
            omitted = insert(&mut self.oldest, OLDEST_MAX, waiting, |it| it.oldest_ready_age_ms);
        }
        self.omitted +=
            u64::from(omitted.is_some_and(|it| {
                it.backlog != Backlog { outcomes: it.backlog.outcomes, ..Backlog::default() }
            }));
    }
}

/// Adds to a list of the highest ranks, and returns what no longer fits. Among equals, the same ones stay in each sample.
fn insert<R: Ord>(
    list: &mut Vec<Named>,
    max: usize,
    new: Named,
    rank: impl Fn(&Backlog) -> R,
) -> Option<Named> {
    let place = list.partition_point(|other| rank(&other.backlog) >= rank(&new.backlog));
    list.insert(place, new);
    if list.len() > max { list.pop() } else { None }
}

/// Counts the messages of a partition.
pub(super) fn count(store: &dyn StateRead, environment: Environment<'_>) -> Backlogs {
    Reader { store, environment, of_pending: &Meter::default() }.count()
}

struct Reader<'a> {
    store: &'a dyn StateRead,
    environment: Environment<'a>,
    /// Counts the work for the states of pending messages, so that it cannot end the other counts.
    of_pending: &'a Meter,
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
            let backlog = Backlog {
                messages: len.ready,
                in_progress: len.received,
                dead_letters: len.dead,
                delayed: len.delayed.saturating_sub(len.retrying),
                retrying: len.retrying,
                running: len.received,
                oldest_ready_age_ms: len.oldest_ready_age_ms.unwrap_or(0),
                outcomes: len.outcomes.unwrap_or_default(),
                suspects: len.suspects,
                is_paused: len.paused,
            };
            to.add(queue, None, backlog);
        }
    }

    fn add_stream(&self, stream: &Description, to: &mut Backlogs) {
        let mut after = String::new();
        loop {
            let request = stream::v1::ListConsumersRequest { primitive: None, after: after.clone() };
            let page: stream::v1::ListConsumersResponse =
                self.read(stream.primitive, Operation::StreamListConsumers(request));
            for consumer in page.consumers.into_iter().take_while(|_| !self.is_exhausted()) {
                let outcomes = consumer.outcomes.unwrap_or_default();
                let backlog = Backlog {
                    outcomes,
                    ..self.of_consumer(stream.primitive, &consumer.name, consumer.pending)
                };
                to.add(stream, Some(consumer.name.clone()), backlog);
                after = consumer.name;
            }
            if !page.more {
                return;
            }
        }
    }

    fn of_consumer(&self, stream: u64, consumer: &str, in_progress: u64) -> Backlog {
        let mut oldest_ready_age_ms = 0_u64;
        let messages = sum_of_pages(|sequence| {
            let request =
                stream::v1::BacklogRequest { primitive: None, consumer: consumer.to_owned(), sequence };
            let page: stream::v1::BacklogResponse = self.read(stream, Operation::StreamBacklog(request));
            oldest_ready_age_ms = oldest_ready_age_ms.max(page.oldest_age_ms.unwrap_or(0));
            (page.messages, page.next_sequence)
        });
        let dead_letters = sum_of_pages(|sequence| {
            let request =
                stream::v1::ListFailedRequest { primitive: None, consumer: consumer.to_owned(), sequence };
            let page: stream::v1::ListFailedResponse =
                self.read(stream, Operation::StreamListFailed(request));
            (page.messages.len() as u64, page.next_sequence)
        });
        let mut backlog =
            Backlog { messages, in_progress, dead_letters, oldest_ready_age_ms, ..Backlog::default() };
        if in_progress > 0 {
            let environment = Environment { meter: self.of_pending, ..self.environment };
            Reader { environment, ..*self }.add_pending(stream, consumer, &mut backlog);
        }
        backlog
    }

    fn add_pending(&self, stream: u64, consumer: &str, to: &mut Backlog) {
        let mut request =
            stream::v1::ListPendingRequest { consumer: consumer.to_owned(), ..Default::default() };
        loop {
            let page: stream::v1::ListPendingResponse =
                self.read(stream, Operation::StreamListPending(request.clone()));
            for message in page.messages {
                match message.state() {
                    MessageState::Delayed => to.delayed += 1,
                    MessageState::Retrying => to.retrying += 1,
                    MessageState::Running => to.running += 1,
                    _ => to.oldest_ready_age_ms = to.oldest_ready_age_ms.max(message.age_ms.unwrap_or(0)),
                }
            }
            if page.next.is_empty() {
                return;
            }
            request.after = page.next;
        }
    }
}

/// `page` returns the count from a sequence number on, and where the next page starts: 0 after the last one.
fn sum_of_pages(mut page: impl FnMut(u64) -> (u64, u64)) -> u64 {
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

    #[test]
    fn small_backlogs_have_names_if_they_are_the_oldest() {
        let mut backlogs = Backlogs::default();
        for number in (0..150).map(|number| number * 7 % 150) {
            let backlog = Backlog {
                messages: 1,
                retrying: number,
                oldest_ready_age_ms: 1_000 - number,
                ..Backlog::default()
            };
            backlogs.add(&Description::default(), None, backlog);
        }
        assert!(backlogs.oldest.iter().map(|it| it.backlog.retrying).eq(0..20));
        assert_eq!((backlogs.named.len(), backlogs.omitted), (100, 30));
    }
}
