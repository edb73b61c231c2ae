//! `objects abort`: removes an upload.

use synod_proto::objects::v1::{AbortRequest, AbortResponse};

use super::transition::Transition;
use crate::engine::apply::Apply;
use crate::engine::context::{Context, Outcome};

impl Apply for AbortRequest {
    type Response = AbortResponse;

    fn apply(self, context: &mut Context<'_>) -> Outcome<AbortResponse> {
        let mut transition = Transition::start(context)?;
        let Some(upload) = transition.upload(&self.upload_id)? else {
            return Ok(AbortResponse { aborted: false });
        };
        transition.contents().discard_chunks(upload.content)?;
        transition.remove_upload(&self.upload_id, &upload)?;
        transition.finish()?;
        Ok(AbortResponse { aborted: true })
    }
}
