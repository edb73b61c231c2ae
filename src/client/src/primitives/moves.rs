//! Moves a value between two lists or two queues.

use bytes::Bytes;
use synod_proto::primitive::v1::command::Operation as Write;
use synod_proto::primitive::v1::{MoveRequest, MoveResponse, TransferRequest, TransferResponse};
use synod_transactions::{Side, Sides, transfer};
use synod_types::PrimitiveKind;

use crate::error::Result;
use crate::handle::Handle;

/// An end of a list or queue.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum End {
    /// The first value.
    Front,
    /// The last value.
    Back,
}

pub(super) async fn send(
    handle: &Handle,
    command: fn(MoveRequest) -> Write,
    destination: &str,
    (from, to): (End, End),
) -> Result<Option<Bytes>> {
    let (from_back, to_front) = (from == End::Back, to == End::Front);
    let request = MoveRequest { primitive: None, destination: destination.to_owned(), from_back, to_front };
    let source = handle.name_partition();
    if handle.partition_of(destination) == source {
        let response: MoveResponse = handle.write(source, command(request)).await?;
        return Ok(response.value);
    }
    let mut ends = Ends { source: handle.clone(), destination: handle.sibling(destination) };
    for end in [&mut ends.source, &mut ends.destination] {
        if end.must_exist {
            end.check(end.deadline()).await?;
        }
        end.must_exist = false;
    }
    Ok(Box::pin(transfer(&ends, source.get(), &request)).await?)
}

/// Two lists or queues on different partitions.
struct Ends {
    source: Handle,
    destination: Handle,
}

impl Ends {
    const fn of(&self, side: Side) -> &Handle {
        if side.is_source { &self.source } else { &self.destination }
    }
}

async fn send_step(handle: &Handle, request: TransferRequest) -> Result<TransferResponse> {
    let command =
        if handle.kind() == PrimitiveKind::List { Write::ListTransfer } else { Write::QueueTransfer };
    handle.write(handle.name_partition(), command(request)).await
}

impl Sides for Ends {
    async fn step(&self, side: Side, request: TransferRequest) -> synod_types::Result<TransferResponse> {
        Ok(send_step(self.of(side), request).await?)
    }

    async fn clean_up(&self, side: Side, request: TransferRequest) -> bool {
        send_step(&self.of(side).unguarded().expecting(None), request).await.is_ok()
    }
}
