//! Locks that transactions over several partitions hold on the keys of a map.

use std::time::Duration;

use bytes::Bytes;
use futures::FutureExt as _;
use futures::future::BoxFuture;
use prost::Message;
use synod_proto::map::v1::LocksRequest;
use synod_proto::primitive::v1::Command;
use synod_proto::primitive::v1::command::Operation as Write;
use synod_proto::primitive::v1::query::Operation as Read;
use synod_transactions::{Partitions, locks_of_command};
use synod_types::{ErrorCode, Monotonic, PartitionId};

use crate::clock;
use crate::error::Result;
use crate::handle::Handle;
use crate::partition::pipeline::{Answer, SessionScope};
use crate::partition::{Consistency, Partition};

/// The partitions of a map, for the protocol of its transactions.
#[derive(Debug)]
pub(crate) struct MapPartitions {
    /// Writes with the fencing token of the caller.
    guarded: Handle,
    /// Without a fencing token: a transaction must also end if the caller has lost its lock.
    plain: Handle,
    deadline: Monotonic,
}

impl Handle {
    /// The partitions of the map, for requests until a deadline.
    pub(crate) fn partitions(&self, deadline: Monotonic) -> MapPartitions {
        let mut guarded = self.clone();
        guarded.consistency = Consistency::Linearizable;
        let mut plain = guarded.clone();
        plain.guard = None;
        MapPartitions { guarded, plain, deadline }
    }

    /// Sends a command to its partition. Waits for transactions that have locked its keys.
    pub(crate) async fn execute(
        &self,
        at: &Partition,
        command: &Bytes,
        scope: SessionScope,
        deadline: Monotonic,
    ) -> Result<Answer> {
        loop {
            let executed = self.write_confirmed(at, command, scope, deadline).await;
            if !is_locked(&executed) {
                return executed;
            }
            let locks = Command::decode(command.clone())
                .ok()
                .and_then(|command| command.operation.as_ref().map(locks_of_command))
                .unwrap_or_default();
            self.unblock(at.id(), locks, deadline).await?;
        }
    }

    /// Applies the transactions that have locked keys on a partition and have committed.
    pub(crate) fn settle(
        &self,
        partition: PartitionId,
        locks: LocksRequest,
        deadline: Monotonic,
    ) -> BoxFuture<'static, Result<()>> {
        let partitions = self.partitions(deadline);
        async move { Ok(synod_transactions::settle(&partitions, partition.get(), locks).await?) }.boxed()
    }

    /// Waits for the transactions that have locked keys on a partition.
    pub(crate) fn unblock(
        &self,
        partition: PartitionId,
        locks: LocksRequest,
        deadline: Monotonic,
    ) -> BoxFuture<'static, Result<()>> {
        let partitions = self.partitions(deadline);
        async move { Ok(synod_transactions::unblock(&partitions, partition.get(), locks).await?) }.boxed()
    }
}

/// Whether a transaction has locked a key of a request.
pub(crate) fn is_locked<T>(outcome: &Result<T>) -> bool {
    outcome.as_ref().is_err_and(|error| error.code() == ErrorCode::Locked)
}

impl Partitions for MapPartitions {
    async fn write<R: Message + Default>(
        &self,
        partition: u32,
        command: Write,
        is_guarded: bool,
    ) -> Result<R, synod_types::Error> {
        let partition = PartitionId(partition);
        if is_guarded {
            return Ok(self.guarded.write(partition, command).await?);
        }
        // If the map was deleted there, nothing is left to do.
        Ok(self.plain.write_if_exists(partition, command).await?.unwrap_or_default())
    }

    async fn read<R: Message + Default>(
        &self,
        partition: u32,
        query: Read,
    ) -> Result<Option<R>, synod_types::Error> {
        Ok(self.plain.read(PartitionId(partition), query).await?)
    }

    fn write_later(&self, partition: u32, command: Write) {
        self.plain.write_detached(PartitionId(partition), command, SessionScope::Current);
    }

    async fn pause(&self, attempt: u32) -> bool {
        tokio::time::sleep(Duration::from_millis(2 << attempt.min(5))).await;
        clock::now() < self.deadline
    }
}
