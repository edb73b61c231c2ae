//! Listings over all partitions, in ascending order of the keys.

use std::collections::VecDeque;

use bytes::Bytes;
use futures::StreamExt as _;
use futures::stream::{self, BoxStream};
use synod_proto::primitive::v1::scan::Operation as List;
use synod_types::{PartitionId, Position};

use super::span::Span;
use crate::error::Result;
use crate::handle::Handle;
use crate::partition::{Chunks, Consistency};

/// An item of a keyed primitive.
pub(crate) trait Listed: Sized + Send + 'static {
    /// The key that determines the order.
    fn key(&self) -> &str;

    /// The request that lists the items with a prefix, from the key `start` on.
    fn list(prefix: &str, start: &str) -> List;

    /// Decodes a chunk: its items, and the position in the history at which the listing was taken.
    fn read(chunk: Bytes) -> Result<(Vec<Self>, Position)>;
}

/// The listing of one partition, which reflects a single point in time.
#[derive(Debug)]
pub(crate) struct PartitionListing<T> {
    chunks: Option<Chunks>,
    items: VecDeque<T>,
    /// The position in the history.
    position: Position,
}

impl<T: Listed> PartitionListing<T> {
    /// Starts the listing. See [`Handle::list`].
    pub(crate) async fn begin(
        handle: &Handle,
        partition: PartitionId,
        prefix: &str,
        start: &str,
        is_strict: bool,
    ) -> Result<Self> {
        let chunks = Some(handle.list(partition, T::list(prefix, start), is_strict).await?);
        let mut listing = Self { chunks, items: VecDeque::new(), position: Position(0) };
        listing.read().await?;
        Ok(listing)
    }

    /// The position in the history at which the listing was taken.
    pub(crate) const fn position(&self) -> Position {
        self.position
    }

    /// The next item, or `None` after the last.
    pub(crate) async fn next(&mut self) -> Result<Option<T>> {
        self.fill().await?;
        Ok(self.items.pop_front())
    }

    /// Loads the next item, if there is one.
    async fn fill(&mut self) -> Result<()> {
        while self.items.is_empty() && self.chunks.is_some() {
            self.read().await?;
        }
        Ok(())
    }

    fn first_key(&self) -> Option<&str> {
        self.items.front().map(Listed::key)
    }

    async fn read(&mut self) -> Result<()> {
        let Some(chunks) = &mut self.chunks else { return Ok(()) };
        match chunks.next().await? {
            Some(chunk) => {
                let (items, position) = T::read(chunk)?;
                self.items.extend(items);
                self.position = position;
            }
            None => self.chunks = None,
        }
        Ok(())
    }
}

/// Lists all items with a prefix, in ascending order of the keys. Each partition reflects a single point in time. The
/// stream ends after an error.
pub(crate) fn list<T: Listed>(handle: &Handle, prefix: String) -> BoxStream<'static, Result<T>> {
    list_from(handle, prefix, String::new())
}

/// As [`list`], for the items in a range.
pub(crate) fn list_in<T: Listed>(handle: &Handle, span: Span) -> BoxStream<'static, Result<T>> {
    let items = list_from::<T>(handle, String::new(), span.start.clone());
    span.select(items, T::key)
}

fn list_from<T: Listed>(handle: &Handle, prefix: String, start: String) -> BoxStream<'static, Result<T>> {
    let handle = handle.clone();
    let begun = async move {
        let partitions = handle.group.partition_ids();
        let is_strict = handle.consistency == Consistency::Linearizable;
        let begin = partitions
            .map(|partition| PartitionListing::<T>::begin(&handle, partition, &prefix, &start, is_strict));
        let listings = futures::future::try_join_all(begin).await;
        stream::try_unfold(Merge { listings: Vec::new(), begun: Some(listings) }, |mut merge| async move {
            Ok(merge.next().await?.map(|item| (item, merge)))
        })
    };
    stream::once(begun).flatten().boxed()
}

struct Merge<T> {
    listings: Vec<PartitionListing<T>>,
    begun: Option<Result<Vec<PartitionListing<T>>>>,
}

impl<T: Listed> Merge<T> {
    /// The item with the smallest key.
    async fn next(&mut self) -> Result<Option<T>> {
        if let Some(begun) = self.begun.take() {
            self.listings = begun?;
        }
        for listing in &mut self.listings {
            listing.fill().await?;
        }
        self.listings.retain(|listing| !listing.items.is_empty());
        let least = self.listings.iter_mut().min_by(|a, b| a.first_key().cmp(&b.first_key()));
        Ok(least.and_then(|listing| listing.items.pop_front()))
    }
}
