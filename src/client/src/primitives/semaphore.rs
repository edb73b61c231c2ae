//! The semaphore: a number of permits that clients share.

use std::time::Duration;

use futures::future::BoxFuture;
use synod_proto::primitive::v1::options::OfType;
use synod_proto::semaphore::v1 as wire;
use synod_types::Fence;

use crate::error::Result;
use crate::events::Events;
use crate::handle::handle;
use crate::lock;

handle! {
    /// A distributed semaphore: at most a certain number of permits are in use at the same time. Requests are granted in the
    /// order in which they arrive.
    ///
    /// The limit belongs to the handle, not to the semaphore: a request is granted when the permits in use and its own do not
    /// exceed its limit. So use the same limit everywhere, or store it with [`Semaphore::configure`].
    ///
    /// A holder has the same guarantees as that of a [`Lock`](crate::Lock): a fencing token, an optional lease, and timely
    /// notice of its loss.
    ///
    /// ```
    /// # async fn example(group: synod_client::Group) -> synod_client::Result<()> {
    /// let uploads = group.semaphore("uploads").limit(3);
    /// let permit = uploads.acquire().await?;
    /// // At most three clients are here at the same time.
    /// permit.release().await?;
    /// # Ok(())
    /// # }
    /// ```
    Semaphore, Semaphore { limit: u64 = 1 }
}

/// Options of a semaphore. Changes apply to later requests, and to those that wait.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Options {
    /// How many permits can be in use at the same time. Replaces the limits of all handles. 0: each handle has its own limit.
    pub limit: u64,
}

impl Semaphore {
    /// Sets how many permits can be in use at the same time [default: 1].
    #[must_use]
    pub const fn limit(mut self, limit: u64) -> Self {
        self.limit = limit;
        self
    }

    /// Acquires a permit. Awaiting the result waits until it is granted.
    pub fn acquire(&self) -> Acquire {
        Acquire(lock::Acquire::new(self.handle.clone()).of(1, self.limit))
    }

    /// Returns the current holders and the queue.
    ///
    /// # Errors
    /// See [`Error`](crate::Error).
    pub async fn status(&self) -> Result<lock::Status> {
        self.lock().status().await
    }

    /// Returns whether a fencing token belongs to a current holder.
    ///
    /// # Errors
    /// See [`Error`](crate::Error).
    pub async fn is_current(&self, fence: Fence) -> Result<bool> {
        self.lock().is_current(fence).await
    }

    /// Takes the permits from any client, identified by its fencing token.
    ///
    /// # Errors
    /// [`ErrorCode::NotHeld`](synod_types::ErrorCode::NotHeld) if no current holder has this token. See also
    /// [`Error`](crate::Error).
    pub async fn force_release(&self, fence: Fence) -> Result<()> {
        self.lock().force_release(fence).await
    }

    /// Creates the primitive with these options, or replaces its options.
    ///
    /// # Errors
    /// See [`Error`](crate::Error).
    pub async fn configure(&self, Options { limit }: Options) -> Result<()> {
        self.handle.configure(OfType::Semaphore(wire::Options { limit })).await
    }

    /// Subscribes to everything that happens to requests from now on.
    pub fn events(&self) -> Events<lock::Change> {
        self.lock().events()
    }

    /// The operations that are the same for a lock.
    pub(crate) fn lock(&self) -> lock::Lock {
        lock::Lock { handle: self.handle.clone() }
    }
}

/// A pending [`Semaphore::acquire`]. Awaiting it waits for the permits and returns a [`Guard`](lock::Guard).
///
/// Dropping the future cancels the request. If the permits were granted in the meantime, the client releases them.
#[derive(Clone, Debug)]
#[must_use = "nothing is requested until this is awaited"]
pub struct Acquire(lock::Acquire);

impl Acquire {
    /// Sets the number of permits [default: 1].
    pub fn permits(self, permits: u64) -> Self {
        let limit = self.0.limit();
        Self(self.0.of(permits, limit))
    }

    /// Sets the maximum time to wait, up to 10 years [default: no limit]. Then the request fails with
    /// [`ErrorCode::Expired`](synod_types::ErrorCode::Expired).
    pub fn wait(self, wait: Duration) -> Self {
        Self(self.0.wait(wait))
    }

    /// Acquires the permits only if they are free, as [`lock::Acquire::if_free`] does.
    ///
    /// # Errors
    /// See [`Error`](crate::Error).
    pub async fn if_free(self) -> Result<Option<lock::Guard>> {
        self.0.if_free().await
    }

    /// Adds a lease, as [`lock::Acquire::lease`] does.
    pub fn lease(self, lease: Duration) -> Self {
        Self(self.0.lease(lease))
    }

    /// Adds a lease during which the program can get the permits back, as [`lock::Acquire::recoverable`] does.
    pub fn recoverable(self, request_id: impl Into<String>, lease: Duration) -> Self {
        Self(self.0.recoverable(request_id, lease))
    }

    /// Sets a text that is shown in [`Status`](lock::Status), at most 1 KiB.
    pub fn metadata(self, metadata: impl Into<String>) -> Self {
        Self(self.0.metadata(metadata))
    }
}

impl IntoFuture for Acquire {
    type Output = Result<lock::Guard>;
    type IntoFuture = BoxFuture<'static, Self::Output>;

    fn into_future(self) -> Self::IntoFuture {
        self.0.into_future()
    }
}
