//! The leader election.

mod candidacy;
mod watch;

pub use candidacy::Candidacy;

use std::panic::{AssertUnwindSafe, resume_unwind};
use std::time::Duration;

use futures::FutureExt as _;
use futures::stream::BoxStream;
use synod_proto::election::v1 as wire;
use synod_proto::primitive::v1::command::Operation as Write;
use synod_proto::primitive::v1::event::Event as WireEvent;
use synod_proto::primitive::v1::query::Operation as Read;
use synod_types::{ErrorCode, Fence};

use crate::error::{Error, Result};
use crate::events::Events;
use crate::handle::handle;
use crate::{Loss, clock};

handle! {
    /// A leader election. The first candidate becomes the leader. When it leaves, the candidate that has waited longest
    /// takes over.
    ///
    /// Every change of the leader increases the term, which is the fencing token of the leader. A paused leader can
    /// still act after it was replaced. Pass the token to the resources that the leader changes, so that they can
    /// reject smaller ones.
    ///
    /// ```
    /// # async fn example(group: synod_client::Group) -> synod_client::Result<()> {
    /// let candidacy = group.election("scheduler").enter("node-1").await?;
    /// let fence = candidacy.wait_until_leader().await?;
    /// println!("leading with fencing token {fence}");
    /// // Lead only for as long as `candidacy.fence() == Some(fence)`.
    /// candidacy.withdraw().await?;
    /// # Ok(())
    /// # }
    /// ```
    Election, Election
}

/// The state of an [`Election`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Term {
    /// Number of the term, which increases with each new leader. It is the fencing token of the leader, and 0 if there
    /// is none.
    pub id: Fence,
    /// The leader, or `None` if there is no candidate.
    pub leader: Option<String>,
    /// The waiting candidates, in the order in which they will lead. Does not include the leader.
    pub queue: Vec<String>,
}

impl Term {
    /// Whether a candidate is the leader or waits.
    pub fn contains(&self, candidate: &str) -> bool {
        self.leader.as_deref() == Some(candidate) || self.queue.iter().any(|waiting| waiting == candidate)
    }
}

impl From<wire::Term> for Term {
    fn from(term: wire::Term) -> Self {
        let leader = Some(term.leader).filter(|leader| !leader.is_empty());
        Self { id: Fence(term.id), leader, queue: term.queue }
    }
}

impl Election {
    /// Enters a candidate with a name of 1 to 255 bytes. Returns when the candidate is registered; use
    /// [`Candidacy::wait_until_leader`] to wait for leadership.
    ///
    /// The candidate stays in the election until it is withdrawn or evicted, or until the session of this client ends.
    /// Dropping the future withdraws it.
    ///
    /// If another client has entered a candidate with this name, waits until that candidate has left. So a process that
    /// was killed and starts again under its old name waits until its old session has ended. The wait has no time
    /// limit.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn enter(&self, candidate: impl Into<String>) -> Result<Candidacy> {
        Candidacy::enter(self.handle.clone(), candidate.into()).await
    }

    /// Enters a candidate, and waits until it leads. Unlike [`Election::enter`], it waits through outages of any length, and enters
    /// again if the session ends meanwhile. Dropping the future withdraws the candidate.
    ///
    /// # Errors
    /// [`ErrorCode::NotHeld`] if the candidate was evicted, or the program has entered it again. Otherwise
    /// only errors that cannot pass.
    pub async fn campaign(&self, candidate: impl Into<String>) -> Result<(Candidacy, Fence)> {
        self.lead(&candidate.into(), &[Loss::Forced, Loss::Replaced]).await
    }

    /// Campaigns, and runs `work` with the fencing token whenever the candidate leads. At a loss, drops the work and campaigns
    /// again. An error of the work that an outage or an outdated term can cause counts as a loss. After any other end of the work, resigns
    /// and returns its result, or continues its panic. Dropping the future drops the work, and then resigns.
    ///
    /// ```
    /// # async fn example(group: synod_client::Group) -> synod_client::Result<()> {
    /// let election = group.election("scheduler");
    /// election.run_while_leader("pod-0", |fence| async move {
    ///     println!("leading with fencing token {fence}");
    ///     std::future::pending().await
    /// }).await
    /// # }
    /// ```
    ///
    /// # Errors
    /// Those of the work, and those of [`Election::campaign`] except for an eviction.
    pub async fn run_while_leader<T, W: IntoFuture<Output = Result<T>>>(
        &self,
        candidate: impl Into<String>,
        work: impl FnMut(Fence) -> W,
    ) -> Result<T> {
        self.run_while_leader_for(candidate, Duration::MAX, work).await
    }

    /// As [`Election::run_while_leader`], with a time limit for each call of `work`. At the limit, drops the work, resigns and campaigns
    /// again.
    ///
    /// # Errors
    /// [`ErrorCode::Invalid`] if the limit is 0. See also [`Election::run_while_leader`].
    pub async fn run_while_leader_for<T, W: IntoFuture<Output = Result<T>>>(
        &self,
        candidate: impl Into<String>,
        time_limit: Duration,
        mut work: impl FnMut(Fence) -> W,
    ) -> Result<T> {
        if time_limit.is_zero() {
            return Err(Error::zero_time_limit());
        }
        let (election, candidate): (&str, String) = (self.name(), candidate.into());
        loop {
            let (candidacy, term) = self.lead(&candidate, &[Loss::Replaced]).await?;
            let limit = clock::now() + time_limit;
            let call = AssertUnwindSafe(async { work(term).await }).catch_unwind();
            let ended = tokio::select! {
                biased;
                ended = candidacy.during(term, call) => ended,
                () = clock::reached(limit) => {
                    Some(Ok(Err(Error::new(ErrorCode::Timeout, format!("time limit of {time_limit:?} exceeded")))))
                }
            };
            let error = match ended {
                None => None,
                Some(Ok(Err(error))) if error.can_pass() || error.code() == ErrorCode::NotHeld => Some(error),
                Some(ended) => {
                    // The panic hook has already reported a panic.
                    if let Ok(Err(error)) = &ended {
                        tracing::warn!(election, candidate, %term, %error, "leader failed, will resign");
                    }
                    // After an error, the client continues in the background.
                    let _ = candidacy.leave().await;
                    return ended.unwrap_or_else(|panic| resume_unwind(panic));
                }
            };
            if candidacy.loss() == Some(Loss::Replaced) {
                // Two loops with one name would replace each other without an end.
                candidacy.wait_until_leader().await?;
            }
            drop(candidacy);
            let error = error.map(tracing::field::display);
            tracing::warn!(election, candidate, %term, error, "leadership lost, will campaign again");
            clock::pause(candidacy::RETRY).await;
        }
    }

    /// Enters a candidate until it leads, or its candidacy ends for one of these reasons.
    async fn lead(&self, candidate: &str, final_losses: &[Loss]) -> Result<(Candidacy, Fence)> {
        loop {
            match self.enter(candidate).await {
                Ok(candidacy) => match candidacy.wait_until_leader().await {
                    Ok(term) => return Ok((candidacy, term)),
                    Err(error) if candidacy.loss().is_some_and(|loss| final_losses.contains(&loss)) => {
                        return Err(error);
                    }
                    Err(_) => {}
                },
                Err(error) if error.can_pass() => {
                    tracing::debug!(%error, "cannot enter the election, will retry")
                }
                Err(error) => return Err(error),
            }
            clock::pause(candidacy::RETRY).await;
        }
    }

    /// Returns the current leader and the queue.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn get(&self) -> Result<Term> {
        let get = Read::ElectionGet(wire::GetRequest::default());
        let response: Option<wire::GetResponse> = self.handle.read(self.handle.name_partition(), get).await?;
        Ok(response.and_then(|response| response.term).unwrap_or_default().into())
    }

    /// Makes a waiting candidate the leader. The previous leader moves to the head of the queue. Does nothing if the
    /// candidate does not wait. Returns the new state.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn anoint(&self, candidate: impl Into<String>) -> Result<Term> {
        let request = wire::AnointRequest { primitive: None, candidate: candidate.into() };
        let anoint = Write::ElectionAnoint(request);
        let response: wire::AnointResponse = self.handle.write(self.handle.name_partition(), anoint).await?;
        Ok(response.term.unwrap_or_default().into())
    }

    /// Moves a candidate up by one place. The first in the queue changes places with the leader. Returns the new state.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn promote(&self, candidate: impl Into<String>) -> Result<Term> {
        let request = wire::PromoteRequest { primitive: None, candidate: candidate.into() };
        let promote = Write::ElectionPromote(request);
        let response: wire::PromoteResponse =
            self.handle.write(self.handle.name_partition(), promote).await?;
        Ok(response.term.unwrap_or_default().into())
    }

    /// Moves a candidate down by one place. The leader changes places with the first in the queue. Returns the new
    /// state.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn demote(&self, candidate: impl Into<String>) -> Result<Term> {
        let request = wire::DemoteRequest { primitive: None, candidate: candidate.into() };
        let demote = Write::ElectionDemote(request);
        let response: wire::DemoteResponse = self.handle.write(self.handle.name_partition(), demote).await?;
        Ok(response.term.unwrap_or_default().into())
    }

    /// Removes the candidate of any client from the election. Returns the new state.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn evict(&self, candidate: impl Into<String>) -> Result<Term> {
        let request = wire::EvictRequest { primitive: None, candidate: candidate.into() };
        let evict = Write::ElectionEvict(request);
        let response: wire::EvictResponse = self.handle.write(self.handle.name_partition(), evict).await?;
        Ok(response.term.unwrap_or_default().into())
    }

    /// Streams the current state, then the state after every change. The stream ends after an error. If changes were missed,
    /// it continues with the current state.
    pub fn watch(&self) -> BoxStream<'static, Result<Term>> {
        watch::watch(self)
    }

    /// Subscribes to the state of the election after each change from now on.
    pub fn events(&self) -> Events<Term> {
        Events::new(&self.handle, term)
    }
}

fn term(event: WireEvent) -> Option<Term> {
    match event {
        WireEvent::Election(wire::Event { term }) => Some(term.unwrap_or_default().into()),
        _ => None,
    }
}
