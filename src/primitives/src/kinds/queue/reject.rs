//! `queue reject`: returns received messages to the queue.

use synod_proto::queue::v1::event::{Event as EventKind, Returned};
use synod_proto::queue::v1::{RejectRequest, RejectResponse};

use super::transition::Transition;
use crate::engine::apply::Apply;
use crate::engine::bounds;
use crate::engine::context::{Context, Outcome};
use crate::features::failures::Cause;

impl Apply for RejectRequest {
    type Response = RejectResponse;

    fn apply(self, context: &mut Context<'_>) -> Outcome<RejectResponse> {
        bounds::count("receipts", self.receipts.len(), context.limits().transaction_operations.min(1_000))?;
        bounds::delay(self.delay_ms)?;
        let mut transition = Transition::start(context)?;
        let mut messages = Vec::new();
        for receipt in self.receipts {
            let Some(message) = transition.received(receipt)? else { continue };
            transition.unhide(&message, receipt)?;
            messages.push(message);
        }
        // This event comes first, because a message can expire when it returns.
        let rejected = messages.len() as u64;
        transition.report(rejected, EventKind::Returned(Returned { count: rejected }));
        for mut message in messages {
            message.deliveries = message.deliveries.saturating_sub(self.unstarted.into());
            transition.put_back(message, self.delay_ms.unwrap_or(0), Cause::Rejected)?;
        }
        transition.finish()?;
        Ok(RejectResponse { rejected })
    }
}
