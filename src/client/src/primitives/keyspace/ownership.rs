//! Locks and elections that are shared with clients of etcd. Both are queues of keys `<name>/<lease in hexadecimal>`. The key
//! that was created first owns the name.

use std::time::Duration;

use bytes::Bytes;
use futures::StreamExt as _;
use futures::stream::{self, BoxStream};
use synod_proto::etcd::etcdserverpb::range_request::{SortOrder, SortTarget};
use synod_proto::etcd::etcdserverpb::request_op::Request;
use synod_proto::etcd::etcdserverpb::{PutRequest, RangeRequest};
use synod_types::{ErrorCode, Monotonic};
use tokio::sync::watch;

use super::lease::RETRY_PAUSE;
use super::{Condition, Entry, Keys, Keyspace, Lease, Step, Transacted};
use crate::clock;
use crate::error::{Error, Result};

/// The lock of [`Keyspace::lock`], or the leadership of [`Keyspace::campaign`]. Its lease is renewed on another
/// thread, so it is not lost if the program blocks its runtime.
#[derive(Debug)]
#[must_use = "dropping it releases the lock or leadership"]
pub struct Ownership {
    keyspace: Keyspace,
    lease: Lease,
    key: Bytes,
    created: i64,
    /// Until when the lease certainly lives. Closed when the renewal has ended; dropping it ends the renewal.
    valid_until: watch::Receiver<Monotonic>,
}

impl Keyspace {
    /// Waits for a lock that also excludes clients of etcd. If the program crashes or is cut off, the lock is released after
    /// `ttl`. Drop the future to stop waiting. Without clients of etcd, prefer [`Lock`](crate::Lock).
    ///
    /// # Errors
    /// [`ErrorCode::Expired`] if the lease has ended during the wait. See also [`Error`].
    pub async fn lock(&self, name: &str, ttl: Duration) -> Result<Ownership> {
        self.campaign(name, Bytes::new(), ttl).await
    }

    /// Waits until this candidate is the leader of an election, in which clients of etcd can take part. Others see its value.
    ///
    /// # Errors
    /// As [`Keyspace::lock`].
    pub async fn campaign(&self, name: &str, value: impl Into<Bytes>, ttl: Duration) -> Result<Ownership> {
        let (confirmed, valid_until) = watch::channel(end_of(ttl));
        let lease = self.lease(ttl).await?;
        let (renewed, runtime) = lease.in_background()?;
        runtime.spawn(keep(renewed, ttl, confirmed));
        let key = Bytes::from(format!("{name}/{:x}", lease.id()));
        let created = self.put(key.clone(), value).lease(&lease).await?;
        let own = Ownership { keyspace: self.clone(), lease, key, created, valid_until };
        tokio::select! {
            biased;
            () = lapse(own.valid_until.clone()) => return Err(own.expired()),
            first = own.wait_until_first(name) => first?,
        }
        Ok(own)
    }

    /// Returns the key and the value of the leader of an election, or of the holder of a lock.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn leader(&self, name: &str) -> Result<Option<Entry>> {
        Ok(self.transaction().then(first(name, SortOrder::Ascend, 0)).await?.entries.pop())
    }

    /// Streams the current [leader](Keyspace::leader), and then each new leader or value. Brief ones can be skipped. The
    /// stream ends after an error.
    pub fn observe(&self, name: &str) -> BoxStream<'static, Result<Entry>> {
        let leaders =
            stream::try_unfold((self.clone(), name.to_owned(), 0), |(keyspace, name, seen)| async move {
                loop {
                    let mut found = keyspace.transaction().then(first(&name, SortOrder::Ascend, 0)).await?;
                    if let Some(leader) = found.entries.pop().filter(|leader| leader.revision != seen) {
                        let seen = leader.revision;
                        return Ok(Some((leader, (keyspace, name, seen))));
                    }
                    keyspace.changed(queue(&name), found.revision).await?;
                }
            });
        leaders.boxed()
    }

    /// Waits until keys might have changed after a revision.
    async fn changed(&self, keys: Keys, revision: i64) -> Result<()> {
        match self.watch(keys, Some(revision)).next().await {
            Some(Err(error)) if error.code() != ErrorCode::Compacted => Err(error),
            _ => Ok(()),
        }
    }
}

impl Ownership {
    /// The fencing token: the revision that has created the key. It is greater than those of earlier owners, unless the
    /// keyspace was deleted in between.
    pub const fn fence(&self) -> i64 {
        self.created
    }

    /// Holds while this is the owner. A transaction with this condition is safe even if the program was paused.
    pub fn condition(&self) -> Condition {
        Condition::created(self.key.clone(), self.created)
    }

    /// Changes the value of the leader.
    ///
    /// # Errors
    /// [`ErrorCode::Expired`] if the leadership has ended. See also [`Error`].
    pub async fn proclaim(&self, value: impl Into<Bytes>) -> Result<()> {
        let (key, value) = (self.key.clone(), value.into());
        let put = PutRequest { key, value, ignore_lease: true, ..Default::default() };
        self.if_queued(Step(Request::RequestPut(put))).await.map(drop)
    }

    /// Waits until the key was deleted, or the lease was not renewed in time. If the program is cut off, this returns before
    /// there is another owner.
    pub async fn lost(&self) {
        tokio::select! {
            () = lapse(self.valid_until.clone()) => {}
            _ = self.wait_until_empty(Step::get(Keys::one(self.key.clone()))) => {}
        }
    }

    /// Releases the lock, or resigns.
    ///
    /// # Errors
    /// [`ErrorCode::NotHeld`] if the ownership was lost before. See also [`Error`].
    pub async fn release(self) -> Result<()> {
        let has_lapsed = clock::now() >= *self.valid_until.borrow();
        // The lease outlives a key that another client has deleted, so its end proves nothing.
        let deleted = self.if_queued(Step::delete(Keys::one(self.key.clone()))).await;
        let lost = |why| Err(Error::lost(format_args!("key \"{}\"", self.key.escape_ascii()), why));
        if !deleted.as_ref().is_err_and(Error::can_pass) {
            // It has no keys any more. If this fails, it expires.
            let _ = self.lease.clone().revoke().await;
        }
        match deleted {
            _ if has_lapsed => lost("its lease was not renewed in time"),
            Err(error) if error.code() == ErrorCode::Expired => lost("it has expired or was deleted"),
            deleted => deleted.map(drop),
        }
    }

    async fn wait_until_first(&self, name: &str) -> Result<()> {
        self.wait_until_empty(first(name, SortOrder::Descend, self.created - 1)).await
    }

    /// Waits until a step finds no key. Fails if the own key is gone.
    async fn wait_until_empty(&self, read: Step) -> Result<()> {
        loop {
            let waited = match self.if_queued(read.clone()).await {
                Ok(mut found) => {
                    let Some(entry) = found.entries.pop() else { return Ok(()) };
                    self.keyspace.changed(Keys::one(entry.key), found.revision).await
                }
                Err(error) => Err(error),
            };
            match waited {
                Err(error) if error.code().is_retryable() => tokio::time::sleep(RETRY_PAUSE).await,
                waited => waited?,
            }
        }
    }

    /// Executes a step if the own key still exists.
    async fn if_queued(&self, step: Step) -> Result<Transacted> {
        let done = self.keyspace.transaction().when(self.condition()).then(step).await?;
        if done.succeeded { Ok(done) } else { Err(self.expired()) }
    }

    fn expired(&self) -> Error {
        let key = self.key.escape_ascii();
        Error::new(
            ErrorCode::Expired,
            format!("key \"{key}\" has expired or was deleted: lock or campaign again"),
        )
    }
}

fn queue(name: &str) -> Keys {
    Keys::prefix(format!("{name}/"))
}

/// Reads one key of a queue, in the order of creation. `max_create_revision` 0 means all keys.
fn first(name: &str, order: SortOrder, max_create_revision: i64) -> Step {
    let (Keys { key, range_end, .. }, sort_order, sort_target) =
        (queue(name), order.into(), SortTarget::Create.into());
    let all = RangeRequest { key, range_end, sort_order, sort_target, ..Default::default() };
    Step(Request::RequestRange(RangeRequest { limit: 1, max_create_revision, ..all }))
}

/// Until when a lease certainly lives if a request that is sent now renews it. The speeds of clocks can differ by 10 %.
fn end_of(ttl: Duration) -> Monotonic {
    clock::now() + (ttl - ttl / 10)
}

/// Waits until the lease might have ended.
async fn lapse(mut valid_until: watch::Receiver<Monotonic>) {
    loop {
        let end = *valid_until.borrow_and_update();
        if clock::now() >= end {
            return;
        }
        tokio::select! {
            () = clock::sleep_until(end, RETRY_PAUSE) => {}
            changed = valid_until.changed() => if changed.is_err() { return },
        }
    }
}

/// Renews a lease until a renewal is too late. Revokes it when its owner is dropped.
async fn keep(lease: Lease, ttl: Duration, confirmed: watch::Sender<Monotonic>) {
    let renew = async {
        let mut pause = ttl / 3;
        loop {
            tokio::time::sleep(pause).await;
            let end = end_of(ttl);
            let renewed = lease.renew().await;
            if clock::now() >= *confirmed.borrow() {
                return;
            }
            pause = ttl / 3;
            match renewed {
                Ok(()) => confirmed.send_modify(|until| *until = end),
                Err(error) if error.lets_renewal_continue() => pause = pause.min(RETRY_PAUSE),
                Err(_) => return,
            }
        }
    };
    tokio::select! {
        // The lease is not revoked, because the owner might still use its remaining time.
        () = renew => {}
        // If this fails, the lease expires.
        () = confirmed.closed() => drop(lease.clone().revoke().await),
    }
}
