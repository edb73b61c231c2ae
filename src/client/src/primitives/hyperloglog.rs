//! The HyperLogLog: estimates the number of different items.

use bytes::Bytes;
use synod_proto::hyperloglog::v1 as wire;
use synod_proto::primitive::v1::command::Operation as Write;
use synod_proto::primitive::v1::event::Event as WireEvent;
use synod_proto::primitive::v1::options::OfType;
use synod_proto::primitive::v1::query::Operation as Read;

pub use super::sketch::Change;
use super::sketch::{expires, items};
use super::versions::versioned;
use crate::error::Result;
use crate::events::Events;
use crate::handle::handle;

handle! {
    /// Estimates how many different items were added, for example visitors, by default in at most 17 KiB.
    ///
    /// The standard error is 0.8% by default. Adding an item again changes nothing. One call accepts at most 1,000 items.
    ///
    /// ```
    /// # async fn example(group: synod_client::Group) -> synod_client::Result<()> {
    /// let (monday, tuesday) = (group.hyperloglog("visitors-monday"), group.hyperloglog("visitors-tuesday"));
    /// monday.add(["alice", "bob"]).await?;
    /// tuesday.add(["bob"]).await?;
    /// let week = group.hyperloglog("visitors-week");
    /// week.merge(&monday).await?;
    /// week.merge(&tuesday).await?;
    /// assert_eq!(week.count().await?, 2);
    /// # Ok(())
    /// # }
    /// ```
    HyperLogLog, HyperLogLog
}

/// Options of a HyperLogLog.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Options {
    /// Base-2 logarithm of the size: 10 (1 KiB, standard error 3.3%) to 16 (64 KiB, 0.4%).
    pub precision: u32,
}

expires!(HyperLogLog, HyperloglogExpire);

versioned!(HyperLogLog, HyperloglogVersion);

impl HyperLogLog {
    /// Creates the HyperLogLog with these options. Without this call, its precision is 14.
    ///
    /// # Errors
    /// [`ErrorCode::Invalid`](synod_types::ErrorCode::Invalid) if the precision is out of its range, or there are items with
    /// another one. See also [`Error`](crate::Error).
    pub async fn configure(&self, Options { precision }: Options) -> Result<()> {
        self.handle.configure(OfType::Hyperloglog(wire::Options { precision })).await
    }

    /// Adds items. Returns whether the estimate can have changed: `false` if all items were probably added before.
    ///
    /// # Errors
    /// See [`Error`](crate::Error).
    pub async fn add<I: Into<Bytes>>(&self, new: impl IntoIterator<Item = I>) -> Result<bool> {
        let add = Write::HyperloglogAdd(wire::AddRequest { primitive: None, items: items(new) });
        let response: wire::AddResponse = self.handle.write(self.handle.name_partition(), add).await?;
        Ok(response.changed)
    }

    /// Returns the estimated number of different items.
    ///
    /// # Errors
    /// See [`Error`](crate::Error).
    pub async fn count(&self) -> Result<u64> {
        let count = Read::HyperloglogCount(wire::CountRequest::default());
        let response: Option<wire::CountResponse> =
            self.handle.read(self.handle.name_partition(), count).await?;
        Ok(response.unwrap_or_default().count)
    }

    /// Adds all items of another HyperLogLog, which does not change and can be in another group. A HyperLogLog without options
    /// and items takes over the precision of the other one.
    ///
    /// # Errors
    /// [`ErrorCode::Invalid`](synod_types::ErrorCode::Invalid) if the precisions differ. See also [`Error`](crate::Error).
    pub async fn merge(&self, other: &Self) -> Result<()> {
        let export = Read::HyperloglogExport(wire::ExportRequest::default());
        let found: Option<wire::ExportResponse> =
            other.handle.read(other.handle.name_partition(), export).await?;
        // A missing one has the default precision.
        let found = found.filter(|found| found.registers.iter().any(|register| *register > 0));
        let Some(wire::ExportResponse { registers }) = found else { return Ok(()) };
        let merge = Write::HyperloglogMerge(wire::MergeRequest { primitive: None, registers });
        self.handle.write::<wire::MergeResponse>(self.handle.name_partition(), merge).await.map(drop)
    }

    /// Subscribes to all changes from now on.
    pub fn events(&self) -> Events<Change> {
        Events::new(&self.handle, |event| match event {
            WireEvent::Hyperloglog(wire::Event { deleted }) => Some(Change::new(deleted)),
            _ => None,
        })
    }
}
