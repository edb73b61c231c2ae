//! `lock check fence`: returns whether a fencing token belongs to a current grant.

use synod_proto::lock::v1::{CheckFenceRequest, CheckFenceResponse};
use synod_types::Fence;

use super::record::Holder;
use crate::engine::context::{Outcome, View};
use crate::engine::query::Execute;

impl Execute for CheckFenceRequest {
    type Response = CheckFenceResponse;

    fn execute(&self, view: &View<'_>) -> Outcome<CheckFenceResponse> {
        Ok(CheckFenceResponse { current: Holder::read(view, Fence(self.fence))?.is_some() })
    }
}
