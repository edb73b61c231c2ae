//! State transitions of a queue: messages change their place, and waiting requests get them.

use std::collections::BTreeSet;

use synod_proto::primitive::v1::event::Event as AnyEvent;
use synod_proto::primitive::v1::options::OfType;
use synod_proto::queue::v1::event::{Cleared, DeadLettered, Delivered, Event as EventKind, Expired, GaveUp};
use synod_proto::queue::v1::{Event, Message};
use synod_types::{LogTime, PastFeature};

use super::ids;
use super::record::{Header, Stored};
use crate::engine::context::{Context, Failure, Outcome, View};
use crate::engine::quota;
use crate::engine::references::{Holder, Payloads};
use crate::engine::timers::StoredTimer;
use crate::features::blame::PASSED_MAX;
use crate::features::failures::{self, Cause};
use crate::features::outcomes::{self, End};
use crate::features::waiting::Waiter;
use crate::features::{fences, waiting};
use crate::records::deadlines;
use crate::records::keys::{Record, Timer};
use crate::records::page::Page;

/// Maximum number of receipts that one command assigns.
pub(super) const RECEIPTS_MAX: u64 = 1_024;

/// The subkey of the timer that continues to deliver messages.
pub(super) const CONTINUE: &[u8] = b"c";

/// A state transition in progress. Always end it with [`Transition::finish`], which delivers ready messages to waiting
/// requests and stores the header.
pub(super) struct Transition<'c, 'a> {
    pub(super) context: &'c mut Context<'a>,
    pub(super) header: Header,
    /// How many receipts this command has assigned.
    receipts: u64,
    /// The number of messages at the start. No transition both adds and removes messages.
    messages: u64,
    /// Whether this is the timer [`CONTINUE`].
    pub(super) is_continuation: bool,
}

impl<'c, 'a> Transition<'c, 'a> {
    pub(super) fn start(context: &'c mut Context<'a>) -> Outcome<Self> {
        let mut header = Header::read(&context.view())?;
        if header.contents == 0 {
            header.contents = context.environment.index.get();
        }
        Ok(Self { context, header, receipts: 0, messages: header.messages(), is_continuation: false })
    }

    /// Returns the state of the queue afterward.
    pub(super) fn finish(mut self) -> Outcome<Header> {
        if self.has_work() {
            self.serve()?;
        }
        match self.header.messages() {
            0 => self.header.version = 0,
            messages if messages != self.messages => self.header.version = self.context.version().get(),
            _ => {}
        }
        if self.header.timed_since_ms == 0 && self.has_records() {
            self.header.timed_since_ms = self.context.environment.wall_ms();
        }
        if let Some(controls) = self.header.controls {
            self.schedule_wake(controls)?;
        }
        self.header.write(self.context)?;
        Ok(self.header)
    }

    /// Whether a waiting request might get a message now.
    fn has_work(&self) -> bool {
        self.header.waiting > 0 && self.header.ready > 0 && self.is_open()
    }

    /// Delivers to the waiting requests in their order. A timer continues.
    fn serve(&mut self) -> Outcome<()> {
        let (mut from, mut passed) = (Vec::new(), BTreeSet::<String>::new());
        while self.has_work() && self.can_deliver() && passed.len() < PASSED_MAX {
            let Some((place, waiter)) = waiting::next(&self.context.view(), &from)? else { break };
            if fences::is_outdated(self.context, waiter.guard)? {
                // This uses up a receipt, which bounds the work of the command.
                self.receipts += 1;
                self.give_up(place, waiter)?;
                continue;
            }
            if passed.contains(&waiter.worker) {
                from = [&place[..], b"\0"].concat();
                continue;
            }
            let (messages, payloads) = self.deliver(&waiter)?;
            if messages.is_empty() && self.header.has_suspects() {
                from = [&place[..], b"\0"].concat();
                passed.insert(waiter.worker);
                continue;
            } else if messages.is_empty() {
                break;
            }
            self.dequeue(&place, &waiter)?;
            let request_id = waiter.request_id;
            let event = Delivered { request_id: request_id.clone(), messages };
            super::emit(self.context, &request_id, EventKind::Delivered(event));
            self.context.refer(Holder::Event, payloads);
        }
        // A request that was passed waits for the end of a delivery, which comes here again.
        let is_repetition = self.is_continuation && self.receipts == 0;
        if self.has_work() && (passed.is_empty() || !(self.can_deliver() || is_repetition)) {
            self.context.set_timer(self.context.now(), CONTINUE)?;
        }
        Ok(())
    }

    /// Counts how deliveries or messages have ended.
    #[inline]
    pub(super) fn count(&mut self, end: End, added: u64) {
        outcomes::count(&self.context.environment, &mut self.header.outcomes, end, added);
    }

    /// Removes what is left of a message whose TTL has ended.
    pub(super) fn expire(&mut self, message: &Stored) -> Outcome<()> {
        self.count(End::Expired, 1);
        self.report(1, EventKind::Expired(Expired {}));
        self.forget(message)
    }

    /// Access to the messages.
    pub(super) fn contents(&mut self) -> Context<'_> {
        self.context.within(self.header.contents)
    }

    /// Read access to the messages.
    pub(super) fn view(&self) -> View<'_> {
        self.context.view().within(self.header.contents)
    }

    /// Whether messages get an ID, headers and times. False only in a replay.
    pub(super) fn has_records(&self) -> bool {
        !self.context.environment.replays_before(PastFeature::MessageRecords)
    }

    /// An error or the name of a worker, or nothing if the partition is full: its reserve is for the deliveries.
    pub(super) fn if_space(&self, text: &str) -> String {
        if !text.is_empty() && quota::has_space(&self.view(), text.len()) {
            text.to_owned()
        } else {
            String::new()
        }
    }

    /// Removes what is left of a message that has left the queue for good.
    pub(super) fn forget(&mut self, message: &Stored) -> Outcome<()> {
        self.unbind_id(message)?;
        message.remove_payload(&mut self.contents())
    }

    /// Emits an event about `count` messages, unless there are none. Waiting requests do not get it.
    pub(super) fn report(&mut self, count: u64, event: EventKind) {
        if count > 0 {
            self.context.emit(super::MESSAGES, AnyEvent::Queue(Event { event: Some(event) }));
        }
    }

    /// Whether this command has a receipt and work left for another message.
    pub(super) fn can_deliver(&self) -> bool {
        self.receipts + 1 < RECEIPTS_MAX && !self.context.is_exhausted()
    }

    pub(super) fn next_receipt(&mut self) -> u64 {
        self.receipts += 1;
        self.context.environment.index.get().wrapping_mul(RECEIPTS_MAX).wrapping_add(self.receipts)
    }

    /// Adds a message that can be delivered, or drops it if its TTL has ended.
    pub(super) fn add_ready(&mut self, message: Stored) -> Outcome<()> {
        let mut message = Stored {
            visibility_ms: 0,
            timer: None,
            max_deliveries: 0,
            taker: 0,
            is_located: false,
            ..message
        };
        message.worker.clear();
        if let Some(deadline) = message.deadline_ms.map(LogTime) {
            if deadline <= self.context.now() {
                return self.expire(&message);
            }
            message.timer = Some(deadlines::set(&mut self.contents(), deadline, &message.place())?.into());
        }
        self.header.ready += 1;
        self.header.count_suspect(&message, 1);
        Ok(self.contents().write(Record::Item, &message.place(), &message)?)
    }

    /// The next message from the front or the end.
    pub(super) fn next_ready(&mut self, back: bool) -> Outcome<Option<Stored>> {
        Stored::next(&self.contents().view(), back)
    }

    pub(super) fn remove_ready(&mut self, message: &Stored) -> Outcome<()> {
        self.header.ready = self.header.ready.saturating_sub(1);
        self.header.count_suspect(message, -1);
        if let Some(timer) = message.timer {
            deadlines::cancel(&mut self.contents(), timer.timer(), &message.place())?;
        }
        Ok(self.contents().delete(Record::Item, &message.place())?)
    }

    /// Hides a message until a deadline. A visibility timeout of 0 means that it is delayed, not received.
    pub(super) fn hide(
        &mut self,
        message: Stored,
        receipt: u64,
        until: LogTime,
        visibility_ms: u64,
    ) -> Outcome<()> {
        self.hide_with(message, receipt, until, visibility_ms, StoredTimer::from)
    }

    /// As [`Self::hide`], with another way to store the timer.
    pub(super) fn hide_with(
        &mut self,
        mut message: Stored,
        receipt: u64,
        until: LogTime,
        visibility_ms: u64,
        stored: impl FnOnce(Timer) -> StoredTimer,
    ) -> Outcome<()> {
        if visibility_ms == 0 {
            self.header.delayed += 1
        } else {
            self.header.received += 1
        }
        let mut contents = self.contents();
        let subkey = receipt.to_be_bytes();
        message.visibility_ms = visibility_ms;
        message.timer = Some(stored(deadlines::set(&mut contents, until, &subkey)?));
        Ok(contents.write(Record::Holder, &subkey, &message)?)
    }

    /// A hidden message.
    pub(super) fn hidden(&mut self, receipt: u64) -> Outcome<Option<Stored>> {
        self.contents().view().read(Record::Holder, &receipt.to_be_bytes(), "message")
    }

    /// The message of a receipt, unless it was delivered again or removed.
    pub(super) fn received(&mut self, receipt: u64) -> Outcome<Option<Stored>> {
        Ok(self.hidden(receipt)?.filter(|message| message.visibility_ms > 0))
    }

    /// Removes a hidden message from its place.
    pub(super) fn unhide(&mut self, message: &Stored, receipt: u64) -> Outcome<()> {
        self.unlocate(message)?;
        self.end_trial(message, receipt)?;
        self.lift(message, receipt)
    }

    /// As [`Self::unhide`], for a message that can be hidden again under the same receipt. It keeps its locator.
    pub(super) fn lift(&mut self, message: &Stored, receipt: u64) -> Outcome<()> {
        let count =
            if message.visibility_ms == 0 { &mut self.header.delayed } else { &mut self.header.received };
        *count = count.saturating_sub(1);
        let (mut contents, subkey) = (self.contents(), receipt.to_be_bytes());
        if let Some(timer) = message.timer {
            deadlines::cancel(&mut contents, timer.timer(), &subkey)?;
        }
        Ok(contents.delete(Record::Holder, &subkey)?)
    }

    /// Delivers messages to a request. Those that were delivered too often become dead letters.
    pub(super) fn deliver(&mut self, request: &Waiter) -> Outcome<(Vec<Message>, Payloads)> {
        let Waiter { count, visibility_ms, max_deliveries, back, .. } = *request;
        let (mut page, mut payloads, mut dead) = (Page::new(count), Payloads::default(), 0);
        let until = self.context.now().plus_ms(visibility_ms);
        let has_records = self.has_records();
        let taker = if has_records { failures::request_tag(&request.request_id) } else { 0 };
        // The work of earlier levels includes the read of one more message.
        while self.can_deliver()
            && !(has_records && page.is_full(0))
            && self.is_open()
            && let Some(mut message) = if self.header.has_suspects() {
                self.next_separated(request)?
            } else {
                self.next_ready(back)?
            }
        {
            let value = message.to_deliver(&self.view())?;
            let bytes = value.len() + message.text_bytes();
            if page.is_full(bytes) {
                break;
            }
            let receipt = self.next_receipt();
            if self.is_exhausted(&mut message, max_deliveries)? {
                self.remove_ready(&message)?;
                dead += 1;
                message.failure = failures::now(&self.context.environment, Cause::LimitLowered);
                self.store_dead(message, receipt)?;
                continue;
            }
            message.deliveries = message.deliveries.saturating_add(1);
            if !self.context.environment.replays_before(PastFeature::PromptDeadLetters) {
                message.max_deliveries = max_deliveries;
            }
            let value = value.at(&self.context.view(), page.items.len(), &mut payloads)?;
            let id = has_records.then(|| ids::of(&message, self.header.contents));
            page.push(message.message(value, receipt, id), bytes);
            (message.taker, message.worker) = (taker, self.if_space(&request.worker));
            message.touch(&self.context.environment);
            self.remove_ready(&message)?;
            self.locate(&mut message, Record::Holder, receipt)?;
            self.begin_trial(&message, receipt)?;
            self.hide(message, receipt, until, visibility_ms)?;
            self.pace();
        }
        self.count(End::Dead, dead);
        self.report(dead, EventKind::DeadLettered(DeadLettered { count: dead }));
        Ok((page.items, payloads))
    }

    /// Whether a message was delivered as often as the request or the options allow. Excuses shared timeouts if that avoids it.
    pub(super) fn is_exhausted(&self, message: &mut Stored, requested: u32) -> Outcome<bool> {
        let (max_deliveries, counted) = (self.max_deliveries(message, requested)?, message.counted());
        if let Some(blame) = &mut message.blame {
            message.excused = message.excused.saturating_add(blame.excuse(counted, max_deliveries));
        }
        Ok(max_deliveries > 0 && message.counted() >= max_deliveries)
    }

    /// The limit of the request, or that of the options if it can matter.
    pub(super) fn max_deliveries(&self, message: &Stored, requested: u32) -> Outcome<u32> {
        if requested == 0
            && message.counted() > 0
            && let Some(OfType::Queue(options)) = self.context.options()?
        {
            return Ok(options.max_deliveries);
        }
        Ok(requested)
    }

    /// Removes all messages and IDs, however many there are, and returns the number of messages. Requests continue to wait.
    pub(super) fn clear(&mut self) -> Outcome<u64> {
        let removed = self.header.messages();
        if removed + self.header.windows > 0 {
            self.cancel_wake()?;
            self.context.discard_contents(self.header.contents)?;
            self.context.discard_payloads(self.header.contents)?;
            let contents = self.context.environment.index.get();
            let Header { waiting, outcomes, controls, .. } = self.header;
            self.header = Header { contents, waiting, outcomes, controls, ..Header::default() };
        }
        if removed > 0 {
            super::emit(self.context, "", EventKind::Cleared(Cleared {}));
        }
        Ok(removed)
    }

    /// The request that has waited longest, and its place.
    pub(super) fn first_waiter(&self) -> Outcome<Option<(Vec<u8>, Waiter)>> {
        waiting::first(&self.context.view(), b"")
    }

    pub(super) fn waiter(&self, place: &[u8]) -> Outcome<Option<Waiter>> {
        waiting::at(&self.context.view(), place)
    }

    /// Adds a waiting request.
    pub(super) fn enqueue(&mut self, waiter: Waiter, max_wait_ms: u64) -> Outcome<()> {
        self.header.waiting += 1;
        waiting::join(self.context, b"", waiter, max_wait_ms)
    }

    fn dequeue(&mut self, place: &[u8], waiter: &Waiter) -> Outcome<()> {
        self.header.waiting = self.header.waiting.saturating_sub(1);
        waiting::leave(self.context, place, waiter)
    }

    /// Ends a waiting request without a message.
    pub(super) fn give_up(&mut self, place: Vec<u8>, waiter: Waiter) -> Outcome<()> {
        self.dequeue(&place, &waiter)?;
        let request_id = waiter.request_id;
        super::emit(self.context, &request_id, EventKind::GaveUp(GaveUp { request_id: request_id.clone() }));
        Ok(())
    }

    /// A hidden message whose deadline has passed.
    pub(super) fn expect_hidden(&mut self, receipt: u64) -> Outcome<Stored> {
        self.hidden(receipt)?.ok_or_else(|| Failure::unreadable("deadline of a message"))
    }
}
