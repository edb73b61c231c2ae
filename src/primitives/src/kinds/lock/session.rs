//! End of a session that holds or waits for a lock.

use synod_proto::lock::v1::event::Reason;
use synod_types::Fence;

use super::record::{Holder, Request, State, Waiter};
use super::transition::Transition;
use crate::engine::context::{Context, Failure, Outcome};

/// Ends all requests of an ended session before another request is granted. A request that outlives its session keeps the
/// lock until its lease expires, and can continue in another session.
pub(super) fn session_ended(context: &mut Context<'_>, request_ids: Vec<Vec<u8>>) -> Outcome<()> {
    let mut transition = Transition::start(context)?;
    for request_id in request_ids {
        let request_id = str::from_utf8(&request_id).map_err(|_| Failure::unreadable("lock request"))?;
        let view = transition.context.view();
        match Request::read(&view, request_id)? {
            Some(State::Held(fence)) => {
                let fence = Fence(fence);
                let mut holder = Holder::expect(&view, fence)?;
                if holder.share(request_id).is_some_and(|share| share.outlives_session) {
                    holder.session = 0;
                    holder.write(transition.context, fence)?;
                    continue;
                }
                transition.lose(fence, &mut holder, request_id, Reason::SessionEnded)?;
            }
            Some(State::Waiting(place)) => {
                let waiter = Waiter::expect(&view, place)?;
                transition.give_up(place, waiter, Reason::SessionEnded)?;
            }
            None => return Err(Failure::unreadable("lock request")),
        }
    }
    transition.finish()
}
