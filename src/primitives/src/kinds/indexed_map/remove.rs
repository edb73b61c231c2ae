//! `indexed-map remove`: removes an entry. Its index is not used again.

use synod_proto::indexed_map::v1::{RemoveRequest, RemoveResponse};

use super::Header;
use crate::engine::apply::Apply;
use crate::engine::context::{Context, Outcome};

impl Apply for RemoveRequest {
    type Response = RemoveResponse;

    /// Rejects with `NotFound` if the entry does not exist, and with `Conflict` if it has another version.
    fn apply(self, context: &mut Context<'_>) -> Outcome<RemoveResponse> {
        let contents = Header::read(&context.view())?.contents;
        let (index, found) = super::find(&context.view().within(contents), &self.key, self.index)?;
        super::expect_version(&found, self.expected_version)?;
        Ok(RemoveResponse { removed: Some(super::remove(context, index, found, false)?) })
    }
}
