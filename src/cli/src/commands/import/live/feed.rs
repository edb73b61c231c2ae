//! Watches etcd in the background, and keeps its changes on disk until the group takes them. So a compaction during a long copy
//! does no harm.

use std::convert::Infallible;
use std::path::PathBuf;
use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;
use prost::Message as _;
use synod_proto::etcd::etcdserverpb::WatchResponse;
use synod_proto::keyspace::v1::Move;
use synod_proto::keyspace::v1::import_request::Add;
use tokio::sync::Notify;
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep, timeout_at};

use super::changes::{Changes, completed_by};
use super::link::{Link, Watch};
use super::source::Etcd;
use super::spool::{Spool, unusable};
use super::{Halt, OUTAGE_MAX, RETRY_PAUSE};
use crate::exit::{Exit, Failure};

/// With more, the watch waits, and depends on the history of etcd.
const SPOOL_BYTES_MAX: u64 = 4 << 30;

pub(super) struct Feed {
    inbox: Arc<Mutex<Inbox>>,
    changed: Arc<Notify>,
    task: JoinHandle<()>,
    changes: Changes,
}

struct Inbox {
    spool: Spool,
    latest: i64,
    end: Option<Halt>,
}

impl Feed {
    /// etcd sends a watch that starts in the past only 1,000 revisions every 100 ms, which can be fewer than its clients write.
    pub(super) async fn from_now(etcd: &Etcd, directory: PathBuf) -> Result<Self, Failure> {
        let watch = etcd.call(|link: Link| link.watch(0)).await?;
        let revision = watch.0.header.unwrap_or_default().revision;
        Ok(Self::start(revision, Some(watch), etcd, directory))
    }

    pub(super) fn after(revision: i64, etcd: &Etcd, directory: PathBuf) -> Self {
        Self::start(revision, None, etcd, directory)
    }

    fn start(revision: i64, open: Option<Watch>, etcd: &Etcd, directory: PathBuf) -> Self {
        let spool = Spool::new(directory, SPOOL_BYTES_MAX);
        let inbox = Arc::new(Mutex::new(Inbox { spool, latest: revision, end: None }));
        let changed = Arc::new(Notify::new());
        let watcher = Watcher {
            etcd: etcd.clone(),
            inbox: inbox.clone(),
            changed: changed.clone(),
            complete: revision,
        };
        Self { inbox, changed, task: tokio::spawn(watcher.run(open)), changes: Changes::after(revision) }
    }

    /// The latest revision that etcd has reported.
    pub(super) fn latest(&self) -> i64 {
        self.inbox.lock().latest
    }

    /// Waits for the next step toward a revision that etcd has reached.
    pub(super) async fn step(&mut self, progress: &Move, target: i64, bytes_max: usize) -> Result<Add, Halt> {
        // A watch that fails and starts again forever also has responses.
        let deadline = Instant::now() + OUTAGE_MAX;
        loop {
            if let Some(add) = self.ready_step(progress, target, bytes_max)? {
                return Ok(add);
            }
            timeout_at(deadline, self.changed.notified()).await.map_err(|_| {
                Failure::new(
                    Exit::UNAVAILABLE,
                    format!("etcd does not send revision {}", progress.revision + 1),
                )
                .hint("check the health of its members")
            })?;
        }
    }

    fn ready_step(&mut self, progress: &Move, target: i64, bytes_max: usize) -> Result<Option<Add>, Halt> {
        let mut inbox = self.inbox.lock();
        while !self.changes.fill_step(progress, bytes_max) {
            let Some(bytes) = inbox.spool.pop().map_err(unusable)? else { break };
            let response = WatchResponse::decode(Bytes::from(bytes)).map_err(unusable)?;
            self.changes.receive(response).map_err(overtaken)?;
        }
        match (self.changes.step(progress, target, bytes_max), inbox.end.clone()) {
            (None, Some(halt)) => Err(halt),
            (add, _) => Ok(add),
        }
    }
}

impl Drop for Feed {
    fn drop(&mut self) {
        self.task.abort();
    }
}

struct Watcher {
    etcd: Etcd,
    inbox: Arc<Mutex<Inbox>>,
    changed: Arc<Notify>,
    complete: i64,
}

impl Watcher {
    async fn run(mut self, open: Option<Watch>) {
        let Err(halt) = self.watch(open).await;
        self.inbox.lock().end = Some(halt);
        self.changed.notify_one();
    }

    async fn watch(&mut self, mut open: Option<Watch>) -> Result<Infallible, Halt> {
        loop {
            // One revision early: older versions of etcd silently omit the deletions of the compacted revision itself.
            let start = self.complete;
            let (first, mut responses) = match open.take() {
                Some(watch) => watch,
                None => self.etcd.call(move |link: Link| link.watch(start)).await?,
            };
            self.store(&first)?;
            while let Ok(Some(response)) = responses.message().await {
                self.store(&response)?;
                if response.canceled {
                    break;
                }
                while self.is_full() {
                    sleep(RETRY_PAUSE).await;
                }
            }
            sleep(RETRY_PAUSE).await;
        }
    }

    fn is_full(&self) -> bool {
        self.inbox.lock().spool.is_full()
    }

    fn store(&mut self, response: &WatchResponse) -> Result<(), Halt> {
        if response.compact_revision != 0 {
            return Err(overtaken(self.complete + 1));
        }
        self.complete = self.complete.max(completed_by(response));
        let mut inbox = self.inbox.lock();
        inbox.latest = inbox.latest.max(response.header.unwrap_or_default().revision);
        inbox.spool.push(&response.encode_to_vec()).map_err(unusable)?;
        self.changed.notify_one();
        Ok(())
    }
}

pub(super) fn overtaken(revision: i64) -> Halt {
    let message = format!("a compaction has overtaken the copy: etcd has compacted revision {revision}");
    Halt::Unfit(
        Failure::new(Exit::CONDITION, message)
            .hint("repeat the command; if this happens again, let etcd keep more history"),
    )
}
