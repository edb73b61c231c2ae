//! Returns the versions of a key that are still stored.

use synod_proto::keyspace::v1::{HistoryRequest, HistoryResponse};
use synod_storage::state::Table;

use super::history::{current, revision_of, versions_before};
use super::record::{Header, key_value};
use crate::engine::context::{Outcome, View};
use crate::engine::query::Execute;
use crate::records::page::Page;

impl Execute for HistoryRequest {
    type Response = HistoryResponse;

    fn execute(&self, view: &View<'_>) -> Outcome<HistoryResponse> {
        let header = Header::readable(view)?;
        let (contents, next) = (view.within(header.contents), header.revision.saturating_add(1));
        // A long write has versions of the next revision.
        let before = if self.before_revision > 0 { self.before_revision.min(next) } else { next };
        let mut page = Page::new(0);
        if let Some(current) = current(&contents, &self.key)?.filter(|found| found.mod_revision < before) {
            let bytes = current.value.len();
            page.push(current, bytes);
        }
        for pair in view.store.scan_back(Table::Archive, versions_before(&contents, &self.key, before)) {
            let (version, stored) = pair?;
            let mut found = key_value(self.key.to_vec(), stored)?;
            // The record of a deletion is empty.
            found.mod_revision = revision_of(&version);
            let bytes = found.value.len();
            if !page.push(found, bytes) {
                break;
            }
        }
        Ok(HistoryResponse { versions: page.items, more: page.more })
    }
}
