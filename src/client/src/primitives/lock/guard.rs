//! The guard of a held lock.

use std::sync::Arc;
use std::time::Duration;

use synod_proto::lock::v1 as wire;
use synod_proto::primitive::v1::command::Operation as Write;
use synod_types::{ErrorCode, Fence, PartitionId};
use tokio::sync::watch;
use tokio::task::JoinHandle;

use super::{Lock, Mode, operations, protected, renewal};
use crate::clock::millis;
use crate::error::{Error, Result};
use crate::events::ChangeFeed;
use crate::handle::Handle;
use crate::handle::fences::Token;
use crate::ownership::{Loss, Ownership, OwnershipTracker};
use crate::partition::pipeline::SessionScope;

/// A granted lock, shared by the guard and its background task.
#[derive(Debug)]
pub(super) struct Grant {
    pub(super) handle: Handle,
    pub(super) partition: PartitionId,
    pub(super) request_id: String,
    pub(super) mode: Mode,
    pub(super) fence: Fence,
    pub(super) ownership: Arc<OwnershipTracker>,
    /// Whether the program can get the lock back after a loss.
    pub(super) is_recoverable: bool,
}

impl Grant {
    /// Renews the lease for `lease`, on which the client counts from now on.
    pub(super) async fn renew(
        handle: &Handle,
        partition: PartitionId,
        request_id: String,
        fence: Fence,
        lease: Duration,
        scope: SessionScope,
    ) -> Result<()> {
        let lease_ms = Some(millis(lease));
        let request = wire::RenewRequest { primitive: None, request_id, fence: fence.get(), lease_ms };
        handle.write_in::<wire::RenewResponse>(partition, operations::renew(handle, request), scope).await?;
        Ok(())
    }

    /// The session to which the grant belongs.
    pub(super) fn scope(&self) -> SessionScope {
        SessionScope::Only(self.ownership.liveness().session())
    }

    /// Releases the lock. If the client no longer counts on it, messages that it has sent before might still be on their way:
    /// then the lock delay applies.
    fn release(&self) -> Write {
        let (request_id, fence) = (self.request_id.clone(), self.fence.get());
        let lost = self.ownership.state() == Ownership::Lost;
        let request = wire::ReleaseRequest { request_id, fence, lost, ..wire::ReleaseRequest::default() };
        operations::release(&self.handle, request)
    }

    /// Gives the lock up after a loss that the server might not have noticed, so that other clients need not wait for the
    /// session to end.
    pub(super) fn release_after(&self, loss: Loss) {
        if loss == Loss::Unconfirmed && !self.is_recoverable {
            self.release_detached();
        }
    }

    /// Waits until the lock is lost, and returns the reason.
    pub(super) async fn lost(&self) -> Loss {
        let mut changes = self.ownership.changes();
        // The grant keeps the sender alive.
        let _ = changes.wait_for(|state| *state == Ownership::Lost).await;
        self.ownership.loss().unwrap_or(Loss::Unconfirmed)
    }

    /// Releases the lock in the background, for as long as the session is alive.
    pub(super) fn release_detached(&self) {
        self.handle.write_detached(self.partition, self.release(), self.scope());
    }
}

/// A held lock, returned by [`Lock::acquire`], or the permits of a [`Semaphore`](crate::Semaphore).
///
/// A background task renews the lease, if there is one, and detects the loss of the lock. It has its own thread, so it
/// continues while the program blocks. If the client loses contact
/// with the server, the guard reports the loss after 90% of the session timeout or lease, **before** the server can
/// grant the lock to another client. A process can still be paused between a check and the protected action. Therefore
/// pass the [fencing token](Guard::fence) to the protected resource.
///
/// Dropping the guard releases the lock in the background. [`Guard::release`] waits for the release. [`Guard::forget`]
/// keeps the lock.
#[derive(Debug)]
pub struct Guard {
    grant: Arc<Grant>,
    task: JoinHandle<()>,
    /// Whether dropping the guard releases the lock.
    release_on_drop: bool,
}

impl Guard {
    /// Starts the background task on the runtime of the lock.
    pub(super) fn new(grant: Grant, feed: Option<Box<ChangeFeed>>) -> Result<Self> {
        let runtime = grant.handle.group.runtime()?.clone();
        let grant = Arc::new(grant);
        let task = runtime.spawn(renewal::maintain(grant.clone(), feed));
        Ok(Self { grant, task, release_on_drop: true })
    }

    pub(super) const fn grant(&self) -> &Arc<Grant> {
        &self.grant
    }

    /// The fencing token of this guard, greater than all earlier tokens of this lock. Reentrant guards share one.
    pub fn fence(&self) -> Fence {
        self.grant.fence
    }

    /// The condition of a write that this guard protects.
    pub(crate) fn token(&self) -> Arc<Token> {
        self.grant.handle.guard_of(self.grant.fence)
    }

    /// A handle of the lock.
    pub fn lock(&self) -> Lock {
        Lock { handle: self.grant.handle.clone() }
    }

    /// The ID of the lock request, as shown in [`Status`](crate::lock::Status).
    pub fn request_id(&self) -> &str {
        &self.grant.request_id
    }

    /// The mode with which the lock was acquired.
    pub fn mode(&self) -> Mode {
        self.grant.mode
    }

    /// Whether the lock is still held, computed from the clock at this moment. Does not contact the server.
    pub fn state(&self) -> Ownership {
        self.grant.ownership.state()
    }

    /// Receives each change of the state. After the host was suspended, a change can arrive up to 1 second late.
    /// [`Guard::state`] is always current.
    pub fn state_changes(&self) -> watch::Receiver<Ownership> {
        self.grant.ownership.changes()
    }

    /// The reason for the loss, or `None` if the lock is not lost.
    pub fn loss(&self) -> Option<Loss> {
        self.grant.ownership.loss()
    }

    /// Waits until the lock is lost, and returns the reason.
    pub async fn lost(&self) -> Loss {
        self.grant.lost().await
    }

    /// Loses the lock, as after a long pause.
    #[cfg(test)]
    pub(crate) fn lose(&self, loss: Loss) {
        self.grant.ownership.mark_lost(loss);
    }

    /// Runs `work` as long as the lock is held. If it is lost, drops the work and fails with [`ErrorCode::NotHeld`].
    ///
    /// The work might already have sent a request. So pass the fencing token to the protected resource, or write to a primitive
    /// with the option `if_fence`.
    ///
    /// ```
    /// # async fn example(group: synod_client::Group) -> synod_client::Result<()> {
    /// let guard = group.lock("import").acquire().await?;
    /// let progress = group.value("progress").if_fence(&guard);
    /// let import = async {
    ///     progress.set("1.csv is imported").await?;
    ///     progress.set("2.csv is imported").await
    /// };
    /// guard.while_held(import).await??;
    /// guard.release().await
    /// # }
    /// ```
    ///
    /// # Errors
    /// See above.
    pub async fn while_held<W: IntoFuture>(&self, work: W) -> Result<W::Output> {
        protected::while_held(|| self.state(), self.lost(), work.into_future()).await
    }

    /// Asks the server whether the lock is still held with this fencing token.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn check(&self) -> Result<bool> {
        renewal::is_current(&self.grant).await
    }

    /// Releases the lock and waits for the confirmation of the server.
    ///
    /// # Errors
    /// [`ErrorCode::NotHeld`] if the lock was already lost, by the clock of the client or on the server. After any other error, the client continues to release the
    /// lock in the background.
    pub async fn release(mut self) -> Result<()> {
        let Grant { handle, partition, .. } = &*self.grant;
        let was_lost = self.state() == Ownership::Lost;
        let released = handle.write_in(*partition, self.grant.release(), self.grant.scope()).await;
        let released = released.map(|executed| executed.response);
        let lost = |why: &str| Err(Error::lost(format_args!("lock \"{}\"", handle.name()), why));
        let outcome = match released {
            Ok(wire::ReleaseResponse { was_held: true }) if was_lost => lost("the client has given it up"),
            Ok(wire::ReleaseResponse { was_held: true }) => Ok(()),
            Ok(wire::ReleaseResponse { was_held: false }) => lost("the server no longer has it as held"),
            Err(error) if matches!(error.code(), ErrorCode::NotHeld | ErrorCode::SessionNotFound) => {
                lost(error.message())
            }
            Err(error) if was_lost => return lost(error.message()),
            Err(error) => return Err(error),
        };
        self.release_on_drop = false;
        outcome
    }

    /// Drops the guard without releasing the lock. The lock is lost when its lease expires or the session of the client
    /// ends.
    pub fn forget(mut self) {
        self.release_on_drop = false;
    }
}

impl Drop for Guard {
    fn drop(&mut self) {
        self.task.abort();
        if self.release_on_drop {
            match self.loss() {
                None => self.grant.release_detached(),
                // The background task might not have released it yet.
                Some(loss) => self.grant.release_after(loss),
            }
        }
    }
}
