//! Moves a value from a list or queue to one on another partition. The module `transfers` of the crate `synod-primitives`
//! explains the steps.

use bytes::Bytes;
use synod_proto::primitive::v1::transfer_request::{Add, Begin, End, Step, Take};
use synod_proto::primitive::v1::{MoveRequest, TransferRequest, TransferResponse};
use synod_types::Error;

/// One of the two primitives of a move.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Side {
    /// Whether it is the source.
    pub is_source: bool,
}

const SOURCE: Side = Side { is_source: true };
const DESTINATION: Side = Side { is_source: false };

/// The two primitives of a move.
pub trait Sides: Sync {
    /// Executes a step at most once, with the fencing token of the caller. An error must be ambiguous unless the step is never
    /// executed, by anyone.
    fn step(
        &self,
        side: Side,
        request: TransferRequest,
    ) -> impl Future<Output = Result<TransferResponse, Error>> + Send;

    /// Executes a step that can be repeated, without a fencing token. Returns whether it has succeeded.
    fn clean_up(&self, side: Side, request: TransferRequest) -> impl Future<Output = bool> + Send;
}

/// Moves a value from the partition `source`, and returns it. `None` if there is none.
///
/// If the future is dropped or a step fails, the leaders of the partitions end the move after its timeout.
///
/// # Errors
/// Those of [`Sides::step`].
pub async fn transfer(
    sides: &impl Sides,
    source: u32,
    request: &MoveRequest,
) -> Result<Option<Bytes>, Error> {
    // Only the step that adds the value can have an effect that lasts.
    let without_effect = |error: Error| error.with_ambiguity(false);
    let begin = TransferRequest { transaction: None, step: Some(Step::Begin(Begin {})) };
    let transaction = sides.step(DESTINATION, begin).await.map_err(without_effect)?.transaction;
    let step = |step| TransferRequest { transaction, step: Some(step) };
    let take = step(Step::Take(Take { from_back: request.from_back }));
    let Some(taken) = sides.step(SOURCE, take).await.map_err(without_effect)?.value else {
        sides.clean_up(DESTINATION, step(Step::End(End {}))).await;
        return Ok(None);
    };
    let add = step(Step::Add(Add { value: Some(taken.clone()), to_front: request.to_front, source }));
    let added = sides.step(DESTINATION, add).await;
    let is_decided = !added.as_ref().is_err_and(Error::may_have_happened);
    if is_decided && sides.clean_up(SOURCE, step(Step::Resolve(added.is_ok()))).await {
        sides.clean_up(DESTINATION, step(Step::End(End {}))).await;
    }
    added.map(|_| Some(taken.value))
}
