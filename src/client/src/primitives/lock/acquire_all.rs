//! Acquiring several locks: all or none.
//!
//! Every client acquires them one after the other in the same order: by partition, then by name. So two clients never wait
//! for each other. If a lock is lost before the last one is granted, the client releases all, and starts again after a delay.

use std::ops::Index;
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt as _;
use futures::future::{BoxFuture, select_all};
use synod_transactions::lock_order;
use synod_types::{ErrorCode, Monotonic};
use tokio::task::JoinHandle;

use super::acquire::Acquire;
use super::guard::{Grant, Guard};
use super::protected;
use crate::clock;
use crate::connection::backoff::Backoff;
use crate::error::{Error, Result};
use crate::ownership::{Loss, Ownership};

/// Maximum number of locks that [`Group::lock_all`](crate::Group::lock_all) acquires.
pub const LOCKS_MAX: usize = lock_order::LOCKS_MAX;

/// First and maximum delay after a lock was lost while others were pending.
const RETRY: (Duration, Duration) = (Duration::from_millis(10), Duration::from_secs(1));

/// A pending [`Group::lock_all`](crate::Group::lock_all). Awaiting it waits for all locks and returns their [`Guards`].
///
/// The locks are exclusive. Dropping the future cancels the requests, and releases the locks that were granted in the
/// meantime.
#[derive(Clone, Debug)]
#[must_use = "the locks are not requested until this is awaited"]
pub struct AcquireAll {
    /// In the order in which all clients acquire locks, without duplicates.
    locks: Vec<Acquire>,
    wait: Option<Duration>,
    keeps_others: bool,
}

impl AcquireAll {
    pub(crate) fn new(locks: impl Iterator<Item = Acquire>) -> Self {
        Self { locks: lock_order::ordered(locks, Acquire::place), wait: None, keeps_others: false }
    }

    /// Sets the maximum time to wait for all locks together, up to 10 years [default: no limit]. Then the request fails with
    /// [`ErrorCode::Expired`], and holds none of them.
    pub const fn wait(mut self, wait: Duration) -> Self {
        self.wait = Some(wait);
        self
    }

    /// Adds a lease to each lock, as [`Acquire::lease`] does.
    pub fn lease(self, lease: Duration) -> Self {
        self.each(|lock| lock.lease(lease))
    }

    /// Sets a text that is shown in the [`Status`](crate::lock::Status) of each lock, at most 1 KiB.
    pub fn metadata(self, metadata: impl Into<String>) -> Self {
        let metadata = metadata.into();
        self.each(|lock| lock.metadata(&metadata))
    }

    /// Sets how long each lock stays unavailable after it was lost, as [`Acquire::lock_delay`] does.
    pub fn lock_delay(self, delay: Duration) -> Self {
        self.each(|lock| lock.lock_delay(delay))
    }

    /// Keeps the other locks after the loss of one, until the [`Guards`] are released or dropped [default: releases them at
    /// once]. Use this if the work needs time to stop.
    pub const fn keep_after_loss(mut self) -> Self {
        self.keeps_others = true;
        self
    }

    fn each(self, change: impl FnMut(Acquire) -> Acquire) -> Self {
        Self { locks: self.locks.into_iter().map(change).collect(), ..self }
    }

    async fn run(self) -> Result<Guards> {
        if self.locks.is_empty() || self.locks.len() > LOCKS_MAX {
            let message = format!("acquire 1 to {LOCKS_MAX} locks at once");
            return Err(Error::new(ErrorCode::Invalid, message));
        }
        let ends_at = self.wait.map(|wait| clock::now() + wait);
        let mut backoff = Backoff::new(RETRY.0, RETRY.1, clock::random());
        loop {
            if let Some(held) = self.attempt(ends_at).await? {
                return held.into_guards(self.keeps_others);
            }
            tokio::time::sleep(backoff.next()).await;
        }
    }

    /// Acquires all locks. Returns `None` if one was lost before the last one was granted.
    async fn attempt(&self, ends_at: Option<Monotonic>) -> Result<Option<Held>> {
        let mut held = Held(Vec::with_capacity(self.locks.len()));
        for lock in &self.locks {
            let lock = match ends_at {
                Some(at) => lock.clone().wait(at.since(clock::now())),
                None => lock.clone(),
            };
            let guard = tokio::select! {
                guard = lock.into_future() => guard?,
                _ = first_loss(held.grants()) => return Ok(None),
            };
            held.0.push(guard);
        }
        Ok(Some(held))
    }
}

impl IntoFuture for AcquireAll {
    type Output = Result<Guards>;
    type IntoFuture = BoxFuture<'static, Self::Output>;

    fn into_future(self) -> Self::IntoFuture {
        self.run().boxed()
    }
}

/// Waits until one of these locks is lost. Waits forever if there is none.
async fn first_loss(grants: Vec<Arc<Grant>>) -> Loss {
    if grants.is_empty() {
        return std::future::pending().await;
    }
    select_all(grants.iter().map(|grant| grant.lost().boxed())).await.0
}

/// Gives all locks up if one is lost. Then their lock delay applies.
fn give_up_after_loss(grants: &[Arc<Grant>]) {
    let lost = grants.iter().find(|grant| grant.ownership.state() == Ownership::Lost);
    let Some(loss) = lost.and_then(|grant| grant.ownership.loss()) else { return };
    for grant in grants.iter().rev().filter(|grant| grant.ownership.loss().is_none()) {
        grant.ownership.mark_lost(loss);
        grant.release_detached();
    }
}

/// Held locks. Dropping them releases the last one first.
#[derive(Debug)]
struct Held(Vec<Guard>);

impl Held {
    fn grants(&self) -> Vec<Arc<Grant>> {
        self.0.iter().map(|guard| guard.grant().clone()).collect()
    }

    fn into_guards(self, keeps_others: bool) -> Result<Guards> {
        let grants = self.grants();
        let runtime = match grants.first() {
            Some(grant) => grant.handle.group.runtime()?.clone(),
            None => return Err(Error::new(ErrorCode::Internal, "no lock was acquired")),
        };
        let task = runtime.spawn(async move {
            if !keeps_others {
                first_loss(grants.clone()).await;
                give_up_after_loss(&grants);
            }
        });
        Ok(Guards { held: self, task })
    }
}

impl Drop for Held {
    fn drop(&mut self) {
        while self.0.pop().is_some() {}
    }
}

/// Several held locks, returned by [`Group::lock_all`](crate::Group::lock_all). If one of them is lost, all are: the client
/// releases the others, by default at once. See [`AcquireAll::keep_after_loss`].
///
/// Dropping the guards releases the locks in the background. [`Guards::release`] waits for the release.
#[derive(Debug)]
pub struct Guards {
    held: Held,
    /// Releases the other locks after the loss of one.
    task: JoinHandle<()>,
}

impl Guards {
    /// The guard of a lock, with its fencing token. `None` if the lock is not one of these.
    pub fn get(&self, name: &str) -> Option<&Guard> {
        self.held.0.iter().find(|guard| guard.grant().handle.name() == name)
    }

    /// Whether all locks are still held, computed from the clock at this moment. Does not contact the server.
    pub fn state(&self) -> Ownership {
        self.held.0.iter().map(Guard::state).max().unwrap_or(Ownership::Lost)
    }

    /// Waits until one of the locks is lost, and returns the reason.
    pub async fn lost(&self) -> Loss {
        first_loss(self.held.grants()).await
    }

    /// Runs `work` as long as all locks are held. If one of them is lost, drops the work and fails with [`ErrorCode::NotHeld`].
    ///
    /// The work might already have sent a request. So pass the fencing token to the protected resource, or write to a primitive
    /// with the option `if_fence`.
    ///
    /// # Errors
    /// See above.
    pub async fn while_held<W: IntoFuture>(&self, work: W) -> Result<W::Output> {
        protected::while_held(|| self.state(), self.lost(), work.into_future()).await
    }

    /// Releases all locks and waits for the confirmation of the server.
    ///
    /// # Errors
    /// The first error of [`Guard::release`]. The other locks are released nevertheless.
    pub async fn release(mut self) -> Result<()> {
        self.task.abort();
        give_up_after_loss(&self.held.grants());
        let mut released = Ok(());
        while let Some(guard) = self.held.0.pop() {
            released = released.and(guard.release().await);
        }
        released
    }
}

impl Index<&str> for Guards {
    type Output = Guard;

    /// The guard of a lock.
    ///
    /// # Panics
    /// If the lock is not one of these. See also [`Guards::get`].
    #[expect(clippy::expect_used, reason = "as the index of a `HashMap` from the standard library")]
    fn index(&self, name: &str) -> &Guard {
        self.get(name).expect("the lock is not one of those that were acquired")
    }
}

impl Drop for Guards {
    fn drop(&mut self) {
        self.task.abort();
        // The program can notice the loss before the task does.
        give_up_after_loss(&self.held.grants());
    }
}
