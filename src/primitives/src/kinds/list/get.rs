//! `list get`: returns the values from a position on.

use synod_proto::list::v1::{GetRequest, GetResponse};

use super::Values;
use crate::engine::context::{Outcome, View};
use crate::engine::query::Execute;
use crate::records::page::Page;
use crate::records::tree::Place;

impl Execute for GetRequest {
    type Response = GetResponse;

    fn execute(&self, view: &View<'_>) -> Outcome<GetResponse> {
        let list = Values::read(view)?;
        let mut page = Page::new(self.limit.into());
        if self.position < list.values.len() {
            list.values.fill(view, Place::Position(self.position), &mut page)?;
        }
        let values = page.items.into_iter().map(|element| element.value).collect();
        Ok(GetResponse { values, len: list.values.len(), version: list.version })
    }
}
