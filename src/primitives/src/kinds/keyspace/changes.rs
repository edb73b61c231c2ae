//! Returns the changes after a revision, from which watches are served.

use bytes::Bytes;
use prost::Message as _;
use synod_proto::etcd::mvccpb::event::EventType;
use synod_proto::etcd::mvccpb::{Event, KeyValue};
use synod_proto::keyspace::v1::{ChangesRequest, ChangesResponse, Revision};
use synod_storage::state::Table;

use super::change_log;
use super::history::{at, current, version};
use super::interval::Interval;
use super::record::{Header, key_value};
use super::users::Access;
use crate::engine::context::{Outcome, View};
use crate::engine::query::Execute;
use crate::records::page::BYTES_MAX;

/// How many changes a page passes, unless a single revision has more.
const PAGE_CHANGES_MAX: usize = 10_000;

/// Size of a page from which on its changes have no previous values. Only a single revision that deletes many
/// large keys reaches it.
const PREVIOUS_BYTES_MAX: usize = 32 << 20;

impl Execute for ChangesRequest {
    type Response = ChangesResponse;

    fn execute(&self, view: &View<'_>) -> Outcome<ChangesResponse> {
        let header = Header::readable(view)?;
        Access::of(view, &header, self.identity.as_ref())?.read(&self.key, &self.range_end)?;
        let mut response = ChangesResponse {
            through_revision: header.revision,
            revision: header.revision,
            compacted_revision: header.compacted,
            users_index: header.users_index,
            first_write_index: header.contents,
            ..Default::default()
        };
        let after = self.after_revision.max(0);
        if after >= header.revision || after.saturating_add(1) < header.compacted {
            return Ok(response);
        }
        let interval = match (&*self.key, &*self.range_end) {
            ([], []) => Interval { start: Bytes::new(), end: None },
            _ => Interval::new(&self.key, &self.range_end),
        };
        let contents = view.within(header.contents);
        // Unless the request allows it, a revision cannot be split.
        view.environment.meter.waive_budget();
        let (mut bytes, mut last, mut next_change) = (0, after, None);
        for (position, change) in
            change_log::since(&contents, after + 1, self.first_change.unwrap_or(0)).enumerate()
        {
            let ((revision, key), next) = change?;
            let is_full = bytes >= BYTES_MAX || position >= PAGE_CHANGES_MAX || view.is_exhausted();
            // The changes of a long write are not visible yet.
            if revision > header.revision {
                break;
            }
            if revision > last && is_full {
                response.through_revision = last;
                break;
            }
            if let Some(next_change) = next_change.filter(|_| is_full && self.first_change.is_some()) {
                (response.through_revision, response.next_change) = (revision - 1, next_change);
                break;
            }
            next_change = next;
            if interval.contains(&key) {
                let mut event = event(&contents, &key, revision)?;
                if bytes <= PREVIOUS_BYTES_MAX {
                    event.prev_kv = at(&contents, &key, revision - 1)?;
                }
                bytes += event.encoded_len();
                match response.changes.last_mut().filter(|last| last.revision == revision) {
                    Some(last) => last.events.push(event),
                    None => response.changes.push(Revision { revision, events: vec![event] }),
                }
            }
            last = revision;
        }
        Ok(response)
    }
}

/// A change, without the previous version.
fn event(view: &View<'_>, key: &[u8], revision: i64) -> Outcome<Event> {
    let found = match current(view, key)?.filter(|found| found.mod_revision == revision) {
        Some(found) => Some(found),
        None => {
            let stored = view.store.get(Table::Archive, &version(view.primitive, key, revision))?;
            let stored = stored.map(|stored| key_value(key.to_vec(), stored)).transpose()?;
            stored.filter(|found| found.version > 0)
        }
    };
    let r#type = if found.is_some() { EventType::Put } else { EventType::Delete };
    let deleted = || KeyValue { key: key.to_vec().into(), mod_revision: revision, ..Default::default() };
    Ok(Event { r#type: r#type.into(), kv: Some(found.unwrap_or_else(deleted)), prev_kv: None })
}
