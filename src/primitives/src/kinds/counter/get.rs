//! `counter get`: returns the value, 0 if it was never set.

use synod_proto::counter::v1::{GetRequest, GetResponse};

use crate::engine::context::{Outcome, View};
use crate::engine::query::Execute;

impl Execute for GetRequest {
    type Response = GetResponse;

    fn execute(&self, view: &View<'_>) -> Outcome<GetResponse> {
        Ok(GetResponse { value: super::read(view)? })
    }
}
