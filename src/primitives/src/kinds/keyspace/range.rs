//! Reads a range of keys.

use bytes::Bytes;
use prost::Message as _;
use prost::encoding::{WireType, encode_key, encode_varint, encoded_len_varint};
use synod_proto::etcd::etcdserverpb as etcd;
use synod_proto::etcd::mvccpb::KeyValue;
use synod_proto::keyspace::v1::{RangeRequest, RangeResponse};
use synod_storage::state::Table;

use super::budget::Budget;
use super::interval::Interval;
use super::record::Header;
use super::sort::Sorting;
use super::users::Access;
use super::{check, history};
use crate::engine::context::{Failure, Outcome, View};
use crate::engine::state_machine::encode;
use crate::records::keys::{self, Record};
use crate::records::page::BYTES_MAX;

/// Maximum number of keys that a page passes.
const PAGE_KEYS_MAX: usize = 20_000;

/// A page ends when it has read this much of past versions. It can return far less, if only keys are requested.
const PAGE_ARCHIVED_BYTES_MAX: usize = 8 << 20;

/// Space for the length of a version and for the numbers of a response.
const FRAMING_BYTES: usize = 32;

/// Returns the encoded `RangeResponse`.
pub(super) fn read(view: &View<'_>, RangeRequest { range, identity, .. }: &RangeRequest) -> Outcome<Bytes> {
    let request = range.clone().unwrap_or_default();
    check::key(&request.key)?;
    let sorting = Sorting::new(&request)?;
    let header = Header::readable(view)?;
    Access::of(view, &header, identity.as_ref())?.read(&request.key, &request.range_end)?;
    let (past, revision) = (header.past(request.revision)?, header.revision);
    let contents = view.within(header.contents);
    if !sorting.is_plain() {
        let response = whole(&contents, &request, past, &mut Budget::default());
        return encode(response.map(|response| RangeResponse { revision, ..response }));
    }
    let rest = RangeResponse { revision, ..Default::default() };
    let mut page = Page { request: &request, encoded: Vec::new(), rest, passed: 0, is_exhausted: false };
    if past.is_none() && !request.keys_only {
        page.copy_current(&contents)?;
    } else {
        page.decode_versions(&contents, past)?;
    }
    page.rest.encode_raw(&mut page.encoded);
    Ok(page.encoded.into())
}

/// A part of a range that is neither sorted nor filtered.
struct Page<'a> {
    request: &'a etcd::RangeRequest,
    /// The field `kvs` of the response.
    encoded: Vec<u8>,
    /// The other fields.
    rest: RangeResponse,
    passed: usize,
    /// Whether the query has used its share of work.
    is_exhausted: bool,
}

impl Page<'_> {
    /// Adds the current versions as they are stored.
    fn copy_current(&mut self, view: &View<'_>) -> Outcome<()> {
        let etcd::RangeRequest { key, range_end, .. } = self.request;
        if range_end.is_empty() {
            if let Some(stored) = view.get(Record::Item, key)? {
                self.add(key, Some(fields(&stored)?));
            }
            return Ok(());
        }
        let (interval, start) =
            (Interval::new(key, range_end), keys::data(view.primitive, Record::Item, key));
        let items = keys::data_range(view.primitive, Record::Item, b"").starting_at(start);
        for item in view.store.scan(Table::Data, items) {
            let (key, stored) = item?;
            let key = keys::subkey(&key);
            if !interval.reaches(key) || !self.add(key, Some(fields(&stored)?)) {
                break;
            }
            self.is_exhausted = view.is_exhausted();
        }
        Ok(())
    }

    /// Adds the versions of any revision, with the requested fields.
    fn decode_versions(&mut self, view: &View<'_>, past: Option<i64>) -> Outcome<()> {
        let (interval, mut fields) = (Interval::new(&self.request.key, &self.request.range_end), Vec::new());
        let mut archived_bytes = 0;
        for found in history::scan_at(view, &interval, past) {
            let found = found?;
            let (key, exists) = (found.key().to_vec(), found.exists());
            if archived_bytes > PAGE_ARCHIVED_BYTES_MAX {
                self.rest.next_key = key.into();
                break;
            }
            fields.clear();
            if self.returns_next() {
                archived_bytes += found.archived_bytes();
                let mut found = KeyValue { key: Bytes::new(), ..found.read(view)?.unwrap_or_default() };
                omit_unwanted(self.request, &mut found);
                found.encode_raw(&mut fields);
            }
            if !self.add(&key, exists.then_some(&fields)) {
                break;
            }
            self.is_exhausted = view.is_exhausted();
        }
        Ok(())
    }

    /// Whether the next key is returned. Otherwise, it is only counted.
    const fn returns_next(&self) -> bool {
        !self.request.count_only && (self.request.limit <= 0 || self.rest.count < self.request.limit)
    }

    /// Adds a key with the other fields of its `KeyValue`, or passes a key that does not exist. Returns false if the page has
    /// ended before the key.
    fn add(&mut self, key: &[u8], fields: Option<&[u8]>) -> bool {
        let bytes = 1 + encoded_len_varint(key.len() as u64) + key.len() + fields.map_or(0, <[u8]>::len);
        let is_full =
            self.returns_next() && !self.encoded.is_empty() && self.encoded.len() + bytes > BYTES_MAX;
        if self.passed >= PAGE_KEYS_MAX || self.is_exhausted || is_full {
            self.rest.next_key = Bytes::copy_from_slice(key);
            return false;
        }
        self.passed += 1;
        let Some(fields) = fields else { return true };
        if self.returns_next() {
            self.encoded.reserve(bytes + FRAMING_BYTES);
            // Both `kvs` and the key in it have the field number 1.
            for length in [bytes, key.len()] {
                encode_key(1, WireType::LengthDelimited, &mut self.encoded);
                encode_varint(length as u64, &mut self.encoded);
            }
            self.encoded.extend_from_slice(key);
            self.encoded.extend_from_slice(fields);
        } else {
            self.rest.more = !self.request.count_only;
        }
        self.rest.count += 1;
        true
    }
}

/// The encoded fields of a stored version.
pub(super) fn fields(stored: &[u8]) -> Outcome<&[u8]> {
    stored.strip_prefix(&[1]).ok_or_else(|| Failure::unreadable("key"))
}

/// Removes the value if only keys are requested. etcd 3.7 then omits the lease too, unless it sorts by value.
pub(super) fn omit_unwanted(request: &etcd::RangeRequest, found: &mut KeyValue) {
    if request.keys_only {
        found.value = Bytes::new();
        if request.sort_target() != etcd::range_request::SortTarget::Value {
            found.lease = 0;
        }
    }
}

/// A whole range.
pub(super) fn whole(
    view: &View<'_>,
    request: &etcd::RangeRequest,
    past: Option<i64>,
    budget: &mut Budget,
) -> Outcome<RangeResponse> {
    let sorting = Sorting::new(request)?;
    let mut response = RangeResponse::default();
    let interval = Interval::new(&request.key, &request.range_end);
    let limit = usize::try_from(request.limit).ok().filter(|limit| *limit > 0).unwrap_or(usize::MAX);
    for found in history::scan_at(view, &interval, past) {
        let found = found?;
        budget.pass_key()?;
        if !found.exists() {
            continue;
        }
        response.count += 1;
        // One more than the limit, to know whether there are more.
        let is_cut = sorting.limits_first() && response.kvs.len() > limit;
        if !request.count_only && !is_cut {
            budget.read_archived(found.archived_bytes())?;
            response.kvs.extend(found.read(view)?.filter(|found| sorting.accepts(found)));
        }
    }
    if !sorting.is_plain() {
        sorting.sort(view, &mut response.kvs)?;
    }
    response.more = response.kvs.len() > limit;
    response.kvs.truncate(limit);
    for found in &mut response.kvs {
        omit_unwanted(request, found);
        budget.return_bytes(found.encoded_len())?;
    }
    Ok(response)
}
