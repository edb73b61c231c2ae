//! `stream create-consumer` and `stream delete-consumer`.

use synod_proto::stream::v1::consumer_options::Start as StartAt;
use synod_proto::stream::v1::{
    Acknowledgment, ConsumerOptions, CreateConsumerRequest, CreateConsumerResponse, DeleteConsumerRequest,
    DeleteConsumerResponse, Retention, Start,
};
use synod_types::{ErrorCode, LogTime, PastFeature};

use super::limits::{self, LONGEST_MS, or};
use super::record::{self, Consumer, Header};
use super::transition::Transition;
use super::{EXPIRY, delivery, envelope, subject, timer_of};
use crate::engine::apply::Apply;
use crate::engine::bounds;
use crate::engine::context::{Context, Failure, Outcome, View, decode};
use crate::engine::timers::StoredTimer;
use crate::features::{leases, waiting};
use crate::records::keys::{Record, Timer};

/// Maximum number of different waits before the next delivery.
const BACKOFF_MAX: u64 = 64;

/// How many messages are examined to find the last one that matches. All replicas must use the same number.
const EXAMINED_MAX: usize = 100_000;

fn check(options: &ConsumerOptions) -> Outcome<()> {
    limits::check_filters(&options.filters)?;
    bounds::count("values of backoff_ms", options.backoff_ms.len(), BACKOFF_MAX)
        .map_err(|error| error.with_field("backoff_ms", None))?;
    bounds::duration("acknowledgment_wait_ms", or(options.acknowledgment_wait_ms, 100), 100, LONGEST_MS)?;
    for wait_ms in options.backoff_ms.iter().chain(&options.inactive_ms) {
        bounds::number_in_any(&["backoff_ms", "inactive_ms"], *wait_ms, 100, LONGEST_MS)?;
    }
    let is_known = |start: Option<StartAt>| match start {
        Some(StartAt::StartAt(start)) => Start::try_from(start).is_ok(),
        _ => true,
    };
    let most = match Acknowledgment::try_from(options.acknowledgment) {
        // One acknowledgment can end all of them.
        Ok(Acknowledgment::All) if is_known(options.start) => delivery::PENDING,
        Ok(_) if is_known(options.start) => delivery::PENDING_MAX,
        _ => {
            let message = "unknown start or acknowledgment of a consumer";
            return Err(Failure::rejected(ErrorCode::Invalid, message));
        }
    };
    Ok(bounds::number("max_pending", options.max_pending.into(), 0, most)?)
}

impl Apply for CreateConsumerRequest {
    type Response = CreateConsumerResponse;

    fn apply(self, context: &mut Context<'_>) -> Outcome<CreateConsumerResponse> {
        bounds::name("name of the consumer", &self.name, 255)?;
        let options = self.options.unwrap_or_default();
        check(&options)?;
        let mut transition = Transition::start(context)?;
        let found = transition.find_consumer(&self.name)?;
        let created = found.is_none();
        let mut consumer = match found {
            Some(found) => {
                let fixed = |options: &ConsumerOptions| {
                    (
                        options.filters.clone(),
                        options.acknowledgment,
                        options.start,
                        options.inactive_ms.is_some(),
                    )
                };
                if fixed(&found.options) != fixed(&options) {
                    let message = format!(
                        "consumer \"{}\" exists with another start, acknowledgment, lifetime or other filters: delete it, \
                         or use another name",
                        self.name
                    );
                    return Err(Failure::rejected(ErrorCode::AlreadyExists, message));
                }
                // The maximum of deliveries can be lower.
                Consumer { options, unchecked: Vec::new(), ..found }
            }
            None => transition.new_consumer(self.name, options)?,
        };
        transition.used(&mut consumer);
        let (timer, expiry) = (consumer.expiry.take(), transition.expiry_of(&consumer)?);
        consumer.expiry = transition.reset_timer(timer, expiry, &timer_of(EXPIRY, &consumer.name))?;
        transition.serve(&mut consumer)?;
        transition.save(consumer)?;
        transition.finish()?;
        Ok(CreateConsumerResponse { created })
    }
}

impl Apply for DeleteConsumerRequest {
    type Response = DeleteConsumerResponse;

    fn apply(self, context: &mut Context<'_>) -> Outcome<DeleteConsumerResponse> {
        let mut transition = Transition::start(context)?;
        let Some(consumer) = transition.find_consumer(&self.name)? else {
            return Ok(DeleteConsumerResponse { deleted: false });
        };
        transition.delete_consumer(consumer)?;
        transition.finish()?;
        Ok(DeleteConsumerResponse { deleted: true })
    }
}

/// The consumer with a name in the contents of a stream. Rejects with `NotFound` if there is none.
pub(super) fn named(contents: &View<'_>, name: &str) -> Outcome<Consumer> {
    let missing = || {
        let message = format!("consumer \"{name}\" not found: create it; unused ones can have an expiry");
        Failure::rejected(ErrorCode::NotFound, message)
    };
    contents.read(Record::Consumer, name.as_bytes(), "consumer")?.ok_or_else(missing)
}

/// The options of a consumer of a stream, if it exists.
pub(crate) fn options_of_consumer(view: &View<'_>, name: &str) -> Outcome<Option<ConsumerOptions>> {
    let contents = view.within(Header::read(view)?.contents);
    let found: Option<Consumer> = contents.read(Record::Consumer, name.as_bytes(), "consumer")?;
    Ok(found.map(|consumer| consumer.options))
}

impl Transition<'_, '_> {
    pub(super) fn find_consumer(&self, name: &str) -> Outcome<Option<Consumer>> {
        self.view().read(Record::Consumer, name.as_bytes(), "consumer")
    }

    /// The consumer with a name. Rejects with `NotFound` if there is none.
    pub(super) fn consumer(&self, name: &str) -> Outcome<Consumer> {
        named(&self.view(), name)
    }

    fn new_consumer(&mut self, name: String, options: ConsumerOptions) -> Outcome<Consumer> {
        let most = limits::max_consumers(&self.options);
        if self.header.consumers >= most {
            let message = format!("the stream can have at most {most} consumers");
            return Err(Failure::rejected(ErrorCode::ResourceExhausted, message));
        }
        if self.options.retention() == Retention::WorkQueue {
            self.check_work_queue(&options)?;
        }
        let last = self.header.last_sequence;
        let (mut next_sequence, mut only_last_until) = (1, 0);
        match options.start {
            None => {}
            Some(StartAt::StartSequence(start)) => next_sequence = start.max(1),
            Some(StartAt::StartTimeMs(time_ms)) => {
                next_sequence = envelope::first_at(&self.log_view(), last, time_ms)?
            }
            Some(StartAt::StartAt(start)) => match Start::try_from(start).unwrap_or_default() {
                Start::First => {}
                Start::New => next_sequence = last + 1,
                Start::Last => next_sequence = self.last_selected(&options.filters)?,
                Start::LastPerSubject => only_last_until = last,
            },
        }
        self.header.consumers += 1;
        self.header.passed = self.header.passed.min(next_sequence);
        // The list of consumers is outdated.
        self.interests = None;
        let number = self.context.environment.index.get();
        Ok(Consumer { name, number, options, next_sequence, only_last_until, ..Consumer::default() })
    }

    /// In a work queue, each message belongs to one consumer.
    fn check_work_queue(&self, options: &ConsumerOptions) -> Outcome<()> {
        let from_start = matches!(options.start, None | Some(StartAt::StartAt(0)));
        if !from_start || options.acknowledgment() != Acknowledgment::Explicit {
            let message =
                "a consumer of a work queue starts with the first message, and acknowledges each message";
            return Err(Failure::rejected(ErrorCode::Invalid, message));
        }
        for pair in self.view().scan(Record::Consumer) {
            let other: Consumer = decode(pair?.1, "consumer")?;
            if subject::have_overlap(self.meter(), &other.options.filters, &options.filters) {
                let message = format!(
                    "in a work queue, the filters of consumers must not overlap: consumer \"{}\" gets some of the messages",
                    other.name
                );
                return Err(Failure::rejected(ErrorCode::Invalid, message));
            }
        }
        Ok(())
    }

    /// The sequence number of the last message that matches, or of the next one that is published. Rejects with
    /// `ResourceExhausted` if it must examine too many messages.
    fn last_selected(&self, filters: &[String]) -> Outcome<u64> {
        let (log, mut found, mut before) = (self.log_view(), 0, u64::MAX);
        for exact in filters.iter().filter(|filter| subject::is_exact(filter)) {
            found = found.max(record::last_of(&log, exact)?.map_or(0, |(last, _)| last));
        }
        let mut left = EXAMINED_MAX;
        while filters.is_empty() || filters.iter().any(|filter| !subject::is_exact(filter)) {
            let Some(message) = envelope::previous(&log, before)? else { break };
            before = message.sequence;
            if before <= found || subject::is_selected(self.meter(), filters, &message.subject) {
                found = before.max(found);
                break;
            }
            left -= 1;
            if left == 0 {
                let message = format!(
                    "none of the last {EXAMINED_MAX} messages matches: start with a sequence number, or use filters without \
                     wildcards"
                );
                return Err(Failure::rejected(ErrorCode::ResourceExhausted, message));
            }
        }
        Ok(if found == 0 { self.header.last_sequence + 1 } else { found })
    }

    /// Records that a client uses the consumer.
    pub(super) fn used(&self, consumer: &mut Consumer) {
        if consumer.options.inactive_ms.is_some() {
            consumer.used_ms = self.context.now().get();
        }
    }

    /// When the consumer is deleted if no client uses it. A client can work on a message until its wait ends.
    fn expiry_of(&self, consumer: &Consumer) -> Outcome<Option<LogTime>> {
        let Some(inactive_ms) = consumer.options.inactive_ms else { return Ok(None) };
        let unused = leases::end(&self.view(), LogTime(consumer.used_ms), inactive_ms)?;
        if consumer.pending == 0
            || self.context.environment.replays_before(PastFeature::ConsumerExpiryAfterDeliveries)
        {
            return Ok(Some(unused));
        }
        let end = if consumer.parked > 0 {
            consumer.first_parked()
        } else {
            (consumer.number + 1).to_be_bytes().into()
        };
        let last = self.view().last_before(Record::Holder, &end)?;
        let last = last.map_or(Ok(None), |(subkey, _)| self.pending_from(consumer, &subkey))?;
        let due = last.map(|(_, receipt, pending)| pending.due(&self.view(), &receipt)).transpose()?;
        Ok(due.max(Some(unused)))
    }

    /// Sets the timer of the expiry earlier if it waits for a message that is no longer pending.
    pub(super) fn advance_expiry(&mut self, consumer: &mut Consumer) -> Outcome<()> {
        let expiry = self.expiry_of(consumer)?.map(|expiry| expiry.max(self.context.now()));
        if expiry < consumer.expiry.map(|timer| timer.timer().deadline) {
            consumer.expiry = self.reset_timer(consumer.expiry, expiry, &timer_of(EXPIRY, &consumer.name))?;
        }
        Ok(())
    }

    /// Deletes a consumer. Its waiting requests end without a message.
    pub(super) fn delete_consumer(&mut self, consumer: Consumer) -> Outcome<()> {
        let line = consumer.number.to_be_bytes();
        while let Some((place, waiter)) = waiting::first(&self.context.view(), &line)? {
            self.give_up(&place, &waiter)?;
        }
        self.cancel_timers(&consumer)?;
        self.header.consumers = self.header.consumers.saturating_sub(1);
        self.interests = None;
        self.contents().delete(Record::Consumer, consumer.name.as_bytes())?;
        self.retire(&consumer)?;
        if consumer.failed > 0 {
            self.contents().discard(Record::Dead, &line)?;
        }
        if self.options.retention() == Retention::Interest {
            self.header.unchecked = 1;
            self.remove_superfluous()?;
        }
        Ok(())
    }

    pub(super) fn cancel_timers(&mut self, consumer: &Consumer) -> Outcome<()> {
        self.reset_timer(consumer.delivery, None, &timer_of(super::DELIVERY, &consumer.name))?;
        self.reset_timer(consumer.failure, None, &timer_of(super::FAILURE, &consumer.name))?;
        self.reset_timer(consumer.expiry, None, &timer_of(EXPIRY, &consumer.name)).map(drop)
    }
}

/// Deletes a consumer if it was not used for too long.
pub(super) fn expire(transition: &mut Transition<'_, '_>, name: &str, fired: Timer) -> Outcome<()> {
    let Some(mut consumer) = transition.find_consumer(name)? else { return Ok(()) };
    if consumer.expiry.map(StoredTimer::timer) != Some(fired) {
        return Ok(());
    }
    consumer.expiry = None;
    if consumer.waiting > 0 {
        transition.used(&mut consumer);
    }
    match transition.expiry_of(&consumer)? {
        Some(expiry) if expiry > transition.context.now() => {
            consumer.expiry = transition.reset_timer(None, Some(expiry), &timer_of(EXPIRY, name))?;
            transition.save(consumer)
        }
        _ => transition.delete_consumer(consumer),
    }
}
