//! Locks and elections of etcd are queues of ordinary keys: `<name>/<lease in hexadecimal>`. The key with the lowest create
//! revision is the first one, and a key disappears with its lease.

pub(super) mod withdrawal;

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use synod_proto::etcd::etcdserverpb::compare::{CompareTarget, TargetUnion};
use synod_proto::etcd::etcdserverpb::range_request::{SortOrder, SortTarget};
use synod_proto::etcd::etcdserverpb::request_op::Request as Operation;
use synod_proto::etcd::etcdserverpb::response_op::Response as Answer;
use synod_proto::etcd::etcdserverpb::{
    Compare, DeleteRangeRequest, PutRequest, RangeRequest, RequestOp, ResponseHeader, TxnRequest,
};
use synod_proto::etcd::mvccpb::KeyValue;
use synod_proto::keyspace::v1 as keyspace;
use synod_proto::primitive::v1::query::Operation as Read;
use tokio::sync::oneshot;
use tokio::time::timeout;
use tonic::{Code, Status};

use self::withdrawal::Withdrawal;
use super::caller::{Caller, Gateway};
use super::errors::{draining, has_lost_leader, may_have_happened, status};
use super::events::Event;
use super::feed::Feed;

/// TTL of the lease that the server creates if the caller has none. Nothing renews it.
const DEFAULT_TTL_S: i64 = 60;

/// How many times a call writes its key, if leaders fail before they respond.
const WRITES_MAX: i64 = 3;

/// How long the error of a call waits for the deletion of its key.
const WITHDRAWAL_TIMEOUT: Duration = Duration::from_secs(3);

/// The error of a lock or election. etcd reports all of them with the code Unknown, but clients must see when to try another node.
pub(super) fn raw(status: Status) -> Status {
    if status.code() == Code::Unavailable { status } else { Status::unknown(status.message()) }
}

/// The place of a caller in a queue.
#[derive(Clone, Debug)]
pub(super) struct Place {
    pub(super) key: Bytes,
    /// The create revision of the key.
    pub(super) revision: i64,
    /// The revision in which the caller has written the key.
    written: i64,
    /// The name of the queue.
    name: Bytes,
    pub(super) lease: i64,
}

/// The key that a call adds to a queue.
struct Entry {
    name: Bytes,
    put: PutRequest,
    /// Whether the key did not exist before the call.
    is_new: bool,
}

/// The keys of a queue.
fn members_of(name: &[u8]) -> RangeRequest {
    // '0' follows '/'.
    let (key, range_end) = ([name, b"/"].concat().into(), [name, b"0"].concat().into());
    RangeRequest { key, range_end, sort_target: SortTarget::Create.into(), limit: 1, ..Default::default() }
}

pub(super) fn is_created_at(key: &Bytes, revision: i64) -> Compare {
    let target_union = Some(TargetUnion::CreateRevision(revision));
    Compare { target: CompareTarget::Create.into(), key: key.clone(), target_union, ..Default::default() }
}

pub(super) fn operation(request: Operation) -> Vec<RequestOp> {
    vec![RequestOp { request: Some(request) }]
}

pub(super) fn deletion(key: &Bytes) -> Operation {
    Operation::RequestDeleteRange(DeleteRangeRequest { key: key.clone(), ..Default::default() })
}

impl Caller {
    /// The first key of a range, if there is one, and the current revision.
    async fn first(&self, range: RangeRequest) -> Result<(Option<KeyValue>, i64), Status> {
        let range = Read::KeyspaceRange(keyspace::RangeRequest { range: Some(range), ..Default::default() });
        let caller = self.renewed();
        let (found, _) = caller.read::<keyspace::RangeResponse>(range).await.map_err(status)?;
        Ok((found.kvs.into_iter().next(), found.revision))
    }

    /// The first key of a queue, if there is one, and the current revision.
    pub(super) async fn leader(&self, name: &[u8]) -> Result<(Option<KeyValue>, i64), Status> {
        self.first(RangeRequest { sort_order: SortOrder::Ascend.into(), ..members_of(name) }).await
    }

    /// Prepares the key of a lease. The read also keeps a node without a leader from starting a write that outlasts its call.
    async fn entry(&self, name: &[u8], lease: i64, value: Bytes) -> Result<Entry, Status> {
        let lease = if lease == 0 { self.grant(0, DEFAULT_TTL_S).await?.id } else { lease };
        let key = Bytes::from([name, format!("/{lease:x}").as_bytes()].concat());
        let (found, _) =
            self.first(RangeRequest { key: key.clone(), keys_only: true, ..Default::default() }).await?;
        let put = PutRequest { key, value, lease, prev_kv: true, ..Default::default() };
        Ok(Entry { name: Bytes::copy_from_slice(name), put, is_new: found.is_none() })
    }

    /// Adds a key to its queue, and reports the result to the call, if that still waits. Returns how to undo it.
    async fn join(
        &self,
        entry: Entry,
        call: oneshot::Sender<Result<(Place, bool), Status>>,
    ) -> Option<Withdrawal> {
        let mut writes = 0;
        let result = loop {
            let result = self.renewed().enqueue(&entry).await;
            writes += i64::from(result.as_ref().is_err_and(may_have_happened));
            if !result.as_ref().is_err_and(has_lost_leader) || call.is_closed() || writes >= WRITES_MAX {
                break result;
            }
        };
        let Entry { name, put: PutRequest { key, .. }, is_new } = entry;
        let withdrawal = match &result {
            Ok((place, _)) => Some(Withdrawal::Written(place.clone())),
            Err(_) => (is_new && writes > 0).then_some(Withdrawal::Uncertain { name, key, writes }),
        };
        let _ = call.send(result);
        withdrawal
    }

    /// Writes a key, and returns whether it is the first one. If it exists, it keeps its place and gets the new value.
    async fn enqueue(&self, Entry { name, put, .. }: &Entry) -> Result<(Place, bool), Status> {
        let (key, lease) = (put.key.clone(), put.lease);
        let sort_order = SortOrder::Ascend.into();
        let first = RangeRequest { sort_order, keys_only: true, ..members_of(name) };
        let mut success = operation(Operation::RequestPut(put.clone()));
        success.extend(operation(Operation::RequestRange(first)));
        let done = self.transact(TxnRequest { success, ..Default::default() }).await?;
        let written = done.header.map_or(0, |header| header.revision);
        let (mut revision, mut is_first) = (written, false);
        for answer in done.responses {
            match answer.response {
                Some(Answer::ResponsePut(put)) => {
                    revision = put.prev_kv.map_or(written, |previous| previous.create_revision);
                }
                Some(Answer::ResponseRange(found)) => {
                    is_first = found.kvs.first().is_some_and(|first| first.key == key);
                }
                _ => {}
            }
        }
        Ok((Place { key, revision, written, name: name.clone(), lease }, is_first))
    }
}

impl Gateway {
    /// Adds a caller to a queue and waits until it is the first one. If the call fails or is canceled, its key is deleted.
    pub(super) async fn wait_in_queue(
        &self,
        caller: &Caller,
        name: &[u8],
        lease: i64,
        value: Bytes,
    ) -> Result<(Place, Option<ResponseHeader>), Status> {
        let entry = caller.entry(name, lease, value).await?;
        if self.primitives.is_draining() {
            return Err(draining());
        }
        let (report, reported) = oneshot::channel();
        let ((keep, kept), (running, ended)) = (oneshot::channel::<()>(), oneshot::channel::<()>());
        let (writer, node) = (caller.clone(), self.primitives.clone());
        // A task learns the result of the write even if the call is canceled.
        self.primitives.spawn_before_stop(async move {
            if let Some(withdrawal) = writer.join(entry, report).await
                && kept.await.is_err()
            {
                Box::pin(withdrawal.run(&writer, &node)).await;
            }
            drop(running);
        });
        let turn = async move {
            let (place, is_first) = reported.await.map_err(|_| draining())??;
            let revision = if is_first { place.written } else { self.until_first(caller, &place).await? };
            Ok::<_, Status>((place, caller.header(revision)))
        };
        let result = tokio::select! {
            result = turn => result,
            () = self.primitives.until_draining() => Err(draining()),
        };
        if result.is_ok() {
            let _ = keep.send(());
        } else if caller.has_leader() || self.primitives.is_draining() {
            drop(keep);
            let _ = timeout(WITHDRAWAL_TIMEOUT, ended).await;
        }
        result
    }

    /// Waits until a place is the first one, and returns the current revision.
    async fn until_first(&self, caller: &Caller, place: &Place) -> Result<i64, Status> {
        // A new feed has missed the writes since the read, so each of them would cause another read.
        let _feed = self.feed()?;
        loop {
            let range = RangeRequest {
                max_create_revision: place.revision - 1,
                sort_order: SortOrder::Descend.into(),
                ..members_of(&place.name)
            };
            let (previous, revision) = caller.first(range).await?;
            let Some(previous) = previous else { break };
            self.event_after(caller, revision, |event| event.key == previous.key && event.is_deletion)
                .await?;
        }
        let own = RangeRequest { key: place.key.clone(), ..Default::default() };
        let (own, revision) = caller.first(own).await?;
        if own.is_none_or(|own| own.create_revision != place.revision) {
            return Err(Status::unknown("mutex: session is expired"));
        }
        Ok(revision)
    }

    /// Waits for an event after a revision. Can also return if events were missed, so read the keys again. Fails when the
    /// grant of the caller expires, while the node can still clean up with it.
    pub(super) async fn event_after(
        &self,
        caller: &Caller,
        revision: i64,
        is_wanted: impl Fn(&Event) -> bool,
    ) -> Result<(), Status> {
        let feed: Arc<Feed> = self.feed()?;
        let (mut progress, mut next) = (feed.progress(), revision + 1);
        let mut expired = std::pin::pin!(caller.keyspace.expired());
        loop {
            let now = progress.borrow_and_update().clone();
            if let Some(error) = now.error {
                return Err(status(error));
            }
            if now.revision >= next {
                let Some(changes) = feed.since(next) else { return Ok(()) };
                let mut events = changes.iter().flat_map(|change| &change.events);
                if events.any(&is_wanted) {
                    return Ok(());
                }
                next = changes.last().map_or(next, |last| last.revision + 1);
            }
            tokio::select! {
                // The feed reports an error before it ends.
                changed = progress.changed() => changed.map_err(|_| Status::unavailable("the node is shutting down"))?,
                error = &mut expired => return Err(status(error)),
            }
        }
    }
}
