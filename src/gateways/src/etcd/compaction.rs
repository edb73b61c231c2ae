//! Automatic compaction: forgets revisions that are older than a maximum age. Every node remembers when it has seen which
//! revision, and the node with the leader compacts.
//!
//! The option `max_age_ms` of the keyspace belongs to its users. If the gateway set it, a later change of the gateway's age
//! could not be told apart from their choice, and the options of a declared keyspace would replace it.

use std::collections::VecDeque;
use std::sync::Weak;
use std::time::Duration;

use synod_proto::keyspace::v1::{ChangesRequest, ChangesResponse, CompactRequest, CompactResponse};
use synod_proto::primitive::v1::command::Operation;
use synod_proto::primitive::v1::query::Operation as Query;
use synod_types::{Error, ErrorCode, Index};
use tokio::time::{Instant, MissedTickBehavior, interval};

use super::caller::Gateway;

/// How many times during the maximum age the revision is remembered.
const SAMPLES: u32 = 20;

/// Revisions with the times at which they were current.
#[derive(Default)]
struct Seen {
    revisions: VecDeque<(Instant, i64)>,
    /// Tells the keyspace from an earlier one with the same name.
    first_write_index: u64,
}

impl Seen {
    /// Remembers the current revision. Returns the latest one that was current at least `max_age` ago.
    fn remember(&mut self, now: Instant, current: &ChangesResponse, max_age: Duration) -> Option<i64> {
        // The keyspace was deleted: the revisions of the new one are not as old.
        if std::mem::replace(&mut self.first_write_index, current.first_write_index)
            != current.first_write_index
        {
            self.revisions.clear();
        }
        self.revisions.push_back((now, current.revision));
        let mut oldest = None;
        while let Some((seen_at, revision)) = self.revisions.front().copied()
            && seen_at + max_age <= now
        {
            oldest = Some(revision);
            self.revisions.pop_front();
        }
        oldest
    }
}

/// Compacts until the gateway is gone.
pub(super) async fn run(gateway: Weak<Gateway>, max_age: Duration) {
    let (mut seen, mut ticks) =
        (Seen::default(), interval((max_age / SAMPLES).max(Duration::from_millis(1))));
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        ticks.tick().await;
        let Some(gateway) = gateway.upgrade() else { return };
        match step(&gateway, &mut seen, max_age).await {
            Err(error) if error.code() != ErrorCode::Compacted => {
                tracing::debug!(%error, "cannot compact the keyspace of etcd clients, will retry");
            }
            _ => {}
        }
    }
}

async fn step(gateway: &Gateway, seen: &mut Seen, max_age: Duration) -> Result<(), Error> {
    let keyspace = gateway.open()?.with_new_deadline();
    let current = ChangesRequest { after_revision: i64::MAX, ..Default::default() };
    let current: ChangesResponse = keyspace.read_here(Query::KeyspaceChanges(current), Index(0)).await?;
    let Some(oldest) = seen.remember(Instant::now(), &current, max_age) else { return Ok(()) };
    let replica = keyspace.replica()?;
    if replica.leader == Some(replica.member) {
        let compact = Operation::KeyspaceCompact(CompactRequest { revision: oldest, ..Default::default() });
        keyspace.write::<CompactResponse>(compact).await?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn revision_is_compacted_when_it_was_replaced_long_ago() {
        let (mut seen, start) = (Seen::default(), Instant::now());
        let mut remember = |minute: u64, revision| {
            let current = ChangesResponse { revision, first_write_index: 7, ..Default::default() };
            seen.remember(start + Duration::from_secs(60 * minute), &current, Duration::from_secs(600))
        };
        assert_eq!((remember(0, 5), remember(5, 9), remember(9, 10)), (None, None, None));
        assert_eq!((remember(10, 11), remember(14, 12), remember(20, 13)), (Some(5), None, Some(11)));
    }

    #[test]
    fn revisions_of_a_deleted_keyspace_are_forgotten() {
        let (mut seen, start) = (Seen::default(), Instant::now());
        let mut remember = |minute: u64, first_write_index, revision| {
            let current = ChangesResponse { revision, first_write_index, ..Default::default() };
            seen.remember(start + Duration::from_secs(60 * minute), &current, Duration::from_secs(600))
        };
        assert_eq!((remember(0, 7, 50), remember(5, 8, 2), remember(10, 8, 60)), (None, None, None));
        assert_eq!(remember(15, 8, 70), Some(2));
        assert_eq!(remember(20, 9, 80), None, "a new keyspace can have a later revision");
    }
}
