//! `t-digest merge`: adds the values of another digest.

use synod_proto::t_digest::v1::{MergeRequest, MergeResponse};

use super::centroids;
use super::record::Header;
use crate::engine::apply::Apply;
use crate::engine::context::{Context, Outcome};

impl Apply for MergeRequest {
    type Response = MergeResponse;

    fn apply(self, context: &mut Context<'_>) -> Outcome<MergeResponse> {
        let others = centroids::import(&self.digest.unwrap_or_default())?;
        if !others.is_empty() {
            Header::read(&context.view())?.merge(context, others)?;
            super::emit(context, false)?;
        }
        Ok(MergeResponse {})
    }
}
