//! `queue receive`: delivers messages, or adds the request to those that wait.

use synod_proto::queue::v1::event::{Event as EventKind, Received};
use synod_proto::queue::v1::{ReceiveRequest, ReceiveResponse};

use super::transition::Transition;
use crate::engine::apply::Apply;
use crate::engine::bounds;
use crate::engine::context::{Context, Outcome};
use crate::engine::references::Holder;
use crate::features::failures;
use crate::features::waiting::{self, Waiter};

/// How long a request that does not want to wait can wait for a message behind dead letters.
const REACH_MS: u64 = 1_000;

impl Apply for ReceiveRequest {
    type Response = ReceiveResponse;

    /// Rejects with `ResourceExhausted` if too many requests wait, and with `AlreadyExists` if a request of another session
    /// with the same ID waits.
    fn apply(self, context: &mut Context<'_>) -> Outcome<ReceiveResponse> {
        let count = self.count.max(1);
        bounds::name("request_id", &self.request_id, 128)?;
        bounds::number("count", count, 1, context.limits().transaction_operations)?;
        super::check_visibility(self.visibility_ms)?;
        bounds::wait(self.max_wait_ms)?;
        failures::check_worker(&self.worker)?;
        let position = context.environment.position.get();
        let waits = ReceiveResponse { messages: Vec::new(), waiting: true, position };
        if waiting::is_repeated(context, &self.request_id)? {
            return Ok(waits);
        }
        let session = context.environment.session.get();
        let mut transition = Transition::start(context)?;
        let max_wait_ms = self.max_wait_ms.unwrap_or(0);
        if max_wait_ms > 0 && transition.header.ready == 0 {
            waiting::check(transition.context, transition.header.waiting)?;
        }
        let Self { request_id, visibility_ms, max_deliveries, back, worker, .. } = self;
        let waiter = Waiter {
            request_id,
            session,
            count,
            visibility_ms,
            max_deliveries,
            back,
            worker,
            ..Waiter::default()
        };
        let (messages, payloads) = transition.deliver(&waiter)?;
        transition.context.refer(Holder::Receive, payloads);
        let received = messages.len() as u64;
        transition.report(received, EventKind::Received(Received { count: received }));
        // Behind many dead letters, there can be a message that this command did not reach.
        let is_withheld =
            !transition.is_open() || (transition.header.has_suspects() && transition.can_deliver());
        let has_more = transition.header.ready > 0 && !is_withheld;
        let max_wait_ms = if has_more { max_wait_ms.max(REACH_MS) } else { max_wait_ms };
        let waiting = messages.is_empty() && max_wait_ms > 0;
        if waiting {
            if is_withheld {
                waiting::check(transition.context, transition.header.waiting)?;
            }
            transition.enqueue(waiter, max_wait_ms)?;
        }
        transition.finish()?;
        Ok(if waiting { waits } else { ReceiveResponse { messages, ..ReceiveResponse::default() } })
    }
}
