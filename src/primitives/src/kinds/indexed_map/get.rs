//! `indexed-map get`: returns an entry by its key or index.

use synod_proto::indexed_map::v1::{GetRequest, GetResponse};

use super::Header;
use crate::engine::context::{Outcome, View};
use crate::engine::query::Execute;

impl Execute for GetRequest {
    type Response = GetResponse;

    /// Rejects with `NotFound` if the entry does not exist.
    fn execute(&self, view: &View<'_>) -> Outcome<GetResponse> {
        let contents = view.within(Header::read(view)?.contents);
        let (index, found) = super::find(&contents, &self.key, self.index)?;
        Ok(GetResponse { entry: Some(found.entry(index)) })
    }
}
