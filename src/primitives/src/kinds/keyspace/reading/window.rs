//! Sorts any number of keys in bounded memory: each pass over the range selects the next ones.

use std::cmp::{Ordering, Reverse};
use std::collections::BinaryHeap;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;

use synod_proto::etcd::mvccpb::KeyValue;

use crate::kinds::keyspace::sort::Order;

/// The memory that each window has, and the step by which it grows.
const UNIT_BYTES: usize = if cfg!(test) { 2 * ENTRY_BYTES } else { 256 << 10 };

/// How many further units a window can take.
const UNITS_MAX: usize = if cfg!(test) { 1 } else { 63 };

/// The further units that are left in this process. A window without them needs more passes, but has the same result.
static SPARE_UNITS: AtomicUsize = AtomicUsize::new(256);

/// The memory of an entry without its key, approximately.
const ENTRY_BYTES: usize = 256;

struct Entry {
    version: KeyValue,
    order: Order,
    bytes: usize,
}

impl Ord for Entry {
    fn cmp(&self, other: &Self) -> Ordering {
        self.order
            .compare(&self.version, &other.version)
            .then_with(|| self.version.key.cmp(&other.version.key))
    }
}

impl PartialOrd for Entry {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for Entry {
    fn eq(&self, other: &Self) -> bool {
        self.cmp(other).is_eq()
    }
}

impl Eq for Entry {}

/// The first keys after those that were taken.
pub(super) struct Window {
    order: Order,
    /// The keys of the current pass.
    offered: BinaryHeap<Entry>,
    bytes: usize,
    units: usize,
    /// The first key that did not fit in this pass.
    end: Option<Entry>,
    /// The keys of the previous pass.
    selected: BinaryHeap<Reverse<Entry>>,
    last_taken: Option<Entry>,
}

impl Window {
    pub(super) fn new(order: Order) -> Self {
        Self {
            order,
            offered: BinaryHeap::new(),
            bytes: 0,
            units: 0,
            end: None,
            selected: BinaryHeap::new(),
            last_taken: None,
        }
    }

    /// Keeps a key if it is among the next `wanted` ones, and they fit. `own_bytes` is the size of a value that the store does
    /// not have in memory.
    pub(super) fn offer(&mut self, version: KeyValue, own_bytes: usize, wanted: usize) {
        let entry = Entry { bytes: ENTRY_BYTES + version.key.len() + own_bytes, version, order: self.order };
        if self.last_taken.as_ref().is_some_and(|last| entry <= *last)
            || self.end.as_ref().is_some_and(|end| entry >= *end)
        {
            return;
        }
        self.bytes += entry.bytes;
        self.offered.push(entry);
        while self.offered.len() > wanted || (self.offered.len() > 1 && !self.fits()) {
            self.end = self.offered.pop();
            self.bytes -= self.end.as_ref().map_or(0, |end| end.bytes);
        }
    }

    fn fits(&mut self) -> bool {
        while self.bytes > (1 + self.units) * UNIT_BYTES {
            if self.units == UNITS_MAX
                || SPARE_UNITS.try_update(Relaxed, Relaxed, |spare| spare.checked_sub(1)).is_err()
            {
                return false;
            }
            self.units += 1;
        }
        true
    }

    /// Makes the offered keys available to [`Window::take`].
    pub(super) fn end_pass(&mut self) {
        self.selected = std::mem::take(&mut self.offered).into_iter().map(Reverse).collect();
        self.bytes = 0;
        self.end = None;
    }

    /// The next key in order. After `None`, the rest needs another pass.
    pub(super) fn take(&mut self) -> Option<KeyValue> {
        let Reverse(entry) = self.selected.pop()?;
        if self.selected.is_empty() {
            self.selected = BinaryHeap::new();
            self.last_taken = Some(Entry { version: entry.version.clone(), ..entry });
        }
        Some(entry.version)
    }
}

impl Drop for Window {
    fn drop(&mut self) {
        SPARE_UNITS.fetch_add(self.units, Relaxed);
    }
}
