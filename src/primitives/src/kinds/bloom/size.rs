//! The parts of a filter, their sizes and how it grows.
//!
//! A filter starts with one part. When that is full, a part for twice as many items and with half the error rate follows. So all
//! parts together never exceed the error rate of the options, if the first part has half of it. (Almeida, Baquero, Preguiça and
//! Hutchison, Scalable Bloom Filters, 2007.)

use synod_proto::bloom::v1::Options;
use synod_types::ErrorCode;

use crate::engine::context::{Failure, Outcome, View};
use crate::features::sketch::{Blocks, Numbers, option};
use crate::records::keys::Record;

pub(super) const BLOCK_BITS: u64 = 8 * Blocks::BYTES as u64;

/// Maximum number of parts. A request for an item reads a block of each.
const PARTS_MAX: usize = 12;

/// Maximum size of all parts, in blocks.
const BLOCKS_MAX: u64 = 65_536;

/// A filter. The tags are persisted: they and their meaning never change.
#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct Filter {
    /// The number of the contents, or 0 if no item was added.
    #[prost(uint64, tag = "1")]
    pub(super) contents: u64,
    #[prost(uint64, tag = "2")]
    pub(super) capacity: u64,
    #[prost(uint32, tag = "3")]
    pub(super) errors_per_million: u32,
    #[prost(message, repeated, tag = "4")]
    pub(super) parts: Vec<Part>,
}

/// A part of a filter.
#[derive(Clone, Copy, PartialEq, prost::Message)]
pub(super) struct Part {
    #[prost(uint64, tag = "1")]
    pub(super) first_block: u64,
    #[prost(uint64, tag = "2")]
    pub(super) blocks: u64,
    /// How many bits are set for an item.
    #[prost(uint32, tag = "3")]
    pub(super) hashes: u32,
    #[prost(uint64, tag = "4")]
    pub(super) capacity: u64,
    #[prost(uint64, tag = "5")]
    pub(super) items: u64,
}

impl Part {
    /// The block of an item, and its bits there: the byte, and a byte with only that bit.
    pub(super) fn place(&self, item: &[u8]) -> (u64, impl Iterator<Item = (usize, u8)> + use<>) {
        let mut numbers = Numbers::of(item);
        let block = self.first_block + numbers.below(self.blocks);
        let bits = (0..self.hashes).map(move |_| {
            let bit = numbers.below(BLOCK_BITS);
            (usize::try_from(bit / 8).unwrap_or(0), 1 << (bit % 8))
        });
        (block, bits)
    }

    /// Whether all bits of an item are set.
    fn contains(&self, view: &View<'_>, blocks: &mut Blocks, item: &[u8]) -> Outcome<bool> {
        let (block, mut bits) = self.place(item);
        let bytes = blocks.get(view, block)?;
        Ok(bits.all(|(at, bit)| bytes.get(at).is_some_and(|byte| byte & bit != 0)))
    }
}

impl Filter {
    /// An empty filter.
    pub(super) fn new(Options { capacity, errors_per_million }: Options) -> Outcome<Self> {
        let capacity = option("capacity", capacity, 10_000, (1, 10_000_000))?;
        let errors = option("errors_per_million", errors_per_million.into(), 10_000, (1, 250_000))?;
        let errors_per_million = u32::try_from(errors).unwrap_or(u32::MAX);
        let mut filter = Self { contents: 0, capacity, errors_per_million, parts: Vec::new() };
        filter.grow()?;
        Ok(filter)
    }

    pub(super) fn read(view: &View<'_>) -> Outcome<Self> {
        let found = view.read(Record::Header, b"", "Bloom filter")?;
        found.map_or_else(|| Self::new(Options::default()), Ok)
    }

    pub(super) const fn has_options_of(&self, other: &Self) -> bool {
        self.capacity == other.capacity && self.errors_per_million == other.errors_per_million
    }

    /// Adds a part. An error rate of 1 / 2^n needs n bits for an item, and a part that has space for 1 / ln 2 = 1.4427 times as
    /// many. Some blocks have more items than others, which takes another 2.6%.
    pub(super) fn grow(&mut self) -> Outcome<()> {
        let growth = self.parts.len();
        let capacity = self.capacity << growth;
        let errors = u64::from(self.errors_per_million);
        let halvings = (0..).find(|halvings| errors << halvings >= 1_000_000).unwrap_or(0);
        let hashes = halvings + 1 + u32::try_from(growth).unwrap_or(0);
        let blocks = (capacity * u64::from(hashes) * 14_800 / 10_000).div_ceil(BLOCK_BITS);
        let first_block = self.blocks();
        if growth == PARTS_MAX || first_block + blocks > BLOCKS_MAX {
            let message = format!(
                "the filter is full, with {} items: create another with a greater capacity",
                self.items()
            );
            return Err(Failure::rejected(ErrorCode::ResourceExhausted, message));
        }
        self.parts.push(Part { first_block, blocks, hashes, capacity, items: 0 });
        Ok(())
    }

    /// The number of items.
    pub(super) fn items(&self) -> u64 {
        self.parts.iter().map(|part| part.items).sum()
    }

    /// The size of all parts, in blocks.
    pub(super) fn blocks(&self) -> u64 {
        self.parts.last().map_or(0, |last| last.first_block + last.blocks)
    }

    /// Whether an item is present. The last part has most items.
    pub(super) fn contains(&self, view: &View<'_>, blocks: &mut Blocks, item: &[u8]) -> Outcome<bool> {
        for part in self.parts.iter().rev() {
            if part.contains(view, blocks, item)? {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Adds an item unless it is present. Returns whether it was added. Rejects with `ResourceExhausted` if the filter is full.
    pub(super) fn add(&mut self, view: &View<'_>, blocks: &mut Blocks, item: &[u8]) -> Outcome<bool> {
        if self.contains(view, blocks, item)? {
            return Ok(false);
        }
        if self.parts.last().is_none_or(|last| last.items >= last.capacity) {
            self.grow()?;
        }
        if let Some(last) = self.parts.last_mut() {
            last.items += 1;
            let (block, bits) = last.place(item);
            let bytes = blocks.change(view, block)?;
            for (at, bit) in bits {
                if let Some(byte) = bytes.get_mut(at) {
                    *byte |= bit;
                }
            }
        }
        Ok(true)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The probability of an error in a full part, over the possible numbers of items in a block.
    fn error_rate(part: &Part) -> f64 {
        let (mean, hashes) = (part.capacity as f64 / part.blocks as f64, f64::from(part.hashes));
        let (mut all, mut errors) = (0.0, 0.0);
        let mut add = |items: f64, weight: f64| {
            let filled = 1.0 - (1.0 - 1.0 / BLOCK_BITS as f64).powf(items * hashes);
            all += weight;
            errors += weight * filled.powf(hashes);
        };
        // Poisson weights, relative to that of the mean.
        let (mut more, mut fewer) = ((mean.floor(), 1.0), (mean.floor(), 1.0));
        for _ in 0..1_000 {
            add(more.0, more.1);
            more = (more.0 + 1.0, more.1 * mean / (more.0 + 1.0));
            fewer = ((fewer.0 - 1.0).max(0.0), fewer.1 * fewer.0 / mean);
            add(fewer.0, fewer.1);
        }
        errors / all
    }

    #[test]
    fn error_rate_holds_after_any_growth() {
        for errors_per_million in [1, 2, 4, 8, 16, 1_000, 10_000, 250_000] {
            let mut filter = Filter::new(Options { capacity: 20_000, errors_per_million }).unwrap();
            while filter.grow().is_ok() {}
            let found = filter.parts.iter().map(error_rate).sum::<f64>() * 1e6;
            assert!(found <= f64::from(errors_per_million), "{found} instead of {errors_per_million}");
        }
    }
}
