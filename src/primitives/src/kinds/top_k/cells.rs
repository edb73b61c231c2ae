//! The cells with the counts of frequent items.

use synod_proto::top_k::v1::Options;
use synod_types::ErrorCode;

use crate::engine::context::{Failure, Outcome, View};
use crate::features::sketch::{Blocks, Numbers, option};
use crate::records::keys::Record;

const CELLS_MAX: u64 = 65_536;

/// A fingerprint and a count, both u32 in little-endian order.
const CELL_BYTES: usize = 8;
const BLOCK_CELLS: u64 = (Blocks::BYTES / CELL_BYTES) as u64;

/// The options and the length of the list. The tags are persisted: they and their meaning never change.
#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct Cells {
    /// The number of the contents, or 0 if no item was added.
    #[prost(uint64, tag = "1")]
    pub(super) contents: u64,
    #[prost(uint64, tag = "2")]
    pub(super) k: u64,
    #[prost(uint64, tag = "3")]
    width: u64,
    #[prost(uint64, tag = "4")]
    depth: u64,
    /// By count, the probability that another item decreases it, times 2^32. 0 for greater counts.
    #[prost(uint32, repeated, tag = "5")]
    thresholds: Vec<u32>,
    /// The length of the list.
    #[prost(uint64, tag = "6")]
    pub(super) listed: u64,
}

impl Cells {
    /// An empty list.
    pub(super) fn new(Options { k, width, depth, decay_percent }: Options) -> Outcome<Self> {
        let k = option("k", k.into(), 10, (1, 1_000))?;
        let width = option("width", width.into(), (16 * k).max(256), (1, CELLS_MAX))?;
        let depth = option("depth", depth.into(), 4, (1, 16))?;
        if width * depth > CELLS_MAX {
            let message = format!("width x depth is {}: use at most {CELLS_MAX}", width * depth);
            return Err(Failure::rejected(ErrorCode::Invalid, message));
        }
        let decay_percent = option("decay_percent", decay_percent.into(), 90, (50, 95))?;
        let next = |threshold: &u32| {
            let decayed = u64::from(*threshold) * decay_percent / 100;
            u32::try_from(decayed).ok().filter(|decayed| *decayed > 0)
        };
        let thresholds = std::iter::successors(Some(u32::MAX), next).collect();
        Ok(Self { contents: 0, k, width, depth, thresholds, listed: 0 })
    }

    pub(super) fn read(view: &View<'_>) -> Outcome<Self> {
        let found = view.read(Record::Header, b"", "list of frequent items")?;
        found.map_or_else(|| Self::new(Options::default()), Ok)
    }

    pub(super) fn has_options_of(&self, other: &Self) -> bool {
        (self.k, self.width, self.depth) == (other.k, other.width, other.depth)
            && self.thresholds == other.thresholds
    }

    /// The estimated count of an item: 0 if other items have all its cells.
    pub(super) fn estimate(&self, view: &View<'_>, item: &[u8]) -> Outcome<u32> {
        self.add(view, &mut Blocks::default(), (item, 0), None)
    }

    /// Adds to the count of an item, and returns its estimated count: 0 if other items have all its cells.
    /// Without `chance`, the greater count gets a cell, so the work does not depend on the counts.
    pub(super) fn add(
        &self,
        view: &View<'_>,
        blocks: &mut Blocks,
        (item, added): (&[u8], u32),
        mut chance: Option<&mut Numbers>,
    ) -> Outcome<u32> {
        let mut numbers = Numbers::of(item);
        let fingerprint = u32::try_from(numbers.below(1 << 32)).unwrap_or(0);
        let mut estimate = 0;
        for row in 0..self.depth {
            let cell = row * self.width + numbers.below(self.width);
            let at = usize::try_from(cell % BLOCK_CELLS).unwrap_or(0) * CELL_BYTES;
            let found = blocks.get(view, cell / BLOCK_CELLS)?.get(at..).and_then(<[u8]>::first_chunk);
            let (owner, count) = decode(found.copied().unwrap_or_default());
            let changed = if count == 0 || owner == fingerprint {
                (fingerprint, count.saturating_add(added))
            } else if let Some(chance) = chance.as_deref_mut() {
                match self.decayed(count, added, chance) {
                    (0, left) => (fingerprint, left),
                    (decayed, _) if decayed < count => (owner, decayed),
                    _ => continue,
                }
            } else if added > count {
                (fingerprint, added)
            } else {
                continue;
            };
            if changed.0 == fingerprint {
                estimate = estimate.max(changed.1);
            }
            let bytes = blocks.change(view, cell / BLOCK_CELLS)?.get_mut(at..);
            if let Some(bytes) = bytes.and_then(<[u8]>::first_chunk_mut) {
                *bytes = encode(changed);
            }
        }
        Ok(estimate)
    }

    /// The count of an item after another one was added to its cell. If it is 0, also what the other item has left: at least 1.
    fn decayed(&self, mut count: u32, added: u32, chance: &mut Numbers) -> (u32, u32) {
        for used in 0..added {
            let threshold = usize::try_from(count).ok().and_then(|count| self.thresholds.get(count));
            let Some(threshold) = threshold else { break };
            if chance.below(1 << 32) < u64::from(*threshold) {
                count -= 1;
            }
            if count == 0 {
                return (0, added - used);
            }
        }
        (count, 0)
    }
}

const fn encode((owner, count): (u32, u32)) -> [u8; CELL_BYTES] {
    ((count as u64) << 32 | owner as u64).to_le_bytes()
}

fn decode(cell: [u8; CELL_BYTES]) -> (u32, u32) {
    let [a, b, c, d, rest @ ..] = cell;
    (u32::from_le_bytes([a, b, c, d]), u32::from_le_bytes(rest))
}
