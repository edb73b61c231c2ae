//! Changes of keys. The events of a keyspace contain only revisions, so their changes are read.

use std::collections::VecDeque;

use futures::StreamExt as _;
use futures::stream::{self, BoxStream};
use synod_proto::keyspace::v1 as wire;
use synod_proto::primitive::v1::query::Operation as Read;
use synod_types::{ErrorCode, Reason};

use super::{Change, Keys, Keyspace};
use crate::error::{Error, Result};
use crate::events::EventStream;

struct Watch {
    keyspace: Keyspace,
    keys: Keys,
    /// The last revision whose changes were read; `None` until the watch has started.
    after: Option<i64>,
    /// Distinguishes the keyspace from a later one with the same name; 0 until a read has found that it was written.
    first_write_index: u64,
    revisions: Option<EventStream<i64>>,
    ready: VecDeque<Change>,
}

pub(super) fn watch(
    keyspace: Keyspace,
    keys: Keys,
    after: Option<i64>,
) -> BoxStream<'static, Result<Change>> {
    Watch::new(keyspace, keys, after).into_changes()
}

/// A watch that starts at the current revision, even if it is polled later.
pub(super) async fn start(keyspace: Keyspace, keys: Keys) -> Result<BoxStream<'static, Result<Change>>> {
    let mut watch = Watch::new(keyspace, keys, None);
    watch.read().await?;
    Ok(watch.into_changes())
}

fn deleted() -> Error {
    Error::new(ErrorCode::Compacted, "the keyspace was deleted: watch it again from the start")
}

impl Watch {
    fn new(keyspace: Keyspace, keys: Keys, after: Option<i64>) -> Self {
        Self { keyspace, keys, after, first_write_index: 0, revisions: None, ready: VecDeque::new() }
    }

    fn into_changes(self) -> BoxStream<'static, Result<Change>> {
        let changes = stream::unfold(Some(self), |watch| async {
            let mut watch = watch?;
            let next = watch.next().await;
            let continues = next.is_ok();
            Some((next, continues.then_some(watch)))
        });
        changes.boxed()
    }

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
                    Some(Ok(event)) if event.change == 0 => return Err(deleted()),
                    // Missed events do not matter: the next read finds the changes, or the deletion.
                    Some(_) => {}
                    None => self.revisions = None,
                }
            }
        }
    }

    /// Reads the next changes. Returns whether they are the last ones.
    async fn read(&mut self) -> Result<bool> {
        // On the wire, this would select all keys.
        if self.keys.key.is_empty() && self.keys.range_end.is_empty() {
            return Err(Reason::EmptyKey.error("use at least one byte").into());
        }
        let after_revision = self.after.unwrap_or(i64::MAX);
        let (key, range_end) = (self.keys.key.clone(), self.keys.range_end.clone());
        let request = wire::ChangesRequest { after_revision, key, range_end, ..Default::default() };
        let handle = &self.keyspace.handle;
        let page = handle.read(handle.name_partition(), Read::KeyspaceChanges(request)).await?;
        // A keyspace that does not exist has the revision 1.
        let page =
            page.unwrap_or(wire::ChangesResponse { revision: 1, through_revision: 1, ..Default::default() });
        if self.first_write_index != 0 && self.first_write_index != page.first_write_index {
            return Err(deleted());
        }
        self.first_write_index = page.first_write_index;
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

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use synod_types::PrimitiveKind;

    use super::*;
    use crate::Client;

    #[tokio::test]
    async fn watch_that_misses_the_deletion_of_its_keyspace_ends_with_an_error() {
        let client = Client::embedded().await.unwrap();
        let group = client.default_group().await.unwrap();
        // The keyspace stays deleted, or a new one has an earlier, the same or a later revision.
        for writes in 0..4 {
            let name = format!("config-{writes}");
            let keyspace = group.keyspace(name.as_str());
            let first = keyspace.put("a", "1").await.unwrap();
            keyspace.put("a", "2").await.unwrap();
            let mut watch = Watch::new(keyspace.clone(), Keys::all(), Some(first));
            assert_eq!(watch.next().await.unwrap().revision, first + 1);
            // Without its subscription, the watch misses the event.
            watch.revisions = None;
            assert!(group.delete(PrimitiveKind::Keyspace, name).await.unwrap());
            for _ in 0..writes {
                keyspace.put("a", "new").await.unwrap();
            }
            let mut changes = watch.into_changes();
            let next = tokio::time::timeout(Duration::from_secs(60), changes.next()).await.unwrap();
            let error = next.unwrap().unwrap_err();
            assert_eq!(error.code(), ErrorCode::Compacted, "{writes} writes");
            assert!(error.message().contains("the keyspace was deleted"), "{error}");
            assert!(changes.next().await.is_none());
        }
    }

    #[tokio::test]
    async fn watch_continues_when_its_keyspace_is_created() {
        let client = Client::embedded().await.unwrap();
        let keyspace = client.default_group().await.unwrap().keyspace("config");
        let mut changes = start(keyspace.clone(), Keys::all()).await.unwrap();
        for value in ["1", "2"] {
            let revision = keyspace.put("a", value).await.unwrap();
            assert_eq!(changes.next().await.unwrap().unwrap().revision, revision);
        }
    }
}
