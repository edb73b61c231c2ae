//! `stream fetch`: delivers messages of a consumer, or adds the request to those that wait. `stream withdraw` ends the wait.

use synod_proto::stream::v1::{
    FetchRequest, FetchResponse, RejectRequest, WithdrawRequest, WithdrawResponse,
};

use super::delivery::Deliveries;
use super::record::Pending;
use super::transition::Transition;
use crate::engine::apply::Apply;
use crate::engine::bounds;
use crate::engine::context::{Context, Outcome};
use crate::engine::references::Holder;
use crate::features::failures;
use crate::features::waiting::{self, Waiter};
use crate::records::keys::{self, Record};
use crate::records::page::Page;

/// How long a request that does not want to wait can wait for a message that this command did not reach.
const REACH_MS: u64 = 1_000;

/// How many messages one withdrawal returns. All replicas must use the same number.
const RETURNED_MAX: usize = 1_000;

impl Apply for FetchRequest {
    type Response = FetchResponse;

    /// Rejects with `NotFound` if the consumer does not exist, with `ResourceExhausted` if too many requests wait, and with
    /// `AlreadyExists` if a request of another session with the same ID waits.
    fn apply(self, context: &mut Context<'_>) -> Outcome<FetchResponse> {
        let count = self.count.max(1);
        bounds::name("request_id", &self.request_id, 128)?;
        bounds::number("count", count, 1, context.limits().transaction_operations)?;
        bounds::wait(self.max_wait_ms)?;
        failures::check_worker(&self.worker)?;
        let (position, session) = (context.environment.position.get(), context.environment.session.get());
        let waits = FetchResponse { deliveries: Vec::new(), waiting: true, position };
        if waiting::is_repeated(context, &self.request_id)? {
            return Ok(waits);
        }
        let mut transition = Transition::start(context)?;
        let mut consumer = transition.consumer(&self.consumer)?;
        let max_wait_ms = self.max_wait_ms.unwrap_or(0);
        // Checked before anything is delivered, because a rejected command changes nothing.
        let can_wait = waiting::check(transition.context, transition.header.waiting);
        let has_messages = consumer.next_sequence <= transition.header.last_sequence || consumer.pending > 0;
        if max_wait_ms > 0 && !has_messages {
            can_wait.clone()?;
        }
        transition.used(&mut consumer);
        let Self { request_id, consumer: name, worker, .. } = self;
        let waiter = Waiter { request_id, session, count, consumer: name, worker, ..Waiter::default() };
        // Earlier requests that wait come first, unless suspects can be the reason for their wait.
        let Deliveries { page: Page { items: deliveries, .. }, payloads, is_withheld, .. } =
            if consumer.waiting == 0 || consumer.has_suspects() {
                transition.deliver(&mut consumer, &waiter)?
            } else {
                Deliveries::new(count)
            };
        transition.context.refer(Holder::Fetch, payloads);
        let has_more = consumer.next_sequence <= transition.header.last_sequence && consumer.capacity() > 0;
        let max_wait_ms = if has_more && !is_withheld { max_wait_ms.max(REACH_MS) } else { max_wait_ms };
        let waiting = deliveries.is_empty() && max_wait_ms > 0 && can_wait.is_ok();
        if waiting {
            transition.enqueue(&mut consumer, waiter, max_wait_ms)?;
        }
        transition.save(consumer)?;
        transition.finish()?;
        Ok(if waiting { waits } else { FetchResponse { deliveries, ..FetchResponse::default() } })
    }
}

impl Apply for WithdrawRequest {
    type Response = WithdrawResponse;

    fn apply(self, context: &mut Context<'_>) -> Outcome<WithdrawResponse> {
        let waiter = waiting::of_session(context, self.session_id, &self.request_id)?;
        if waiter.is_none() && self.unseen_after.is_none() {
            return Ok(WithdrawResponse::default());
        }
        let mut transition = Transition::start(context)?;
        if let Some((place, waiter)) = &waiter {
            transition.withdraw(place, waiter)?;
        }
        let returned = match self.unseen_after {
            Some(seen) => transition.return_unseen(&self.consumer, &self.request_id, seen)?,
            None => 0,
        };
        transition.finish()?;
        Ok(WithdrawResponse { was_waiting: waiter.is_some(), returned })
    }
}

impl Transition<'_, '_> {
    /// Undoes the deliveries to a request after an index. Returns their number.
    fn return_unseen(&mut self, consumer: &str, request_id: &str, seen: u64) -> Outcome<u64> {
        let Some(mut consumer) = self.find_consumer(consumer)? else { return Ok(0) };
        let (view, taker, mut unseen) = (self.view(), failures::request_tag(request_id), Vec::new());
        let range = keys::data_range(view.primitive, Record::Holder, &consumer.number.to_be_bytes());
        for pair in view.store.scan_back(view.table, range) {
            let (key, stored) = pair?;
            unseen.extend(Pending::of(&consumer, keys::subkey(&key), stored)?.filter(|(_, pending)| {
                pending.details.as_ref().is_some_and(|it| it.taker == taker && it.index > seen)
            }));
            if unseen.len() == RETURNED_MAX || view.is_exhausted() {
                break;
            }
        }
        let (returned, how) = (unseen.len() as u64, RejectRequest { unstarted: true, ..Default::default() });
        for (receipt, pending) in unseen {
            self.reject(&mut consumer, &receipt, pending, &how)?;
        }
        self.serve(&mut consumer)?;
        self.save(consumer)?;
        Ok(returned)
    }
}
