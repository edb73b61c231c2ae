//! Calls that wait for messages of a queue or stream.
//!
//! The request of a caller without a session runs in a task of its own. If the caller disconnects, the task withdraws the request, and
//! returns the messages that it has already got. A caller with a session gets them with its retry instead.

use std::convert::identity;
use std::future::pending;
use std::pin::pin;

use prost::Message;
use synod_proto::primitive::v1::command::Operation;
use synod_proto::primitive::v1::event::Event;
use synod_types::{Error, ErrorCode, PrimitiveKind, Random as _};
use tokio::sync::oneshot;
use tonic::{Request, Response, Status};

use super::answers::outcome;
use super::target::{Target, addressed};
use super::{PrimitiveRequest, RequestId, UnaryService, decode, result};
use crate::clock::SystemRandom;
use crate::service::status;

/// A request that can wait.
pub(super) trait Waits: PrimitiveRequest + Clone + Sync + 'static {
    /// The response.
    type Answer: Message + Default + 'static;

    /// The primitive type.
    const KIND: PrimitiveKind;

    /// The ID of the request.
    fn request_id(&self) -> &str;

    /// The command.
    fn command(self) -> Operation;

    /// The command that ends the wait.
    fn withdraw(request_id: String) -> Operation;

    /// The command that returns the messages of a response, if it has any.
    fn reject(&self, answer: &Self::Answer, unstarted: bool) -> Option<Operation>;

    /// If the request waits: the position after which the event with its outcome follows.
    fn position(answer: &Self::Answer) -> Option<u64>;

    /// The response that an event about the request contains.
    fn outcome(event: Event) -> Option<Self::Answer>;
}

impl UnaryService {
    /// Returns messages. Waits until there is one, or the wait times out.
    pub(super) async fn receive_or_wait<R: Waits>(
        &self,
        request: Request<R>,
    ) -> Result<Response<R::Answer>, Status> {
        let id = RequestId::of(&request).map_err(status)?;
        let (target, request) =
            Target::of_kind(&self.host, R::KIND, addressed(request, identity)).map_err(status)?;
        if id.has_session() {
            return self.receive_until(&target, id, request, pending()).await.map(Response::new);
        }
        let (_stop, answer) = self.start_receive(target, request);
        answer.await.map(Response::new)
    }

    /// Starts a request without a session. Dropping the sender ends its wait. Dropping the future returns its messages.
    pub(super) fn start_receive<R: Waits>(
        &self,
        target: Target,
        request: R,
    ) -> (oneshot::Sender<()>, impl Future<Output = Result<R::Answer, Status>> + use<R>) {
        let (service, (stop, stopped)) = (self.clone(), oneshot::channel());
        let task = tokio::spawn(async move {
            let stopped = async { drop(stopped.await) };
            let answer =
                service.receive_until(&target, RequestId::default(), request.clone(), stopped).await?;
            Ok::<_, Status>(Unsent { target, request, answer })
        });
        let stopped = |_| status(Error::ambiguous(ErrorCode::Unavailable, "the node is shutting down"));
        (stop, async move { Ok(std::mem::take(&mut task.await.map_err(stopped)??.answer)) })
    }

    async fn receive_until<R: Waits>(
        &self,
        target: &Target,
        id: RequestId,
        request: R,
        stopped: impl Future<Output = ()>,
    ) -> Result<R::Answer, Status> {
        let (request_id, operation) = (request.request_id().to_owned(), request.clone().command());
        let reply = self.write_to(target, id, operation).await;
        let withdraw = (!id.has_session()).then(|| R::withdraw(request_id.clone()));
        // After an error with an unknown outcome, the request can still be committed, and then wait.
        let is_uncertain = reply.as_ref().is_err_and(|error| error.may_have_happened);
        let mut withdrawal =
            Withdrawal { target: target.clone(), withdraw: withdraw.clone().filter(|_| is_uncertain) };
        let reply = reply?;
        let index = reply.index;
        let answer: R::Answer = decode(result(reply)?)?;
        let Some(position) = R::position(&answer) else { return Ok(answer) };
        withdrawal.withdraw = withdraw;
        // Messages can arrive until the request is withdrawn.
        let watcher =
            if id.has_session() { target } else { &target.with_client(target.client.for_cleanup()) };
        let mut outcome = pin!(outcome(watcher, &request_id, (position, index), |it| R::outcome(it).map(Ok)));
        let expiry = tokio::select! {
            answer = &mut outcome => return answer.inspect(|_| withdrawal.withdraw = None),
            () = stopped => None,
            error = target.client.expired(), if !id.has_session() => Some(error),
        };
        // One event follows: the messages that came first, or the end of the wait.
        Box::pin(target.unguarded().propose_idempotent(R::withdraw(request_id.clone()))).await?;
        let answer = outcome.await?;
        withdrawal.withdraw = None;
        let is_empty = request.reject(&answer, false).is_none();
        expiry.filter(|_| is_empty).map_or(Ok(answer), |error| Err(status(error)))
    }
}

/// Returns its messages when dropped.
struct Unsent<R: Waits> {
    target: Target,
    request: R,
    answer: R::Answer,
}

impl<R: Waits> Drop for Unsent<R> {
    fn drop(&mut self) {
        let reject = |unstarted| self.request.reject(&self.answer, unstarted);
        let Some(unstarted) = reject(true) else { return };
        self.target.propose_detached_or(unstarted, reject(false));
    }
}

/// A unique ID for a request that the node makes for its caller.
pub(super) fn new_request_id() -> String {
    format!("{:016x}{:016x}", SystemRandom.next_u64(), SystemRandom.next_u64())
}

/// Withdraws a waiting request when dropped, because its caller is gone.
pub(super) struct Withdrawal {
    pub(super) target: Target,
    pub(super) withdraw: Option<Operation>,
}

impl Drop for Withdrawal {
    fn drop(&mut self) {
        if let Some(withdraw) = self.withdraw.take() {
            self.target.propose_detached(withdraw);
        }
    }
}
