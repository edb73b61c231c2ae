//! `top-k list`: returns the most frequent items.

use synod_proto::top_k::v1::{ListRequest, ListResponse};

use super::cells::Cells;
use super::ranking;
use crate::engine::context::{Outcome, View};
use crate::engine::query::Execute;

impl Execute for ListRequest {
    type Response = ListResponse;

    fn execute(&self, view: &View<'_>) -> Outcome<ListResponse> {
        Ok(ListResponse { items: ranking::all(&view.within(Cells::read(view)?.contents))? })
    }
}
