//! `queue withdraw`: ends a request whose client is gone or has lost the response.

use synod_proto::queue::v1::{RejectRequest, WithdrawRequest, WithdrawResponse};

use super::record::Taken;
use super::transition::Transition;
use crate::engine::apply::Apply;
use crate::engine::context::{Context, Outcome, View, decode};
use crate::features::{failures, waiting};
use crate::records::keys::{self, Record};

/// How many hidden messages one command examines, and how many it returns. All replicas must use the same numbers.
const EXAMINED_MAX: usize = 10_000;
const RETURNED_MAX: usize = 1_000;

impl Apply for WithdrawRequest {
    type Response = WithdrawResponse;

    fn apply(self, context: &mut Context<'_>) -> Outcome<WithdrawResponse> {
        let waiter = waiting::of_session(context, self.session_id, &self.request_id)?;
        let mut response = WithdrawResponse { was_waiting: waiter.is_some(), returned: 0 };
        if waiter.is_none() && self.unseen_after.is_none() {
            return Ok(response);
        }
        let mut transition = Transition::start(context)?;
        if let Some((place, waiter)) = waiter {
            transition.give_up(place, waiter)?;
        }
        if let Some(after) = self.unseen_after {
            let receipts = unseen(&transition.view(), failures::request_tag(&self.request_id), after)?;
            response.returned =
                transition.reject(&RejectRequest { receipts, unstarted: true, ..Default::default() })?;
        }
        transition.finish()?;
        Ok(response)
    }
}

/// The receipts of a request that are greater than `after`. A lost response is recent, so the search starts with the newest.
fn unseen(contents: &View<'_>, taker: u64, after: u64) -> Outcome<Vec<u64>> {
    let (hidden, mut receipts) = (keys::data_range(contents.primitive, Record::Holder, b""), Vec::new());
    for pair in contents.store.scan_back(contents.table, hidden).take(EXAMINED_MAX) {
        let (key, stored) = pair?;
        let receipt = keys::subkey_number(keys::subkey(&key)).unwrap_or_default();
        if receipt <= after || receipts.len() == RETURNED_MAX || contents.is_exhausted() {
            break;
        }
        if decode::<Taken>(stored, "message")?.taker == taker {
            receipts.push(receipt);
        }
    }
    Ok(receipts)
}
