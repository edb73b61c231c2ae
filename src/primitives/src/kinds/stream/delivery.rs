//! Delivery of messages to consumers: first those that were not acknowledged in time, then new ones.
//!
//! The subkey of a pending message is the number of its consumer, the time when it can be delivered again, and its sequence
//! number. So a message needs no timer of its own. A timer delivers only while requests wait.

use std::collections::BTreeSet;

use prost::Message as _;
use synod_proto::stream::v1::event::{Delivered, Event as EventKind, Failed, GaveUp};
use synod_proto::stream::v1::{Acknowledgment, Delivery};
use synod_types::{LogTime, PastFeature};

use super::envelope::{self, Envelope};
use super::limits::or;
use super::record::{self, Consumer, Details, Pending, Receipt};
use super::transition::{REQUEST_COST, Transition};
use super::{CHANGES, DELIVERY, FAILURE, SERVICE, subject, timer_of};
use crate::engine::context::Outcome;
use crate::engine::quota;
use crate::engine::references::{Holder, Payloads};
use crate::features::blame::PASSED_MAX;
use crate::features::outcomes::End;
use crate::features::waiting::{self, Waiter};
use crate::features::{failures, fences};
use crate::records::keys::{self, Record};
use crate::records::page::Page;

/// Upper bound and default of the number of messages that are not acknowledged.
pub(super) const PENDING_MAX: u64 = 10_000;
pub(super) const PENDING: u64 = 1_000;

/// Default acknowledgment wait.
const WAIT_MS: u64 = 30_000;

/// How long waiting requests get nothing if the partition has no space for pending messages.
const FULL_RETRY_MS: u64 = 1_000;

/// When waiting requests are served again if suspects have kept them from getting anything.
const STALLED_RETRY_MS: u64 = 1_000;

/// How many messages one delivery examines. All replicas must use the same number.
const EXAMINED_MAX: usize = 1_000;

/// The messages for one request.
pub(super) struct Deliveries {
    pub(super) page: Page<Delivery>,
    pub(super) payloads: Payloads,
    /// The size of these messages in the stream.
    bytes: usize,
    /// Whether the worker must get no more messages, because of a suspect.
    pub(super) is_withheld: bool,
}

impl Deliveries {
    pub(super) fn new(count: u64) -> Self {
        Self { page: Page::new(count), payloads: Payloads::default(), bytes: 0, is_withheld: false }
    }

    /// Whether another message might be added.
    pub(super) const fn is_open(&self) -> bool {
        !self.page.more && !self.page.is_full(0) && !self.is_withheld
    }
}

impl Consumer {
    /// The acknowledgment wait after this many deliveries that count.
    pub(super) fn wait_ms(&self, deliveries: u32) -> u64 {
        let backoff = &self.options.backoff_ms;
        let at = usize::try_from(deliveries).unwrap_or(usize::MAX).saturating_sub(1);
        backoff
            .get(at)
            .or(backoff.last())
            .copied()
            .unwrap_or(or(self.options.acknowledgment_wait_ms, WAIT_MS))
    }

    /// How many more messages can be delivered before some are acknowledged.
    pub(super) fn capacity(&self) -> u64 {
        match self.options.acknowledgment() {
            Acknowledgment::None => u64::MAX,
            _ => or(self.options.max_pending.into(), PENDING).saturating_sub(self.pending),
        }
    }

    /// The subkey of a pending message.
    fn place(&self, receipt: &Receipt) -> keys::InlineKey {
        keys::join([&self.number.to_be_bytes(), &receipt.place()])
    }
}

impl Transition<'_, '_> {
    /// The first pending message from a subkey on.
    pub(super) fn pending_from(
        &self,
        consumer: &Consumer,
        from: &[u8],
    ) -> Outcome<Option<(Vec<u8>, Receipt, Pending)>> {
        let Some((subkey, stored)) = self.view().scan_from(Record::Holder, from).next().transpose()? else {
            return Ok(None);
        };
        Ok(Pending::of(consumer, &subkey, stored)?.map(|(receipt, pending)| (subkey, receipt, pending)))
    }

    /// The pending message of a receipt, unless it was delivered again or acknowledged.
    pub(super) fn pending(&self, consumer: &Consumer, receipt: &Receipt) -> Outcome<Option<Pending>> {
        let pending: Option<Pending> =
            self.view().read(Record::Holder, &consumer.place(receipt), "pending message")?;
        Ok(pending.filter(|pending| pending.wait_ms > 0 && pending.deliveries == receipt.deliveries))
    }

    /// Adds a pending message at the place of a receipt.
    pub(super) fn put_pending(
        &mut self,
        consumer: &mut Consumer,
        receipt: &Receipt,
        mut pending: Pending,
    ) -> Outcome<()> {
        consumer.pending += 1;
        consumer.parked += u64::from(receipt.is_parked());
        self.track(consumer, receipt)?;
        if !self.has_space_for_details(pending.encoded_len()) {
            pending.details = None;
        }
        Ok(self.contents().write(Record::Holder, &consumer.place(receipt), &pending)?)
    }

    pub(super) fn delete_pending(&mut self, consumer: &mut Consumer, receipt: &Receipt) -> Outcome<()> {
        consumer.pending = consumer.pending.saturating_sub(1);
        consumer.parked = consumer.parked.saturating_sub(receipt.is_parked().into());
        consumer.end_trial(receipt.sequence);
        self.untrack(consumer.number, receipt.sequence)?;
        Ok(self.contents().delete(Record::Holder, &consumer.place(receipt))?)
    }

    /// Emits an event about a message that is not delivered again.
    pub(super) fn report_failure(&mut self, consumer: &Consumer, sequence: u64) {
        let event = Failed { consumer: consumer.name.clone(), sequence };
        super::emit(self.context, CHANGES, EventKind::Failed(event));
    }

    /// Delivers messages to a request, which need not wait.
    pub(super) fn deliver(&mut self, consumer: &mut Consumer, request: &Waiter) -> Outcome<Deliveries> {
        if consumer.removals != self.header.removals && consumer.capacity() <= request.count {
            self.forget_removed(consumer)?;
        }
        let mut found = Deliveries::new(request.count);
        found.is_withheld = consumer.isolates(&request.worker);
        if found.is_withheld {
            return Ok(found);
        }
        self.deliver_again(consumer, request, &mut found)?;
        self.deliver_parked(consumer, request, &mut found)?;
        if !found.page.more && !found.is_withheld {
            self.deliver_new(consumer, request, &mut found)?;
            self.deliver_parked(consumer, request, &mut found)?;
        }
        Ok(found)
    }

    /// Forgets the pending messages that are no longer in the stream. It reads all pending messages, so the limits of the stream,
    /// which can remove a message with each new one, do not cause it.
    ///
    /// If an acknowledgment includes earlier messages, a removed message stays pending while its receipt covers a stored one.
    pub(super) fn forget_removed(&mut self, consumer: &mut Consumer) -> Outcome<()> {
        consumer.removals = self.header.removals;
        let mut from = consumer.number.to_be_bytes().to_vec();
        let (mut removed, mut first_stored) = (Vec::new(), u64::MAX);
        while let Some((subkey, receipt, _)) = self.pending_from(consumer, &from)? {
            if !envelope::contains(&self.log_view(), receipt.sequence) {
                removed.push(receipt);
            } else {
                first_stored = first_stored.min(receipt.sequence);
            }
            self.budget = self.budget.saturating_sub(REQUEST_COST);
            from = [&subkey[..], b"\0"].concat();
        }
        let includes_earlier = consumer.options.acknowledgment() == Acknowledgment::All;
        consumer.keeps_removed = false;
        for receipt in removed {
            if !includes_earlier || receipt.sequence < first_stored {
                self.delete_pending(consumer, &receipt)?;
                self.count(consumer, End::Expired, 1);
            } else if !self.context.environment.replays_before(PastFeature::TrackedDeliveries) {
                consumer.keeps_removed = true;
                self.untrack(consumer.number, receipt.sequence)?;
            }
        }
        Ok(())
    }

    fn deliver_again(
        &mut self,
        consumer: &mut Consumer,
        request: &Waiter,
        found: &mut Deliveries,
    ) -> Outcome<()> {
        let now = self.context.now();
        let mut from = consumer.number.to_be_bytes().to_vec();
        for _ in 0..EXAMINED_MAX {
            if consumer.pending == 0 || found.page.is_full(0) || self.context.is_exhausted() {
                break;
            }
            let Some((subkey, receipt, pending)) = self.pending_from(consumer, &from)? else { break };
            if receipt.deadline > now {
                break;
            }
            from = [&subkey[..], b"\0"].concat();
            if pending.due(&self.view(), &receipt)? > now {
                continue;
            }
            let has_timed_out =
                pending.wait_ms > 0 && !self.context.environment.replays_before(PastFeature::CrashBlame);
            let pending =
                if has_timed_out { self.time_out(consumer, &receipt, pending)? } else { Some(pending) };
            let Some(pending) = pending else { continue };
            if pending.is_suspect() {
                self.park(consumer, &receipt, pending)?;
            } else if !self.redeliver(consumer, request, (&receipt, &pending), found)? && found.page.more {
                break;
            }
        }
        Ok(())
    }

    /// Delivers a message that is due, unless it fails or the page is full. Returns whether it was delivered.
    pub(super) fn redeliver(
        &mut self,
        consumer: &mut Consumer,
        request: &Waiter,
        (receipt, pending): (&Receipt, &Pending),
        found: &mut Deliveries,
    ) -> Outcome<bool> {
        let message = envelope::get(&self.log_view(), receipt.sequence)?;
        let Some(message) = message.filter(|_| !consumer.is_last(pending)) else {
            return self.fail_due(consumer, receipt, pending).map(|()| false);
        };
        let running = self.running(consumer, request, pending);
        let Some(receipt_now) = self.hand_out(message, &running, found)? else { return Ok(false) };
        self.delete_pending(consumer, receipt)?;
        self.put_pending(consumer, &receipt_now, running).map(|()| true)
    }

    /// The record of a message after another delivery.
    fn running(&self, consumer: &Consumer, request: &Waiter, before: &Pending) -> Pending {
        let (environment, mut blame) = (&self.context.environment, before.blame);
        let excused =
            blame.as_mut().map_or(0, |it| it.excuse(before.counted(), consumer.options.max_deliveries));
        Pending {
            deliveries: before.deliveries.saturating_add(1),
            wait_ms: consumer.wait_ms((before.counted() - excused).saturating_add(1)),
            excused: before.excused.saturating_add(excused),
            blame,
            turn: 0,
            details: (!environment.replays_before(PastFeature::MessageRecords)).then(|| Details {
                since_ms: environment.now.get(),
                taker: failures::request_tag(&request.request_id),
                index: environment.index.get(),
                worker: request.worker.clone(),
                error: before.error_when_due(),
                is_retrying: false,
            }),
        }
    }

    /// Adds a delivery that starts now, unless the page is full.
    fn hand_out(
        &self,
        message: Envelope,
        running: &Pending,
        found: &mut Deliveries,
    ) -> Outcome<Option<Receipt>> {
        let Pending { deliveries, wait_ms, excused, .. } = *running;
        let (index, last_error) =
            running.details.as_ref().map(|it| (it.index, it.error.clone())).unwrap_or_default();
        let (sequence, bytes) = (message.sequence, message.size + last_error.len());
        if found.page.is_full(bytes) {
            found.page.more = true;
            return Ok(None);
        }
        let receipt = Receipt { deadline: self.context.now().plus_ms(wait_ms), sequence, deliveries };
        let message = Some(message.deliver(&self.log_view(), found.page.items.len(), &mut found.payloads)?);
        let delivery = Delivery {
            receipt: receipt.encode(),
            message,
            deliveries,
            failure: None,
            excused,
            last_error,
            index,
        };
        found.page.push(delivery, bytes);
        found.bytes += bytes;
        Ok(Some(receipt))
    }

    fn deliver_new(
        &mut self,
        consumer: &mut Consumer,
        request: &Waiter,
        found: &mut Deliveries,
    ) -> Outcome<()> {
        let needs_acknowledgment = consumer.options.acknowledgment() != Acknowledgment::None;
        let (mut delivered, mut skipped, mut examined) = (Vec::new(), Vec::new(), 0);
        let (mut next, mut capacity, mut is_full) = (consumer.next_sequence, consumer.capacity(), false);
        let (view, running) = (self.log_view(), self.running(consumer, request, &Pending::default()));
        if next <= self.header.last_sequence && capacity > 0 {
            // Envelopes are cheap, so the share of work is the only limit.
            let examined_max = if view.environment.replays_before(PastFeature::PayloadReferences) {
                EXAMINED_MAX
            } else {
                usize::MAX
            };
            for message in envelope::scan(&view, next).take(examined_max) {
                let message = message?;
                is_full = view.is_exhausted();
                if is_full {
                    break;
                }
                let sequence = message.sequence;
                examined += 1;
                if !subject::is_selected(self.meter(), &consumer.options.filters, &message.subject) {
                    next = sequence + 1;
                    continue;
                }
                if sequence <= consumer.only_last_until
                    && record::next_of(&view, &message.subject, sequence + 1)?
                        .is_some_and(|later| later <= consumer.only_last_until)
                {
                    skipped.push(sequence);
                    next = sequence + 1;
                    // Each one costs a call of `release` below.
                    is_full = examined_max > EXAMINED_MAX && skipped.len() == EXAMINED_MAX;
                    if is_full {
                        break;
                    }
                    continue;
                }
                let receipt = if capacity == 0 { None } else { self.hand_out(message, &running, found)? };
                is_full = receipt.is_none();
                let Some(receipt) = receipt else { break };
                if let Some(delivery) = found.page.items.last_mut().filter(|_| !needs_acknowledgment) {
                    delivery.receipt.clear();
                }
                capacity -= 1;
                delivered.push(receipt);
                next = sequence + 1;
            }
            if !is_full && examined < examined_max {
                next = self.header.last_sequence + 1;
            }
        }
        consumer.next_sequence = next;
        for receipt in delivered {
            if needs_acknowledgment {
                self.put_pending(consumer, &receipt, running.clone())?;
                self.retain(consumer, receipt.sequence)?;
            } else {
                self.release(consumer, receipt.sequence)?;
                self.count(consumer, End::Succeeded, 1);
            }
        }
        skipped.into_iter().try_for_each(|sequence| self.release(consumer, sequence))
    }

    /// Delivers messages to the waiting requests of a consumer, in the order of arrival.
    pub(super) fn serve(&mut self, consumer: &mut Consumer) -> Outcome<()> {
        let (line, mut passed) = (consumer.number.to_be_bytes(), BTreeSet::<String>::new());
        let mut last_passed: Option<Vec<u8>> = None;
        while consumer.waiting > 0
            && self.can_serve()
            && quota::has_reserve(&self.view())
            && passed.len() < PASSED_MAX
        {
            let next = waiting::next(&self.context.view(), last_passed.as_deref().unwrap_or(&line[..]))?;
            let Some((place, waiter)) = next.filter(|(place, _)| place.starts_with(&line)) else { break };
            let progress = (consumer.next_sequence, consumer.parked);
            if fences::is_outdated(self.context, waiter.guard)? {
                self.budget = self.budget.saturating_sub(REQUEST_COST);
                consumer.waiting -= 1;
                self.give_up(&place, &waiter)?;
                continue;
            }
            if passed.contains(&waiter.worker) {
                last_passed = Some([&place[..], b"\0"].concat());
                continue;
            }
            let Deliveries { page: Page { items: deliveries, .. }, payloads, bytes, .. } =
                self.deliver(consumer, &waiter)?;
            if deliveries.is_empty() && consumer.has_suspects() {
                self.stalled =
                    (progress == (consumer.next_sequence, consumer.parked)).then_some(consumer.number);
                last_passed = Some([&place[..], b"\0"].concat());
                passed.insert(waiter.worker);
                continue;
            } else if deliveries.is_empty() {
                break;
            }
            self.budget = self.budget.saturating_sub(REQUEST_COST + bytes);
            self.dequeue(consumer, &place, &waiter)?;
            let event = Delivered { request_id: waiter.request_id.clone(), deliveries };
            super::emit(self.context, &waiter.request_id, EventKind::Delivered(event));
            self.context.refer(Holder::Event, payloads);
        }
        Ok(())
    }

    /// Delivers messages to the waiting requests of all consumers, in the order of their numbers. A timer continues.
    pub(super) fn serve_all(&mut self, from: u64) -> Outcome<()> {
        let mut next = from;
        while self.header.waiting > 0 {
            let Some((place, waiter)) = waiting::next(&self.context.view(), &next.to_be_bytes())? else {
                break;
            };
            let number = place.get(..8).and_then(keys::subkey_number).unwrap_or(u64::MAX);
            if !self.can_serve() {
                let subkey = [&[SERVICE][..], &number.to_be_bytes()].concat();
                self.context.set_timer(self.context.now(), &subkey)?;
                break;
            }
            let mut consumer = self.consumer(&waiter.consumer)?;
            self.serve(&mut consumer)?;
            self.save(consumer)?;
            self.budget = self.budget.saturating_sub(REQUEST_COST);
            next = number.saturating_add(1);
        }
        Ok(())
    }

    /// Stores a consumer. While its requests wait, a timer delivers the next message that is due.
    pub(super) fn save(&mut self, mut consumer: Consumer) -> Outcome<()> {
        let next = if consumer.waiting > 0 { self.next_delivery(&consumer)? } else { None };
        let subkey = timer_of(DELIVERY, &consumer.name);
        consumer.delivery = self.reset_timer(consumer.delivery, next, &subkey)?;
        if !self.context.environment.replays_before(PastFeature::PromptDeadLetters) {
            let next = self.next_check(&consumer)?.map(|(end, ..)| end);
            consumer.failure =
                self.reset_timer(consumer.failure, next, &timer_of(FAILURE, &consumer.name))?;
        }
        if !self.context.environment.replays_before(PastFeature::ConsumerExpiryAfterDeliveries) {
            self.advance_expiry(&mut consumer)?;
        }
        if let Some(interests) = &mut self.interests
            && let Some((next_sequence, _)) = interests.get_mut(&consumer.number)
        {
            *next_sequence = consumer.next_sequence;
        }
        Ok(self.contents().write(Record::Consumer, consumer.name.as_bytes(), &consumer)?)
    }

    fn next_delivery(&self, consumer: &Consumer) -> Outcome<Option<LogTime>> {
        let now = self.context.now();
        if !quota::has_reserve(&self.view()) {
            return Ok(Some(now.plus_ms(FULL_RETRY_MS)));
        }
        let soon = if self.stalled == Some(consumer.number) { now.plus_ms(STALLED_RETRY_MS) } else { now };
        let has_new = consumer.next_sequence <= self.header.last_sequence && consumer.capacity() > 0;
        if has_new && soon == now {
            return Ok(Some(now));
        }
        let mut next = (has_new || consumer.parked > 0).then_some(soon);
        let mut from = consumer.number.to_be_bytes().to_vec();
        for _ in 0..EXAMINED_MAX {
            let Some((subkey, receipt, pending)) = self.pending_from(consumer, &from)? else { break };
            if next.is_some_and(|next| next <= receipt.deadline) {
                break;
            }
            if self.context.is_exhausted() {
                return Ok(Some(soon));
            }
            let due = Some(pending.due(&self.view(), &receipt)?).filter(|due| *due > now).unwrap_or(soon);
            next = Some(next.map_or(due, |next| next.min(due)));
            from = [&subkey[..], b"\0"].concat();
        }
        Ok(next)
    }

    /// Adds a waiting request.
    pub(super) fn enqueue(
        &mut self,
        consumer: &mut Consumer,
        waiter: Waiter,
        max_wait_ms: u64,
    ) -> Outcome<()> {
        self.header.waiting += 1;
        consumer.waiting += 1;
        waiting::join(self.context, &consumer.number.to_be_bytes(), waiter, max_wait_ms)
    }

    fn dequeue(&mut self, consumer: &mut Consumer, place: &[u8], waiter: &Waiter) -> Outcome<()> {
        self.header.waiting = self.header.waiting.saturating_sub(1);
        consumer.waiting = consumer.waiting.saturating_sub(1);
        waiting::leave(self.context, place, waiter)
    }

    /// Ends a waiting request without a message. The number in its consumer stays.
    pub(super) fn give_up(&mut self, place: &[u8], waiter: &Waiter) -> Outcome<()> {
        self.header.waiting = self.header.waiting.saturating_sub(1);
        waiting::leave(self.context, place, waiter)?;
        let request_id = waiter.request_id.clone();
        super::emit(self.context, &waiter.request_id, EventKind::GaveUp(GaveUp { request_id }));
        Ok(())
    }

    /// Ends a waiting request of a consumer that stays.
    pub(super) fn withdraw(&mut self, place: &[u8], waiter: &Waiter) -> Outcome<()> {
        let mut consumer = self.consumer(&waiter.consumer)?;
        consumer.waiting = consumer.waiting.saturating_sub(1);
        self.used(&mut consumer);
        self.give_up(place, waiter)?;
        self.save(consumer)
    }
}
