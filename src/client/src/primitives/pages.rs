//! Results that the server returns in pages, as streams.

use std::pin::Pin;

use futures::future::BoxFuture;
use futures::stream::{self, BoxStream, Peekable};
use futures::{StreamExt as _, TryStreamExt as _};
use synod_proto::primitive::v1::query::Operation as Read;
use synod_proto::primitive::v1::{KeysRequest, KeysResponse};

use super::span::Span;
use crate::error::{Error, Result};
use crate::handle::Handle;

/// A page: its items, and where the next one starts, if there is one.
pub(crate) type Page<T, A> = (Vec<T>, Option<A>);

/// Streams all items. `read` returns the page that starts at a place. Each page reflects a single point in time. The stream
/// ends after an error.
pub(crate) fn pages<T: Send + 'static, A: Send + 'static>(
    first: A,
    read: impl Fn(A) -> BoxFuture<'static, Result<Page<T, A>>> + Send + 'static,
) -> BoxStream<'static, Result<T>> {
    let pages = stream::try_unfold(Some(first), move |place| {
        let page = place.map(&read);
        async move {
            let Some(page) = page else { return Ok::<_, Error>(None) };
            let (items, next) = page.await?;
            Ok(Some((stream::iter(items.into_iter().map(Ok)), next)))
        }
    });
    pages.try_flatten().boxed()
}

/// Ends a sorted stream before the first item whose number is `end` or greater.
pub(crate) fn before<T: Send + 'static>(
    items: BoxStream<'static, Result<T>>,
    end: u64,
    number: fn(&T) -> u64,
) -> BoxStream<'static, Result<T>> {
    items.try_take_while(move |item| std::future::ready(Ok(number(item) < end))).boxed()
}

/// Streams the keys of all partitions that are in a range, in ascending order. `read` is the request of the primitive type.
pub(crate) fn keys(
    handle: &Handle,
    read: fn(KeysRequest) -> Read,
    span: Span,
) -> BoxStream<'static, Result<String>> {
    let of_partition = |partition| {
        let handle = handle.clone();
        let keys = pages(span.after(), move |after| {
            let handle = handle.clone();
            Box::pin(async move {
                let request = KeysRequest { after, ..Default::default() };
                let page: Option<KeysResponse> = handle.read(partition, read(request)).await?;
                let KeysResponse { keys, more } = page.unwrap_or_default();
                let next = keys.last().cloned().filter(|_| more);
                Ok((keys, next))
            })
        });
        keys.peekable()
    };
    let partitions: Vec<Keys> = handle.group.partition_ids().map(of_partition).collect();
    span.select(stream::try_unfold(partitions, take_least).boxed(), String::as_str)
}

/// The remaining keys of a partition.
type Keys = Peekable<BoxStream<'static, Result<String>>>;

/// Takes the smallest key, and returns it with the rest. An error comes before all keys.
async fn take_least(mut partitions: Vec<Keys>) -> Result<Option<(String, Vec<Keys>)>> {
    let mut least: Option<(usize, Option<&String>)> = None;
    for (at, keys) in partitions.iter_mut().enumerate() {
        let Some(next) = Pin::new(keys).peek().await else { continue };
        let key = next.as_ref().ok();
        if least.is_none_or(|(_, least)| key < least) {
            least = Some((at, key));
        }
    }
    let Some((at, _)) = least else { return Ok(None) };
    let Some(keys) = partitions.get_mut(at) else { return Ok(None) };
    let key = keys.try_next().await?;
    Ok(key.map(|key| (key, partitions)))
}
