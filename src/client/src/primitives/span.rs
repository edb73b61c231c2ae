//! Ranges of keys in listings.

use std::ops::{Bound, RangeBounds};

/// The part of a collection to list: a range of keys, ordered by their bytes, and a limit.
///
/// Every range of strings converts to a span. The replicas stop reading at its end or limit.
///
/// ```
/// use synod_client::Span;
///
/// let first_ten = Span::from("a".."n").limit(10);
/// let from_may = Span::from("2024-05"..).prefix("2024-");
/// ```
#[derive(Clone, Debug)]
pub struct Span {
    /// The smallest key in the range.
    pub(crate) start: String,
    /// The smallest key after the range.
    pub(crate) end: Option<String>,
    /// The prefix of the selected keys. The listing of a map waits only for transactions on such keys.
    pub(crate) prefix: String,
    pub(crate) limit: usize,
}

impl<'a, R: RangeBounds<&'a str>> From<R> for Span {
    fn from(range: R) -> Self {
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
        Self { start, end, prefix: String::new(), limit: usize::MAX }
    }
}

impl Span {
    /// Selects only the keys that start with `prefix`. Replaces an earlier prefix.
    #[must_use]
    pub fn prefix(self, prefix: impl Into<String>) -> Self {
        Self { prefix: prefix.into(), ..self }
    }

    /// Selects only the first `limit` keys.
    #[must_use]
    pub fn limit(self, limit: usize) -> Self {
        Self { limit, ..self }
    }

    /// The start and the end of the selected keys, for requests that have no prefix.
    pub(crate) fn into_bounds(self) -> (String, Option<String>) {
        let mut stem = self.prefix.trim_end_matches(char::MAX).to_owned();
        let next = stem.pop().and_then(|last| (last..=char::MAX).nth(1));
        let end = self.end.into_iter().chain(next.map(|next| format!("{stem}{next}"))).min();
        (self.start.max(self.prefix), end)
    }
}

/// A limit for a request, where 0 means as many items as possible.
pub(crate) fn wire_limit(limit: usize) -> u32 {
    u32::try_from(limit).unwrap_or(0)
}
