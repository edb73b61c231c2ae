//! Calls that wait for messages of a queue or stream.
//!
//! A caller with a session gets the messages of a lost response with its retry. For others, a [task](super::receiver) receives them.

use std::convert::identity;

use prost::Message;
use synod_proto::primitive::v1::command::Operation;
use synod_proto::primitive::v1::event::Event;
use synod_types::{PrimitiveKind, Random as _};
use tonic::{Request, Response, Status};

use super::answers::outcome;
use super::receiver::withdraw;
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

    /// The maximum time to wait.
    fn max_wait_ms(&mut self) -> &mut Option<u64>;

    /// The command that ends the wait of a session. 0 is the session of the command.
    fn withdraw(&self, session_id: u64, unseen_after: Option<u64>) -> Operation;

    /// The value of `unseen_after` after a response has arrived. `None` if it has no messages.
    fn last_delivery(answer: &Self::Answer) -> Option<u64>;

    /// The command that returns the messages of a response, if it has any, without counting their deliveries.
    fn reject_unstarted(&self, answer: &Self::Answer) -> Option<Operation>;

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
        if !id.has_session() {
            let (_stop, answer) = self.start_receive(target, request, 0);
            return answer.await.map(Response::new);
        }
        let reply = self.write_to(&target, id, request.clone().command()).await?;
        let index = reply.index;
        let answer: R::Answer = decode(result(reply)?)?;
        let Some(position) = R::position(&answer) else { return Ok(Response::new(answer)) };
        if let Some(answer) = end_of_wait(&target, &request, (position, index)).await? {
            return Ok(Response::new(answer));
        }
        // Only the caller can send another request in its session. So the wait ends early, and its messages return.
        let target = target.unguarded();
        match id.opened_session() {
            Some(session) => target.propose_idempotent(request.withdraw(session, None)).await?,
            None => target.propose(id.of_decision(), request.withdraw(0, None)).await?,
        };
        Box::pin(withdraw(&target, &request, Some(0))).await?;
        Ok(Response::new(R::Answer::default()))
    }
}

/// The response to a request that waits since a position and an index. `None` if the history might have lost it.
pub(super) async fn end_of_wait<R: Waits>(
    target: &Target,
    request: &R,
    since: (u64, u64),
) -> Result<Option<R::Answer>, Status> {
    outcome(target, request.request_id(), since, |event| R::outcome(event).map(Ok)).await
}

/// A unique ID for a request that the node makes for its caller.
pub(super) fn new_request_id() -> String {
    format!("{:016x}{:016x}", SystemRandom.next_u64(), SystemRandom.next_u64())
}

/// Undoes an unfinished request when dropped, because its caller is gone.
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
