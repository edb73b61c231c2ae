//! The latest changes of a keyspace, read once for all watches of a node.
//!
//! A task follows the replica on this node. It ends when the last watch has ended, or with an error that ends all watches:
//! their clients then continue on another node.

use std::collections::VecDeque;
use std::sync::Arc;

use parking_lot::Mutex;
use synod_node::{Primitive, read_whole_revisions};
use synod_proto::keyspace::v1::{ChangesRequest, ChangesResponse};
use synod_proto::primitive::v1::query::Operation;
use synod_types::{Error, ErrorCode, Index};
use tokio::sync::watch;

use super::events::{Event, Revision};
use super::watch_memory::WatchMemory;

/// The feed keeps changes in one part in this number of the memory for changes. Slower watches read theirs from the replica.
const RECENT_SHARE: usize = 4;

/// How far a feed has come.
#[derive(Clone, Debug, Default)]
pub(super) struct Progress {
    /// All changes up to this revision are available. 0 until the feed has started.
    pub(super) revision: i64,
    /// The index of the last change of users and permissions before this revision.
    pub(super) users_index: u64,
    /// Tells the keyspace from an earlier or later one with the same name. 0 until its first write.
    pub(super) first_write_index: u64,
    /// Why the feed has ended.
    pub(super) error: Option<Error>,
}

impl Progress {
    /// Whether a page is of the keyspace that the feed follows.
    pub(super) const fn is_same_keyspace(&self, page: &ChangesResponse) -> bool {
        self.first_write_index == 0 || self.first_write_index == page.first_write_index
    }

    /// Whether a page is of the same keyspace, and not older.
    const fn is_continued_by(&self, page: &ChangesResponse) -> bool {
        self.is_same_keyspace(page) && page.revision >= self.revision
    }

    /// Advances to the end of a page. Returns whether that changes anything.
    fn advance(&mut self, page: &ChangesResponse) -> bool {
        let before = (self.revision, self.users_index);
        (self.revision, self.users_index) = (page.through_revision, page.users_index);
        self.first_write_index = page.first_write_index;
        before != (self.revision, self.users_index)
    }
}

/// The latest changes.
pub(super) struct Feed {
    recent: Arc<Mutex<Recent>>,
    progress: watch::Receiver<Progress>,
}

/// The changes after a revision.
#[derive(Default)]
struct Recent {
    after: i64,
    changes: VecDeque<Arc<Revision>>,
    bytes: usize,
}

impl Recent {
    fn push(&mut self, change: Revision, memory: &WatchMemory) {
        self.bytes += change.bytes();
        self.changes.push_back(Arc::new(change));
        while self.bytes > memory.full_bytes() / RECENT_SHARE
            && let Some(oldest) = self.changes.pop_front()
        {
            self.bytes -= oldest.bytes();
            self.after = oldest.revision;
        }
    }
}

impl Feed {
    /// Starts to follow a keyspace.
    pub(super) fn start(keyspace: Primitive, memory: WatchMemory) -> Arc<Self> {
        let (feed, task) = Self::new(keyspace, memory);
        tokio::spawn(task);
        feed
    }

    /// A feed, and the task that fills it.
    pub(super) fn new(keyspace: Primitive, memory: WatchMemory) -> (Arc<Self>, impl Future<Output = ()>) {
        let (sender, progress) = watch::channel(Progress::default());
        let recent = Arc::<Mutex<Recent>>::default();
        let follower = Follower { keyspace, recent: recent.clone(), progress: sender, memory };
        (Arc::new(Self { recent, progress }), follower.run())
    }

    pub(super) fn is_running(&self) -> bool {
        self.progress.borrow().error.is_none()
    }

    pub(super) fn progress(&self) -> watch::Receiver<Progress> {
        self.progress.clone()
    }

    /// The changes from a revision on, or `None` if some of them are no longer kept.
    pub(super) fn since(&self, first: i64) -> Option<Vec<Arc<Revision>>> {
        let recent = self.recent.lock();
        if first <= recent.after {
            return None;
        }
        let skipped = recent.changes.partition_point(|change| change.revision < first);
        Some(recent.changes.range(skipped..).cloned().collect())
    }
}

/// The task that reads the changes.
struct Follower {
    keyspace: Primitive,
    recent: Arc<Mutex<Recent>>,
    progress: watch::Sender<Progress>,
    memory: WatchMemory,
}

impl Follower {
    async fn run(self) {
        tokio::select! {
            Err(error) = self.follow() => {
                tracing::debug!(%error, "watches of etcd clients end");
                // Another feed can start after all errors, but the changes of a deleted keyspace are gone.
                let is_deleted = error.code() == ErrorCode::UnknownPrimitive;
                let code = if is_deleted { error.code() } else { ErrorCode::Unavailable };
                let error = Error::new(code, error.message()).with_reason(error.reason());
                self.progress.send_modify(|progress| progress.error = Some(error));
            }
            () = self.progress.closed() => {}
        }
    }

    async fn follow(&self) -> Result<std::convert::Infallible, Error> {
        let mut watch = self.keyspace.with_new_deadline().watch(Index(0)).await?;
        let started = self.page(changes_after(i64::MAX)).await?;
        self.recent.lock().after = started.revision;
        self.progress.send_if_modified(|progress| progress.advance(&started));
        loop {
            watch.changed().await?;
            loop {
                let seen = self.progress.borrow().clone();
                let (changes, page) =
                    read_whole_revisions(changes_after(seen.revision), |it| self.page(it), Event::new)
                        .await?;
                if !seen.is_continued_by(&page) {
                    return Err(self.why_discontinued(&seen).await?);
                }
                if page.compacted_revision > seen.revision + 1 {
                    let message = "the keyspace was compacted before its changes were read";
                    return Err(Error::new(ErrorCode::Unavailable, message));
                }
                for change in changes {
                    self.recent.lock().push(Revision::new(change, &self.memory), &self.memory);
                }
                self.progress.send_if_modified(|progress| progress.advance(&page));
                if page.through_revision == page.revision {
                    break;
                }
            }
        }
    }

    /// Why the keyspace on this node is another or an older one than before: it was deleted, or the replica has restarted and
    /// lags behind.
    async fn why_discontinued(&self, seen: &Progress) -> Result<Error, Error> {
        let (current, _): (ChangesResponse, _) = self
            .keyspace
            .with_new_deadline()
            .read(Operation::KeyspaceChanges(changes_after(i64::MAX)))
            .await?;
        if !seen.is_continued_by(&current) {
            return Ok(Error::new(ErrorCode::UnknownPrimitive, "the keyspace was deleted"));
        }
        Ok(Error::new(ErrorCode::Unavailable, "the replica on this node has restarted"))
    }

    async fn page(&self, request: ChangesRequest) -> Result<ChangesResponse, Error> {
        self.keyspace.with_new_deadline().read_here(Operation::KeyspaceChanges(request), Index(0)).await
    }
}

fn changes_after(after_revision: i64) -> ChangesRequest {
    ChangesRequest { after_revision, ..Default::default() }
}
