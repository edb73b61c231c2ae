//! The Bloom filter: remembers items in a few bits for each.

use bytes::Bytes;
use synod_proto::bloom::v1 as wire;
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
    /// A replicated Bloom filter: remembers which items were added, in about 12 bits for each.
    ///
    /// An item that was added is always reported as present. 1% of all other items are reported as present too, unless
    /// [`Bloom::configure`] sets another rate. Items cannot be listed or removed. One call accepts at most 1,000 items.
    ///
    /// ```
    /// # async fn example(group: synod_client::Group) -> synod_client::Result<()> {
    /// let seen = group.bloom("seen");
    /// seen.add(["message-1", "message-2"]).await?;
    /// if !seen.contains("message-3").await? {
    ///     println!("message-3 is certainly new");
    /// }
    /// # Ok(())
    /// # }
    /// ```
    Bloom, Bloom
}

/// Options of a Bloom filter.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Options {
    /// Expected number of items: 1 to 10,000,000. The filter grows when it is full, and then uses more space for each item.
    pub capacity: u64,
    /// How many of a million items that were never added are reported as present, at most: 1 to 250,000.
    pub errors_per_million: u32,
}

impl Default for Options {
    /// 10,000 items and 1% errors.
    fn default() -> Self {
        Self { capacity: 10_000, errors_per_million: 10_000 }
    }
}

/// The size of a [`Bloom`] filter.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Info {
    /// Number of items that were new when they were added.
    pub items: u64,
    /// Number of items at which the filter will grow.
    pub capacity: u64,
    /// Maximum size in bytes before the filter grows.
    pub bytes: u64,
}

expires!(Bloom, BloomExpire);

versioned!(Bloom, BloomVersion);

impl Bloom {
    /// Creates the filter with these options. Without this call, it has the default options.
    ///
    /// # Errors
    /// [`ErrorCode::Invalid`](synod_types::ErrorCode::Invalid) if an option is out of its range, or the filter has items and
    /// other options. See also [`Error`](crate::Error).
    pub async fn configure(&self, Options { capacity, errors_per_million }: Options) -> Result<()> {
        self.handle.configure(OfType::Bloom(wire::Options { capacity, errors_per_million })).await
    }

    /// Adds items. Returns for each whether it is new: `false` means that it was already reported as present.
    ///
    /// # Errors
    /// [`ErrorCode::ResourceExhausted`](synod_types::ErrorCode::ResourceExhausted) if the filter is full and cannot grow any
    /// more. See also [`Error`](crate::Error).
    pub async fn add<I: Into<Bytes>>(&self, new: impl IntoIterator<Item = I>) -> Result<Vec<bool>> {
        let add = Write::BloomAdd(wire::AddRequest { primitive: None, items: items(new) });
        let response: wire::AddResponse = self.handle.write(self.handle.name_partition(), add).await?;
        Ok(response.added)
    }

    /// Returns whether an item is present. `false` is certain.
    ///
    /// # Errors
    /// See [`Error`](crate::Error).
    pub async fn contains(&self, item: impl Into<Bytes>) -> Result<bool> {
        Ok(self.contains_each([item]).await?.contains(&true))
    }

    /// Returns for each item whether it is present.
    ///
    /// # Errors
    /// See [`Error`](crate::Error).
    pub async fn contains_each<I: Into<Bytes>>(
        &self,
        requested: impl IntoIterator<Item = I>,
    ) -> Result<Vec<bool>> {
        let contains =
            Read::BloomContains(wire::ContainsRequest { primitive: None, items: items(requested) });
        let response: Option<wire::ContainsResponse> =
            self.handle.read(self.handle.name_partition(), contains).await?;
        Ok(response.unwrap_or_default().present)
    }

    /// Returns the size.
    ///
    /// # Errors
    /// See [`Error`](crate::Error).
    pub async fn info(&self) -> Result<Info> {
        let info = Read::BloomInfo(wire::InfoRequest::default());
        let found: Option<wire::InfoResponse> = self.handle.read(self.handle.name_partition(), info).await?;
        let wire::InfoResponse { items, capacity, bytes, .. } = found.unwrap_or_default();
        Ok(Info { items, capacity, bytes })
    }

    /// Adds all items of another filter, which does not change and can be in another group. A filter without options and items
    /// takes over the options of the other one.
    ///
    /// A merge is not atomic: it works in steps of 64 KiB, each of which only sets bits.
    ///
    /// - Items of this filter stay present during a merge and after an error.
    /// - After success, every item that the other filter had at the start is present. This does not hold if one of the
    ///   filters was reset, was deleted or expired in the meantime.
    /// - During a merge and after an error, any part of the other items might be present. Later items can then raise the error
    ///   rate above the options. Repeating a merge is safe.
    /// - [`Bloom::if_version`] applies to the first step, and [`Bloom::if_fence`] to each step.
    ///
    /// # Errors
    /// [`ErrorCode::Invalid`](synod_types::ErrorCode::Invalid) if the filters have different options.
    /// [`ErrorCode::ResourceExhausted`](synod_types::ErrorCode::ResourceExhausted) if the result would exceed the error rate:
    /// create both filters with more capacity than all items need. See also [`Error`](crate::Error).
    pub async fn merge(&self, other: &Self) -> Result<()> {
        let (mut handle, mut first_block) = (self.handle.clone(), 0);
        loop {
            let export = Read::BloomExport(wire::ExportRequest { primitive: None, first_block });
            let found = other.handle.read(other.handle.name_partition(), export).await?;
            let Some(wire::ExportResponse { page: Some(page), next_block }) = found else { return Ok(()) };
            let merge = Write::BloomMerge(wire::MergeRequest { primitive: None, page: Some(page) });
            handle.write::<wire::MergeResponse>(handle.name_partition(), merge).await?;
            (handle.if_version, first_block) = (None, next_block);
        }
    }

    /// Subscribes to all changes from now on.
    pub fn events(&self) -> Events<Change> {
        Events::new(&self.handle, |event| match event {
            WireEvent::Bloom(wire::Event { deleted }) => Some(Change::new(deleted)),
            _ => None,
        })
    }
}
