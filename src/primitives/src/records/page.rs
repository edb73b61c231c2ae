//! Pages: parts of a long result, which a client reads one after another.

/// Maximum number of items in a page.
const ITEMS_MAX: usize = 1_000;
/// Maximum size of a page in bytes. A single larger item gets a page of its own.
pub(crate) const BYTES_MAX: usize = 1 << 20;

/// A page that is being filled.
#[derive(Debug)]
pub(crate) struct Page<T> {
    pub(crate) items: Vec<T>,
    /// Whether an item did not fit.
    pub(crate) more: bool,
    items_left: usize,
    bytes_left: usize,
    /// The smallest key after the range.
    end: Option<Vec<u8>>,
}

impl<T> Page<T> {
    /// An empty page for up to `limit` items; 0 means the maximum.
    pub(crate) fn new(limit: u64) -> Self {
        let limit = usize::try_from(limit).unwrap_or(ITEMS_MAX);
        let items_left = if limit == 0 { ITEMS_MAX } else { limit.min(ITEMS_MAX) };
        Self { items: Vec::new(), more: false, items_left, bytes_left: BYTES_MAX, end: None }
    }

    /// An empty page for up to `limit` items whose keys are smaller than `end`. See [`Page::push_at`].
    pub(crate) fn before(end: Option<impl Into<Vec<u8>>>, limit: u32) -> Self {
        Self { end: end.map(Into::into), ..Self::new(limit.into()) }
    }

    /// As [`Page::push`], but also returns `false` for a key after the range. Such an item does not count as more.
    pub(crate) fn push_at(&mut self, key: &[u8], item: T, bytes: usize) -> bool {
        self.end.as_deref().is_none_or(|end| key < end) && self.push(item, bytes)
    }

    /// Whether the page has no space for an item of `bytes`.
    pub(crate) const fn is_full(&self, bytes: usize) -> bool {
        self.items_left == 0 || (bytes > self.bytes_left && !self.items.is_empty())
    }

    /// Adds an item of `bytes`, or returns `false` if the page is full.
    pub(crate) fn push(&mut self, item: T, bytes: usize) -> bool {
        if self.is_full(bytes) {
            self.more = true;
            return false;
        }
        self.items_left -= 1;
        self.bytes_left = self.bytes_left.saturating_sub(bytes);
        self.items.push(item);
        true
    }
}

/// The smallest key that is at least `start`, and greater than `after` unless that is empty.
pub(crate) fn first_key(start: &str, after: &str) -> Vec<u8> {
    if after.is_empty() || after < start { start.into() } else { [after.as_bytes(), b"\0"].concat() }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn page_ends_after_its_limits_but_has_at_least_one_item() {
        let fill = |limit, bytes| {
            let mut page = Page::new(limit);
            let count = (0..2_000).take_while(|number| page.push(*number, bytes)).count();
            assert!(page.more && page.items.len() == count);
            count
        };
        assert_eq!((fill(3, 0), fill(0, 0), fill(5_000, 0)), (3, 1_000, 1_000));
        assert_eq!((fill(0, BYTES_MAX / 2), fill(0, 2 * BYTES_MAX)), (2, 1));
    }

    #[test]
    fn page_has_more_only_if_the_next_key_is_in_its_range() {
        for (end, count, more) in [("", 0, false), ("b", 1, false), ("c", 2, false), ("d", 2, true)] {
            let mut page = Page::before(Some(end), 2);
            let pushed = ["a", "b", "c"].iter().take_while(|key| page.push_at(key.as_bytes(), (), 0)).count();
            assert_eq!((pushed, page.more), (count, more), "{end}");
        }
    }

    #[test]
    fn first_key_satisfies_both_lower_bounds() {
        for (start, after, expected) in [("", "", ""), ("b", "a", "b"), ("b", "b", "b\0"), ("", "c", "c\0")] {
            assert_eq!(first_key(start, after), expected.as_bytes());
        }
    }
}
