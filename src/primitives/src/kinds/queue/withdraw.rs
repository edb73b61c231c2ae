//! `queue withdraw`: ends a waiting request, whose client is gone.

use synod_proto::queue::v1::{WithdrawRequest, WithdrawResponse};

use super::transition::Transition;
use crate::engine::apply::Apply;
use crate::engine::context::{Context, Outcome};
use crate::features::waiting;

impl Apply for WithdrawRequest {
    type Response = WithdrawResponse;

    fn apply(self, context: &mut Context<'_>) -> Outcome<WithdrawResponse> {
        let Some((place, waiter)) = waiting::of_session(context, self.session_id, &self.request_id)? else {
            return Ok(WithdrawResponse { was_waiting: false });
        };
        let mut transition = Transition::start(context)?;
        transition.give_up(place, waiter)?;
        transition.finish()?;
        Ok(WithdrawResponse { was_waiting: true })
    }
}
