//! The deliveries of one consumer.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use synod_proto::primitive::v1::MessageState;
use synod_proto::stream::v1::{self as wire, Acknowledgment};

use super::Messages;
use crate::linearizability::models::stream::is_selected;
use crate::sim::invariants::contents::{Verdict, require, same};

/// The default acknowledgment wait.
const WAIT_MS: u64 = 30_000;

#[derive(Default)]
pub(super) struct Consumer {
    pub(super) options: wire::ConsumerOptions,
    /// The sequence number after the last one that was delivered.
    next: u64,
    /// The messages that were delivered and not acknowledged, including those that the stream has removed.
    pending: BTreeMap<u64, Pending>,
    /// The messages that have failed and were not redriven.
    failed: BTreeSet<u64>,
}

#[derive(Default)]
struct Pending {
    deliveries: u32,
    /// Empty if no receipt is valid.
    receipt: Bytes,
    /// The earliest time of the next delivery.
    due_ms: u64,
    /// The message was delivered too often. It cannot be acknowledged, so the stream retains it.
    has_failed: bool,
    excused: u32,
    /// The request and the index of the delivery, until its receipt is used.
    taker: Option<(String, u64)>,
    /// A listing has shown that the delivery is stored with its request, which a full partition omits.
    has_details: bool,
    /// A withdrawal has returned only some of its messages, and maybe this one.
    might_have_returned: bool,
    /// The last rejection was a failure.
    is_retrying: bool,
    /// Its earlier timeouts. A later delivery can excuse those that were shared.
    timeouts: u32,
}

impl Pending {
    const fn counted(&self) -> u32 {
        self.deliveries - self.excused
    }

    /// Whether the consumer can have ended the wait without another delivery, because the message is a suspect now.
    fn might_be_parked(&self, max_deliveries: u32, now_ms: u64) -> bool {
        self.due_ms <= now_ms && (self.timeouts > 0 || (1..=self.counted()).contains(&max_deliveries))
    }

    fn check_counts(&self, deliveries: u32, excused: u32) -> Verdict {
        let has_returned = self.might_have_returned && deliveries < self.deliveries;
        same(
            "deliveries and excused ones",
            (deliveries + u32::from(has_returned), excused),
            (self.deliveries, self.excused),
        )
    }

    fn reject(&mut self, how: &wire::RejectRequest, now_ms: u64) {
        *self = Self {
            deliveries: self.deliveries - u32::from(how.unstarted),
            excused: self.excused + u32::from(how.excused),
            due_ms: now_ms + how.delay_ms.unwrap_or(0),
            is_retrying: !how.unstarted && !how.excused,
            timeouts: self.timeouts,
            ..Self::default()
        };
    }

    fn compare(&mut self, shown: &wire::PendingMessage, now_ms: u64) -> Verdict {
        self.check_counts(shown.deliveries, shown.excused)?;
        let is_running = !self.receipt.is_empty() && shown.deliveries == self.deliveries;
        let has_age = shown.age_ms.is_some();
        let expected = match shown.due_in_ms {
            None => MessageState::Ready,
            Some(_) if is_running => MessageState::Running,
            Some(_) if self.is_retrying && has_age => MessageState::Retrying,
            Some(_) => MessageState::Delayed,
        };
        self.has_details |= expected == MessageState::Running && has_age;
        same("state", shown.state(), expected)?;
        require(self.due_ms <= now_ms + shown.due_in_ms.unwrap_or(0), "due too early")
    }
}

impl Consumer {
    /// Whether the consumer retains a message in a stream with the retention `Interest`.
    pub(super) fn needs(&self, sequence: u64, subject: &str) -> bool {
        is_selected(&self.options.filters, subject)
            && (sequence >= self.next || self.pending.contains_key(&sequence))
    }

    fn wait_ms(&self, deliveries: u32) -> u64 {
        let wire::ConsumerOptions { backoff_ms, acknowledgment_wait_ms, .. } = &self.options;
        let wait_ms = if *acknowledgment_wait_ms == 0 { WAIT_MS } else { *acknowledgment_wait_ms };
        backoff_ms.iter().take(deliveries as usize).next_back().copied().unwrap_or(wait_ms)
    }

    /// Checks a delivery that has happened between two times.
    pub(super) fn deliver(
        &mut self,
        messages: &Messages,
        request_id: &str,
        delivery: &wire::Delivery,
        (earliest_ms, latest_ms): (u64, u64),
    ) -> Verdict {
        let message = delivery.message.as_ref().ok_or("delivery without a message")?;
        let (sequence, deliveries, options) = (message.sequence, delivery.deliveries, &self.options);
        same("message", Some(&(message.subject.clone(), message.payload.clone())), messages.get(&sequence))?;
        require(is_selected(&options.filters, &message.subject), "the filters do not match")?;
        let (excused, counted) = (delivery.excused, deliveries.saturating_sub(delivery.excused));
        require(counted > 0, "the delivery does not count")?;
        require(options.max_deliveries == 0 || counted <= options.max_deliveries, "delivered too often")?;
        let mut timeouts = 0;
        if sequence >= self.next {
            same("deliveries", deliveries, 1)?;
            let mut before = messages.range(self.next..sequence);
            let skips = before.any(|(_, (subject, _))| is_selected(&options.filters, subject));
            require(!skips || options.start.is_some(), "message skipped")?;
            self.next = sequence + 1;
        } else {
            let pending = self.pending.get(&sequence).filter(|pending| !pending.has_failed);
            let pending = pending.ok_or("delivered again after it was acknowledged or has failed")?;
            timeouts = pending.timeouts + u32::from(!pending.receipt.is_empty());
            // Only the maximum is a reason to excuse a timeout.
            let allowed = if counted == options.max_deliveries { timeouts } else { 0 };
            let shared = excused.saturating_sub(pending.excused).min(allowed);
            pending.check_counts(deliveries - 1, excused - shared)?;
            require(pending.due_ms <= latest_ms, "delivered again too early")?;
        }
        if options.acknowledgment() != Acknowledgment::None {
            let (receipt, due_ms) = (delivery.receipt.clone(), earliest_ms + self.wait_ms(counted));
            let taker = Some((request_id.to_owned(), delivery.index));
            self.pending.insert(
                sequence,
                Pending { deliveries, receipt, due_ms, excused, taker, timeouts, ..Pending::default() },
            );
        }
        Ok(())
    }

    /// The message that a command has changed. At most one of its receipts can be valid.
    pub(super) fn changed(
        &self,
        messages: &Messages,
        receipts: &[Bytes],
        (accepted, now_ms): (bool, u64),
    ) -> Verdict<Option<u64>> {
        let mut pending = self.pending.iter();
        let found = pending.find(|(_, it)| !it.receipt.is_empty() && receipts.contains(&it.receipt));
        let might_have_returned = found.is_some_and(|(_, it)| {
            it.might_have_returned || it.might_be_parked(self.options.max_deliveries, now_ms)
        });
        let found = found.map(|(sequence, _)| *sequence);
        require(!accepted || found.is_some(), "invalid receipt accepted")?;
        // The receipt of a removed message can become invalid at any time.
        let is_stored = found.is_some_and(|sequence| messages.contains_key(&sequence));
        require(accepted || !is_stored || might_have_returned, "valid receipt ignored")?;
        Ok(found.filter(|_| accepted))
    }

    pub(super) fn acknowledge(&mut self, sequence: u64, failed: bool) {
        if !failed && self.options.acknowledgment() == Acknowledgment::All {
            self.pending.retain(|other, pending| *other > sequence || pending.has_failed);
        }
        self.pending.remove(&sequence);
    }

    pub(super) fn reject(&mut self, sequence: u64, how: &wire::RejectRequest, now_ms: u64) {
        if let Some(pending) = self.pending.get_mut(&sequence) {
            pending.reject(how, now_ms);
        }
    }

    /// Checks how many deliveries of a request after an index a withdrawal has undone.
    pub(super) fn withdraw(
        &mut self,
        messages: &Messages,
        request_id: &str,
        seen: u64,
        (returned, now_ms): (u64, u64),
    ) -> Verdict {
        let (mut unseen, mut certain) = (Vec::new(), 0);
        for (sequence, pending) in &mut self.pending {
            if pending.taker.take_if(|(id, index)| id.as_str() == request_id && *index > seen).is_some() {
                certain += u64::from(
                    pending.has_details
                        && !pending.might_be_parked(self.options.max_deliveries, now_ms)
                        && messages.contains_key(sequence),
                );
                unseen.push(pending);
            }
        }
        let all = unseen.len() as u64;
        require(returned <= all, "seen message returned")?;
        require(returned >= certain, "unseen message not returned")?;
        for pending in unseen {
            if returned == all {
                pending.reject(&wire::RejectRequest { unstarted: true, ..Default::default() }, 0);
            } else if returned > 0 {
                (pending.might_have_returned, pending.due_ms) = (true, 0);
            }
        }
        Ok(())
    }

    /// Checks the complete listing of pending messages.
    pub(super) fn compare(
        &mut self,
        messages: &Messages,
        mut listed: Vec<wire::PendingMessage>,
        now_ms: u64,
    ) -> Verdict {
        listed.sort_by_key(|shown| shown.sequence);
        let mut listed = listed.into_iter();
        for (sequence, pending) in &mut self.pending {
            if !pending.has_failed && messages.contains_key(sequence) {
                let shown = listed.next().unwrap_or_default();
                same("pending message", shown.sequence, *sequence)?;
                pending.compare(&shown, now_ms).map_err(|what| format!("{shown:?}: {what}"))?;
            }
        }
        same("pending message", listed.next(), None)
    }

    pub(super) fn extend(&mut self, sequence: u64, receipt: Bytes, now_ms: u64) {
        if let Some(pending) = self.pending.remove(&sequence) {
            let due_ms = now_ms + self.wait_ms(pending.counted());
            self.pending.insert(
                sequence,
                Pending { receipt, due_ms, taker: None, might_have_returned: false, ..pending },
            );
        }
    }

    pub(super) fn redrive(&mut self, sequence: u64, discard: bool) -> Verdict {
        if discard {
            self.pending.remove(&sequence);
        } else {
            self.pending.insert(sequence, Pending::default());
        }
        require(self.failed.remove(&sequence), "redrive of a message that has not failed")
    }

    /// Follows the event about a failed message. If a client has reported the failure, the message is no longer pending.
    pub(super) fn fail(&mut self, sequence: u64) -> Verdict {
        self.failed.insert(sequence);
        let Some(pending) = self.pending.get_mut(&sequence) else { return Ok(()) };
        (pending.receipt, pending.taker, pending.has_failed) = (Bytes::new(), None, true);
        require((1..=pending.counted()).contains(&self.options.max_deliveries), "failed too early")
    }
}
