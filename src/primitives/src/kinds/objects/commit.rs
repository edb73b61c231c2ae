//! `objects commit`: turns an upload into an object.

use synod_proto::objects::v1::event::{Event as EventKind, Stored as StoredEvent};
use synod_proto::objects::v1::{CommitRequest, CommitResponse};
use synod_types::{ErrorCode, PastFeature};

use super::record::{Stored, Upload};
use super::transition::Transition;
use super::{check_upload_id, digest};
use crate::engine::apply::Apply;
use crate::engine::bounds;
use crate::engine::context::{Context, Failure, Outcome, View};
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
        let (version, modified_ms) = (context.version().get(), context.environment.wall_ms());
        let mut transition = Transition::start(context)?;
        let found = transition.upload(&self.upload_id)?;
        if found.is_none()
            && let Some(object) = committed(&transition.contents().view(), &self)?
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
            if let Some(object) = discard_repetition(transition, &self, found)? {
                return Ok(CommitResponse { object: Some(object.described(self.name)) });
            }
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

/// The object that an earlier commit of the same upload has stored, unless the upload has started again.
pub(super) fn committed(contents: &View<'_>, request: &CommitRequest) -> Outcome<Option<Stored>> {
    let is_same = |object: &Stored| {
        object.upload_id == request.upload_id
            && is_expected(request, object.chunks, object.size, &object.sha256)
    };
    let object = Stored::read(contents, &request.name)?.filter(is_same);
    Ok(if Upload::read(contents, &request.upload_id)?.is_none() { object } else { None })
}

/// Removes an upload that repeats the one of the stored object, and returns this object. A client that has missed the response
/// of its commit finds no upload to resume, and sends everything again.
fn discard_repetition(
    mut transition: Transition<'_, '_>,
    request: &CommitRequest,
    upload: Option<Upload>,
) -> Outcome<Option<Stored>> {
    let (Some(upload), Some(object)) = (upload, transition.object(&request.name)?) else { return Ok(None) };
    let sha256 = digest::finish(&upload.digest)?;
    let is_same = (&object.upload_id, &object.metadata, &object.sha256)
        == (&request.upload_id, &request.metadata, &sha256)
        && is_expected(request, upload.chunks, upload.size, &sha256);
    if !is_same || transition.context.environment.replays_before(PastFeature::RetriesWithoutConflict) {
        return Ok(None);
    }
    transition.contents().discard_chunks(upload.content)?;
    transition.remove_upload(&request.upload_id, &upload)?;
    transition.finish()?;
    Ok(Some(object))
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
