//! Reads a whole keyspace, or an import in progress, page by page.

use bytes::Bytes;
use prost::Message as _;
use synod_proto::keyspace::v1::record::Item;
use synod_proto::keyspace::v1::{self as wire, ExportRequest, ExportResponse};

use super::import::Import;
use super::interval::Interval;
use super::moves::Move;
use super::record::Header;
use super::users::{self, Access};
use super::{history, lease};
use crate::engine::context::{Outcome, View};
use crate::engine::query::Execute;
use crate::records::keys::Record;
use crate::records::page::Page;

/// The parts of an export in their order. A position is the number of a part, followed by a subkey.
const PARTS: [Record; 4] = [Record::Role, Record::User, Record::Holder, Record::Item];

/// Subkeys with their items. Not every record is an item.
type Items<'a> = Box<dyn Iterator<Item = Outcome<(Vec<u8>, Option<Item>)>> + 'a>;

impl Execute for ExportRequest {
    type Response = ExportResponse;

    fn execute(&self, view: &View<'_>) -> Outcome<ExportResponse> {
        let mut header = if self.import_id == 0 { Header::readable(view)? } else { Header::read(view)? };
        Access::of(view, &header, self.identity.as_ref())?.root()?;
        super::long_write::check_idle(&header)?;
        if self.import_id != 0 {
            header = hidden_header(view, self.import_id)?;
        }
        let (records, next) = page(&view.within(header.contents), &self.start, header.past(self.revision)?)?;
        Ok(ExportResponse {
            records,
            next,
            revision: header.revision,
            users_enabled: header.users_enabled > 0,
            auth_revision: header.auth_revision.max(1),
            users_index: header.users_index,
            first_write_index: header.contents,
        })
    }
}

fn hidden_header(view: &View<'_>, import_id: u64) -> Outcome<Header> {
    if let Some(found) = Move::read(view)?.filter(|found| found.progress.import_id == import_id) {
        return Ok(found.hidden_header());
    }
    let Import { contents, revision, .. } = Import::find(view, import_id)?;
    Ok(Header { contents, revision, ..Header::default() })
}

/// The records from a position on, and the position of the next page.
fn page(contents: &View<'_>, start: &[u8], past: Option<i64>) -> Outcome<(Vec<wire::Record>, Bytes)> {
    let (first, mut subkey) = start.split_first().map_or((0, start), |(first, subkey)| (*first, subkey));
    let (mut page, mut has_passed) = (Page::new(0), false);
    for (number, part) in (0..).zip(PARTS).skip(first.into()) {
        let interval = Interval { start: Bytes::copy_from_slice(std::mem::take(&mut subkey)), end: None };
        for found in items(contents, part, &interval, past) {
            let (subkey, item) = found?;
            let record = item.map(|item| wire::Record { item: Some(item) });
            let bytes = record.as_ref().map_or(0, wire::Record::encoded_len);
            let is_exhausted = std::mem::replace(&mut has_passed, true) && contents.is_exhausted();
            if is_exhausted || record.is_some_and(|record| !page.push(record, bytes)) {
                return Ok((page.items, [&[number][..], &subkey].concat().into()));
            }
        }
    }
    Ok((page.items, Bytes::new()))
}

fn items<'a>(contents: &'a View<'a>, part: Record, interval: &'a Interval, past: Option<i64>) -> Items<'a> {
    if matches!(part, Record::Item) {
        return Box::new(history::scan_at(contents, interval, past).map(|found| {
            let found = found?;
            Ok((found.key().to_vec(), found.read(contents)?.map(Item::Version)))
        }));
    }
    Box::new(contents.scan_from(part, &interval.start).map(move |pair| {
        let (subkey, stored) = pair?;
        let item = match part {
            Record::Role => Some(Item::Role(users::export_role(&subkey, stored)?)),
            Record::User => users::export_user(contents, &subkey, stored)?.map(Item::User),
            _ => lease::export(&subkey, stored)?.map(Item::Lease),
        };
        Ok((subkey, item))
    }))
}
