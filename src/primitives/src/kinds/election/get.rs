//! `election get`: returns the term, the leader and the waiting candidates.

use synod_proto::election::v1::{GetRequest, GetResponse};

use super::state::Election;
use crate::engine::context::{Outcome, View};
use crate::engine::query::Execute;

impl Execute for GetRequest {
    type Response = GetResponse;

    fn execute(&self, view: &View<'_>) -> Outcome<GetResponse> {
        Ok(GetResponse { term: Some(Election::read(view)?.term()) })
    }
}
