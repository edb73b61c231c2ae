//! `objects commit`: turns an upload into an object.

use synod_proto::objects::v1::event::{Event as EventKind, Stored as StoredEvent};
use synod_proto::objects::v1::{CommitRequest, CommitResponse};
use synod_types::ErrorCode;

use super::record::{Stored, Upload};
use super::transition::Transition;
use super::{check_upload_id, digest};
use crate::engine::apply::Apply;
use crate::engine::bounds;
use crate::engine::context::{Context, Failure, Outcome};
use crate::features::options::SharedOptions;

/// Maximum size of the metadata of an object.
const METADATA_BYTES_MAX: u64 = 4_096;

impl Apply for CommitRequest {
    type Response = CommitResponse;

    fn apply(self, context: &mut Context<'_>) -> Outcome<CommitResponse> {
        bounds::name("name of the object", &self.name, context.limits().key_bytes)?;
        check_upload_id(&self.upload_id)?;
        bounds::text("metadata", &self.metadata, METADATA_BYTES_MAX)?;
        bounds::ttl(self.ttl_ms)?;
        let options = SharedOptions::read(context)?;
        let (version, modified_ms) = (context.version().get(), context.now().get());
        let mut transition = Transition::start(context)?;
        let found = transition.upload(&self.upload_id)?;
        if found.is_none()
            && let Some(object) = transition.object(&self.name)?
            && object.upload_id == self.upload_id
            && is_expected(&self, object.chunks, object.size, &object.sha256)
        {
            return Ok(CommitResponse { object: Some(object.described(self.name)) });
        }
        if found.is_none() && self.chunks > 0 {
            let message =
                "the upload does not exist: it was committed, aborted, or had no progress for 1 hour";
            return Err(Failure::rejected(ErrorCode::NotFound, message));
        }
        let current = transition.object(&self.name)?.map_or(0, |object| object.version);
        if let Some(expected) = self.expected_version.filter(|expected| *expected != current) {
            let message = format!("expected version {expected}, but found version {current}");
            return Err(Failure::rejected(ErrorCode::Conflict, message));
        }
        options.check_len(transition.header.objects, u64::from(current == 0))?;
        let upload = found.clone().unwrap_or_default();
        let sha256 = digest::finish(&upload.digest)?;
        if !is_expected(&self, upload.chunks, upload.size, &sha256) {
            return Err(different(&self, &upload, &sha256));
        }
        if let Some(upload) = found {
            transition.remove_upload(&self.upload_id, &upload)?;
        }
        let Upload { content, chunks, size, .. } = upload;
        let (upload_id, metadata) = (self.upload_id, self.metadata);
        let mut object =
            Stored { content, chunks, size, sha256, version, modified_ms, upload_id, metadata, timer: None };
        transition.put_object(&self.name, &mut object, self.ttl_ms.or(options.default_ttl_ms))?;
        let object = Some(object.described(self.name.clone()));
        super::emit(
            transition.context,
            &self.name,
            EventKind::Stored(StoredEvent { object: object.clone() }),
        );
        transition.finish()?;
        Ok(CommitResponse { object })
    }
}

/// Whether this is the content that the request expects.
fn is_expected(request: &CommitRequest, chunks: u64, size: u64, sha256: &[u8]) -> bool {
    (request.chunks, request.size) == (chunks, size)
        && (request.sha256.is_empty() || request.sha256 == sha256)
}

fn different(request: &CommitRequest, upload: &Upload, sha256: &[u8]) -> Failure {
    let message = format!(
        "the upload has {} chunks, {} bytes and the SHA-256 {}, but the commit expects {} chunks, {} bytes and {}",
        upload.chunks,
        upload.size,
        hexadecimal(sha256),
        request.chunks,
        request.size,
        hexadecimal(&request.sha256),
    );
    Failure::rejected(ErrorCode::Conflict, message)
}

/// At most 32 bytes.
fn hexadecimal(bytes: &[u8]) -> String {
    bytes.iter().take(32).map(|byte| format!("{byte:02x}")).collect()
}
