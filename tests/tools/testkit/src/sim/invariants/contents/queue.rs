//! A queue neither loses nor invents messages. A receipt is issued once, and ends at most one delivery. Higher priorities come
//! first. The events alone determine the number of messages. Each message is in the listing of one state, and its ID finds it.
//! No push repeats an ID within its window. A withdrawal returns exactly the unseen messages of its request.
//! A paused queue delivers nothing, and one with a rate no more than that allows. Only a maximum age removes dead letters by itself.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use synod_proto::primitive::v1::MessageState;
use synod_proto::queue::v1 as wire;
use synod_proto::queue::v1::event::Event as QueueEvent;

use super::{
    Done, Event, Model, MoveRequest, OfType, Read, State, Verdict, Write, check_due, checked_by, require,
    same,
};
use crate::sim::kinds::Profile;

pub(in crate::sim) fn profile() -> Profile {
    let options =
        wire::Options { max_len: 6, default_ttl_ms: 2_000, max_deliveries: 2, ..Default::default() };
    checked_by::<Queue>().with_versions().with_options(OfType::Queue(options))
}

#[derive(Default)]
struct Queue {
    /// The number of messages, with hidden ones and dead letters.
    messages: u64,
    /// The values that were pushed and not popped.
    values: Vec<Bytes>,
    /// The receipts that no command has used up, each with the ID of its request until it is extended.
    receipts: BTreeMap<u64, Option<String>>,
    /// The ends of the duplicate windows, by ID.
    windows_ms: BTreeMap<String, u64>,
    last_receipt: u64,
    /// The ends of TTLs, the earliest one last. Each allows one expiry.
    deadlines_ms: Vec<u64>,
    /// The last command that added or removed messages. `None` after an expiry.
    changed_at: Option<u64>,
    watched: Watched,
    controls: Controls,
}

#[derive(Clone, Copy, Default)]
struct Controls {
    is_paused: bool,
    options: wire::Options,
    /// Since when the queue has these options, and its deliveries since then.
    since_ms: u64,
    delivered: u64,
    /// The dead letters that commands have removed since the last event.
    discarded: u64,
}

impl Controls {
    fn deliver(&mut self, count: usize, now_ms: u64) -> Verdict {
        self.delivered += count as u64;
        // The samples have the default period.
        let allowed = (now_ms - self.since_ms + 20) * u64::from(self.options.max_rate()) / 1_000 + 1;
        require(self.options.max_rate() == 0 || self.delivered <= allowed, "faster than the maximum rate")?;
        require(count == 0 || !self.is_paused, "delivered during a pause")
    }
}

/// The number of messages that a watcher computes from the events.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
struct Watched {
    /// Ready and delayed messages.
    queued: u64,
    received: u64,
    dead: u64,
}

impl Watched {
    fn follow(&mut self, event: &QueueEvent) -> Verdict {
        let Self { queued, received, dead } = self;
        let (count, from, to) = match event {
            QueueEvent::Pushed(it) => (it.count, None, Some(queued)),
            QueueEvent::Popped(it) => (it.count, Some(queued), None),
            QueueEvent::Expired(_) => (1, Some(queued), None),
            QueueEvent::Received(it) => (it.count, Some(queued), Some(received)),
            QueueEvent::Delivered(it) => (it.messages.len() as u64, Some(queued), Some(received)),
            QueueEvent::Acknowledged(it) => (it.count, Some(received), None),
            QueueEvent::Returned(it) => (it.count, Some(received), Some(queued)),
            QueueEvent::DeadLettered(it) => (it.count, Some(queued), Some(dead)),
            QueueEvent::Redriven(it) => (it.count, Some(dead), Some(queued)),
            QueueEvent::Discarded(it) => (it.count, Some(dead), None),
            QueueEvent::Cleared(_) => {
                (*queued, *received, *dead) = (0, 0, 0);
                return Ok(());
            }
            QueueEvent::DelayEnded(_) | QueueEvent::GaveUp(_) => return Ok(()),
        };
        if let Some(from) = from {
            *from = from.checked_sub(count).ok_or("event about messages that no earlier event reported")?;
        }
        if let Some(to) = to {
            *to += count;
        }
        require(count > 0, "event about no messages")
    }
}

impl Queue {
    fn push(&mut self, value: Bytes, deadline_ms: Option<u64>, done: &Done) -> Verdict {
        self.values.push(value);
        self.deadlines_ms.extend(deadline_ms);
        self.deadlines_ms.sort_by(|one, other| other.cmp(one));
        (self.messages, self.changed_at) = (self.messages + 1, Some(done.index));
        done.check_growth(self.messages - 1, self.messages)
    }

    fn push_all(&mut self, push: wire::PushRequest, done: &Done) -> Verdict {
        let deadline_ms = done.deadline(push.ttl_ms).or(done.default_deadline());
        let wire::PushResponse { results, .. } = done.response()?;
        same("results", results.len(), push.records.len())?;
        let mut records = push.records.into_iter().zip(results);
        for value in push.values {
            if let Some((record, result)) = records.next().filter(|(record, _)| !record.id.is_empty()) {
                same("ID", &result.id, &record.id)?;
                if result.duplicate {
                    continue;
                }
                let end_ms = done.now_ms + push.duplicate_window_ms.unwrap_or(120_000);
                let earlier = self.windows_ms.insert(record.id, end_ms);
                require(earlier.is_none_or(|end_ms| end_ms <= done.now_ms), "duplicate accepted")?;
            }
            self.push(value, deadline_ms, done)?;
        }
        Ok(())
    }

    fn pop(&mut self, popped: &Bytes, done: &Done) -> Verdict {
        require(!self.controls.is_paused, "popped during a pause")?;
        let at = self.values.iter().position(|value| value == popped);
        self.values.remove(at.ok_or("unknown message popped")?);
        self.remove(1, Some(done.index))
    }

    fn deliver(&mut self, request_id: &str, messages: &[wire::Message]) -> Verdict {
        for message in messages {
            require(message.receipt > self.last_receipt, "receipt issued again")?;
            require(self.values.contains(&message.value), "unknown message delivered")?;
            self.last_receipt = message.receipt;
            // Before feature level 4, a delivery has no record and does not store its request.
            self.receipts.insert(message.receipt, message.record.as_ref().map(|_| request_id.to_owned()));
        }
        Ok(())
    }

    fn end_deliveries(&mut self, receipts: &[u64], ended: u64) -> Verdict {
        let valid: u64 =
            receipts.iter().map(|receipt| u64::from(self.receipts.remove(receipt).is_some())).sum();
        require(ended <= valid, "invalid receipt accepted")
    }

    fn remove(&mut self, count: u64, index: Option<u64>) -> Verdict {
        if count > 0 {
            self.changed_at = index;
        }
        self.messages = self.messages.checked_sub(count).ok_or("more messages removed than pushed")?;
        if self.messages == 0 {
            let windows_ms = std::mem::take(&mut self.windows_ms);
            *self = Self {
                windows_ms,
                last_receipt: self.last_receipt,
                watched: self.watched,
                controls: self.controls,
                ..Self::default()
            };
        }
        Ok(())
    }
}

fn check_states(queue: &State<'_>, len: &wire::LenResponse) -> Verdict {
    let mut ids = BTreeSet::new();
    for (state, count) in [
        (MessageState::Ready, len.ready),
        (MessageState::Delayed, len.delayed - len.retrying),
        (MessageState::Running, len.received),
        (MessageState::Retrying, len.retrying),
        (MessageState::Dead, len.dead),
    ] {
        let list = wire::ListRequest { state: state.into(), ..Default::default() };
        let listed = queue.read::<wire::ListResponse>(Read::QueueList(list))?.messages;
        same(state.as_str_name(), listed.len() as u64, count)?;
        for message in listed {
            let id = message.record.as_ref().ok_or("message without a record")?.id.clone();
            if !id.is_empty() {
                require(ids.insert(id.clone()), "two messages have the same ID")?;
                let found: wire::GetResponse =
                    queue.read(Read::QueueGet(wire::GetRequest { primitive: None, id }))?;
                same("message of an ID", found.message, Some(message))?;
            }
        }
    }
    Ok(())
}

impl Model for Queue {
    fn apply(&mut self, command: Write, done: &Done) -> Verdict {
        if let Some(OfType::Queue(options)) = done.options
            && options != self.controls.options
        {
            self.controls = Controls { options, since_ms: done.now_ms, delivered: 0, ..self.controls };
        }
        match command {
            Write::QueueSetPaused(request) => {
                let was_paused = std::mem::replace(&mut self.controls.is_paused, request.paused);
                done.returns(wire::SetPausedResponse { was_paused })
            }
            Write::QueuePush(push) => self.push_all(push, done),
            Write::QueuePop(_) => done
                .response::<wire::PopResponse>()?
                .values
                .iter()
                .try_for_each(|popped| self.pop(popped, done)),
            Write::QueueReceive(receive) => {
                let wire::ReceiveResponse { messages, .. } = done.response()?;
                let max = match (receive.max_deliveries, &done.options) {
                    (0, Some(OfType::Queue(options))) => options.max_deliveries,
                    (max, _) => max,
                };
                let counted =
                    |it: &wire::Message| it.deliveries - it.record.as_ref().map_or(0, |it| it.excused);
                require(max == 0 || messages.iter().all(|it| counted(it) <= max), "delivered too often")?;
                self.controls.deliver(messages.len(), done.now_ms)?;
                self.deliver(&receive.request_id, &messages)
            }
            Write::QueueAcknowledge(request) => {
                let wire::AcknowledgeResponse { acknowledged } = done.response()?;
                self.end_deliveries(&request.receipts, acknowledged)?;
                self.remove(acknowledged, Some(done.index))
            }
            Write::QueueReject(reject) => {
                self.end_deliveries(&reject.receipts, done.response::<wire::RejectResponse>()?.rejected)
            }
            Write::QueueExtend(extend) => {
                require(self.receipts.insert(extend.receipt, None).is_some(), "invalid receipt accepted")
            }
            Write::QueueWithdraw(wire::WithdrawRequest { request_id, unseen_after: Some(after), .. }) => {
                let before = self.receipts.len();
                self.receipts.retain(|receipt, of| *receipt <= after || of.as_ref() != Some(&request_id));
                let wire::WithdrawResponse { returned, .. } = done.response()?;
                require(returned <= (before - self.receipts.len()) as u64, "seen message returned")
            }
            Write::QueueCancel(cancel) => {
                let previous = done.response::<wire::CancelResponse>()?.previous();
                if previous == MessageState::Unspecified {
                    return Ok(());
                }
                self.controls.discarded += u64::from(previous == MessageState::Dead);
                self.windows_ms.remove(&cancel.id);
                self.remove(1, Some(done.index))
            }
            Write::QueueRedrive(wire::RedriveRequest { discard: true, .. })
            | Write::QueueRedriveOne(wire::RedriveOneRequest { discard: true, .. }) => {
                let moved = done.response::<wire::RedriveResponse>()?.moved;
                self.controls.discarded += moved;
                self.remove(moved, Some(done.index))
            }
            Write::QueueClear(_) => {
                self.windows_ms.clear();
                done.returns(wire::ClearResponse { removed: self.messages })?;
                self.remove(self.messages, Some(done.index))
            }
            _ => Ok(()),
        }
    }

    fn observe(&mut self, event: &Event, now_ms: u64) -> Verdict {
        let Event::Queue(wire::Event { event: Some(event) }) = event else { return Ok(()) };
        self.watched.follow(event)?;
        match event {
            QueueEvent::Expired(_) => {
                check_due(self.deadlines_ms.pop(), now_ms)?;
                self.remove(1, None)
            }
            QueueEvent::Delivered(to) => {
                self.controls.deliver(to.messages.len(), now_ms)?;
                self.deliver(&to.request_id, &to.messages)
            }
            QueueEvent::Discarded(it) if std::mem::take(&mut self.controls.discarded) == 0 => {
                require(
                    self.controls.options.dead_max_age_ms() > 0,
                    "dead letter removed without a maximum age",
                )?;
                self.remove(it.count, None)
            }
            _ => Ok(()),
        }
    }

    fn version_of(&self, _: &str) -> Option<u64> {
        if self.messages == 0 { Some(0) } else { self.changed_at }
    }

    fn renew_version(&mut self, _: &str, version: u64) {
        self.changed_at = Some(version);
    }

    fn move_out(&mut self, _: &MoveRequest, value: Option<&Bytes>, done: &Done) -> Verdict<Option<u64>> {
        let earliest = self.deadlines_ms.last().copied();
        value.map_or(Ok(()), |value| self.pop(value, done)).map(|()| earliest)
    }

    fn move_in(&mut self, _: &MoveRequest, value: Bytes, deadline_ms: Option<u64>, done: &Done) -> Verdict {
        self.push(value, deadline_ms.into_iter().chain(done.default_deadline()).min(), done)
    }

    fn compare(&mut self, state: &State<'_>) -> Verdict {
        if let Some(version) = self.version_of("") {
            same("version", state.version(Read::QueueVersion, "")?, version)?;
        }
        let len: wire::LenResponse = state.read(Read::QueueLen(Default::default()))?;
        same("messages", len.ready + len.delayed + len.received + len.dead, self.messages)?;
        let stored = Watched { queued: len.ready + len.delayed, received: len.received, dead: len.dead };
        same("messages according to the events", self.watched, stored)?;
        require(len.received <= self.receipts.len() as u64, "a message is hidden without a receipt")?;
        same("pause", len.paused, self.controls.is_paused)?;
        // A suspect that runs alone keeps all other messages from its worker.
        let might_isolate = len.received > 0 && len.outcomes.is_some_and(|it| it.timed_out >= 2);
        let is_withheld =
            len.paused || self.controls.options.max_rate() > 0 || len.suspects > 0 || might_isolate;
        require(
            len.ready == 0 || len.waiting == 0 || is_withheld,
            "a request waits although a message is ready",
        )?;
        let ready = state.read::<wire::ListResponse>(Read::QueueList(Default::default()))?.messages;
        same("ready messages", ready.len() as u64, len.ready)?;
        check_states(state, &len)?;
        require(ready.iter().rev().is_sorted_by_key(|message| message.priority), "not in order of priority")
    }
}
