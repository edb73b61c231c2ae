//! The list of the most frequent items.

use bytes::Bytes;
use synod_proto::primitive::v1::command::Operation as Write;
use synod_proto::primitive::v1::event::Event as WireEvent;
use synod_proto::primitive::v1::options::OfType;
use synod_proto::primitive::v1::query::Operation as Read;
use synod_proto::top_k::v1 as wire;

pub use super::sketch::Change;
use super::sketch::{expires, items};
use super::versions::versioned;
use crate::error::Result;
use crate::events::Events;
use crate::handle::handle;

/// Maximum number of items in a request.
const ITEMS_MAX: usize = 1_000;

handle! {
    /// Lists the items that were added most often, for any number of different items in a fixed size.
    ///
    /// The counts are estimates, and an item with a count close to the last one can be missing. One call accepts at most
    /// 1,000 items of 1 to 1,024 bytes.
    ///
    /// ```
    /// # async fn example(group: synod_client::Group) -> synod_client::Result<()> {
    /// let searches = group.top_k("searches");
    /// searches.add(["rust", "raft", "rust"]).await?;
    /// for top in searches.list().await? {
    ///     println!("{:?} was searched {} times", top.item, top.count);
    /// }
    /// # Ok(())
    /// # }
    /// ```
    TopK, TopK
}

/// Options of a list of the most frequent items. It has `width` x `depth` cells of 8 bytes, at most 65,536.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Options {
    /// Length of the list: 1 to 1,000.
    pub k: u32,
    /// Cells in each row. More cells give better counts. `None` means 16 x `k`, and at least 256.
    pub width: Option<u32>,
    /// Rows of cells: 1 to 16.
    pub depth: u32,
    /// How well counts resist other items in the same cell: 50 to 95. Another item decreases a count of n with a probability of
    /// (`decay_percent` / 100)^n.
    pub decay_percent: u32,
}

impl Default for Options {
    /// 10 items, 4 rows and a decay of 90%.
    fn default() -> Self {
        Self { k: 10, width: None, depth: 4, decay_percent: 90 }
    }
}

/// An item in the list.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Counted {
    /// The item.
    pub item: Bytes,
    /// The estimated count, which is rarely too high.
    pub count: u32,
}

expires!(TopK, TopKExpire);

versioned!(TopK, TopKVersion);

impl TopK {
    /// Creates the list with these options. Without this call, it has the default options.
    ///
    /// # Errors
    /// [`ErrorCode::Invalid`](synod_types::ErrorCode::Invalid) if an option is out of its range, or the list has items and other
    /// options. See also [`Error`](crate::Error).
    pub async fn configure(&self, Options { k, width, depth, decay_percent }: Options) -> Result<()> {
        let options = wire::Options { k, width: width.unwrap_or(0), depth, decay_percent };
        self.handle.configure(OfType::TopK(options)).await
    }

    /// Counts items. Returns those that have left the list.
    ///
    /// # Errors
    /// See [`Error`](crate::Error).
    pub async fn add<I: Into<Bytes>>(&self, new: impl IntoIterator<Item = I>) -> Result<Vec<Bytes>> {
        self.add_counted(items(new), Vec::new()).await
    }

    /// Adds to the counts of items, at most 100,000 in total. Returns the items that have left the list.
    ///
    /// # Errors
    /// See [`Error`](crate::Error).
    pub async fn increment<I: Into<Bytes>>(
        &self,
        increments: impl IntoIterator<Item = (I, u32)>,
    ) -> Result<Vec<Bytes>> {
        let (items, counts) = increments.into_iter().map(|(item, count)| (item.into(), count)).unzip();
        self.add_counted(items, counts).await
    }

    async fn add_counted(&self, items: Vec<Bytes>, counts: Vec<u32>) -> Result<Vec<Bytes>> {
        let add = Write::TopKAdd(wire::AddRequest { primitive: None, items, counts });
        let response: wire::AddResponse = self.handle.write(self.handle.name_partition(), add).await?;
        Ok(response.expelled)
    }

    /// Returns the most frequent items, the highest count first.
    ///
    /// # Errors
    /// See [`Error`](crate::Error).
    pub async fn list(&self) -> Result<Vec<Counted>> {
        let list = Read::TopKList(wire::ListRequest::default());
        let response: Option<wire::ListResponse> =
            self.handle.read(self.handle.name_partition(), list).await?;
        let counted = |wire::Counted { item, count }| Counted { item, count };
        Ok(response.unwrap_or_default().items.into_iter().map(counted).collect())
    }

    /// Returns the estimated count of an item, or `None` if it is not in the list.
    ///
    /// # Errors
    /// See [`Error`](crate::Error).
    pub async fn count(&self, item: impl Into<Bytes>) -> Result<Option<u32>> {
        Ok(self.counts(vec![item.into()], false).await?.first().copied().filter(|count| *count > 0))
    }

    async fn counts(&self, items: Vec<Bytes>, unlisted: bool) -> Result<Vec<u32>> {
        let query = Read::TopKQuery(wire::QueryRequest { primitive: None, items, unlisted });
        let response: Option<wire::QueryResponse> =
            self.handle.read(self.handle.name_partition(), query).await?;
        Ok(response.unwrap_or_default().counts)
    }

    /// Adds the counts of another list, which does not change, and can be in another group and have other options. Items that are
    /// in neither list do not count. Nor do the rarest items of this list, if both together have more than 1,000.
    ///
    /// # Errors
    /// See [`Error`](crate::Error).
    pub async fn merge(&self, other: &Self) -> Result<()> {
        let listed = other.list().await?;
        let mut own: Vec<_> = self.list().await?.into_iter().map(|counted| counted.item).collect();
        own.retain(|item| listed.iter().all(|counted| counted.item != *item));
        own.truncate(ITEMS_MAX.saturating_sub(listed.len()));
        let counts = other.counts(own.clone(), true).await?;
        let own = own.into_iter().zip(counts).filter(|(_, count)| *count > 0);
        let items = own.chain(listed.into_iter().map(|Counted { item, count }| (item, count)));
        let items = items.map(|(item, count)| wire::Counted { item, count });
        let merge = Write::TopKMerge(wire::MergeRequest { primitive: None, items: items.collect() });
        self.handle.write::<wire::MergeResponse>(self.handle.name_partition(), merge).await.map(drop)
    }

    /// Subscribes to all changes from now on.
    pub fn events(&self) -> Events<Change> {
        Events::new(&self.handle, |event| match event {
            WireEvent::TopK(wire::Event { deleted }) => Some(Change::new(deleted)),
            _ => None,
        })
    }
}
