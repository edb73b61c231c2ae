//! `queue clear`: removes all messages, with one event for all of them.

use synod_proto::queue::v1::{ClearRequest, ClearResponse};

use super::transition::Transition;
use crate::engine::apply::Apply;
use crate::engine::context::{Context, Outcome};

impl Apply for ClearRequest {
    type Response = ClearResponse;

    fn apply(self, context: &mut Context<'_>) -> Outcome<ClearResponse> {
        let mut transition = Transition::start(context)?;
        let removed = transition.clear()?;
        transition.finish()?;
        Ok(ClearResponse { removed })
    }
}
