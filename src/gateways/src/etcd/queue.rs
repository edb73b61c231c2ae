//! Locks and elections of etcd are queues of ordinary keys: `<name>/<lease in hexadecimal>`. The key with the lowest create
//! revision is the first one, and a key disappears with its lease.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use synod_proto::etcd::etcdserverpb::compare::{CompareResult, CompareTarget, TargetUnion};
use synod_proto::etcd::etcdserverpb::range_request::{SortOrder, SortTarget};
use synod_proto::etcd::etcdserverpb::request_op::Request as Operation;
use synod_proto::etcd::etcdserverpb::response_op::Response as Answer;
use synod_proto::etcd::etcdserverpb::{
    Compare, DeleteRangeRequest, PutRequest, RangeRequest, RequestOp, ResponseHeader, TxnRequest,
};
use synod_proto::etcd::mvccpb::KeyValue;
use synod_proto::keyspace::v1 as keyspace;
use synod_proto::primitive::v1::query::Operation as Read;
use tonic::{Code, Status};

use super::caller::{Caller, Gateway};
use super::errors::status;
use super::events::Event;
use super::feed::Feed;

/// TTL of the lease that the server creates if the caller has none. Nothing renews it.
const DEFAULT_TTL_S: i64 = 60;

/// How often to try to delete the key of a client that no longer waits, and the pause in between. After that,
/// the key remains until its lease ends.
const WITHDRAWALS_MAX: usize = 10;
const WITHDRAWAL_PAUSE: Duration = Duration::from_secs(1);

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

    /// Adds the key of a lease to a queue, and returns whether it is the first one. If it is there already, it
    /// keeps its place and gets the new value.
    async fn enqueue(&self, name: &[u8], lease: i64, value: Bytes) -> Result<(Place, bool), Status> {
        let lease = if lease == 0 { self.grant(0, DEFAULT_TTL_S).await?.id } else { lease };
        let key = Bytes::from([name, format!("/{lease:x}").as_bytes()].concat());
        let put = PutRequest { key: key.clone(), value, lease, prev_kv: true, ..Default::default() };
        let sort_order = SortOrder::Ascend.into();
        let first = RangeRequest { sort_order, keys_only: true, ..members_of(name) };
        let mut success = operation(Operation::RequestPut(put));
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
        Ok((Place { key, revision, written, name: Bytes::copy_from_slice(name), lease }, is_first))
    }
}

impl Gateway {
    /// Adds a caller to a queue and waits until it is the first one. If the call is cancelled, its key is deleted.
    pub(super) async fn wait_in_queue(
        &self,
        caller: &Caller,
        name: &[u8],
        lease: i64,
        value: Bytes,
    ) -> Result<(Place, Option<ResponseHeader>), Status> {
        let (place, is_first) = caller.enqueue(name, lease, value).await?;
        // An earlier call with the same lease might own the place already: never withdraw it.
        if is_first {
            let header = caller.header(place.written);
            return Ok((place, header));
        }
        let withdrawal = Withdrawal { caller: caller.clone(), place: place.clone(), is_needed: true };
        // A new feed has missed the writes since the read, so each of them would cause another read.
        let _feed = self.feed()?;
        loop {
            let range = RangeRequest {
                max_create_revision: place.revision - 1,
                sort_order: SortOrder::Descend.into(),
                ..members_of(name)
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
        withdrawal.forget();
        Ok((place, caller.header(revision)))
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

/// Deletes the key of a caller that no longer waits, unless it is forgotten.
struct Withdrawal {
    caller: Caller,
    place: Place,
    is_needed: bool,
}

impl Withdrawal {
    fn forget(mut self) {
        self.is_needed = false;
    }
}

impl Drop for Withdrawal {
    fn drop(&mut self) {
        let Ok(runtime) = tokio::runtime::Handle::try_current() else { return };
        if self.is_needed {
            runtime.spawn(withdraw(self.caller.clone(), self.place.clone()));
        }
    }
}

impl Place {
    /// Deletes the key, unless another call with the same lease has written it since then, or might have the lock.
    fn withdrawal(&self) -> TxnRequest {
        let is_unchanged = Compare {
            target: CompareTarget::Mod.into(),
            key: self.key.clone(),
            target_union: Some(TargetUnion::ModRevision(self.written)),
            ..Default::default()
        };
        let (compare, success) = (vec![is_unchanged], operation(deletion(&self.key)));
        let withdrawal = TxnRequest { compare, success, ..Default::default() };
        if self.revision == self.written {
            return withdrawal;
        }
        // An earlier call has created the key. If the key is the first one, that call has the lock.
        let RangeRequest { key, range_end, .. } = members_of(&self.name);
        let is_first = Compare {
            result: CompareResult::Greater.into(),
            target: CompareTarget::Create.into(),
            key,
            range_end,
            target_union: Some(TargetUnion::CreateRevision(self.revision - 1)),
        };
        let failure = operation(Operation::RequestTxn(withdrawal));
        TxnRequest { compare: vec![is_first], failure, ..Default::default() }
    }
}

/// Gives up a place. While its key exists, no later client gets the lock, so this is tried several times.
async fn withdraw(caller: Caller, place: Place) {
    let withdrawal = place.withdrawal();
    for _ in 0..WITHDRAWALS_MAX {
        let Err(status) = caller.renewed().transact(withdrawal.clone()).await else { return };
        tracing::warn!(%status, "cannot delete the key of a client that no longer waits");
        if caller.keyspace.replica().is_err() {
            // The node is shutting down.
            return;
        }
        tokio::time::sleep(WITHDRAWAL_PAUSE).await;
    }
}
