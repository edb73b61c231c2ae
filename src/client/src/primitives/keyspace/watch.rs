//! Changes of keys. The events of a keyspace contain only revisions, so their changes are read.

use std::collections::VecDeque;

use futures::StreamExt as _;
use futures::stream::{self, BoxStream};
use synod_proto::keyspace::v1 as wire;
use synod_proto::primitive::v1::query::Operation as Read;
use synod_types::ErrorCode;

use super::{Change, Keys, Keyspace};
use crate::error::{Error, Result};
use crate::events::EventStream;

struct Watch {
    keyspace: Keyspace,
    keys: Keys,
    /// The last revision whose changes were read; `None` until the watch has started.
    after: Option<i64>,
    revisions: Option<EventStream<i64>>,
    ready: VecDeque<Change>,
}

pub(super) fn watch(
    keyspace: Keyspace,
    keys: Keys,
    after: Option<i64>,
) -> BoxStream<'static, Result<Change>> {
    let watch = Watch { keyspace, keys, after, revisions: None, ready: VecDeque::new() };
    let changes = stream::unfold(Some(watch), |watch| async {
        let mut watch = watch?;
        let next = watch.next().await;
        let continues = next.is_ok();
        Some((next, continues.then_some(watch)))
    });
    changes.boxed()
}

/// The current revision.
pub(super) async fn current_revision(keyspace: Keyspace) -> Result<i64> {
    let mut watch =
        Watch { keyspace, keys: Keys::all(), after: None, revisions: None, ready: VecDeque::new() };
    watch.read().await?;
    Ok(watch.after.unwrap_or(1))
}

impl Watch {
    async fn next(&mut self) -> Result<Change> {
        loop {
            if let Some(change) = self.ready.pop_front() {
                return Ok(change);
            }
            // Subscribe before reading, so that no revision is missed.
            if self.revisions.is_none() {
                self.revisions = Some(self.keyspace.events().await?.reporting_stalls());
            }
            let is_last = self.read().await?;
            if is_last
                && self.ready.is_empty()
                && let Some(revisions) = &mut self.revisions
            {
                match revisions.next().await {
                    Some(Err(error)) if error.code() != ErrorCode::Compacted => return Err(error),
                    Some(Ok(deleted)) if deleted.change == 0 => {
                        let message = "the keyspace was deleted: watch it again from the start";
                        return Err(Error::new(ErrorCode::Compacted, message));
                    }
                    // Missed events do not matter: the changes are read anyway.
                    Some(_) => {}
                    None => self.revisions = None,
                }
            }
        }
    }

    /// Reads the next changes. Returns whether they are the last ones.
    async fn read(&mut self) -> Result<bool> {
        let after_revision = self.after.unwrap_or(i64::MAX);
        let (key, range_end) = (self.keys.key.clone(), self.keys.range_end.clone());
        let request = wire::ChangesRequest { after_revision, key, range_end, ..Default::default() };
        let handle = &self.keyspace.handle;
        let page = handle.read(handle.name_partition(), Read::KeyspaceChanges(request)).await?;
        // A keyspace that does not exist has the revision 1.
        let page =
            page.unwrap_or(wire::ChangesResponse { revision: 1, through_revision: 1, ..Default::default() });
        if let Some(after) = self.after
            && page.compacted_revision > after.saturating_add(1)
        {
            let message = format!(
                "the changes after revision {after} were compacted: read the keys again, then watch from revision {}",
                page.revision
            );
            return Err(Error::new(ErrorCode::Compacted, message));
        }
        self.after = Some(self.after.map_or(page.revision, |after| after.max(page.through_revision)));
        let events = page.changes.into_iter().flat_map(|revision| revision.events);
        self.ready.extend(events.map(Change::new));
        Ok(page.through_revision == page.revision)
    }
}
