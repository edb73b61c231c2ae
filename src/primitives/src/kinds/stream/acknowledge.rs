//! `stream acknowledge`, `reject` and `extend`: end a delivery, repeat it, or let it take longer.

use std::cmp::Reverse;

use bytes::Bytes;
use synod_proto::stream::v1::{
    AcknowledgeRequest, AcknowledgeResponse, Acknowledgment, ExtendRequest, ExtendResponse, RejectRequest,
    RejectResponse,
};
use synod_types::{LogTime, PastFeature};

use super::record::{Consumer, Details, Pending, Receipt};
use super::transition::Transition;
use crate::engine::apply::Apply;
use crate::engine::bounds;
use crate::engine::context::{Context, Failure, Outcome};
use crate::features::failures::Cause;
use crate::features::outcomes::End;

impl Apply for AcknowledgeRequest {
    type Response = AcknowledgeResponse;

    /// Rejects with `NotFound` if the consumer does not exist.
    fn apply(self, context: &mut Context<'_>) -> Outcome<AcknowledgeResponse> {
        let mut receipts = self.receipts;
        if !self.failed && !context.environment.replays_before(PastFeature::LargeCommands) {
            // If the last one includes the others, the pending messages are searched only once.
            receipts.sort_by_cached_key(|receipt| {
                Reverse(Receipt::decode(receipt).map(|receipt| receipt.sequence))
            });
        }
        change(context, &self.consumer, &receipts, |transition, consumer, found| {
            let Some((receipt, pending)) = found else { return Ok(0) };
            let with_earlier = !self.failed && consumer.options.acknowledgment() == Acknowledgment::All;
            let receipts = if with_earlier { transition.earlier(consumer, receipt)? } else { vec![receipt] };
            for receipt in &receipts {
                transition.delete_pending(consumer, receipt)?;
                transition.release(consumer, receipt.sequence)?;
            }
            transition.count(
                consumer,
                if self.failed { End::Failed } else { End::Succeeded },
                receipts.len() as u64,
            );
            if self.failed {
                transition.report_failure(consumer, receipt.sequence);
                transition.remember_failure(
                    consumer,
                    receipt.sequence,
                    &pending,
                    Cause::Terminated,
                    &self.error,
                )?;
            }
            Ok(receipts.len() as u64)
        })
        .map(|acknowledged| AcknowledgeResponse { acknowledged: acknowledged.into_iter().sum() })
    }
}

impl Apply for RejectRequest {
    type Response = RejectResponse;

    /// Rejects with `NotFound` if the consumer does not exist.
    fn apply(self, context: &mut Context<'_>) -> Outcome<RejectResponse> {
        bounds::delay(self.delay_ms)?;
        if self.unstarted && self.excused {
            return Err(Failure::invalid_field("excused", "set only one of unstarted and excused"));
        }
        change(context, &self.consumer, &self.receipts, |transition, consumer, found| {
            let Some((receipt, pending)) = found else { return Ok(0) };
            transition.reject(consumer, &receipt, pending, &self)?;
            Ok(1)
        })
        .map(|rejected| RejectResponse { rejected: rejected.into_iter().sum() })
    }
}

impl Apply for ExtendRequest {
    type Response = ExtendResponse;

    /// Rejects with `NotFound` if the consumer does not exist.
    fn apply(self, context: &mut Context<'_>) -> Outcome<ExtendResponse> {
        let now = context.now();
        change(context, &self.consumer, &self.receipts, |transition, consumer, found| {
            let Some((receipt, pending)) = found else { return Ok(Bytes::new()) };
            let wait_ms = consumer.wait_ms(pending.counted());
            let extended = Receipt { deadline: now.plus_ms(wait_ms), ..receipt };
            // The trial continues.
            let trials = consumer.trials.take();
            transition.delete_pending(consumer, &receipt)?;
            consumer.trials = trials;
            let details = pending.details.map(|details| Details { taker: 0, index: 0, ..details });
            transition.put_pending(consumer, &extended, Pending { wait_ms, details, ..pending })?;
            Ok(extended.encode())
        })
        .map(|receipts| ExtendResponse { receipts })
    }
}

/// Changes the pending messages of some receipts, then delivers to waiting requests. The receipt is `None` if it is no longer
/// valid. Returns the results in the same order.
fn change<R>(
    context: &mut Context<'_>,
    consumer: &str,
    receipts: &[Bytes],
    mut change: impl FnMut(&mut Transition<'_, '_>, &mut Consumer, Option<(Receipt, Pending)>) -> Outcome<R>,
) -> Outcome<Vec<R>> {
    bounds::count("receipts", receipts.len(), context.limits().transaction_operations.min(1_000))?;
    let mut transition = Transition::start(context)?;
    let mut consumer = transition.consumer(consumer)?;
    transition.used(&mut consumer);
    let mut results = Vec::with_capacity(receipts.len());
    for receipt in receipts {
        let found = match Receipt::decode(receipt) {
            Some(receipt) => transition.pending(&consumer, &receipt)?.map(|pending| (receipt, pending)),
            None => None,
        };
        results.push(change(&mut transition, &mut consumer, found)?);
    }
    transition.serve(&mut consumer)?;
    transition.save(consumer)?;
    transition.finish()?;
    Ok(results)
}

impl Transition<'_, '_> {
    /// Returns one delivered message in the way of a request.
    pub(super) fn reject(
        &mut self,
        consumer: &mut Consumer,
        receipt: &Receipt,
        pending: Pending,
        how: &RejectRequest,
    ) -> Outcome<()> {
        let now = self.context.now();
        let mut deadline = now.plus_ms(how.delay_ms.unwrap_or(0));
        let mut pending = pending.returned(now, &how.error);
        self.count(consumer, End::Failed, u64::from(!how.unstarted && !how.excused));
        if how.unstarted {
            // The next delivery has the same count, so it needs a later time for a receipt of its own.
            let delivered = receipt.deadline.get().saturating_sub(consumer.wait_ms(pending.counted()));
            deadline = deadline.max(LogTime(delivered).min(now).plus_ms(1));
            pending.deliveries = pending.deliveries.saturating_sub(1);
        } else if how.excused {
            pending.excused = pending.excused.saturating_add(1);
            if how.delay_ms == Some(0)
                && consumer.can_park()
                && !self.context.environment.replays_before(PastFeature::PostponeToEnd)
            {
                return self.park(consumer, receipt, pending);
            }
        } else if consumer.is_last(&pending)
            && !self.context.environment.replays_before(PastFeature::PromptDeadLetters)
        {
            return self.fail(consumer, receipt, &pending, Cause::Rejected, &how.error);
        } else if let Some(details) = &mut pending.details {
            details.is_retrying = true;
        }
        self.delete_pending(consumer, receipt)?;
        self.put_pending(consumer, &Receipt { deadline, ..*receipt }, pending)
    }

    /// The pending messages up to the one of a receipt.
    fn earlier(&self, consumer: &Consumer, last: Receipt) -> Outcome<Vec<Receipt>> {
        let mut from = consumer.number.to_be_bytes().to_vec();
        let mut earlier = Vec::new();
        while let Some((subkey, receipt, _)) = self.pending_from(consumer, &from)? {
            if receipt.sequence <= last.sequence {
                earlier.push(receipt);
            }
            from = [&subkey[..], b"\0"].concat();
        }
        Ok(earlier)
    }
}
