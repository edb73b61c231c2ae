//! Requests with one response from the leader: the search for it, and the retries.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures::future::OptionFuture;
use synod_proto::session::v1::in_chosen_session::Request as InSession;
use synod_proto::session::v1::{InChosenSession, KeepAlive, Propose, Reply, reply, request};
use synod_proto::types::v1::Error as WireError;
use synod_protocol::Role;
use synod_types::{Error, ErrorCode, Random as _, Reason};
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout, timeout_at};

use super::GroupClient;
use crate::clock::SystemRandom;
use crate::host::driver::Summary;
use crate::host::handle::Running;
use crate::service::forward::Destination;
use crate::service::leader_poll::until_polled;
use crate::service::patience::{request_patience, silence_of_lost_leader};

/// How many nodes a request asks at least for a partition that this node does not host. It selects them by chance.
const SEARCH_ATTEMPTS: u32 = 32;

/// How long a client with a session stream waits until this node has found the leader of such a partition.
const SEARCH_TIMEOUT: Duration = Duration::from_secs(1);

/// First and maximum delay before a request is sent again while a large command is in progress.
const IN_PROGRESS_DELAYS: (Duration, Duration) = (Duration::from_millis(5), Duration::from_millis(200));

/// How long a leader that has handed over has to answer a request that cannot be repeated, after this node knows the new one.
const HAND_OVER_GRACE: Duration = Duration::from_secs(2);

/// Maximum delay before a retry. A new leader ends the delay early.
pub(crate) const RETRY_DELAY: Duration = Duration::from_millis(20);

/// Whether a request can be sent again after an error.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Retry {
    /// Always: the request is idempotent.
    Always,
    /// Only if it was certainly not executed.
    IfNotExecuted,
}

/// The location of the leader.
pub(super) enum Route {
    Local(Arc<Running>),
    Remote(String),
    Unknown,
}

impl GroupClient {
    /// Sends a request to the leader of a partition and returns its only response. Retries until the deadline, unless this node
    /// cannot reach a leader for a while.
    pub(crate) async fn call(
        &self,
        partition: u32,
        body: request::Body,
        retry: Retry,
    ) -> Result<Reply, WireError> {
        self.call_by_ref(partition, &body, retry).await
    }

    /// As [`GroupClient::call`], with a future that is cheaper to create.
    pub(crate) async fn call_by_ref(
        &self,
        partition: u32,
        body: &request::Body,
        retry: Retry,
    ) -> Result<Reply, WireError> {
        match self.call_leader(partition, body, retry).await {
            Err(error) if is_in_progress(&error, retry) => {
                let client = self.for_long_request();
                Box::pin(client.repeat(error, retry, || client.call_leader(partition, body, retry))).await
            }
            answered => answered,
        }
    }

    /// Sends a request again until the large command that has caused an error is complete, or until the deadline.
    pub(super) async fn repeat<F: Future<Output = Result<Reply, WireError>>>(
        &self,
        mut error: WireError,
        retry: Retry,
        send: impl Fn() -> F,
    ) -> Result<Reply, WireError> {
        let mut delay = IN_PROGRESS_DELAYS.0;
        while is_in_progress(&error, retry) && Instant::now() + delay < self.deadline {
            sleep(delay).await;
            delay = (2 * delay).min(IN_PROGRESS_DELAYS.1);
            match send().await {
                Ok(reply) => return Ok(reply),
                Err(next) => error = after_attempts(next, error.may_have_happened),
            }
        }
        Err(error)
    }

    pub(super) async fn call_leader(
        &self,
        partition: u32,
        body: &request::Body,
        retry: Retry,
    ) -> Result<Reply, WireError> {
        self.caller.check(&self.group, partition)?;
        let mut running = self.locate(partition)?;
        let mut summary = running.as_ref().map(|running| running.summary());
        // The leader that the last error has named.
        let mut hint = None;
        // Whether an earlier attempt might have been executed.
        let mut is_uncertain = false;
        let mut give_up_at = None;
        for attempt in 0.. {
            summary.iter_mut().for_each(watch::Receiver::mark_unchanged);
            let route = match (hint.take(), &running) {
                (Some(address), _) => Route::Remote(address),
                (None, Some(running)) => match route(running) {
                    // A replica does not learn that it was removed.
                    Route::Unknown if attempt > 0 && self.searches() => {
                        Route::Remote(self.address_of(partition, attempt))
                    }
                    route => route,
                },
                (None, None) => Route::Remote(self.address_of(partition, attempt)),
            };
            // Only the leader answers with anything but a retryable error.
            let mut learns = match (&route, &running) {
                (Route::Remote(address), None) if attempt > 0 => {
                    Some(self.destination(address.clone(), partition))
                }
                _ => None,
            };
            let error = match self.try_once(route, partition, body, summary.as_mut(), retry).await {
                Ok(Reply { body: Some(reply::Body::Error(error)), .. }) if is_about_route(&error) => error,
                Ok(reply) => {
                    if let Some(leader) = learns {
                        self.host.forwarder.note_leader(leader);
                    }
                    let Some(reply::Body::Error(mut error)) = reply.body else { return Ok(reply) };
                    // Without a session, the result says nothing about earlier attempts.
                    error.is_final &= !is_uncertain
                        || !matches!(body, request::Body::Propose(Propose { session_id: 0, .. }));
                    return Err(after_attempts(error, is_uncertain));
                }
                Err(error) => {
                    // No replica has answered. The forwarder closes a failed connection itself.
                    learns = None;
                    error.into()
                }
            };
            is_uncertain |= error.may_have_happened && is_write(body);
            // A stopped replica does not learn about new leaders: the caller must use another node.
            let mut is_gone = running.as_ref().is_some_and(|running| running.is_gone());
            if is_gone && self.searches() && !self.host.drain.has_started() {
                running = None;
                summary = None;
                is_gone = false;
            }
            let can_retry = is_about_route(&error) && (retry == Retry::Always || !error.may_have_happened);
            let now = Instant::now();
            let patience = request_patience(self.host.config());
            let is_cut_off = now >= *give_up_at.get_or_insert(now + patience)
                && (running.is_some() || attempt >= SEARCH_ATTEMPTS);
            if is_gone || is_cut_off || !can_retry || now + RETRY_DELAY >= self.deadline {
                return Err(after_attempts(error, is_uncertain));
            }
            hint = error.leader.map(|leader| leader.client_address).filter(|address| !address.is_empty());
            match (&mut summary, learns) {
                // Retry after a new leader is known or after the delay.
                (Some(summary), _) => drop(timeout(RETRY_DELAY, summary.changed()).await),
                (None, None) if hint.is_some() => {}
                (None, asked) => {
                    if let Some(asked) = &asked
                        && hint.is_none()
                    {
                        self.host.forwarder.disconnect(asked);
                    }
                    sleep(RETRY_DELAY * attempt.min(5)).await;
                }
            }
        }
        Err(no_answer().into())
    }

    /// The last known leader of a partition that this node does not host.
    pub(crate) fn remote_leader(&self, partition: u32) -> Option<String> {
        self.host.forwarder.leader(&self.group, partition)
    }

    /// The address of the leader of a partition. If this node does not host it, this asks the leader.
    pub(crate) async fn find_leader(&self, partition: u32) -> Option<String> {
        if let Ok(Some(running)) = self.locate(partition) {
            return running.summary().borrow().leader().map(|leader| leader.client_address.clone());
        }
        let client =
            Self { deadline: Instant::now() + SEARCH_TIMEOUT, has_own_deadline: true, ..self.clone() };
        // Only a leader knows that there is no session 0.
        let body = request::Body::KeepAlive(KeepAlive { session_id: 0 });
        let error = client.call(partition, body, Retry::Always).await.err()?;
        (error.code == ErrorCode::SessionNotFound.number()).then(|| self.address_of(partition, 0))
    }

    /// The node to ask for a partition that this node does not host, if there is no hint.
    pub(super) fn address_of(&self, partition: u32, attempt: u32) -> String {
        let known = (attempt == 0).then(|| self.remote_leader(partition)).flatten();
        known.unwrap_or_else(|| {
            // By chance, because failed hints can take every other attempt.
            let addresses = self.host.partition_addresses();
            let index =
                if attempt < 2 { 0 } else { SystemRandom.next_u64() as usize % addresses.len().max(1) };
            addresses.get(index).map(|template| address_in(template, partition)).unwrap_or_default()
        })
    }

    pub(crate) fn destination(&self, address: String, partition: u32) -> Destination {
        Destination { address, group: self.group.clone(), partition, sender: self.caller.forwarded() }
    }

    /// Sends the request once. Stops waiting for another node when `summary`, or without it a poll, shows a new leader.
    async fn try_once(
        &self,
        route: Route,
        partition: u32,
        body: &request::Body,
        summary: Option<&mut watch::Receiver<Summary>>,
        retry: Retry,
    ) -> Result<Reply, Error> {
        // Pinned here, so that the timeout does not copy it.
        let answer = pin!(async move {
            match route {
                Route::Local(running) => self.ask(running, body).await,
                Route::Remote(address) => {
                    let polled = summary
                        .is_none()
                        .then(|| Box::pin(until_polled(self, address.clone(), partition, retry)));
                    let replaced = until_replaced(summary, retry, silence_of_lost_leader(self.host.config()));
                    let is_read = matches!(body, request::Body::Query(_));
                    let destination = self.destination(address, partition);
                    let no_response = || {
                        let message = "no response from the previous leader";
                        Error::new(ErrorCode::Unavailable, message).with_ambiguity(!is_read)
                    };
                    tokio::select! {
                        biased;
                        answer = self.host.forwarder.forward(destination, body.clone(), self.trace_id, self.address) => answer,
                        () = replaced => Err(no_response()),
                        Some(leader) = OptionFuture::from(polled) => {
                            let error = WireError { leader: Some(leader), ..no_response().into() };
                            Ok(Reply { body: Some(reply::Body::Error(error)), ..Reply::default() })
                        }
                    }
                }
                Route::Unknown => {
                    Err(Error::new(ErrorCode::NotLeader, "no leader known: an election might be in progress"))
                }
            }
        });
        timeout_at(self.deadline, answer).await.unwrap_or_else(|_| Err(no_answer()))
    }
}

/// One of the [`partition_addresses`](crate::Config::partition_addresses), for a partition.
pub(crate) fn address_in(template: &str, partition: u32) -> String {
    template.replace("{partition}", &partition.to_string())
}

pub(super) fn route(running: &Arc<Running>) -> Route {
    let summary = running.current_summary();
    if summary.leadership.role == Role::Leader {
        return Route::Local(running.clone());
    }
    summary.leader().map_or(Route::Unknown, |leader| Route::Remote(leader.client_address.clone()))
}

/// Waits until the replica on this node knows another leader than when this was called. The previous one might hang.
fn until_replaced(
    summary: Option<&mut watch::Receiver<Summary>>,
    retry: Retry,
    silence: Duration,
) -> impl Future<Output = ()> {
    let known = summary.map(|summary| {
        let leader = summary.borrow().leadership.leader;
        (summary, leader)
    });
    async move {
        let Some((summary, Some(before))) = known else { return std::future::pending().await };
        let has_new_leader =
            |summary: &Summary| summary.leadership.leader.is_some_and(|leader| leader != before);
        if summary.wait_for(has_new_leader).await.is_err() {
            return std::future::pending().await;
        }
        if retry == Retry::IfNotExecuted && summary.borrow().previous_leader_silence < silence {
            sleep(HAND_OVER_GRACE).await;
        }
    }
}

/// Whether an error is about the way to the leader.
fn is_about_route(error: &WireError) -> bool {
    [ErrorCode::NotLeader, ErrorCode::Unavailable].contains(&ErrorCode::from_number(error.code))
        && error.reason != Reason::WriteInProgress.number()
}

/// Whether a request must be sent again after a large command.
pub(super) fn is_in_progress(error: &WireError, retry: Retry) -> bool {
    error.reason == Reason::WriteInProgress.number() && (retry == Retry::Always || !error.may_have_happened)
}

const fn is_write(body: &request::Body) -> bool {
    matches!(
        body,
        request::Body::Propose(_)
            | request::Body::InChosenSession(InChosenSession { request: Some(InSession::Propose(_)), .. })
    )
}

/// The error of the last attempt, if an earlier one `is_uncertain`. Only a result from the log counts for all attempts.
pub(crate) fn after_attempts(error: WireError, is_uncertain: bool) -> WireError {
    WireError { may_have_happened: error.may_have_happened || (is_uncertain && !error.is_final), ..error }
}

pub(super) fn no_answer() -> Error {
    Error::ambiguous(ErrorCode::Timeout, "timeout: the request might still be executed")
}
