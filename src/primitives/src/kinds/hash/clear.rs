//! `hash clear`: removes all keys on this partition, with one event for all of them.

use synod_proto::hash::v1::{ClearRequest, ClearResponse};

use crate::engine::apply::Apply;
use crate::engine::context::{Context, Outcome};

impl Apply for ClearRequest {
    type Response = ClearResponse;

    fn apply(self, context: &mut Context<'_>) -> Outcome<ClearResponse> {
        Ok(ClearResponse { removed: super::clear(context)? })
    }
}
