//! One partition of a group.
//!
//! All writes and linearizable reads of a client share one stream to the leader and one session. Sequential reads go to
//! the other replicas, over one stream to each, without a session. Each listing has its own stream, so a slow reader
//! does not block anything else.

pub(crate) mod leader_poll;
pub(crate) mod pipeline;
pub(crate) mod timer;

mod link;
pub(crate) mod route;
mod scan;
mod stream;

pub(crate) use link::{LastLeader, LinkContext, WatchReceiver};
pub(crate) use scan::Chunks;
pub(crate) use stream::StreamIdentity;

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use synod_proto::session::v1 as wire;
use synod_types::{Monotonic, PartitionId};

use self::link::Link;
use self::pipeline::{Answer, SessionScope, Settings, Work};
use self::route::Target;
use crate::clock;
use crate::error::{Error, Result};

/// How long a sequential read waits for a follower before it is sent to the leader.
const REPLICA_TIMEOUT: Duration = Duration::from_secs(1);

/// The consistency of reads.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub enum Consistency {
    /// The read returns every write that was acknowledged, to any client, before the read started. The leader serves
    /// it.
    #[default]
    Linearizable,
    /// The read returns at least everything that this client has already seen or written. Recent writes of other
    /// clients can be missing. Any replica serves it.
    Sequential,
}

impl From<Consistency> for wire::Consistency {
    fn from(consistency: Consistency) -> Self {
        match consistency {
            Consistency::Linearizable => Self::Linearizable,
            Consistency::Sequential => Self::Sequential,
        }
    }
}

/// The connections of a client to one partition.
#[derive(Debug)]
pub(crate) struct Partition {
    id: PartitionId,
    settings: Settings,
    context: LinkContext,
    leader: Link,
    /// Links for sequential reads, started by the first of them.
    readers: Mutex<Vec<Arc<Link>>>,
    next_reader: AtomicUsize,
}

impl Partition {
    pub(crate) fn new(settings: Settings, context: LinkContext) -> Self {
        Self {
            id: context.identity.partition,
            leader: Link::start(Target::Leader, settings.clone(), context.clone()),
            settings,
            context,
            readers: Mutex::default(),
            next_reader: AtomicUsize::new(0),
        }
    }

    pub(crate) const fn id(&self) -> PartitionId {
        self.id
    }

    /// Executes an encoded command, exactly once if this returns a result.
    pub(crate) async fn write(
        &self,
        command: Bytes,
        scope: SessionScope,
        deadline: Monotonic,
    ) -> Result<Answer> {
        self.leader.execute(Work::Write { command, scope }, deadline).await
    }

    /// Executes an encoded command in the background, under an existing session.
    pub(crate) fn write_detached(&self, command: Bytes, scope: SessionScope) {
        self.leader.execute_detached(Work::Write { command, scope });
    }

    /// Executes an encoded query.
    pub(crate) async fn read(
        &self,
        query: Bytes,
        consistency: Consistency,
        deadline: Monotonic,
    ) -> Result<Answer> {
        if consistency == Consistency::Sequential {
            let replica_deadline = deadline.min(clock::now() + REPLICA_TIMEOUT);
            let work = Work::Read { query: query.clone(), consistency: consistency.into() };
            let answer = self.reader().execute(work, replica_deadline).await;
            // A follower that is cut off from its leader might never catch up.
            if !answer.as_ref().is_err_and(Error::is_transient) || replica_deadline == deadline {
                return answer;
            }
        }
        self.leader.execute(Work::Read { query, consistency: consistency.into() }, deadline).await
    }

    /// Starts a watch. With `needs_leader`, it waits while the client searches for the leader.
    pub(crate) fn watch(&self, watch: wire::Watch, needs_leader: bool) -> Result<WatchReceiver> {
        self.context.outdated.borrow().clone().map_or(Ok(()), Err)?;
        self.leader.watch(watch, needs_leader)
    }

    /// Starts an encoded scan. Returns after the first chunk has arrived.
    pub(crate) async fn scan(
        &self,
        scan: Bytes,
        consistency: Consistency,
        deadline: Monotonic,
    ) -> Result<Chunks> {
        scan::begin(&self.context, scan, consistency, deadline).await
    }

    /// The program has seen the effect of the command at `index`: later reads must not be older.
    pub(crate) fn note_seen(&self, index: u64) {
        self.context.seen.fetch_max(index, Ordering::AcqRel);
    }

    /// Completes pending requests, then closes the session.
    pub(crate) async fn close(&self) {
        self.leader.close().await;
        let readers = std::mem::take(&mut *self.readers.lock().unwrap_or_else(PoisonError::into_inner));
        for reader in readers {
            reader.close().await;
        }
    }

    /// The next link for sequential reads, round robin.
    fn reader(&self) -> Arc<Link> {
        let mut readers = self.readers.lock().unwrap_or_else(PoisonError::into_inner);
        if readers.is_empty() {
            let topology = self.context.topology.borrow().partition(self.id);
            let followers = topology.endpoints.len().saturating_sub(1).max(1);
            let settings = self.settings.with_fixed_stall_timeout(REPLICA_TIMEOUT / 2);
            readers.extend((0..followers).map(|index| {
                let context = self.context.clone();
                Arc::new(Link::start(Target::Replica(index), settings.clone(), context))
            }));
        }
        let turn = self.next_reader.fetch_add(1, Ordering::Relaxed);
        // The list is not empty, so this is a valid index.
        let index = turn.checked_rem(readers.len()).unwrap_or(0);
        readers.get(index).cloned().unwrap_or_else(|| {
            let (settings, context) = (self.settings.clone(), self.context.clone());
            Arc::new(Link::start(Target::Replica(0), settings, context))
        })
    }
}
