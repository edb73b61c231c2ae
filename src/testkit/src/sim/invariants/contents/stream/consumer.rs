//! The deliveries of one consumer.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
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
        delivery: &wire::Delivery,
        (earliest_ms, latest_ms): (u64, u64),
    ) -> Verdict {
        let message = delivery.message.as_ref().ok_or("delivery without a message")?;
        let (sequence, deliveries, options) = (message.sequence, delivery.deliveries, &self.options);
        same("message", Some(&(message.subject.clone(), message.payload.clone())), messages.get(&sequence))?;
        require(is_selected(&options.filters, &message.subject), "the filters do not match")?;
        require(options.max_deliveries == 0 || deliveries <= options.max_deliveries, "delivered too often")?;
        if sequence >= self.next {
            same("deliveries", deliveries, 1)?;
            let mut before = messages.range(self.next..sequence);
            let skips = before.any(|(_, (subject, _))| is_selected(&options.filters, subject));
            require(!skips || options.start.is_some(), "message skipped")?;
            self.next = sequence + 1;
        } else {
            let pending = self.pending.get(&sequence).filter(|pending| !pending.has_failed);
            let pending = pending.ok_or("delivered again after it was acknowledged or has failed")?;
            same("deliveries", deliveries, pending.deliveries + 1)?;
            require(pending.due_ms <= latest_ms, "delivered again too early")?;
        }
        if options.acknowledgment() != Acknowledgment::None {
            let (receipt, due_ms) = (delivery.receipt.clone(), earliest_ms + self.wait_ms(deliveries));
            self.pending.insert(sequence, Pending { deliveries, receipt, due_ms, has_failed: false });
        }
        Ok(())
    }

    /// The message that a command has changed. At most one of its receipts can be valid.
    pub(super) fn changed(
        &self,
        messages: &Messages,
        receipts: &[Bytes],
        accepted: bool,
    ) -> Verdict<Option<u64>> {
        let mut pending = self.pending.iter();
        let found = pending.find(|(_, it)| !it.receipt.is_empty() && receipts.contains(&it.receipt));
        let found = found.map(|(sequence, _)| *sequence);
        require(!accepted || found.is_some(), "invalid receipt accepted")?;
        // The receipt of a removed message can become invalid at any time.
        let is_stored = found.is_some_and(|sequence| messages.contains_key(&sequence));
        require(accepted || !is_stored, "valid receipt ignored")?;
        Ok(found.filter(|_| accepted))
    }

    pub(super) fn acknowledge(&mut self, sequence: u64, failed: bool) {
        if !failed && self.options.acknowledgment() == Acknowledgment::All {
            self.pending.retain(|other, pending| *other > sequence || pending.has_failed);
        }
        self.pending.remove(&sequence);
    }

    pub(super) fn reject(&mut self, sequence: u64, due_ms: u64) {
        if let Some(pending) = self.pending.get_mut(&sequence) {
            (pending.receipt, pending.due_ms) = (Bytes::new(), due_ms);
        }
    }

    pub(super) fn extend(&mut self, sequence: u64, receipt: Bytes, now_ms: u64) {
        if let Some(pending) = self.pending.remove(&sequence) {
            let due_ms = now_ms + self.wait_ms(pending.deliveries);
            self.pending.insert(sequence, Pending { receipt, due_ms, ..pending });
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
        (pending.receipt, pending.has_failed) = (Bytes::new(), true);
        require((1..=pending.deliveries).contains(&self.options.max_deliveries), "failed too early")
    }
}
