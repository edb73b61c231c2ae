//! Moves a value between two lists or two queues.

use bytes::Bytes;
use synod_proto::primitive::v1::command::Operation as Write;
use synod_proto::primitive::v1::{MoveRequest, MoveResponse};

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
    let response: MoveResponse = handle.write(handle.name_partition(), command(request)).await?;
    Ok(response.value)
}
