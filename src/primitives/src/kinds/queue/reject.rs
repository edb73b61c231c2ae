//! `queue reject`: returns received messages to the queue.

use synod_proto::queue::v1::event::{Event as EventKind, Returned};
use synod_proto::queue::v1::{RejectRequest, RejectResponse};
use synod_types::PastFeature;

use super::checks;
use super::delays::Delay;
use super::transition::Transition;
use crate::engine::apply::Apply;
use crate::engine::bounds;
use crate::engine::context::{Context, Outcome};
use crate::features::failures::{self, Cause};
use crate::features::outcomes::End;

impl Apply for RejectRequest {
    type Response = RejectResponse;

    fn apply(self, context: &mut Context<'_>) -> Outcome<RejectResponse> {
        bounds::count("receipts", self.receipts.len(), context.limits().transaction_operations.min(1_000))?;
        checks::delay(self.delay_ms, self.dead)?;
        if u8::from(self.unstarted) + u8::from(self.excused) + u8::from(self.dead) > 1 {
            return Err(checks::invalid("unstarted, excused and dead exclude each other: set only one"));
        }
        let mut transition = Transition::start(context)?;
        let rejected = transition.reject(&self)?;
        transition.finish()?;
        Ok(RejectResponse { rejected })
    }
}

impl Transition<'_, '_> {
    /// Executes a valid request, and returns the number of its messages.
    pub(super) fn reject(&mut self, request: &RejectRequest) -> Outcome<u64> {
        let mut messages = Vec::new();
        for &receipt in &request.receipts {
            let Some(message) = self.received(receipt)? else { continue };
            self.unhide(&message, receipt)?;
            messages.push(message);
        }
        // This event comes first, because a message can expire when it returns.
        let count = messages.len() as u64;
        self.report(count, EventKind::Returned(Returned { count }));
        let (has_failed, error) =
            (!request.unstarted && !request.excused, failures::error_text(&request.error));
        let delay = Delay { length_ms: request.delay_ms.unwrap_or(0), has_failed };
        let yields = request.excused
            && request.delay_ms == Some(0)
            && !self.context.environment.replays_before(PastFeature::PostponeToEnd);
        self.count(End::Failed, if has_failed { count } else { 0 });
        for message in messages {
            let mut message = if yields { self.move_to_end(message)? } else { message };
            message.deliveries = message.deliveries.saturating_sub(request.unstarted.into());
            message.excused = message.excused.saturating_add(request.excused.into()).min(message.deliveries);
            message.touch(&self.context.environment);
            if has_failed {
                self.note_failure(&mut message, Cause::Rejected, &error);
            } else if !error.is_empty() {
                message.last_error = self.if_space(&error);
            }
            if request.dead {
                self.add_dead(message, Cause::Terminated)?;
            } else {
                self.put_back(message, delay, Cause::Rejected)?;
            }
        }
        Ok(count)
    }
}
