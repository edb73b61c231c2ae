//! `indexed-map append`: adds an entry with the next index.

use synod_proto::indexed_map::v1::event::{Appended, Event as EventKind};
use synod_proto::indexed_map::v1::{AppendRequest, AppendResponse};
use synod_types::ErrorCode;

use super::{Header, Stored};
use crate::engine::apply::Apply;
use crate::engine::context::{Context, Failure, Outcome};
use crate::engine::{bounds, recovery};
use crate::features::options::SharedOptions;
use crate::records::keys::Record;

impl Apply for AppendRequest {
    type Response = AppendResponse;

    /// Rejects with `AlreadyExists` if the key exists.
    fn apply(self, context: &mut Context<'_>) -> Outcome<AppendResponse> {
        let Self { key, value, ttl_ms, .. } = self;
        bounds::name("key", &key, context.limits().key_bytes)?;
        bounds::value(context.limits(), &value)?;
        bounds::ttl(ttl_ms)?;
        let mut header = Header::read(&context.view())?;
        if context.view().within(header.contents).get(Record::Request, key.as_bytes())?.is_some() {
            return Err(Failure::rejected(ErrorCode::AlreadyExists, "the key already exists"));
        }
        let options = SharedOptions::read(context)?;
        options.check_len(header.entries, 1)?;
        let ttl_ms = ttl_ms.or(options.default_ttl_ms);
        let version = context.version().get();
        if header.contents == 0 {
            header.contents = version;
        }
        if header.last_index == 0 {
            header.last_index = recovery::floor(&context.view())?;
        }
        header.last_index += 1;
        header.entries += 1;
        header.write(context)?;
        let mut contents = context.within(header.contents);
        contents.put(Record::Request, key.as_bytes(), &header.last_index.to_be_bytes())?;
        let stored = Stored { key, value, version, timer: None };
        let entry = stored.write(&mut contents, header.last_index, ttl_ms, None)?;
        let key = entry.key.clone();
        super::emit(context, &key, EventKind::Appended(Appended { entry: Some(entry) }));
        Ok(AppendResponse { index: header.last_index, version })
    }
}
