//! Ends transactions and moves over several partitions whose client has not done it, on the partitions that this node leads.
//!
//! A leader changes only its own partition, and asks the others about the transaction. If it cannot reach them, the replica reports
//! the transaction again later, less and less often.
//!
//! The pods of a `PartitionGroup` host only one partition. They reach the others at
//! [`partition_addresses`](crate::Config::partition_addresses), where they can read the outcomes of transactions and nothing else.

use std::sync::{Arc, Weak};

use futures::StreamExt as _;
use prost::Message;
use synod_primitives::UnfinishedTransaction;
use synod_proto::primitive::v1::command::Operation as Write;
use synod_proto::primitive::v1::query::Operation as Read;
use synod_proto::primitive::v1::{Command, Query};
use synod_proto::session::v1::{Consistency, Propose, Query as SessionQuery, Request, request};
use synod_transactions::Partitions;
use synod_types::{Error, ErrorCode, PrimitiveId};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;

use super::calls::decode_reply;
use super::group_client::{GroupClient, Retry};
use crate::host::Host;

/// Maximum number of transactions of one partition that are ended at the same time.
const AT_ONCE: usize = 16;

/// Maximum number of transactions that wait for it. The replica reports the others again.
const WAITING_MAX: usize = 1_024;

/// Denies every request except a query for the outcome of a transaction, which returns neither keys nor values.
pub(super) fn check_reads_outcome(request: &Request) -> Result<(), Error> {
    if let Some(request::Body::Query(SessionQuery { query, .. })) = &request.body
        && let Ok(Ok(Query { operation: Some(Read::MapOutcome(_)), .. })) =
            synod_proto::decode_request(query.clone())
    {
        return Ok(());
    }
    let message =
        "the client certificate is for another partition: it can only read the outcomes of transactions";
    Err(Error::new(ErrorCode::Forbidden, message))
}

/// Starts the task that ends the transactions of a replica. It stops when the sender is dropped.
pub(crate) fn finisher(
    host: &Arc<Host>,
    group: &str,
    partition: u32,
    runtime: &tokio::runtime::Handle,
) -> mpsc::Sender<UnfinishedTransaction> {
    let (sender, unfinished) = mpsc::channel(WAITING_MAX);
    let (host, group) = (Arc::downgrade(host), group.to_owned());
    runtime.spawn(ReceiverStream::new(unfinished).for_each_concurrent(AT_ONCE, move |unfinished: UnfinishedTransaction| {
        let (host, group) = (host.clone(), group.clone());
        async move {
            let begun_at = unfinished.transaction.begun_at;
            match finish(&host, &group, partition, unfinished).await {
                // This node has no address of the other partition: a client must end the transaction.
                Err(error) if error.code() == ErrorCode::WrongPartition => {
                    tracing::debug!(group, partition, begun_at, %error, "cannot end a transaction");
                }
                Err(error) => {
                    tracing::warn!(group, partition, begun_at, %error, "cannot end a transaction yet, will retry");
                }
                Ok(()) => {}
            }
        }
    }));
    sender
}

async fn finish(
    host: &Weak<Host>,
    group: &str,
    partition: u32,
    UnfinishedTransaction { map, transaction }: UnfinishedTransaction,
) -> Result<(), Error> {
    let Some(host) = host.upgrade() else { return Ok(()) };
    let partitions = MapPartitions { client: GroupClient::of_node(&host, group)?.leaving_node(), map };
    synod_transactions::finish(&partitions, partition, transaction).await
}

/// The partitions of a map, for commands that can be repeated.
struct MapPartitions {
    client: GroupClient,
    map: PrimitiveId,
}

impl Partitions for MapPartitions {
    async fn write<R: Message + Default>(
        &self,
        partition: u32,
        command: Write,
        _is_guarded: bool,
    ) -> Result<R, Error> {
        let command = Command { primitive: self.map.get(), operation: Some(command), ..Command::default() };
        let command = command.encode_to_vec().into();
        let body = request::Body::Propose(Propose { command, ..Propose::default() });
        // Queries of other partitions might have used up the deadline.
        match self.client.with_new_deadline().call(partition, body, Retry::Always).await {
            // If the map was deleted there, nothing is left to do.
            Err(error) if ErrorCode::from_number(error.code) == ErrorCode::UnknownPrimitive => {
                Ok(R::default())
            }
            reply => decode_reply(reply?),
        }
    }

    async fn read<R: Message + Default>(&self, partition: u32, query: Read) -> Result<Option<R>, Error> {
        let query = Query { primitive: self.map.get(), operation: Some(query), must_exist: false };
        let body = request::Body::Query(SessionQuery {
            consistency: Consistency::Linearizable.into(),
            seen_index: 0,
            query: query.encode_to_vec().into(),
        });
        decode_reply(self.client.call(partition, body, Retry::Always).await?).map(Some)
    }

    fn write_later(&self, _: u32, _: Write) {}

    async fn pause(&self, _: u32) -> bool {
        false
    }
}
