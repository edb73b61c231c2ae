//! Acquiring a lock.
//!
//! Each attempt has its own request ID, under which the server grants the lock at most once. Sending the request again
//! with the same ID is therefore safe whenever the state is unknown. If an attempt ends before the caller has received
//! the grant, for example because the future was dropped, the client withdraws the request. A lock is never left held
//! without a guard.

use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt as _;
use futures::future::BoxFuture;
use synod_proto::lock::v1 as wire;
use synod_proto::lock::v1::acquire_response::Outcome;
use synod_proto::primitive::v1::command::Operation as Write;
use synod_proto::primitive::v1::event::Event as WireEvent;
use synod_types::{ErrorCode, Fence, Monotonic, PartitionId, Position};

use super::guard::{Grant, Guard};
use super::withdrawal::Withdrawal;
use super::{Event, Mode, event_from_wire, operations};
use crate::clock::{self, millis};
use crate::error::{Error, Result};
use crate::events::{ChangeFeed, FeedItem, Filter, Start};
use crate::handle::{Executed, Handle};
use crate::ownership::latest_owners::Turn;
use crate::ownership::session_liveness::SessionLiveness;
use crate::ownership::{Lease, Ownership, OwnershipTracker};
use crate::partition::Consistency;
use crate::partition::pipeline::SessionScope;

/// How long after the end of the waiting time the client still expects a response from the server.
const WAIT_GRACE: Duration = Duration::from_secs(1);

/// How often a request that continues an earlier one checks whether the earlier session has ended.
const SESSION_POLL: Duration = Duration::from_millis(200);

/// A pending [`Lock::acquire`](crate::Lock::acquire). Awaiting it waits for the lock and returns a [`Guard`].
///
/// Dropping the future cancels the request. If the lock was granted in the meantime, the client releases it.
#[derive(Clone, Debug)]
#[must_use = "the lock is not requested until this is awaited"]
pub struct Acquire {
    handle: Handle,
    mode: Mode,
    wait: Option<Duration>,
    lease: Option<Duration>,
    is_reentrant: bool,
    metadata: String,
    lock_delay: Duration,
    /// The number of permits, and how many can be in use. 0 for a lock.
    permits: (u64, u64),
    /// The request ID with which the program gets the lock back.
    recovery_id: Option<String>,
}

impl Acquire {
    pub(crate) const fn new(mut handle: Handle) -> Self {
        handle.consistency = Consistency::Linearizable;
        Self {
            handle,
            mode: Mode::Write,
            wait: None,
            lease: None,
            is_reentrant: false,
            metadata: String::new(),
            lock_delay: Duration::ZERO,
            permits: (0, 0),
            recovery_id: None,
        }
    }

    /// Sets the number of permits of a semaphore, and how many can be in use at the same time.
    pub(crate) const fn of(mut self, permits: u64, limit: u64) -> Self {
        self.permits = (permits, limit);
        self
    }

    /// The position of the lock in the order in which all clients acquire several locks.
    pub(super) fn place(&self) -> (u32, &str) {
        (self.handle.name_partition().get(), self.handle.name())
    }

    pub(crate) const fn limit(&self) -> u64 {
        self.permits.1
    }

    /// Sets the mode: exclusive or shared [default: exclusive].
    pub const fn mode(mut self, mode: Mode) -> Self {
        self.mode = mode;
        self
    }

    /// Sets the maximum time to wait for the lock, up to 10 years [default: no limit]. Then the request fails with
    /// [`ErrorCode::Expired`].
    pub const fn wait(mut self, wait: Duration) -> Self {
        self.wait = Some(wait);
        self
    }

    /// Adds a lease: the lock is lost if it is not renewed for this time, even if the session is alive. 100
    /// milliseconds to 24 hours [default: no lease].
    ///
    /// The [`Guard`] renews the lease in the background.
    pub const fn lease(mut self, lease: Duration) -> Self {
        self.lease = Some(lease);
        self
    }

    /// Adds a [lease](Self::lease) during which the program can get the lock back: after a restart, or after the session has
    /// ended. It acquires the lock again with the same request ID and mode. Until the lease expires, no other program gets the
    /// lock, and the new guard need not wait in the queue.
    ///
    /// Each acquisition has a new, greater fencing token. So the protected resource can reject late writes from before the
    /// restart. The lock delay does not apply in between.
    ///
    /// The request ID, 1 to 128 bytes, identifies one run of one task. If this client already has a guard with the same ID, that
    /// guard is lost at once. While the session of another client holds the lock with this ID, the request waits until that
    /// session ends. Cannot be combined with [`Acquire::reentrant`].
    ///
    /// ```
    /// # async fn example(group: synod_client::Group) -> synod_client::Result<()> {
    /// use std::time::Duration;
    ///
    /// let minute = Duration::from_secs(60);
    /// let guard = group.lock("import").acquire().recoverable("import-2026-12", minute).await?;
    /// // If the program crashes here and starts again within a minute, the same line gets the lock before all others.
    /// println!("importing with fencing token {}", guard.fence());
    /// guard.release().await?;
    /// # Ok(())
    /// # }
    /// ```
    pub fn recoverable(mut self, request_id: impl Into<String>, lease: Duration) -> Self {
        self.recovery_id = Some(request_id.into());
        self.lease(lease)
    }

    /// Shares the ownership and its fencing token if this client already holds the lock. Each guard has its own
    /// mode and lease, and must be released.
    ///
    /// The lock stays exclusive as long as one of the guards is exclusive, and is held as long as one guard holds it. A
    /// client that holds the lock only in shared mode cannot add an exclusive guard: that fails with
    /// [`ErrorCode::Invalid`].
    pub const fn reentrant(mut self) -> Self {
        self.is_reentrant = true;
        self
    }

    /// Sets a text that is shown in [`Status`](crate::lock::Status), at most 1 KiB.
    pub fn metadata(mut self, metadata: impl Into<String>) -> Self {
        self.metadata = metadata.into();
        self
    }

    /// Sets how long the lock stays unavailable to all clients after it was lost, at most 10 minutes [default: none]. This
    /// includes a forced release. The delay does not apply after a normal release.
    ///
    /// Use this for resources that cannot check fencing tokens.
    pub const fn lock_delay(mut self, delay: Duration) -> Self {
        self.lock_delay = delay;
        self
    }

    async fn run(self) -> Result<Guard> {
        let partition = self.handle.name_partition();
        let begun = clock::now();
        let mut turn = self.turn().await?;
        // The guard of an earlier acquisition does not release the lock any more, so this one does, even if it fails.
        let mut has_replaced = turn.as_ref().is_some_and(|latest| latest.strong_count() > 0);
        loop {
            let request_id = self.recovery_id.clone().unwrap_or_else(clock::unique_id);
            let mut withdrawal = Withdrawal::new(self.handle.unguarded(), partition, request_id);
            withdrawal.is_needed = std::mem::take(&mut has_replaced);
            let attempt = Attempt { acquire: &self, partition, begun, withdrawal };
            if let Some(guard) = attempt.run().await? {
                if let Some(latest) = &mut turn {
                    **latest = Arc::downgrade(&guard.grant().ownership);
                }
                return Ok(guard);
            }
        }
    }

    /// Ends the previous recoverable acquisition of this client with the same ID.
    async fn turn(&self) -> Result<Option<Turn>> {
        let Some(request_id) = &self.recovery_id else { return Ok(None) };
        let turn = self.handle.group.latest_owners().replace(self.handle.id(), request_id);
        match self.wait {
            Some(wait) => Ok(Some(tokio::time::timeout(wait, turn).await.map_err(|_| expired())?)),
            None => Ok(Some(turn.await)),
        }
    }

    fn request(&self, request_id: &str, begun: Monotonic) -> Write {
        let waited = clock::now().since(begun);
        let (permits, limit) = self.permits;
        let request = wire::AcquireRequest {
            primitive: None,
            request_id: request_id.to_owned(),
            mode: self.mode.to_wire() as i32,
            max_wait_ms: self.wait.map(|wait| millis(wait.saturating_sub(waited))),
            lease_ms: self.lease.map(millis),
            reentrant: self.is_reentrant,
            metadata: self.metadata.clone(),
            lock_delay_ms: millis(self.lock_delay),
            permits,
            limit,
            outlives_session: self.recovery_id.is_some(),
            call: 0,
        };
        operations::acquire(&self.handle, request)
    }

    /// Fails with [`ErrorCode::Expired`] if the lock is not free. See also [`Acquire::if_free`].
    pub const fn no_wait(self) -> Self {
        self.wait(Duration::ZERO)
    }

    /// Acquires the lock only if it is free. Returns `None` if it is not. Replaces [`Acquire::wait`].
    ///
    /// # Errors
    /// See [`Error`](crate::Error).
    pub async fn if_free(self) -> Result<Option<Guard>> {
        match self.no_wait().await {
            Err(error) if error.code() == ErrorCode::Expired => Ok(None),
            acquired => acquired.map(Some),
        }
    }
}

impl IntoFuture for Acquire {
    type Output = Result<Guard>;
    type IntoFuture = BoxFuture<'static, Self::Output>;

    fn into_future(self) -> Self::IntoFuture {
        self.run().boxed()
    }
}

/// One request ID, from the first time it is sent until it ends.
struct Attempt<'a> {
    acquire: &'a Acquire,
    partition: PartitionId,
    begun: Monotonic,
    withdrawal: Withdrawal,
}

/// The result of waiting in the queue.
enum WaitOutcome {
    Granted(Fence, Option<Duration>, Box<ChangeFeed>),
    /// The state of the request is unknown: send it again.
    Unknown,
    /// The request ended without a grant, or lost it immediately.
    Ended,
}

impl Attempt<'_> {
    /// Returns `None` if the request ended and the caller should start another one.
    async fn run(mut self) -> Result<Option<Guard>> {
        loop {
            let sent_at = clock::now();
            let request = self.acquire.request(&self.withdrawal.request_id, self.begun);
            let was_queued = std::mem::replace(&mut self.withdrawal.is_needed, true);
            let executed = self.acquire.handle.write_in(self.partition, request, SessionScope::Any).await;
            let Executed { response: wire::AcquireResponse { outcome }, liveness } = match executed {
                Ok(executed) => executed,
                Err(error) => {
                    let is_in_use = error.code() == ErrorCode::AlreadyExists;
                    self.on_error(error, was_queued)?;
                    if is_in_use {
                        tokio::time::sleep(SESSION_POLL).await;
                    }
                    if self.withdrawal.is_needed {
                        continue;
                    }
                    return Ok(None);
                }
            };
            let liveness = liveness.ok_or_else(no_session)?;
            match outcome {
                Some(Outcome::Granted(granted)) => {
                    // The lease that the server has granted counts, not the one that was requested.
                    let lease = granted
                        .lease_ms
                        .map(Duration::from_millis)
                        .map(|left| Lease::new(sent_at + left, self.acquire.lease.unwrap_or(left)));
                    return self.granted(Fence(granted.fence), OwnershipTracker::new(liveness, lease), None);
                }
                Some(Outcome::Queued(queued)) => {
                    match Box::pin(self.wait_in_queue(&liveness, Position(queued.position))).await? {
                        WaitOutcome::Granted(fence, length, feed) => {
                            return Box::pin(self.granted_later(fence, length, liveness, feed)).await;
                        }
                        WaitOutcome::Unknown => {}
                        WaitOutcome::Ended => {
                            self.withdrawal.is_needed = false;
                            return Ok(None);
                        }
                    }
                }
                None => {
                    return Err(Error::new(ErrorCode::Internal, "the server sent an unexpected response"));
                }
            }
        }
    }

    /// Handles an error response. Returns `Ok` if the caller should send the request again or start another one.
    fn on_error(&mut self, error: Error, was_queued: bool) -> Result<()> {
        let is_over = self.is_wait_over();
        match error.code() {
            // The fencing token of the handle might be outdated. Then every request fails.
            ErrorCode::NotHeld if self.acquire.handle.guard.is_some() => {
                self.withdrawal.is_needed = was_queued;
                Err(error)
            }
            // The server has ended the request: its waiting time expired, or it was lost or withdrawn.
            ErrorCode::NotHeld | ErrorCode::SessionNotFound if !is_over => {
                self.withdrawal.is_needed = false;
                Ok(())
            }
            ErrorCode::NotHeld | ErrorCode::SessionNotFound => {
                self.withdrawal.is_needed = false;
                Err(expired())
            }
            // An earlier session of the program still exists.
            ErrorCode::AlreadyExists if self.acquire.recovery_id.is_some() => {
                self.withdrawal.is_needed = false;
                if is_over { Err(expired()) } else { Ok(()) }
            }
            // Keep waiting for as long as the caller allows, despite failures.
            ErrorCode::Timeout | ErrorCode::Unavailable if !is_over => Ok(()),
            _ => {
                self.withdrawal.is_needed = was_queued || error.may_have_happened();
                Err(error)
            }
        }
    }

    fn is_wait_over(&self) -> bool {
        self.acquire.wait.is_some_and(|wait| self.begun + wait <= clock::now())
    }

    async fn wait_in_queue(&self, liveness: &SessionLiveness, position: Position) -> Result<WaitOutcome> {
        let partition = self.acquire.handle.group.partition(self.partition)?;
        let filter = Filter::Key(self.withdrawal.request_id.clone());
        let start = Start::After(position);
        let mut feed = ChangeFeed::new(partition, &self.acquire.handle, filter, start);
        let give_up_at = self.acquire.wait.map(|wait| self.begun + wait + WAIT_GRACE);
        loop {
            let changed = liveness.changed();
            if liveness.has_ended() {
                return Ok(WaitOutcome::Ended);
            }
            let time_limit = async {
                match give_up_at {
                    Some(at) => clock::sleep_until(at, Duration::from_secs(1)).await,
                    None => std::future::pending().await,
                }
            };
            let item = tokio::select! {
                item = feed.next() => item,
                () = changed => continue,
                () = time_limit => match give_up_at {
                    Some(at) if at <= clock::now() => return Err(expired()),
                    _ => continue,
                },
            };
            match item {
                Ok(FeedItem::Event(event)) => match lock_event(event.event) {
                    Some(Event::Granted { fence, lease, .. }) => {
                        return Ok(WaitOutcome::Granted(fence, lease, Box::new(feed)));
                    }
                    Some(Event::GaveUp { expired: true }) => return Err(expired()),
                    Some(Event::GaveUp { .. } | Event::Lost { .. } | Event::Released { .. }) => {
                        return Ok(WaitOutcome::Ended);
                    }
                    _ => {}
                },
                Ok(FeedItem::Started(_) | FeedItem::Progress(_)) => {}
                Ok(FeedItem::Stalled) => return Ok(WaitOutcome::Unknown),
                Err(error) if error.code() == ErrorCode::Compacted => return Ok(WaitOutcome::Unknown),
                Err(error) => return Err(error),
            }
        }
    }

    /// Completes a grant that arrived as an event. The event does not tell when the lease started, so the client renews
    /// it.
    async fn granted_later(
        mut self,
        fence: Fence,
        length: Option<Duration>,
        liveness: Arc<SessionLiveness>,
        feed: Box<ChangeFeed>,
    ) -> Result<Option<Guard>> {
        let Some(length) = length else {
            return self.granted(fence, OwnershipTracker::new(liveness, None), Some(feed));
        };
        let sent_at = clock::now();
        let scope = SessionScope::Only(liveness.session());
        let ownership = OwnershipTracker::new(liveness, Some(Lease::new(sent_at + length, length)));
        let request_id = self.withdrawal.request_id.clone();
        match Grant::renew(&self.acquire.handle, self.partition, request_id, fence, length, scope).await {
            Ok(()) => self.granted(fence, ownership, Some(feed)),
            Err(error) if matches!(error.code(), ErrorCode::NotHeld | ErrorCode::SessionNotFound) => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// A guard for the grant, or `None` if the grant is already lost because the session was not confirmed for too
    /// long.
    fn granted(
        &mut self,
        fence: Fence,
        ownership: OwnershipTracker,
        feed: Option<Box<ChangeFeed>>,
    ) -> Result<Option<Guard>> {
        if ownership.state() == Ownership::Lost {
            return Ok(None);
        }
        let handle = self.withdrawal.handle.clone();
        let request_id = self.withdrawal.request_id.clone();
        let grant = Grant {
            handle,
            partition: self.partition,
            request_id,
            mode: self.acquire.mode,
            fence,
            ownership: Arc::new(ownership),
            is_recoverable: self.acquire.recovery_id.is_some(),
        };
        let guard = Guard::new(grant, feed)?;
        self.withdrawal.is_needed = false;
        Ok(Some(guard))
    }
}

/// Decodes an event of a lock.
pub(super) fn lock_event(event: Option<WireEvent>) -> Option<Event> {
    match event {
        Some(WireEvent::Lock(wire::Event { event: Some(what), .. })) => Some(event_from_wire(what)),
        _ => None,
    }
}

fn expired() -> Error {
    Error::new(ErrorCode::Expired, "the lock was not acquired within the maximum waiting time")
}

fn no_session() -> Error {
    Error::new(ErrorCode::Internal, "the lock was requested without a session")
}
