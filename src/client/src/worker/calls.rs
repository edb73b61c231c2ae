//! The jobs whose functions run in a worker, so that a redelivery never starts before the earlier call has ended.

use std::collections::BTreeSet;
use std::time::SystemTime;

use tokio::sync::watch;

use crate::queue::JobRecord;

/// The same in each delivery of a job. A job that is pushed with the ID of a removed one has another time.
pub(super) type Key = (String, Option<SystemTime>);

pub(super) fn key_of(record: &JobRecord) -> Key {
    (record.id.clone(), record.pushed)
}

#[derive(Default)]
pub(super) struct Calls(watch::Sender<BTreeSet<Key>>);

/// A call runs until this is dropped.
pub(super) struct Running<'a> {
    calls: &'a Calls,
    key: &'a Key,
}

impl Calls {
    /// Returns `None` if an earlier call for the job runs.
    pub(super) fn begin<'a>(&'a self, key: &'a Key) -> Option<Running<'a>> {
        // Jobs without an ID cannot be told apart.
        let is_first = key.0.is_empty() || self.0.send_if_modified(|calls| calls.insert(key.clone()));
        is_first.then(|| Running { calls: self, key })
    }

    pub(super) async fn ended(&self, key: &Key) {
        // The sender is in `self`, so this cannot fail.
        let _ = self.0.subscribe().wait_for(|calls| !calls.contains(key)).await;
    }
}

impl Drop for Running<'_> {
    fn drop(&mut self) {
        self.calls.0.send_if_modified(|calls| calls.remove(self.key));
    }
}
