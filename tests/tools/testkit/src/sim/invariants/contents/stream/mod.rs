//! A stream has exactly the messages that its limits and its retention keep. A consumer delivers a message again only after its
//! acknowledgment wait or a rejection, and never after an acknowledgment. One event reports each `remove` and `purge`.
//! Only failures and timeouts count toward the maximum. A withdrawal returns exactly the unseen messages of its request.
//!
//! Not covered: limits by bytes and age, and changes of options. With the retention `Interest`, consumers must start with the
//! first message and must not expire.

mod consumer;

use std::collections::BTreeMap;
use std::mem::take;

use bytes::Bytes;
use synod_proto::stream::v1::event::Event as StreamEvent;
use synod_proto::stream::v1::{self as wire, Retention};

use self::consumer::Consumer;
use super::{Done, Event, Model, OfType, Read, State, Verdict, Write, require, same};
use crate::linearizability::models::stream::is_selected;
use crate::sim::kinds::Profile;

/// The subject and payload of each message, by sequence number.
type Messages = BTreeMap<u64, (String, Bytes)>;

pub(in crate::sim) fn profile() -> Profile {
    super::checked_by::<Stream>()
}

#[derive(Default)]
pub(super) struct Stream {
    options: wire::Options,
    last: u64,
    messages: Messages,
    /// Includes consumers that have expired.
    consumers: BTreeMap<String, Consumer>,
    /// The consumer of each waiting request.
    waiting: BTreeMap<String, String>,
    /// How many messages `remove` and `purge` have removed since their last event.
    unreported: u64,
}

impl Stream {
    fn publish(&mut self, request: wire::PublishRequest, done: &Done) -> Verdict {
        let published = done.response::<wire::PublishResponse>()?.messages;
        for (new, published) in request.messages.into_iter().zip(published).filter(|(_, it)| !it.duplicate) {
            self.last += 1;
            same("sequence number", published.sequence, self.last)?;
            self.messages.insert(self.last, (new.subject.clone(), new.payload));
            self.remove_consumed();
            self.limit(&[new.subject], self.options.max_messages_per_subject)?;
        }
        self.limit(&[], self.options.max_messages)
    }

    /// Applies a limit to the messages that match.
    fn limit(&mut self, filters: &[String], max: u64) -> Verdict {
        let removed = if max == 0 { 0 } else { self.purge(filters, (0, u64::MAX), max) };
        require(removed == 0 || !self.options.reject_new, "a full stream accepted a message")
    }

    /// Removes the messages in a range that match, except for the last ones. Returns their number.
    fn purge(&mut self, filters: &[String], (from, end): (u64, u64), keep: u64) -> u64 {
        let matching = self
            .messages
            .range(from..)
            .filter(|(sequence, (subject, _))| **sequence < end && is_selected(filters, subject));
        let removed: Vec<_> = matching.rev().skip(keep as usize).map(|(sequence, _)| *sequence).collect();
        self.messages.retain(|sequence, _| !removed.contains(sequence));
        removed.len() as u64
    }

    /// With the retention `Interest`, removes the messages that no consumer needs.
    fn remove_consumed(&mut self) {
        if self.options.retention() == Retention::Interest {
            let consumers = &self.consumers;
            self.messages
                .retain(|sequence, (subject, _)| consumers.values().any(|it| it.needs(*sequence, subject)));
        }
    }

    fn deliver(
        &mut self,
        name: &str,
        request_id: &str,
        deliveries: &[wire::Delivery],
        between_ms: (u64, u64),
    ) -> Verdict {
        let consumer = self.consumers.get_mut(name).ok_or("unknown consumer")?;
        deliveries
            .iter()
            .try_for_each(|delivery| consumer.deliver(&self.messages, request_id, delivery, between_ms))
    }

    /// Executes a command that changes a delivery.
    fn use_receipts(&mut self, command: Write, done: &Done) -> Verdict {
        let Self { options, messages, consumers, .. } = self;
        match command {
            Write::StreamAcknowledge(request) => {
                let consumer = consumers.get_mut(&request.consumer).ok_or("unknown consumer")?;
                let accepted = done.response::<wire::AcknowledgeResponse>()?.acknowledged > 0;
                if let Some(sequence) =
                    consumer.changed(messages, &request.receipts, (accepted, done.now_ms))?
                {
                    consumer.acknowledge(sequence, request.failed);
                    if options.retention() == Retention::WorkQueue {
                        messages.remove(&sequence);
                    }
                }
            }
            Write::StreamReject(request) => {
                let consumer = consumers.get_mut(&request.consumer).ok_or("unknown consumer")?;
                let accepted = done.response::<wire::RejectResponse>()?.rejected > 0;
                if let Some(sequence) =
                    consumer.changed(messages, &request.receipts, (accepted, done.now_ms))?
                {
                    consumer.reject(sequence, &request, done.now_ms);
                }
            }
            Write::StreamWithdraw(request) => {
                let wire::WithdrawResponse { returned, .. } = done.response()?;
                match consumers.get_mut(&request.consumer).zip(request.unseen_after) {
                    Some((consumer, seen)) => {
                        consumer.withdraw(messages, &request.request_id, seen, (returned, done.now_ms))?
                    }
                    None => same("returned messages", returned, 0)?,
                }
            }
            Write::StreamExtend(request) => {
                let consumer = consumers.get_mut(&request.consumer).ok_or("unknown consumer")?;
                let receipts = done.response::<wire::ExtendResponse>()?.receipts;
                let receipt = receipts.into_iter().find(|receipt| !receipt.is_empty());
                if let Some(sequence) =
                    consumer.changed(messages, &request.receipts, (receipt.is_some(), done.now_ms))?
                {
                    consumer.extend(sequence, receipt.unwrap_or_default(), done.now_ms);
                }
            }
            Write::StreamRedrive(request) if done.response::<wire::RedriveResponse>()?.found => {
                let consumer = consumers.get_mut(&request.consumer).ok_or("unknown consumer")?;
                consumer.redrive(request.sequence, request.discard)?;
                if request.discard && options.retention() == Retention::WorkQueue {
                    messages.remove(&request.sequence);
                }
            }
            _ => {}
        }
        Ok(())
    }

    fn compare_pending(&mut self, state: &State<'_>) -> Verdict {
        let listed: wire::ListConsumersResponse =
            state.read(Read::StreamListConsumers(Default::default()))?;
        for found in listed.consumers {
            let consumer = self.consumers.get_mut(&found.name).ok_or("unknown consumer")?;
            let request = wire::ListPendingRequest { consumer: found.name, ..Default::default() };
            let page: wire::ListPendingResponse = state.read(Read::StreamListPending(request))?;
            consumer.compare(&self.messages, page.messages, state.environment.now.get())?;
        }
        Ok(())
    }
}

/// Compares the listings since the time of a recent message, in both directions, with that of all messages.
fn compare_recent(state: &State<'_>, all: &[wire::Message]) -> Verdict {
    // The search by time is inexact where the wall clock has gone back.
    let recent = all.iter().nth_back(2).filter(|_| all.is_sorted_by_key(|it| it.time_ms));
    let since_ms = recent.map_or(0, |it| it.time_ms);
    let mut expected = Vec::from_iter(all.iter().filter(|it| it.time_ms >= since_ms).map(|it| it.sequence));
    for newest_first in [false, true] {
        let request = wire::ListRequest { newest_first, since_ms, ..Default::default() };
        let page: wire::ListResponse = state.read(Read::StreamList(request))?;
        same("recent messages", &Vec::from_iter(page.messages.iter().map(|it| it.sequence)), &expected)?;
        expected.reverse();
    }
    Ok(())
}

impl Model for Stream {
    fn apply(&mut self, command: Write, done: &Done) -> Verdict {
        if let Some(OfType::Stream(options)) = &done.options {
            self.options.clone_from(options);
        }
        match command {
            Write::StreamPublish(request) => self.publish(request, done)?,
            Write::StreamRemove(request) => {
                let removed = self.messages.remove(&request.sequence).is_some();
                done.returns(wire::RemoveResponse { removed })?;
                self.unreported += u64::from(removed);
            }
            Write::StreamPurge(request) => {
                let end = if request.before_sequence == 0 { u64::MAX } else { request.before_sequence };
                let filter = Some(request.filter).filter(|filter| !filter.is_empty());
                let removed = self.purge(filter.as_slice(), (request.from_sequence, end), request.keep);
                same("removed", done.response::<wire::PurgeResponse>()?.removed, removed)?;
                self.unreported += removed;
            }
            Write::StreamCreateConsumer(request) => {
                if done.response::<wire::CreateConsumerResponse>()?.created {
                    self.consumers.remove(&request.name);
                }
                self.consumers.entry(request.name).or_default().options = request.options.unwrap_or_default();
            }
            Write::StreamDeleteConsumer(request) => drop(self.consumers.remove(&request.name)),
            Write::StreamFetch(request) => {
                let response: wire::FetchResponse = done.response()?;
                if response.waiting {
                    // If the ID is in use, the first request continues to wait.
                    self.waiting.entry(request.request_id).or_insert(request.consumer);
                } else {
                    self.deliver(
                        &request.consumer,
                        &request.request_id,
                        &response.deliveries,
                        (done.now_ms, done.now_ms),
                    )?;
                }
            }
            command => self.use_receipts(command, done)?,
        }
        self.remove_consumed();
        Ok(())
    }

    fn observe(&mut self, event: &Event, now_ms: u64) -> Verdict {
        let Event::Stream(wire::Event { event: Some(event) }) = event else { return Ok(()) };
        match event {
            StreamEvent::Delivered(to) => {
                let name = self.waiting.remove(&to.request_id).ok_or("the request does not wait")?;
                // A timer runs at its deadline, which can be before the time of its entry.
                self.deliver(&name, &to.request_id, &to.deliveries, (0, now_ms))?;
                self.remove_consumed();
            }
            StreamEvent::GaveUp(request) => drop(self.waiting.remove(&request.request_id)),
            StreamEvent::Failed(failed) => {
                self.consumers.get_mut(&failed.consumer).ok_or("unknown consumer")?.fail(failed.sequence)?;
            }
            StreamEvent::Removed(removed) => {
                same("reported removals", 1, take(&mut self.unreported))?;
                require(!self.messages.contains_key(&removed.sequence), "the message still exists")?;
            }
            StreamEvent::Purged(purged) => {
                same("reported removals", purged.count, take(&mut self.unreported))?;
                let filter = Some(purged.filter.clone()).filter(|filter| !filter.is_empty());
                let left = self.purge(filter.as_slice(), (purged.from_sequence, purged.before_sequence), 0);
                same("messages in the purged range", left, 0)?;
            }
            StreamEvent::Appended(_) | StreamEvent::Deleted(_) => {}
        }
        Ok(())
    }

    fn compare(&mut self, state: &State<'_>) -> Verdict {
        same("removals without an event", self.unreported, 0)?;
        let info: wire::InfoResponse = state.read(Read::StreamInfo(Default::default()))?;
        same("last sequence number", info.last_sequence, self.last)?;
        same("number of messages", info.messages, self.messages.len() as u64)?;
        let page = state.read::<wire::ListResponse>(Read::StreamList(Default::default()))?.messages;
        if page.len() == self.messages.len() {
            compare_recent(state, &page)?;
        }
        self.compare_pending(state)?;
        page.iter().zip(&self.messages).try_for_each(|(found, (sequence, (subject, payload)))| {
            same("message", (&found.sequence, &found.subject, &found.payload), (sequence, subject, payload))
        })
    }
}
