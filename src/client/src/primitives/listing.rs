//! Listings over all partitions, in ascending order of the keys.

use std::collections::VecDeque;
use std::pin::Pin;
use std::task::Poll;

use bytes::Bytes;
use futures::stream::{self, BoxStream};
use futures::{StreamExt as _, TryStreamExt as _};
use synod_proto::primitive::v1::scan::Operation as List;
use synod_types::{PartitionId, Position};

use super::span::Span;
use crate::error::{Error, Result};
use crate::handle::Handle;
use crate::partition::{Chunks, Consistency};

/// An item of a keyed primitive.
pub(crate) trait Listed: Sized + Send + 'static {
    /// The key that determines the order.
    fn key(&self) -> &str;

    /// The request that lists the items in a span.
    fn list(span: Span) -> List;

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
        span: Span,
        is_strict: bool,
    ) -> Result<Self> {
        let chunks = Some(handle.list(partition, T::list(span), is_strict).await?);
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
        while self.items.is_empty() && self.chunks.is_some() {
            self.read().await?;
        }
        Ok(self.items.pop_front())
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

/// Lists the items in a span, in ascending order of the keys. Each partition reflects a single point in time. The
/// stream ends after an error.
pub(crate) fn list<T: Listed>(handle: &Handle, span: Span) -> BoxStream<'static, Result<T>> {
    let is_strict = handle.consistency == Consistency::Linearizable;
    let of_partition = |partition| {
        let (handle, span) = (handle.clone(), span.clone());
        let items = async move {
            let listing = PartitionListing::<T>::begin(&handle, partition, span, is_strict).await?;
            Ok::<_, Error>(stream::try_unfold(listing, |mut listing| async move {
                Ok::<_, Error>(listing.next().await?.map(|item| (item, listing)))
            }))
        };
        stream::once(items).try_flatten().boxed()
    };
    merge(handle.group.partition_ids().map(of_partition).collect(), span.limit)
}

/// Merges the sorted streams of all partitions, up to `limit` items. Reads them concurrently, and ends after an error.
pub(crate) fn merge<T: Listed>(
    partitions: Vec<BoxStream<'static, Result<T>>>,
    limit: usize,
) -> BoxStream<'static, Result<T>> {
    let mut partitions: Vec<_> = partitions.into_iter().map(|items| items.peekable()).collect();
    let merged = stream::poll_fn(move |context| {
        let mut is_pending = false;
        // An error has no key, so it comes before all items.
        let mut least: Option<(Option<&str>, usize)> = None;
        for (at, items) in partitions.iter_mut().enumerate() {
            let next = Pin::new(items).poll_peek(context);
            is_pending |= next.is_pending();
            if let Poll::Ready(Some(next)) = next {
                least = least.into_iter().chain([(next.as_ref().ok().map(T::key), at)]).min();
            }
        }
        let has_failed = matches!(least, Some((None, _)));
        if is_pending && !has_failed {
            return Poll::Pending;
        }
        let Some((_, at)) = least else { return Poll::Ready(None) };
        let next = partitions.get_mut(at).map_or(Poll::Ready(None), |items| items.poll_next_unpin(context));
        if has_failed {
            partitions.clear();
        }
        next
    });
    merged.take(limit).boxed()
}

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;
    use synod_types::ErrorCode;

    use super::*;

    #[test]
    fn merge_waits_for_all_partitions_but_ends_at_once_after_an_error() {
        let only = |item: Result<String>| stream::iter([item]).boxed();
        let mut waiting = merge(vec![only(Ok("a".into())), stream::pending().boxed()], 9);
        assert!(waiting.next().now_or_never().is_none());

        let error = Error::new(ErrorCode::Invalid, "rejected");
        let failed = merge(vec![only(Ok("a".into())), stream::pending().boxed(), only(Err(error))], 9);
        let items = failed.collect::<Vec<_>>().now_or_never().unwrap();
        assert!(matches!(items[..], [Err(_)]));
    }
}
