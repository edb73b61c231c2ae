//! `count-min query`: returns the estimated counts of items.

use synod_proto::count_min::v1::{QueryRequest, QueryResponse};

use super::table::Table;
use crate::engine::context::{Outcome, View};
use crate::engine::query::Execute;
use crate::features::sketch::{self, Blocks};

impl Execute for QueryRequest {
    type Response = QueryResponse;

    fn execute(&self, view: &View<'_>) -> Outcome<QueryResponse> {
        sketch::check_count("items", self.items.len())?;
        let table = Table::read(view)?;
        let (mut blocks, contents) = (Blocks::default(), view.within(table.contents));
        let counts = self.items.iter().map(|item| table.get(&contents, &mut blocks, item));
        Ok(QueryResponse { counts: counts.collect::<Outcome<_>>()?, total: table.total })
    }
}
