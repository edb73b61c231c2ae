//! `objects append`: adds a chunk to an upload.

use synod_proto::objects::v1::{AppendRequest, AppendResponse};
use synod_types::{Error, ErrorCode};

use super::record::Upload;
use super::transition::Transition;
use super::{check_upload_id, digest};
use crate::engine::apply::Apply;
use crate::engine::context::{Context, Failure, Outcome};

/// Maximum size of a chunk. The limit for values can be lower.
const CHUNK_BYTES_MAX: u64 = 1 << 20;

impl Apply for AppendRequest {
    type Response = AppendResponse;

    fn apply(self, context: &mut Context<'_>) -> Outcome<AppendResponse> {
        check_upload_id(&self.upload_id)?;
        check_size(self.data.len() as u64, context.limits().value_bytes.min(CHUNK_BYTES_MAX))?;
        let index = context.environment.index.get();
        let mut transition = Transition::start(context)?;
        let upload = transition.upload(&self.upload_id)?;
        let mut upload = upload.unwrap_or_else(|| Upload { content: index, ..Upload::default() });
        if self.number < upload.chunks {
            let stored = transition.contents().view().chunk(upload.content, self.number)?;
            if stored.as_deref() == Some(&*self.data) {
                return Ok(AppendResponse { chunks: upload.chunks });
            }
            let message = format!("the upload has another chunk {}: use a new upload ID", self.number);
            return Err(Failure::rejected(ErrorCode::Conflict, message));
        }
        if self.number > upload.chunks {
            let message = format!("chunk {} of the upload is missing: append it first", upload.chunks);
            return Err(Failure::rejected(ErrorCode::NotFound, message));
        }
        transition.context.free_chunks(self.data.len())?;
        transition.context.check_disk_space(self.data.len())?;
        upload.digest = digest::update(&upload.digest, &self.data)?;
        transition.contents().put_chunk(upload.content, self.number, &self.data)?;
        upload.chunks += 1;
        upload.size += self.data.len() as u64;
        let chunks = upload.chunks;
        transition.put_upload(&self.upload_id, upload)?;
        transition.finish()?;
        Ok(AppendResponse { chunks })
    }
}

fn check_size(bytes: u64, max: u64) -> Result<(), Error> {
    if (1..=max).contains(&bytes) {
        return Ok(());
    }
    Err(Error::new(ErrorCode::Invalid, format!("the chunk has {bytes} bytes: use 1 to {max}")))
}
