//! A request ID that its client has sent before: the response is the current state of the request.

use synod_proto::lock::v1::AcquireResponse;
use synod_types::{ErrorCode, Fence};

use super::acquire::{granted, queued};
use super::calls;
use super::record::{Holder, Owner, State, Waiter};
use crate::engine::context::{Context, Failure, Outcome, View};
use crate::records::keys::Record;

/// Returns the state of a request. Records that its client still wants it, so that an earlier release does not end it when it
/// arrives later. Rejects with `AlreadyExists` if the request belongs to another client.
pub(super) fn repeat(context: &mut Context<'_>, claim: &Waiter, state: State) -> Outcome<AcquireResponse> {
    let response = match state {
        State::Held(fence) => {
            let fence = Fence(fence);
            let mut holder = Holder::expect(&context.view(), fence)?;
            check_owner(context, claim, holder.owner())?;
            let share = holder.share(&claim.request_id).ok_or_else(|| Failure::unreadable("lock holder"))?;
            let left_ms = share.lease.map(|lease| lease.left_ms(&context.view())).transpose()?;
            claim.calls.iter().for_each(|call| calls::add(&mut share.calls, *call));
            holder.write(context, fence)?;
            granted(fence, left_ms)
        }
        State::Waiting(place) => {
            let mut waiter = Waiter::expect(&context.view(), place)?;
            check_owner(context, claim, waiter.owner())?;
            claim.calls.iter().for_each(|call| calls::add(&mut waiter.calls, *call));
            context.write(Record::Queue, &place.to_be_bytes(), &waiter)?;
            queued(&context.view(), ahead_of(&context.view(), place)?)
        }
    };
    context.supersede(&claim.request_id)?;
    Ok(response)
}

fn check_owner(context: &Context<'_>, claim: &Waiter, owner: Owner) -> Outcome<()> {
    if owner.is_sender(&context.environment) {
        return Ok(());
    }
    let message =
        format!("request ID \"{}\" is used by another client: use a new request ID", claim.request_id);
    Err(Failure::rejected(ErrorCode::AlreadyExists, message))
}

fn ahead_of(view: &View<'_>, place: u64) -> Outcome<u64> {
    let mut ahead = 0;
    for pair in view.scan(Record::Queue) {
        if *pair?.0 >= place.to_be_bytes()[..] {
            break;
        }
        ahead += 1;
    }
    Ok(ahead)
}
