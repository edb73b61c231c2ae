//! The queries of objects: `info`, `read`, `list` and `uploaded`.

use bytes::Bytes;
use synod_proto::objects::v1::{
    InfoRequest, InfoResponse, ListRequest, ListResponse, ReadRequest, ReadResponse, UploadedRequest,
    UploadedResponse,
};
use synod_types::ErrorCode;

use super::record::{self, Header, Stored, Upload};
use crate::engine::context::{Failure, Outcome, View, decode};
use crate::engine::query::Execute;
use crate::records::keys::Record;
use crate::records::page::{Page, first_key};

/// Read access to uploads, objects and chunks.
fn contents<'a>(view: &View<'a>) -> Outcome<View<'a>> {
    Ok(view.within(Header::read(view)?.contents))
}

impl Execute for InfoRequest {
    type Response = InfoResponse;

    fn execute(&self, view: &View<'_>) -> Outcome<InfoResponse> {
        let found = Stored::read(&contents(view)?, &self.name)?;
        let object = found.ok_or_else(|| {
            Failure::rejected(ErrorCode::NotFound, format!("object \"{}\" not found", self.name))
        })?;
        Ok(InfoResponse { object: Some(object.described(self.name.clone())) })
    }
}

impl Execute for ReadRequest {
    type Response = ReadResponse;

    fn execute(&self, view: &View<'_>) -> Outcome<ReadResponse> {
        let chunk = contents(view)?.chunk(self.content, self.number)?;
        let data = chunk.ok_or_else(|| {
            let message =
                format!("chunk {} not found: the object was replaced or deleted; read it again", self.number);
            Failure::rejected(ErrorCode::NotFound, message)
        })?;
        Ok(ReadResponse { data: Bytes::from_owner(data) })
    }
}

impl Execute for ListRequest {
    type Response = ListResponse;

    fn execute(&self, view: &View<'_>) -> Outcome<ListResponse> {
        let (contents, mut page) = (contents(view)?, Page::before(self.end.as_deref(), self.limit));
        let from = first_key(&self.start, &self.after).max(self.prefix.clone().into_bytes());
        for pair in contents.scan_from(Record::Item, &from) {
            let (name, stored) = pair?;
            let bytes = name.len() + stored.len();
            if !name.starts_with(self.prefix.as_bytes()) {
                break;
            }
            let object = decode::<Stored>(stored, "object")?.described(record::name(&name)?);
            if !page.push_at(&name, object, bytes) {
                break;
            }
        }
        Ok(ListResponse { objects: page.items, more: page.more })
    }
}

impl Execute for UploadedRequest {
    type Response = UploadedResponse;

    fn execute(&self, view: &View<'_>) -> Outcome<UploadedResponse> {
        let Upload { chunks, size, .. } =
            Upload::read(&contents(view)?, &self.upload_id)?.unwrap_or_default();
        Ok(UploadedResponse { chunks, size })
    }
}
