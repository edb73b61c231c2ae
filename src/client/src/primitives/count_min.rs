//! The count-min sketch: estimates how often each item was added.

use bytes::Bytes;
use synod_proto::count_min::v1 as wire;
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
    /// Estimates the count of each item, for any number of different items in a fixed size.
    ///
    /// An estimate is never too low. By default, fewer than 1% of the estimates are too high by more than 0.1% of the sum of all
    /// counts. One call accepts at most 1,000 items.
    ///
    /// ```
    /// # async fn example(group: synod_client::Group) -> synod_client::Result<()> {
    /// let requests = group.count_min("requests");
    /// requests.increment([("10.0.0.1", 1), ("10.0.0.2", 5)]).await?;
    /// if requests.count("10.0.0.2").await? > 1_000 {
    ///     println!("10.0.0.2 sends many requests");
    /// }
    /// # Ok(())
    /// # }
    /// ```
    CountMin, CountMin
}

/// Options of a count-min sketch. It has `width` x `depth` cells of 4 bytes, at most 262,144.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Options {
    /// An estimate is rarely too high by more than 2 / `width` of the sum of all counts.
    pub width: u32,
    /// The probability of a greater error is 1 / 2^`depth`. 1 to 32.
    pub depth: u32,
}

impl Default for Options {
    /// A width of 2,000 and a depth of 7.
    fn default() -> Self {
        Self { width: 2_000, depth: 7 }
    }
}

expires!(CountMin, CountMinExpire);

versioned!(CountMin, CountMinVersion);

impl CountMin {
    /// Creates the sketch with these options. Without this call, it has the default options.
    ///
    /// # Errors
    /// [`ErrorCode::Invalid`](synod_types::ErrorCode::Invalid) if an option is out of its range, or the sketch has items and
    /// other options. See also [`Error`](crate::Error).
    pub async fn configure(&self, Options { width, depth }: Options) -> Result<()> {
        self.handle.configure(OfType::CountMin(wire::Options { width, depth })).await
    }

    /// Adds to the counts of items. Returns the new estimate for each. Fails if one would exceed [`u32::MAX`].
    ///
    /// # Errors
    /// See [`Error`](crate::Error).
    pub async fn increment<I: Into<Bytes>>(
        &self,
        increments: impl IntoIterator<Item = (I, u32)>,
    ) -> Result<Vec<u32>> {
        let increment = |(item, count): (I, u32)| wire::Increment { item: item.into(), count: Some(count) };
        let increments = increments.into_iter().map(increment).collect();
        let increment = Write::CountMinIncrement(wire::IncrementRequest { primitive: None, increments });
        let response: wire::IncrementResponse =
            self.handle.write(self.handle.name_partition(), increment).await?;
        Ok(response.counts)
    }

    /// Returns the estimated count of an item.
    ///
    /// # Errors
    /// See [`Error`](crate::Error).
    pub async fn count(&self, item: impl Into<Bytes>) -> Result<u32> {
        Ok(self.count_each([item]).await?.first().copied().unwrap_or(0))
    }

    /// Returns the estimated count of each item.
    ///
    /// # Errors
    /// See [`Error`](crate::Error).
    pub async fn count_each<I: Into<Bytes>>(
        &self,
        requested: impl IntoIterator<Item = I>,
    ) -> Result<Vec<u32>> {
        Ok(self.query(items(requested)).await?.counts)
    }

    /// Returns the sum of all counts, which is exact.
    ///
    /// # Errors
    /// See [`Error`](crate::Error).
    pub async fn total(&self) -> Result<u64> {
        Ok(self.query(Vec::new()).await?.total)
    }

    async fn query(&self, items: Vec<Bytes>) -> Result<wire::QueryResponse> {
        let query = Read::CountMinQuery(wire::QueryRequest { primitive: None, items });
        Ok(self.handle.read(self.handle.name_partition(), query).await?.unwrap_or_default())
    }

    /// Adds all counts of another sketch, which does not change and can be in another group. A sketch without options and items
    /// takes over the options of the other one.
    ///
    /// # Errors
    /// [`ErrorCode::Invalid`](synod_types::ErrorCode::Invalid) if the sketches have different options. See also
    /// [`Error`](crate::Error).
    pub async fn merge(&self, other: &Self) -> Result<()> {
        let export = Read::CountMinExport(wire::ExportRequest::default());
        let found: Option<wire::ExportResponse> =
            other.handle.read(other.handle.name_partition(), export).await?;
        let Some(sketch) = found.and_then(|found| found.sketch) else { return Ok(()) };
        let merge = Write::CountMinMerge(wire::MergeRequest { primitive: None, sketch: Some(sketch) });
        self.handle.write::<wire::MergeResponse>(self.handle.name_partition(), merge).await.map(drop)
    }

    /// Subscribes to all changes from now on.
    pub fn events(&self) -> Events<Change> {
        Events::new(&self.handle, |event| match event {
            WireEvent::CountMin(wire::Event { deleted }) => Some(Change::new(deleted)),
            _ => None,
        })
    }
}
