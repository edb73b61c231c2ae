//! The candidacy of a client in an election.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use synod_proto::election::v1 as wire;
use synod_proto::primitive::v1::command::Operation as Write;
use synod_proto::primitive::v1::query::Operation as Read;
use synod_types::{ErrorCode, Fence, Index, PartitionId};
use tokio::sync::watch;
use tokio::task::JoinHandle;

use super::{Term, term};
use crate::error::{Error, Result};
use crate::events::{ChangeFeed, FeedItem, Filter, Start};
use crate::handle::{Executed, Handle};
use crate::ownership::{Loss, Ownership, OwnershipTracker};
use crate::partition::Consistency;
use crate::partition::pipeline::SessionScope;
use crate::primitives::lock::protected::while_held;

/// Delay before a failed request is sent again.
pub(super) const RETRY: Duration = Duration::from_millis(250);

/// How long a withdrawal waits for the current term. An outage must not delay it for long.
const CHECK_TIMEOUT: Duration = Duration::from_secs(3);

/// A candidate in an election, returned by [`Election::enter`](crate::Election::enter).
///
/// A background task follows the election. The candidacy reports the loss of leadership before the server can make
/// another candidate the leader because this client was silent, as with a [`Guard`](crate::lock::Guard). After an
/// eviction or [`Election::anoint`](crate::Election::anoint), the loss is reported when the event arrives. Therefore
/// pass the [fencing token](Candidacy::fence) to the resources that the leader changes.
///
/// Dropping the candidacy withdraws the candidate in the background. [`Candidacy::withdraw`] waits for the withdrawal.
/// [`Candidacy::forget`] keeps the candidate in the election.
///
/// If the program enters the same candidate again, the new candidacy replaces this one, which is lost at once.
#[derive(Debug)]
pub struct Candidacy {
    shared: Arc<Shared>,
    task: JoinHandle<()>,
    /// The latest term in which the program has learned that it leads, or 0.
    led_in: AtomicU64,
}

/// State shared by the candidacy and its background task.
#[derive(Debug)]
struct Shared {
    registration: Registration,
    ownership: Arc<OwnershipTracker>,
    term: watch::Sender<Term>,
}

/// The registration of the candidate on the server. Withdraws the candidate when dropped, unless disarmed.
#[derive(Debug)]
struct Registration {
    handle: Handle,
    partition: PartitionId,
    candidate: String,
    /// The session that entered the candidate, or the current one until that is known.
    scope: SessionScope,
    withdraw_on_drop: AtomicBool,
}

impl Registration {
    fn withdraw(&self) -> Write {
        let candidate = self.candidate.clone();
        Write::ElectionWithdraw(wire::WithdrawRequest { primitive: None, candidate })
    }

    fn withdraw_detached(&self) {
        self.handle.write_detached(self.partition, self.withdraw(), self.scope);
    }

    fn disarm(&self) {
        self.withdraw_on_drop.store(false, Ordering::Release);
    }
}

impl Drop for Registration {
    fn drop(&mut self) {
        if *self.withdraw_on_drop.get_mut() {
            self.withdraw_detached();
        }
    }
}

impl Candidacy {
    pub(super) async fn enter(mut handle: Handle, candidate: String) -> Result<Self> {
        handle.consistency = Consistency::Linearizable;
        handle.check(handle.deadline()).await?;
        let mut turn = handle.group.latest_owners().replace(handle.id(), &candidate).await;
        // An earlier candidacy of this client does not withdraw the candidate any more, so this one does, even if it fails.
        let has_replaced = turn.strong_count() > 0;
        let partition = handle.name_partition();
        let mut registration = Registration {
            handle: handle.unguarded(),
            partition,
            candidate: candidate.clone(),
            scope: SessionScope::Current,
            withdraw_on_drop: has_replaced.into(),
        };
        let mut feed = ChangeFeed::new(handle.group.partition(partition)?, &handle, Filter::All, Start::Now);
        // Watch first, so that no change is missed after the state was read. If the watch is rejected, the candidacy polls.
        let started = async {
            while !matches!(feed.next().await?, FeedItem::Started(_) | FeedItem::Stalled) {}
            Ok::<_, Error>(())
        };
        tokio::time::timeout(handle.timeout, started).await.map_err(|_| {
            Error::new(ErrorCode::Timeout, "cannot watch the election; the candidate was not entered")
        })??;
        registration.withdraw_on_drop = true.into();
        let entered = loop {
            let enter =
                Write::ElectionEnter(wire::EnterRequest { primitive: None, candidate: candidate.clone() });
            match handle.write_in::<wire::EnterResponse>(partition, enter, SessionScope::Any).await {
                Err(error) if error.code() == ErrorCode::AlreadyExists => {
                    tracing::info!(
                        election = handle.name(),
                        candidate,
                        "waiting until the candidate of another session has left the election"
                    );
                    until_left(&mut feed, &candidate).await?;
                }
                entered => break entered,
            }
        };
        let Executed { liveness, .. } = entered.inspect_err(|error| {
            if !error.may_have_happened() && !has_replaced {
                registration.disarm();
            }
        })?;
        let liveness = liveness
            .ok_or_else(|| Error::new(ErrorCode::Internal, "the candidate was entered without a session"))?;
        registration.scope = SessionScope::Only(liveness.session());
        let (now, index) = read(&handle, partition).await?;
        let runtime = handle.group.runtime()?.clone();
        let (ownership, term) = (Arc::new(OwnershipTracker::new(liveness, None)), watch::Sender::new(now));
        *turn = Arc::downgrade(&ownership);
        let shared = Arc::new(Shared { registration, ownership, term });
        let task = runtime.spawn(maintain(shared.clone(), feed, index));
        Ok(Self { shared, task, led_in: AtomicU64::new(0) })
    }

    /// The name of the candidate.
    pub fn candidate(&self) -> &str {
        &self.shared.registration.candidate
    }

    /// Whether the candidate is the leader, according to the last event and the clock. Does not contact the server.
    pub fn is_leader(&self) -> bool {
        self.fence().is_some()
    }

    /// The fencing token of the current term, or `None` if the candidate is not the leader.
    pub fn fence(&self) -> Option<Fence> {
        let term = self.shared.term.borrow();
        let is_leader = term.leader.as_deref() == Some(self.candidate()) && self.state() != Ownership::Lost;
        is_leader.then_some(term.id).inspect(|term| self.led_in.store(term.get(), Ordering::Relaxed))
    }

    /// The last known state of the election.
    pub fn term(&self) -> Term {
        self.shared.term.borrow().clone()
    }

    /// Receives each change of the state of the election.
    pub fn term_changes(&self) -> watch::Receiver<Term> {
        self.shared.term.subscribe()
    }

    /// Whether the candidate is still in the election, computed from the clock at this moment. Does not contact the
    /// server.
    pub fn state(&self) -> Ownership {
        self.shared.ownership.state()
    }

    /// Receives each change of [`Candidacy::state`].
    pub fn state_changes(&self) -> watch::Receiver<Ownership> {
        self.shared.ownership.changes()
    }

    /// The reason why the candidate left the election, or `None` if it is still in it.
    pub fn loss(&self) -> Option<Loss> {
        self.shared.ownership.loss()
    }

    /// Waits until the candidate is no longer in the election, and returns the reason.
    pub async fn lost(&self) -> Loss {
        let mut changes = self.state_changes();
        // The candidacy keeps the sender alive.
        let _ = changes.wait_for(|state| *state == Ownership::Lost).await;
        self.loss().unwrap_or(Loss::Unconfirmed)
    }

    /// Waits until the candidate is the leader, and returns its fencing token.
    ///
    /// # Errors
    /// [`ErrorCode::NotHeld`] if the candidate is no longer in the election.
    pub async fn wait_until_leader(&self) -> Result<Fence> {
        let mut terms = self.term_changes();
        loop {
            if let Some(fence) = self.fence() {
                return Ok(fence);
            }
            tokio::select! {
                loss = self.lost() => {
                    let message = format!("candidate \"{}\" is no longer in the election: {loss:?}", self.candidate());
                    return Err(Error::new(ErrorCode::NotHeld, message));
                }
                // The candidacy keeps the sender alive.
                _ = terms.changed() => {}
            }
        }
    }

    /// Runs `work` until it ends, or returns `None` when this term has ended.
    pub(super) async fn during<W: Future>(&self, term: Fence, work: W) -> Option<W::Output> {
        let ended = async {
            let mut terms = self.term_changes();
            tokio::select! {
                loss = self.lost() => loss,
                _ = terms.wait_for(|now| now.id != term) => Loss::Forced,
            }
        };
        let state = || if self.fence() == Some(term) { Ownership::Held } else { Ownership::Lost };
        while_held(state, ended, work).await.ok()
    }

    /// Withdraws the candidate and waits for the confirmation of the server. The candidate stays if another candidacy has
    /// replaced this one.
    ///
    /// # Errors
    /// [`ErrorCode::NotHeld`] if the candidacy or its latest leadership was lost before, also if the client has not noticed that
    /// yet. After any other error, the client continues to withdraw the candidate in the background.
    pub async fn withdraw(self) -> Result<()> {
        let loss = self
            .find_loss()
            .await
            .map(|why| Error::lost(format_args!("candidate \"{}\"", self.candidate()), why));
        let left = self.leave().await;
        loss.map_or(left, Err)
    }

    /// Describes a loss. The result of a withdrawal does not show one, so this reads the term.
    async fn find_loss(&self) -> Option<&'static str> {
        if self.state() == Ownership::Lost {
            return Some("it is no longer in the election");
        }
        let Registration { handle, partition, candidate, .. } = &self.shared.registration;
        let current = tokio::time::timeout(CHECK_TIMEOUT, read(handle, *partition)).await;
        let term = if let Ok(Ok((term, _))) = current { term } else { self.term() };
        if !term.contains(candidate) {
            return Some("it is no longer in the election");
        }
        let led_in = self.led_in.load(Ordering::Relaxed);
        (led_in != 0 && led_in != term.id.get()).then_some("its term has ended")
    }

    /// As [`Candidacy::withdraw`], without the check for a loss.
    pub(crate) async fn leave(self) -> Result<()> {
        let Shared { registration, ownership, .. } = &*self.shared;
        if self.loss() == Some(Loss::Replaced) {
            return Ok(());
        }
        let withdrawn = registration
            .handle
            .write_in::<wire::WithdrawResponse>(
                registration.partition,
                registration.withdraw(),
                registration.scope,
            )
            .await;
        match withdrawn {
            // The end of the session has withdrawn the candidate as well.
            Err(error) if error.code() != ErrorCode::SessionNotFound => return Err(error),
            _ => {}
        }
        ownership.mark_lost(Loss::Released);
        registration.disarm();
        Ok(())
    }

    /// Drops the candidacy without withdrawing the candidate. It stays in the election until the session of this client
    /// ends.
    pub fn forget(self) {
        self.shared.registration.disarm();
    }
}

impl Drop for Candidacy {
    fn drop(&mut self) {
        if self.loss() == Some(Loss::Replaced) {
            self.shared.registration.disarm();
        }
        self.task.abort();
    }
}

/// Follows the election until the candidate is no longer in it. `index` is the last command that the known state
/// reflects.
async fn maintain(shared: Arc<Shared>, feed: ChangeFeed, index: Index) {
    let loss = tokio::select! {
        loss = shared.ownership.until_lost() => loss,
        loss = until_removed(&shared, feed, index) => loss,
    };
    // After a pause, the clock explains the loss better than the event that has caught up.
    shared.ownership.state();
    shared.ownership.mark_lost(loss);
    if let Some(loss) =
        shared.ownership.loss().filter(|loss| !matches!(loss, Loss::Released | Loss::Replaced))
    {
        let Registration { handle, candidate, .. } = &shared.registration;
        tracing::warn!(election = handle.name(), candidate, ?loss, "candidacy lost");
    }
    if loss == Loss::Unconfirmed {
        // The session might still be alive: withdraw the candidate, so that others need not wait for the session to
        // end.
        shared.registration.withdraw_detached();
    }
    shared.registration.disarm();
}

async fn until_removed(shared: &Shared, mut feed: ChangeFeed, mut known: Index) -> Loss {
    let registration = &shared.registration;
    // An eviction can precede the first read.
    while shared.term.borrow().contains(&registration.candidate) {
        let now = match feed.next().await {
            Ok(FeedItem::Event(event)) if event.index > known.get() => event.event.and_then(term),
            Ok(FeedItem::Event(_) | FeedItem::Progress(_)) => None,
            // After a gap, or without a watch, changes are missing. So read the current state.
            Ok(FeedItem::Started(_) | FeedItem::Stalled) => {
                let (now, index) = read_until_success(registration).await;
                known = index;
                Some(now)
            }
            Err(error) if error.code() == ErrorCode::Compacted => None,
            // The client is closed, and its session has ended.
            Err(error) if error.code() == ErrorCode::Cancelled => return std::future::pending().await,
            // Without events, a forced loss would go unnoticed.
            Err(_) => return Loss::Unconfirmed,
        };
        if let Some(now) = now {
            shared.term.send_replace(now);
        }
    }
    Loss::Forced
}

/// Waits until a change after which a candidate is not in the election, or until changes might have been missed.
async fn until_left(feed: &mut ChangeFeed, candidate: &str) -> Result<()> {
    loop {
        match feed.next().await {
            Ok(FeedItem::Event(event)) => {
                if event.event.and_then(term).is_some_and(|now| !now.contains(candidate)) {
                    return Ok(());
                }
            }
            Ok(FeedItem::Progress(_)) => {}
            Ok(FeedItem::Started(_) | FeedItem::Stalled) => return Ok(()),
            Err(error) if error.code() == ErrorCode::Compacted => return Ok(()),
            Err(error) => return Err(error),
        }
    }
}

async fn read_until_success(registration: &Registration) -> (Term, Index) {
    loop {
        match read(&registration.handle, registration.partition).await {
            Ok(read) => return read,
            Err(_) => tokio::time::sleep(RETRY).await,
        }
    }
}

/// The state of the election, and the index of the last command that it reflects.
pub(super) async fn read(handle: &Handle, partition: PartitionId) -> Result<(Term, Index)> {
    let get = Read::ElectionGet(wire::GetRequest::default());
    let answer: Option<(wire::GetResponse, Index)> = handle.read_with_index(partition, get).await?;
    let (response, index) = answer.unwrap_or_default();
    Ok((response.term.unwrap_or_default().into(), index))
}
