//! `set contains`: returns whether an element exists.

use synod_proto::set::v1::{ContainsRequest, ContainsResponse};

use crate::engine::bounds;
use crate::engine::context::{Outcome, View};
use crate::engine::query::Execute;

impl Execute for ContainsRequest {
    type Response = ContainsResponse;

    fn execute(&self, view: &View<'_>) -> Outcome<ContainsResponse> {
        bounds::key(&view.environment, "element", &self.element)?;
        Ok(ContainsResponse { contains: super::read(view, &self.element)?.is_some() })
    }
}
