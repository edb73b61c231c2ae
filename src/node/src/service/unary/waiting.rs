//! Calls that wait for messages of a queue or stream.
//!
//! The request of a caller without a session is withdrawn if the caller disconnects, or if the outcome of the call is unknown.
//! A message that the request has already got is delivered again.

use std::convert::identity;

use prost::Message;
use synod_proto::primitive::v1::command::Operation;
use synod_proto::primitive::v1::event::Event;
use synod_types::{PrimitiveKind, Random as _};
use tonic::{Request, Response, Status};

use super::answers::outcome;
use super::target::{Target, addressed};
use super::{PrimitiveRequest, RequestId, UnaryService, decode, result};
use crate::clock::SystemRandom;
use crate::service::status;

/// A request that can wait.
pub(super) trait Waits: PrimitiveRequest {
    /// The response.
    type Answer: Message + Default;

    /// The primitive type.
    const KIND: PrimitiveKind;

    /// The ID of the request.
    fn request_id(&self) -> &str;

    /// The command.
    fn command(self) -> Operation;

    /// The command that ends the wait.
    fn withdraw(request_id: String) -> Operation;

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
        self.receive_from(&target, id, request).await.map(Response::new)
    }

    /// As [`UnaryService::receive_or_wait`], for a request without its reference.
    pub(super) async fn receive_from<R: Waits>(
        &self,
        target: &Target,
        id: RequestId,
        request: R,
    ) -> Result<R::Answer, Status> {
        let (request_id, operation) = (request.request_id().to_owned(), request.command());
        // The caller can also disconnect while the request is replicated.
        let withdraw = (!id.has_session()).then(|| R::withdraw(request_id.clone()));
        let mut withdrawal = Withdrawal { target: target.clone(), withdraw };
        let reply = self.write_to(target, id, operation).await;
        // After an error with an unknown outcome, the request can still be committed, and then wait.
        let is_uncertain = reply.as_ref().is_err_and(|error| error.may_have_happened);
        let withdraw = withdrawal.withdraw.take_if(|_| !is_uncertain);
        let reply = reply?;
        let index = reply.index;
        let answer: R::Answer = decode(result(reply)?)?;
        let Some(position) = R::position(&answer) else { return Ok(answer) };
        withdrawal.withdraw = withdraw;
        let pick = |event| R::outcome(event).map(Ok);
        let answer = outcome(target, &request_id, (position, index), pick).await?;
        withdrawal.withdraw = None;
        Ok(answer)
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
