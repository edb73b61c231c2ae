//! Moves between two lists or queues. On one partition, a move is one command. Otherwise, the node sends the steps of a transfer.
//!
//! In a session, the partitions store the results of the steps. So a retry on any node continues the same transfer.

use parking_lot::Mutex;
use prost::Message as _;
use synod_proto::primitive::v1::command::Operation;
use synod_proto::primitive::v1::transfer_request::Step;
use synod_proto::primitive::v1::{MoveRequest, MoveResponse, TransferRequest, TransferResponse};
use synod_proto::types::v1::Error as WireError;
use synod_transactions::{Side, Sides, transfer};
use synod_types::{Error, PrimitiveKind};
use tonic::{Request, Response, Status};

use super::group::Whole as _;
use super::{RequestId, Target, UnaryService, decode_reply, decoded, result};
use crate::service::status;

struct Ends {
    source: Target,
    destination: Target,
    id: RequestId,
    /// The error of the step that has failed.
    failure: Mutex<Option<WireError>>,
}

impl UnaryService {
    pub(super) async fn move_value(
        &self,
        mut request: Request<MoveRequest>,
        kind: PrimitiveKind,
    ) -> Result<Response<MoveResponse>, Status> {
        let (id, reference) = (RequestId::of(&request).map_err(status)?, request.get_mut().primitive.take());
        let source = request.target(self, kind, reference)?;
        let request = request.into_inner();
        // The replica rejects an invalid name.
        let elsewhere =
            source.sibling(&request.destination).ok().filter(|it| it.partition != source.partition);
        let Some(destination) = elsewhere else {
            let command =
                if kind == PrimitiveKind::List { Operation::ListMove } else { Operation::QueueMove };
            return decoded(self.written(result(self.write_to(&source, id, command(request)).await?)?));
        };
        let id = id.for_any_partition().map_err(status)?;
        let (source, destination) = (source.checked().await?, destination.checked().await?);
        let ends = Ends { source, destination, id, failure: Mutex::default() };
        let value = transfer(&ends, ends.source.partition, &request).await.map_err(|error| {
            let failure = ends.failure.lock().take();
            let may_have_happened = error.may_have_happened();
            WireError { may_have_happened, ..failure.unwrap_or_else(|| error.into()) }
        })?;
        decoded(self.written(MoveResponse { value }.encode_to_vec().into()))
    }
}

impl Ends {
    fn command(&self, side: Side, request: TransferRequest) -> (&Target, Operation) {
        let target = if side.is_source { &self.source } else { &self.destination };
        let command = if target.kind == PrimitiveKind::List {
            Operation::ListTransfer
        } else {
            Operation::QueueTransfer
        };
        (target, command(request))
    }
}

impl Sides for Ends {
    async fn step(&self, side: Side, request: TransferRequest) -> Result<TransferResponse, Error> {
        let id = if matches!(request.step, Some(Step::Add(_))) { self.id.of_decision() } else { self.id };
        let (target, command) = self.command(side, request);
        let mut error = match target.propose(id, command).await {
            Ok(reply) => return decode_reply(reply),
            Err(error) => error,
        };
        // Another node might execute the step for a retry.
        error.may_have_happened |= id.has_session() && !error.is_final;
        *self.failure.lock() = Some(error.clone());
        Err(error.into())
    }

    async fn clean_up(&self, side: Side, request: TransferRequest) -> bool {
        let (target, command) = self.command(side, request);
        target.unguarded().propose_idempotent(command).await.is_ok()
    }
}
