//! The service `Watch`. One task serves all watches of a stream.
//!
//! The guarantees are those of etcd: events in the order of their revisions, none lost or repeated, and none after the revision
//! of a progress notification that they belong to.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use axum::extract::State;
use axum::http::header::CONTENT_TYPE;
use axum::response::IntoResponse as _;
use bytes::Bytes;
use futures::StreamExt as _;
use synod_node::read_whole_revisions;
use synod_proto::etcd::etcdserverpb::watch_request::RequestUnion;
use synod_proto::etcd::etcdserverpb::{ResponseHeader, WatchCreateRequest, WatchRequest, WatchResponse};
use synod_proto::keyspace::v1::{ChangesRequest, ChangesResponse};
use synod_proto::primitive::v1::query::Operation;
use synod_types::{ErrorCode, Index};
use tokio::sync::watch;
use tokio::time::{Instant, MissedTickBehavior, interval_at, timeout};
use tonic::codec::CompressionEncoding;
use tonic::{Code, Request, Status, Streaming};

use super::caller::{CATCH_UP_TIMEOUT, Caller, Gateway};
use super::errors::status;
use super::events::{Event, Revision, WatchDecoder};
use super::feed::{Feed, Progress};
use super::outbox::{End, Outbox};
use super::watch_memory::{Held, Reserved, WatchMemory};
use super::{FRAME_BYTES_MAX, SMALL_FRAME_BYTES_MAX};

/// How often to check that there is a leader, and how often it can be missing in a row.
const LEADER_INTERVAL: Duration = Duration::from_secs(1);
const LEADER_MISSING_MAX: u32 = 3;

/// Some clients read only the first event of a response, so each revision has its own. A watch gets several revisions in one
/// response if it lags behind by this many. For a range, the lag of all watches of the stream counts.
const LAG_MAX: i64 = 100;

/// Size from which on a response with several revisions is complete.
const RESPONSE_BYTES: usize = 64 << 10;

/// Maximum number of watches of a stream.
const WATCHES_MAX: usize = 100_000;

/// Serves a stream. The generated server would encode each event again for each watch.
pub(super) async fn serve(
    State((gateway, progress_interval)): State<(Arc<Gateway>, Duration)>,
    request: axum::extract::Request,
) -> axum::response::Response {
    let (encoding, bytes_max) = match request.headers().get("grpc-encoding").map(|name| name.as_bytes()) {
        None | Some(b"identity") => (None, FRAME_BYTES_MAX),
        Some(b"gzip") => (Some(CompressionEncoding::Gzip), SMALL_FRAME_BYTES_MAX),
        Some(_) => return Status::unimplemented("this compression is not supported: use gzip").into_http(),
    };
    let request = request.map(|body| Streaming::new_request(WatchDecoder, body, encoding, Some(bytes_max)));
    match gateway.watch(Request::from_http(request), progress_interval) {
        Ok(body) => ([(CONTENT_TYPE, "application/grpc")], body).into_response(),
        Err(status) => status.into_http::<Body>(),
    }
}

impl Gateway {
    fn watch(
        &self,
        request: Request<Streaming<WatchRequest>>,
        progress_interval: Duration,
    ) -> Result<Body, Status> {
        // Clients reconnect during the election after a crash. On "no leader", Kubernetes would rebuild all its caches.
        let caller = self.caller_without_leader(&request)?;
        let feed = self.feed()?;
        let (outbox, body) = Outbox::new(self.watch_memory.clone());
        let (progress, memory) = (feed.progress(), self.watch_memory.clone());
        let (watches, next_id, users_index) = (BTreeMap::new(), 0, 0);
        let watches =
            Watches { caller, feed, progress, outbox, watches, memory, next_id, users_index, next_min: 0 };
        tokio::spawn(async move {
            let (outbox, status) = watches.run(request.into_inner(), progress_interval).await;
            outbox.end(status).await;
        });
        Ok(body)
    }
}

/// One watch.
struct Watcher {
    request: WatchCreateRequest,
    /// The next revision to deliver.
    next: i64,
    /// Whether nothing was sent since the last progress notification.
    is_idle: bool,
    _memory: Reserved,
}

/// All watches of one stream.
struct Watches {
    caller: Caller,
    feed: Arc<Feed>,
    progress: watch::Receiver<Progress>,
    outbox: Outbox,
    watches: BTreeMap<i64, Watcher>,
    memory: WatchMemory,
    next_id: i64,
    /// No watch needs an earlier revision. Avoids a pass over all watches after each request.
    next_min: i64,
    /// The change of users and permissions after which the permissions of all watches were checked.
    users_index: u64,
}

impl Watches {
    /// Serves the stream, and frees its watches. Returns the status that ends it.
    async fn run(
        mut self,
        requests: Streaming<WatchRequest>,
        progress_interval: Duration,
    ) -> (Outbox, Status) {
        let error = self.serve(requests, progress_interval).await.err().flatten();
        (self.outbox, error.map_or_else(|| Status::ok(""), resumable))
    }

    async fn serve(
        &mut self,
        mut requests: Streaming<WatchRequest>,
        progress_interval: Duration,
    ) -> Result<(), End> {
        // Watches start at the revision of the feed, so it must have started.
        let started = self.progress.wait_for(|progress| progress.revision > 0 || progress.error.is_some());
        started.await.map_err(|_| None)?;
        let mut notifications = interval_at(Instant::now() + progress_interval, progress_interval);
        notifications.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut leader_checks = interval_at(Instant::now() + LEADER_INTERVAL, LEADER_INTERVAL);
        leader_checks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let (mut missing, mut has_requests) = (0, true);
        let mut expired = std::pin::pin!(self.caller.keyspace.expired());
        loop {
            self.deliver().await?;
            self.outbox.flush().await?;
            tokio::select! {
                request = requests.next(), if has_requests => match request {
                    Some(Ok(request)) => self.handle(request).await?,
                    Some(Err(_)) => return Ok(()),
                    // The client sends no more requests, but still receives events.
                    None => has_requests = false,
                },
                changed = self.progress.changed() => changed.map_err(|_| None)?,
                _ = notifications.tick() => self.notify().await?,
                _ = leader_checks.tick() => match self.caller.check_leader() {
                    Ok(()) => missing = 0,
                    Err(status) if missing >= LEADER_MISSING_MAX => return Err(Some(status)),
                    Err(_) => missing += 1,
                },
                error = &mut expired => return Err(Some(status(error))),
                () = self.outbox.closed() => return Ok(()),
            }
        }
    }

    async fn send(&mut self, response: WatchResponse) -> Result<(), End> {
        self.outbox.send(response).await
    }

    fn header(&self, revision: i64) -> Option<ResponseHeader> {
        self.caller.header(revision)
    }

    async fn handle(&mut self, request: WatchRequest) -> Result<(), End> {
        match request.request_union {
            Some(RequestUnion::CreateRequest(create)) => self.create(create).await,
            Some(RequestUnion::CancelRequest(cancel)) => {
                if self.watches.remove(&cancel.watch_id).is_none() {
                    return Ok(());
                }
                let header = self.header(self.progress.borrow().revision);
                let (watch_id, canceled) = (cancel.watch_id, true);
                self.send(WatchResponse { header, watch_id, canceled, ..Default::default() }).await
            }
            Some(RequestUnion::ProgressRequest(_)) => {
                let Some(revision) = self.deliver_acknowledged().await? else { return Ok(()) };
                // A notification is for all watches, so it must wait for those that start later.
                let is_different = self.watches.values().any(|watcher| watcher.next != revision + 1);
                if self.watches.is_empty() || is_different {
                    return Ok(());
                }
                let header = self.header(revision);
                self.send(WatchResponse { header, watch_id: -1, ..Default::default() }).await
            }
            None => Ok(()),
        }
    }

    async fn create(&mut self, mut create: WatchCreateRequest) -> Result<(), End> {
        if create.key.is_empty() {
            create.key = Bytes::from_static(b"\0");
        }
        // The replica checks the permissions of the caller.
        let current: ChangesResponse = match self.page(changes_after(i64::MAX, &create)).await {
            Ok(current) => current,
            Err(status) => return self.reject(reason_of_denial(status)?).await,
        };
        let revision = current.revision;
        if !matches!(&*create.range_end, [] | [0]) && create.range_end <= create.key {
            return self.reject("mvcc: watcher range is empty".to_owned()).await;
        }
        if create.start_revision < 0 {
            return self.reject("etcdserver: mvcc: required revision has been compacted".to_owned()).await;
        }
        let watch_id = if create.watch_id == 0 { self.free_id() } else { create.watch_id };
        if self.watches.contains_key(&watch_id) {
            return self.reject("mvcc: duplicate watch ID provided on the WatchStream".to_owned()).await;
        }
        if self.watches.len() >= WATCHES_MAX {
            return self.reject(format!("the stream has {WATCHES_MAX} watches: open another one")).await;
        }
        let Some(_memory) = self.memory.reserve(&mut create) else {
            return self.reject("the node has no memory for more watches: cancel some".to_owned()).await;
        };
        let header = self.header(revision);
        self.send(WatchResponse { header, watch_id, created: true, ..Default::default() }).await?;
        if create.start_revision > 0 && create.start_revision < current.compacted_revision {
            return self.cancel_compacted(watch_id, current.compacted_revision).await;
        }
        let next = if create.start_revision == 0 { revision + 1 } else { create.start_revision };
        self.next_min = self.next_min.min(next);
        self.watches.insert(watch_id, Watcher { request: create, next, is_idle: true, _memory });
        Ok(())
    }

    fn free_id(&mut self) -> i64 {
        while self.watches.contains_key(&self.next_id) {
            self.next_id += 1;
        }
        let id = self.next_id;
        self.next_id += 1;
        id
    }

    async fn reject(&mut self, cancel_reason: String) -> Result<(), End> {
        let header = self.header(self.progress.borrow().revision);
        let (watch_id, created, canceled) = (-1, true, true);
        self.send(WatchResponse { header, watch_id, created, canceled, cancel_reason, ..Default::default() })
            .await
    }

    async fn cancel_compacted(&mut self, watch_id: i64, compact_revision: i64) -> Result<(), End> {
        let header = self.header(0);
        self.send(WatchResponse { header, watch_id, canceled: true, compact_revision, ..Default::default() })
            .await
    }

    /// Ends all watches because the keyspace was deleted. Otherwise, their clients would wait until a new keyspace
    /// has reached the old revision.
    async fn cancel_all(&mut self) -> Result<(), End> {
        for (id, watcher) in std::mem::take(&mut self.watches) {
            self.cancel_compacted(id, watcher.next).await?;
        }
        Ok(())
    }

    /// Sends all events up to the writes that this node has acknowledged, and returns the revision for a progress notification.
    /// `None` if there is no watch, or the replica lags behind: a notification must not be older than a write of its client.
    async fn deliver_acknowledged(&mut self) -> Result<Option<i64>, End> {
        let Some(watcher) = self.watches.values().next() else { return Ok(None) };
        let query = Operation::KeyspaceChanges(changes_after(i64::MAX, &watcher.request));
        let caller = self.caller.renewed();
        let Some(current) = caller.read_caught_up::<ChangesResponse>(query).await else { return Ok(None) };
        let fed = self.progress.wait_for(|feed| feed.revision >= current.revision || feed.error.is_some());
        if timeout(CATCH_UP_TIMEOUT, fed).await.is_err() {
            return Ok(None);
        }
        self.deliver().await.map(Some)
    }

    /// Sends all events up to the revision of the feed, and returns that revision.
    async fn deliver(&mut self) -> Result<i64, End> {
        let Progress { revision, users_index, error, .. } = self.progress.borrow_and_update().clone();
        if let Some(error) = error {
            if error.code() == ErrorCode::UnknownPrimitive {
                self.cancel_all().await?;
            }
            self.caller.check_leader().map_err(Some)?;
            return Err(Some(status(error)));
        }
        if users_index != self.users_index {
            self.check_permissions().await?;
            self.users_index = users_index;
        }
        if self.next_min > revision {
            return Ok(revision);
        }
        let first = self.watches.values().map(|watcher| watcher.next).min();
        self.next_min = first.unwrap_or(i64::MAX);
        let Some(first) = first.filter(|first| *first <= revision) else { return Ok(revision) };
        let recent = self.recent(first);
        let behind: Vec<i64> =
            self.watches.iter().filter(|(_, watcher)| watcher.next <= revision).map(|(id, _)| *id).collect();
        let count = behind.len() as i64;
        for id in behind {
            // A watch without events never waits, and each one passes all changes: let other tasks run.
            tokio::task::coop::consume_budget().await;
            match &recent {
                Some((changes, _)) => self.deliver_recent(id, changes, revision, count).await?,
                None => self.catch_up(id, revision).await?,
            }
        }
        Ok(revision)
    }

    /// The changes of the feed from a revision on, with the memory of their list.
    fn recent(&self, first: i64) -> Option<(Vec<Arc<Revision>>, Held)> {
        let changes = self.feed.since(first)?;
        let held = self.memory.hold(size_of_val(changes.as_slice()));
        Some((changes, held))
    }

    /// Ends the watches that the user must no longer have.
    async fn check_permissions(&mut self) -> Result<(), End> {
        let watches: Vec<_> =
            self.watches.iter().map(|(id, watcher)| (*id, watcher.request.clone())).collect();
        for (watch_id, request) in watches {
            let Err(status) = self.page(changes_after(i64::MAX, &request)).await else { continue };
            let (canceled, cancel_reason) = (true, reason_of_denial(status)?);
            self.watches.remove(&watch_id);
            let header = self.header(self.progress.borrow().revision);
            self.send(WatchResponse { header, watch_id, canceled, cancel_reason, ..Default::default() })
                .await?;
        }
        Ok(())
    }

    /// Sends events of one watch from `changes`, which reach at least to `revision`. `behind` watches wait for their events.
    async fn deliver_recent(
        &mut self,
        id: i64,
        changes: &[Arc<Revision>],
        revision: i64,
        behind: i64,
    ) -> Result<(), End> {
        let Some(watcher) = self.watches.get(&id) else { return Ok(()) };
        let (next, request) = (watcher.next, &watcher.request);
        let watches = if request.range_end.is_empty() { 1 } else { behind };
        let is_lagging = (revision - next).saturating_mul(watches) >= LAG_MAX;
        let (mut events, mut bytes, mut last, mut is_idle) = (Vec::new(), 0, next, watcher.is_idle);
        for change in changes.iter().filter(|change| (next..=revision).contains(&change.revision)) {
            if bytes > RESPONSE_BYTES || (bytes > 0 && !is_lagging) {
                let response =
                    WatchResponse { header: self.header(last), watch_id: id, ..Default::default() };
                self.outbox.send_events(response, std::mem::take(&mut events), request.fragment).await?;
                bytes = 0;
            }
            for event in change.events.iter().filter_map(|event| event.selected(request)) {
                (bytes, is_idle) = (bytes + event.len(), false);
                events.push(event);
            }
            last = change.revision;
        }
        if !events.is_empty() {
            let response =
                WatchResponse { header: self.header(revision), watch_id: id, ..Default::default() };
            self.outbox.send_events(response, events, request.fragment).await?;
        }
        if let Some(watcher) = self.watches.get_mut(&id) {
            (watcher.next, watcher.is_idle) = (revision + 1, is_idle);
        }
        Ok(())
    }

    /// Sends events that the feed might no longer keep, page by page.
    async fn catch_up(&mut self, id: i64, revision: i64) -> Result<(), End> {
        while let Some(watcher) = self.watches.get(&id)
            && watcher.next <= revision
        {
            let (next, request) = (watcher.next, watcher.request.clone());
            if let Some((changes, _held)) = self.recent(next) {
                return self.deliver_recent(id, &changes, revision, 1).await;
            }
            self.outbox.flush().await?;
            let reader = self.memory.wait_for_space().await.map_err(Some)?;
            let read =
                read_whole_revisions(changes_after(next - 1, &request), |it| self.page(it), Event::new);
            let (changes, page) = match read.await {
                Ok(read) => read,
                // The feed reports soon that permissions have changed. Then the watch ends.
                Err(status) => return reason_of_denial(status).map(drop),
            };
            if page.revision < next || !self.progress.borrow().is_same_keyspace(&page) {
                // The keyspace was deleted, or the replica has restarted: the feed finds out and ends.
                return Ok(());
            }
            if page.compacted_revision > next {
                drop(reader);
                self.watches.remove(&id);
                return self.cancel_compacted(id, page.compacted_revision).await;
            }
            let changes: Vec<_> =
                changes.into_iter().map(|change| Arc::new(Revision::new(change, &self.memory))).collect();
            drop(reader);
            self.deliver_recent(id, &changes, page.through_revision, 1).await?;
        }
        Ok(())
    }

    async fn page(&self, request: ChangesRequest) -> Result<ChangesResponse, Status> {
        self.caller.renewed().read_here(Operation::KeyspaceChanges(request), Index(0)).await.map_err(status)
    }

    /// Sends progress notifications to the watches that have requested them, and had no events since the last ones.
    async fn notify(&mut self) -> Result<(), End> {
        if !self.watches.values().any(|watcher| watcher.request.progress_notify) {
            return Ok(());
        }
        let Some(revision) = self.deliver_acknowledged().await? else { return Ok(()) };
        let mut idle = Vec::new();
        for (id, watcher) in &mut self.watches {
            let was_idle = std::mem::replace(&mut watcher.is_idle, true);
            if was_idle && watcher.request.progress_notify && watcher.next == revision + 1 {
                idle.push(*id);
            }
        }
        for watch_id in idle {
            let header = self.header(revision);
            self.send(WatchResponse { header, watch_id, ..Default::default() }).await?;
        }
        Ok(())
    }
}

fn changes_after(after_revision: i64, range: &WatchCreateRequest) -> ChangesRequest {
    let (key, range_end) = (range.key.clone(), range.range_end.clone());
    ChangesRequest { after_revision, key, range_end, ..Default::default() }
}

/// The error that ends a stream. Clients resume their watches only after `Unavailable`, so other codes are only
/// for callers without access.
fn resumable(status: Status) -> Status {
    match status.code() {
        Code::Unavailable | Code::PermissionDenied | Code::Unauthenticated => status,
        _ => Status::unavailable(status.message()),
    }
}

/// Why a watch is canceled, as etcd reports it, if the user has no permission for it. Other errors end the stream.
fn reason_of_denial(status: Status) -> Result<String, End> {
    match status.code() {
        code @ (Code::PermissionDenied | Code::Unauthenticated | Code::InvalidArgument) => {
            Ok(format!("rpc error: code = {code:?} desc = {}", status.message()))
        }
        _ => Err(Some(status)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn clients_resume_their_watches_after_errors_of_the_server() {
        let compacted = Status::unknown("the change history no longer contains this position");
        assert_eq!(resumable(compacted).code(), Code::Unavailable);
        assert_eq!(resumable(Status::permission_denied("")).code(), Code::PermissionDenied);
    }
}
