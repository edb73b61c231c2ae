//! `top-k query`: returns the counts of items.

use synod_proto::top_k::v1::{QueryRequest, QueryResponse};

use super::cells::Cells;
use super::ranking;
use crate::engine::context::{Outcome, View};
use crate::engine::query::Execute;
use crate::features::sketch;

impl Execute for QueryRequest {
    type Response = QueryResponse;

    fn execute(&self, view: &View<'_>) -> Outcome<QueryResponse> {
        sketch::check_count("items", self.items.len())?;
        let cells = Cells::read(view)?;
        let contents = view.within(cells.contents);
        let counts = self.items.iter().map(|item| match ranking::count_of(&contents, item)? {
            None if self.unlisted => cells.estimate(&contents, item),
            listed => Ok(listed.unwrap_or(0)),
        });
        Ok(QueryResponse { counts: counts.collect::<Outcome<_>>()? })
    }
}
