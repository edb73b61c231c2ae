//! `indexed-map update`: replaces the value of an entry, which keeps its index.

use synod_proto::indexed_map::v1::event::{Event as EventKind, Updated};
use synod_proto::indexed_map::v1::{UpdateRequest, UpdateResponse};

use super::{Header, Stored};
use crate::engine::apply::Apply;
use crate::engine::bounds;
use crate::engine::context::{Context, Outcome};
use crate::features::options::SharedOptions;

impl Apply for UpdateRequest {
    type Response = UpdateResponse;

    /// Rejects with `NotFound` if the entry does not exist, and with `Conflict` if it has another version.
    fn apply(self, context: &mut Context<'_>) -> Outcome<UpdateResponse> {
        bounds::value(context.limits(), &self.value)?;
        bounds::ttl(self.ttl_ms)?;
        let ttl_ms = SharedOptions::ttl_ms(context, self.ttl_ms)?;
        let contents = Header::read(&context.view())?.contents;
        let (index, found) = super::find(&context.view().within(contents), &self.key, self.index)?;
        super::expect_version(&found, self.expected_version)?;
        let version = context.version().get();
        let stored = Stored { key: found.key.clone(), value: self.value, version, timer: None };
        let entry = stored.write(&mut context.within(contents), index, ttl_ms, found.timer)?;
        let previous = Some(found.entry(index));
        let key = entry.key.clone();
        let updated = Updated { entry: Some(entry), previous: previous.clone() };
        super::emit(context, &key, EventKind::Updated(updated));
        Ok(UpdateResponse { version, previous })
    }
}
