//! Ranges of keys in listings.
//!
//! The server starts a listing at the first key of the range. The client ends it: a stream reads the next page or chunk only
//! when its items are consumed.

use std::future::ready;
use std::ops::{Bound, RangeBounds};

use futures::stream::BoxStream;
use futures::{StreamExt as _, TryStreamExt as _};

use crate::error::Result;

/// A range of keys, ordered by their bytes.
#[derive(Clone, Debug)]
pub(crate) struct Span {
    /// The smallest key in the range.
    pub(crate) start: String,
    /// The smallest key after the range.
    end: Option<String>,
}

impl Span {
    pub(crate) fn new<'a>(range: impl RangeBounds<&'a str>) -> Self {
        let start = match range.start_bound().cloned() {
            Bound::Included(key) => key.to_owned(),
            Bound::Excluded(key) => format!("{key}\0"),
            Bound::Unbounded => String::new(),
        };
        let end = match range.end_bound().cloned() {
            Bound::Included(key) => Some(format!("{key}\0")),
            Bound::Excluded(key) => Some(key.to_owned()),
            Bound::Unbounded => None,
        };
        Self { start, end }
    }

    /// A key shortly before the range, for requests that continue after a key. [`Span::select`] removes the keys in between.
    pub(crate) fn after(&self) -> String {
        let mut after = self.start.clone();
        if let Some(previous) = after.pop().and_then(|last| ('\0'..last).next_back()) {
            after.extend([previous, char::MAX]);
        }
        after
    }

    /// The items of a sorted stream that are in the range. Stops reading at the first item after it.
    pub(crate) fn select<T: Send + 'static>(
        self,
        items: BoxStream<'static, Result<T>>,
        key: fn(&T) -> &str,
    ) -> BoxStream<'static, Result<T>> {
        let Self { start, end } = self;
        items
            .try_take_while(move |item| ready(Ok(end.as_deref().is_none_or(|end| key(item) < end))))
            .try_filter(move |item| ready(key(item) >= start.as_str()))
            .boxed()
    }
}
