//! Results that the server returns in pages, as streams.

use futures::future::BoxFuture;
use futures::stream::{self, BoxStream};
use futures::{StreamExt as _, TryStreamExt as _};
use synod_proto::primitive::v1::query::Operation as Read;
use synod_proto::primitive::v1::{KeysRequest, KeysResponse};

use super::listing;
use super::span::{Span, wire_limit};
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

/// As [`pages`], for at most `limit` items. `read` also gets the limit for its request.
pub(crate) fn limited<T: Send + 'static, A: Send + 'static>(
    first: A,
    limit: usize,
    read: impl Fn(A, u32) -> BoxFuture<'static, Result<Page<T, A>>> + Send + 'static,
) -> BoxStream<'static, Result<T>> {
    let items = pages::<T, (A, usize)>((first, limit), move |(place, left)| {
        let page = read(place, wire_limit(left));
        Box::pin(async move {
            let (items, next) = page.await?;
            let left = left.saturating_sub(items.len());
            Ok((items, next.map(|next| (next, left))))
        })
    });
    items.take(limit).boxed()
}

/// Streams the items in a span. `read` returns the first page for a start, an end and a limit, and whether more items follow.
pub(crate) fn in_span<T: Send + 'static>(
    span: Span,
    key: fn(&T) -> &str,
    read: impl Fn(String, Option<String>, u32) -> BoxFuture<'static, Result<(Vec<T>, bool)>> + Send + 'static,
) -> BoxStream<'static, Result<T>> {
    let limit = span.limit;
    let (start, end) = span.into_bounds();
    limited::<T, String>(start, limit, move |start, limit| {
        let page = read(start, end.clone(), limit);
        Box::pin(async move {
            let (items, more) = page.await?;
            let next = items.last().filter(|_| more).map(|last| format!("{}\0", key(last)));
            Ok((items, next))
        })
    })
}

/// Streams the keys of all partitions that are in a span, in ascending order. `read` is the request of the primitive type.
pub(crate) fn keys(
    handle: &Handle,
    read: fn(KeysRequest) -> Read,
    span: Span,
) -> BoxStream<'static, Result<String>> {
    let of_partition = |partition| {
        let handle = handle.clone();
        in_span(span.clone(), String::as_str, move |start, end, limit| {
            let handle = handle.clone();
            Box::pin(async move {
                let request = KeysRequest { start, end, limit, ..Default::default() };
                let page: Option<KeysResponse> = handle.read(partition, read(request)).await?;
                let KeysResponse { keys, more } = page.unwrap_or_default();
                Ok((keys, more))
            })
        })
    };
    listing::merge(handle.group.partition_ids().map(of_partition).collect(), span.limit)
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;

    use futures::FutureExt as _;

    use super::*;

    #[test]
    fn each_page_requests_only_the_rest_of_the_span() {
        let (sender, requests) = mpsc::channel();
        let span = Span::from("a"..).prefix("b").limit(3);
        let items = in_span::<String>(span, String::as_str, move |start, end, limit| {
            let page = vec![format!("{start}1"), format!("{start}2")];
            sender.send((start, end, limit)).unwrap();
            Box::pin(async move { Ok((page, true)) })
        });
        let items = items.try_collect::<Vec<_>>().now_or_never().unwrap().unwrap();
        assert_eq!(items, ["b1", "b2", "b2\u{0}1"]);
        let request = |start: &str, limit: u32| (start.to_owned(), Some("c".to_owned()), limit);
        assert_eq!(requests.try_iter().collect::<Vec<_>>(), [request("b", 3), request("b2\0", 1)]);
    }
}
