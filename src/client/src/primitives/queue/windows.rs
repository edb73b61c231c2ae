//! The duplicate windows of finished jobs, for an export and an import.

use futures::stream::BoxStream;
use synod_proto::primitive::v1::command::Operation as Write;
use synod_proto::primitive::v1::query::Operation as Read;
use synod_proto::queue::v1 as wire;
pub use synod_proto::queue::v1::DuplicateWindow;

use super::Queue;
use crate::error::Result;
use crate::primitives::{non_empty, pages};

/// Streams the duplicate windows of the messages that have left a queue.
pub fn duplicate_windows(queue: &Queue) -> BoxStream<'static, Result<DuplicateWindow>> {
    let handle = queue.handle.clone();
    pages::pages(String::new(), move |start| {
        let handle = handle.clone();
        Box::pin(async move {
            let list = Read::QueueListWindows(wire::ListWindowsRequest { primitive: None, start });
            let page: Option<wire::ListWindowsResponse> = handle.read(handle.name_partition(), list).await?;
            let wire::ListWindowsResponse { windows, next } = page.unwrap_or_default();
            Ok((windows, non_empty(next)))
        })
    })
}

/// Adds duplicate windows without messages.
///
/// # Errors
/// See [`Error`](crate::Error).
pub async fn add_duplicate_windows(queue: &Queue, windows: Vec<DuplicateWindow>) -> Result<()> {
    let add = Write::QueueAddWindows(wire::AddWindowsRequest { primitive: None, windows });
    queue.handle.write::<wire::AddWindowsResponse>(queue.handle.name_partition(), add).await.map(drop)
}
