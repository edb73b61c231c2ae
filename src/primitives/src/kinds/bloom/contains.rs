//! `bloom contains`: returns whether items are present.

use synod_proto::bloom::v1::{ContainsRequest, ContainsResponse};

use super::size::Filter;
use crate::engine::context::{Outcome, View};
use crate::engine::query::Execute;
use crate::features::sketch::{self, Blocks};

impl Execute for ContainsRequest {
    type Response = ContainsResponse;

    fn execute(&self, view: &View<'_>) -> Outcome<ContainsResponse> {
        sketch::check_count("items", self.items.len())?;
        let filter = Filter::read(view)?;
        let (mut blocks, contents) = (Blocks::default(), view.within(filter.contents));
        let present = self.items.iter().map(|item| filter.contains(&contents, &mut blocks, item));
        Ok(ContainsResponse { present: present.collect::<Outcome<_>>()? })
    }
}
