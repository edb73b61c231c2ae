//! `queue extend`: restarts the visibility timeout of a received message.

use synod_proto::queue::v1::{ExtendRequest, ExtendResponse};
use synod_types::ErrorCode;

use super::transition::Transition;
use crate::engine::apply::Apply;
use crate::engine::context::{Context, Failure, Outcome};

impl Apply for ExtendRequest {
    type Response = ExtendResponse;

    /// Rejects with `NotHeld` if the message was delivered again, or removed.
    fn apply(self, context: &mut Context<'_>) -> Outcome<ExtendResponse> {
        let Self { receipt, visibility_ms, .. } = self;
        super::check_visibility(visibility_ms)?;
        let mut transition = Transition::start(context)?;
        let Some(mut message) = transition.received(receipt)? else {
            let message =
                format!("receipt {receipt} is no longer valid: the message was delivered again, or removed");
            return Err(Failure::rejected(ErrorCode::NotHeld, message));
        };
        transition.lift(&message, receipt)?;
        message.taker = 0;
        let until = transition.context.now().plus_ms(visibility_ms);
        transition.hide(message, receipt, until, visibility_ms)?;
        transition.finish()?;
        Ok(ExtendResponse {})
    }
}
