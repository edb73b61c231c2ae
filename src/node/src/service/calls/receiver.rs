//! Receives messages for a caller without a session, which cannot get a lost response again.
//!
//! Each request runs in a task that outlives its caller, and that a shutdown waits for. The task ends the wait early if the caller
//! leaves, its grant expires or the node stops. Then it passes the messages to the caller, or undoes their delivery.

use std::pin::pin;
use std::sync::Arc;

use futures::FutureExt as _;
use futures::future::{Fuse, FusedFuture as _};
use parking_lot::Mutex;
use synod_proto::queue::v1::WithdrawResponse;
use synod_proto::types::v1::Error as WireError;
use synod_types::Reason;
use tokio::sync::oneshot;
use tokio::time::Instant;
use tonic::Status;

use super::waiting::{Waits, end_of_wait};
use super::{RequestId, Target, UnaryService, decode, decode_reply, result};
use crate::drain::shutting_down;
use crate::service::status;

/// A response that the task can take back until the caller has it.
struct Offer<A> {
    answer: Arc<Mutex<Option<A>>>,
    /// Wakes the task when dropped.
    _decided: oneshot::Sender<()>,
}

struct Receiver<R> {
    service: UnaryService,
    target: Target,
    request: R,
    seen: u64,
    /// Whether the request might wait or have messages, and its outcome is not known.
    is_open: bool,
}

impl UnaryService {
    /// Starts a request. Dropping the sender ends its wait. Dropping the future returns its messages. `seen` is the
    /// [last delivery](Waits::last_delivery) that the caller has got under the same request ID, or 0.
    pub(super) fn start_receive<R: Waits>(
        &self,
        target: Target,
        request: R,
        seen: u64,
    ) -> (oneshot::Sender<()>, impl Future<Output = Result<R::Answer, Status>> + use<R>) {
        let ((stop, stopped), (offer, offered)) = (oneshot::channel(), oneshot::channel());
        let receiver = Receiver { service: self.clone(), target, request, seen, is_open: false };
        self.host.drain.spawn(receiver.run(stopped, offer));
        let host = self.host.clone();
        let answer = async move {
            let offer: Option<Result<Offer<R::Answer>, Status>> = tokio::select! {
                biased;
                offer = offered => offer.ok(),
                () = host.drain.started() => None,
            };
            let answer = offer.and_then(|offer| offer.map(|it| it.answer.lock().take()).transpose());
            let answer = answer.unwrap_or_else(|| Err(status(shutting_down().with_ambiguity(true))));
            if answer.is_err() && host.drain.admit_receive().is_err() {
                // A client can close its connection after this error, so the messages of its other calls go first.
                host.drain.started().await;
            }
            answer
        };
        (stop, answer)
    }
}

impl<R: Waits> Receiver<R> {
    async fn run(
        mut self,
        stopped: oneshot::Receiver<()>,
        caller: oneshot::Sender<Result<Offer<R::Answer>, Status>>,
    ) {
        let cleaned = match self.receive(stopped).await {
            Ok(answer) => {
                let (answer, (decided, decision)) = (Arc::new(Mutex::new(Some(answer))), oneshot::channel());
                drop(caller.send(Ok(Offer { answer: answer.clone(), _decided: decided })));
                tokio::select! {
                    _ = decision => {}
                    // The caller does not read.
                    () = self.service.host.drain.started() => {}
                }
                let Some(unsent) = answer.lock().take() else { return };
                Box::pin(self.give_back(unsent)).await
            }
            Err(error) => {
                // A message that no replica can read would fail each following request.
                let is_readable = WireError::from_status(&error).reason != Reason::DataLost.number();
                drop(caller.send(Err(error)));
                if !self.is_open {
                    return;
                }
                Box::pin(withdraw(&self.target, &self.request, is_readable.then_some(self.seen)))
                    .await
                    .map(drop)
            }
        };
        if let Err(error) = cleaned {
            tracing::warn!(error = error.message, "cannot clean up after a request");
        }
    }

    /// Repeats a request whose outcome the history has lost, for the rest of its time.
    async fn receive(&mut self, stopped: oneshot::Receiver<()>) -> Result<R::Answer, Status> {
        let (mut stopped, began, wait_ms) = (stopped.fuse(), Instant::now(), *self.request.max_wait_ms());
        loop {
            if let Some(answer) = self.attempt(&mut stopped).await? {
                return Ok(answer);
            }
            let was_open = Box::pin(withdraw(&self.target, &self.request, Some(self.seen))).await?;
            self.is_open = false;
            if !was_open || stopped.is_terminated() {
                return Ok(R::Answer::default());
            }
            let waited_ms = u64::try_from(began.elapsed().as_millis()).unwrap_or(u64::MAX);
            *self.request.max_wait_ms() = wait_ms.map(|ms| ms.saturating_sub(waited_ms));
            self.target = self.target.with_new_deadline();
        }
    }

    /// Sends the request once. Returns `None` if its outcome is unknown.
    async fn attempt(
        &mut self,
        stopped: &mut Fuse<oneshot::Receiver<()>>,
    ) -> Result<Option<R::Answer>, Status> {
        let (drain, target) = (&self.service.host.drain, &self.target);
        drain.admit_receive().map_err(status)?;
        let reply = self.service.write_to(target, RequestId::default(), self.request.clone().command()).await;
        self.is_open = reply.as_ref().err().is_none_or(|error| error.may_have_happened);
        let reply = reply?;
        let index = reply.index;
        let answer: R::Answer = decode(result(reply)?)?;
        let Some(position) = R::position(&answer) else { return Ok(Some(answer)) };
        // Messages can arrive until the request is withdrawn.
        let watcher = target.with_client(target.client.for_cleanup());
        let mut outcome = pin!(end_of_wait(&watcher, &self.request, (position, index)));
        let interruption = tokio::select! {
            answer = &mut outcome => return answer,
            _ = stopped => None,
            error = target.client.expired() => Some(error),
            () = drain.receives_ended() => Some(shutting_down()),
        };
        // One event follows: the messages that came first, or the end of the wait.
        Box::pin(withdraw(target, &self.request, None)).await?;
        let answer = outcome.await?;
        self.is_open = answer.is_none();
        match interruption {
            Some(error) if answer.as_ref().and_then(R::last_delivery).is_none() => Err(status(error)),
            _ => Ok(answer),
        }
    }

    /// Returns messages that no program has seen, so their deliveries do not count.
    async fn give_back(&self, unsent: R::Answer) -> Result<(), WireError> {
        let Some(reject) = self.request.reject_unstarted(&unsent) else { return Ok(()) };
        self.target.unguarded().propose_idempotent(reject).await.map(drop)
    }
}

/// Ends a wait without a session. With `unseen_after`, it also undoes the deliveries whose response was lost. Returns whether the
/// request was waiting or had such messages.
pub(super) async fn withdraw<R: Waits>(
    target: &Target,
    request: &R,
    mut unseen_after: Option<u64>,
) -> Result<bool, WireError> {
    let (target, mut was_open) = (target.unguarded(), false);
    loop {
        match target.propose_idempotent(request.withdraw(0, unseen_after)).await {
            Ok(reply) => {
                // The response of a stream has the same fields.
                let WithdrawResponse { was_waiting, returned } = decode_reply(reply)?;
                was_open |= was_waiting || returned > 0;
                if returned == 0 {
                    return Ok(was_open);
                }
            }
            // The deliveries cannot be undone, but the wait must still end.
            Err(error) if unseen_after.is_some() && error.is_final => unseen_after = None,
            Err(error) => return Err(error),
        }
    }
}
