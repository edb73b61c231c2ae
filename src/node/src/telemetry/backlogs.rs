//! Counts the waiting messages and the dead letters of a partition, in a snapshot of its state.
//!
//! The counts are sums over all queues and over all streams. Names of primitives are no labels: their number is large, and the
//! port for metrics has no access control.

use prost::Message;
use synod_primitives::{Environment, Meter, descriptions, query};
use synod_proto::primitive::v1::Query;
use synod_proto::primitive::v1::query::Operation;
use synod_proto::{queue, stream};
use synod_replica::machine::Machine;
use synod_storage::state::StateRead;
use synod_types::PrimitiveKind;

/// The work after which a count ends. Its result is then too low.
const WORK_MAX: u64 = 10 * Meter::BUDGET;

/// The messages of all primitives of one type.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Backlog {
    /// Messages that are due and not delivered. A message of a stream counts once for each consumer.
    pub(super) messages: u64,
    pub(super) dead_letters: u64,
}

/// The messages of a partition.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Backlogs {
    pub(super) queues: Backlog,
    pub(super) streams: Backlog,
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
                Some(PrimitiveKind::Queue) => self.add_queue(description.primitive, &mut backlogs.queues),
                Some(PrimitiveKind::Stream) => self.add_stream(description.primitive, &mut backlogs.streams),
                _ => {}
            }
        }
        backlogs
    }

    /// The response to a query. It is empty if the query fails or the work is used up, which also ends each loop over pages.
    fn read<R: Message + Default>(&self, primitive: u64, operation: Operation) -> R {
        if self.environment.meter.total() > WORK_MAX {
            return R::default();
        }
        let request = Query { primitive, must_exist: false, operation: Some(operation) };
        let response = query(self.store, self.environment, &request).ok().and_then(Result::ok);
        response.and_then(|response| R::decode(response).ok()).unwrap_or_default()
    }

    fn add_queue(&self, queue: u64, sum: &mut Backlog) {
        let len: queue::v1::LenResponse = self.read(queue, Operation::QueueLen(Default::default()));
        sum.messages += len.ready;
        sum.dead_letters += len.dead;
    }

    fn add_stream(&self, stream: u64, sum: &mut Backlog) {
        let mut after = String::new();
        loop {
            let request = stream::v1::ListConsumersRequest { primitive: None, after: after.clone() };
            let page: stream::v1::ListConsumersResponse =
                self.read(stream, Operation::StreamListConsumers(request));
            for consumer in page.consumers {
                self.add_consumer(stream, &consumer.name, sum);
                after = consumer.name;
            }
            if !page.more {
                return;
            }
        }
    }

    fn add_consumer(&self, stream: u64, consumer: &str, sum: &mut Backlog) {
        sum.messages += sum_of_pages(|sequence| {
            let request =
                stream::v1::BacklogRequest { primitive: None, consumer: consumer.to_owned(), sequence };
            let page: stream::v1::BacklogResponse = self.read(stream, Operation::StreamBacklog(request));
            (page.messages, page.next_sequence)
        });
        sum.dead_letters += sum_of_pages(|sequence| {
            let request =
                stream::v1::ListFailedRequest { primitive: None, consumer: consumer.to_owned(), sequence };
            let page: stream::v1::ListFailedResponse =
                self.read(stream, Operation::StreamListFailed(request));
            (page.messages.len() as u64, page.next_sequence)
        });
    }
}

/// `page` returns the count from a sequence number on, and where the next page starts: 0 after the last one.
fn sum_of_pages(page: impl Fn(u64) -> (u64, u64)) -> u64 {
    let pages = std::iter::successors(Some(page(0)), |(_, next)| (*next != 0).then(|| page(*next)));
    pages.map(|(count, _)| count).sum()
}
