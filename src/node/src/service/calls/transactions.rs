//! Transactions over several partitions of a map, and the locks that they hold.
//!
//! In a session, each partition stores the results of `Prepare` and `Decide`. So a retry on any node continues the same transaction,
//! and has the same outcome, even while the first node is still at work.

use std::time::Duration;

use futures::FutureExt as _;
use futures::future::BoxFuture;
use parking_lot::Mutex;
use prost::Message;
use synod_proto::map::v1::{LocksRequest, TransactRequest, TransactResponse};
use synod_proto::primitive::v1::command::Operation as Write;
use synod_proto::primitive::v1::query::Operation as Read;
use synod_proto::session::v1::{Reply, reply};
use synod_proto::types::v1::Error as WireError;
use synod_transactions::{Partitions, commit};
use synod_types::{Error, ErrorCode};
use tokio::time::Instant;
use tonic::{Request, Response, Status};

use super::{RequestId, Target, UnaryService, decoded, result};
use crate::service::status;

/// The partitions of a map, for the protocol of its transactions.
struct MapPartitions {
    service: UnaryService,
    target: Target,
    id: RequestId,
    /// The last error of a command in the session, or `Ok` after the decision. Only such an outcome is that of all attempts.
    last: Mutex<Option<Result<(), WireError>>>,
}

impl UnaryService {
    /// Waits for the transactions that have locked keys on the partition of a request.
    pub(super) fn unblock(
        &self,
        target: &Target,
        locks: LocksRequest,
    ) -> BoxFuture<'static, Result<(), WireError>> {
        let partitions = MapPartitions::new(self, target.clone(), RequestId::default());
        async move {
            let partition = partitions.target.partition;
            Ok(synod_transactions::unblock(&partitions, partition, locks).await?)
        }
        .boxed()
    }

    /// Executes a transaction of a map.
    pub(super) async fn transact_map(
        &self,
        request: Request<TransactRequest>,
    ) -> Result<Response<TransactResponse>, Status> {
        let id = RequestId::of(&request).map_err(status)?;
        let (target, operation) = Target::of(&self.host, request, Write::MapTransact).map_err(status)?;
        let slots = self.host.placement(target.client.group()).map_err(status)?;
        let partition_of = |key: &str| slots.partition_of(key.as_bytes()).get();
        let keys = synod_transactions::locks_of_command(&operation).keys;
        let operations = match operation {
            Write::MapTransact(request) if keys.iter().any(|key| partition_of(key) != target.partition) => {
                request.operations
            }
            operation => return decoded(self.written(result(self.write_to(&target, id, operation).await?)?)),
        };
        let partitions = MapPartitions::new(self, target, id.for_any_partition().map_err(status)?);
        let results =
            commit(&partitions, operations, partition_of).await.map_err(|error| {
                match partitions.last.lock().take() {
                    Some(Ok(())) => WireError { is_final: true, ..error.into() },
                    Some(Err(last)) => WireError { may_have_happened: error.may_have_happened(), ..last },
                    None => error.into(),
                }
            })?;
        decoded(self.written(TransactResponse { results }.encode_to_vec().into()))
    }
}

impl MapPartitions {
    fn new(service: &UnaryService, target: Target, id: RequestId) -> Self {
        Self { service: service.clone(), target, id, last: Mutex::default() }
    }
}

impl Partitions for MapPartitions {
    async fn write<R: Message + Default>(
        &self,
        partition: u32,
        command: Write,
        is_guarded: bool,
    ) -> Result<R, Error> {
        let target = self.target.on(partition, is_guarded);
        let (id, decides) = match &command {
            Write::MapPrepare(_) => (self.id, false),
            Write::MapDecide(request) if request.commit => (self.id.of_decision(), true),
            _ => (RequestId::default(), false),
        };
        let reply = self.service.write_to(&target, id, command).await;
        if id.has_session() && (decides || reply.is_err()) {
            let last = reply.as_ref().map(drop).map_err(Clone::clone);
            *self.last.lock() = Some(last);
        }
        match reply {
            // If the map was deleted there, nothing is left to do.
            Err(error) if !is_guarded && super::is_unknown(&error) => Ok(R::default()),
            reply => decode(reply?),
        }
    }

    async fn read<R: Message + Default>(&self, partition: u32, query: Read) -> Result<Option<R>, Error> {
        match self.target.on(partition, true).read(query).await {
            Err(error) if ErrorCode::from_number(error.code) == ErrorCode::NotFound => Ok(None),
            reply => decode(reply?).map(Some),
        }
    }

    fn write_later(&self, partition: u32, command: Write) {
        self.target.on(partition, false).propose_detached(command);
    }

    async fn pause(&self, attempt: u32) -> bool {
        tokio::time::sleep(Duration::from_millis(2 << attempt.min(5))).await;
        Instant::now() < self.target.client.deadline()
    }
}

/// Decodes the response in a reply.
///
/// # Errors
/// [`ErrorCode::Internal`] if there is none.
pub(crate) fn decode<R: Message + Default>(reply: Reply) -> Result<R, Error> {
    let response = match reply.body {
        Some(reply::Body::Result(result)) => R::decode(result).ok(),
        _ => None,
    };
    response.ok_or_else(|| {
        Error::ambiguous(
            ErrorCode::Internal,
            "the replica sent an unexpected response: the outcome is unknown",
        )
    })
}
