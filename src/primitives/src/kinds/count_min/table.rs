//! The cells of a sketch: rows of 32-bit counts.

use synod_proto::count_min::v1::Options;
use synod_types::{ErrorCode, Feature};

use crate::engine::context::{Context, Failure, Outcome, View};
use crate::features::sketch::{Blocks, Numbers, option};
use crate::records::keys::Record;

/// Maximum number of cells, so that all of them fit into a request.
const CELLS_MAX: u64 = 262_144;

pub(super) const CELL_BYTES: usize = size_of::<u32>();
const BLOCK_CELLS: u64 = (Blocks::BYTES / CELL_BYTES) as u64;

/// A sketch. The tags are persisted: they and their meaning never change.
#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct Table {
    /// The number of the contents, or 0 if no item was counted.
    #[prost(uint64, tag = "1")]
    pub(super) contents: u64,
    #[prost(uint64, tag = "2")]
    pub(super) width: u64,
    #[prost(uint64, tag = "3")]
    pub(super) depth: u64,
    /// The sum of all counts.
    #[prost(uint64, tag = "4")]
    pub(super) total: u64,
}

impl Table {
    /// An empty sketch.
    pub(super) fn new(Options { width, depth }: Options) -> Outcome<Self> {
        let width = option("width", width.into(), 2_000, (1, CELLS_MAX))?;
        let depth = option("depth", depth.into(), 7, (1, 32))?;
        if width * depth > CELLS_MAX {
            let message = format!("width x depth is {}: use at most {CELLS_MAX}", width * depth);
            return Err(Failure::rejected(ErrorCode::Invalid, message));
        }
        Ok(Self { contents: 0, width, depth, total: 0 })
    }

    /// The sketch, if it has options or items.
    pub(super) fn find(view: &View<'_>) -> Outcome<Option<Self>> {
        view.read(Record::Header, b"", "count-min sketch")
    }

    pub(super) fn read(view: &View<'_>) -> Outcome<Self> {
        Self::find(view)?.map_or_else(|| Self::new(Options::default()), Ok)
    }

    pub(super) const fn has_options_of(&self, other: &Self) -> bool {
        self.width == other.width && self.depth == other.depth
    }

    /// The cell of an item in each row.
    fn cells_of(&self, item: &[u8]) -> impl Iterator<Item = u64> + use<> {
        let (mut numbers, width) = (Numbers::of(item), self.width);
        (0..self.depth).map(move |row| row * width + numbers.below(width))
    }

    /// The estimated count of an item.
    pub(super) fn get(&self, view: &View<'_>, blocks: &mut Blocks, item: &[u8]) -> Outcome<u32> {
        let mut estimate = u32::MAX;
        for cell in self.cells_of(item) {
            let (block, at) = place(cell);
            estimate = estimate.min(value(blocks.get(view, block)?.get(at..)));
        }
        Ok(estimate)
    }

    /// Adds to the count of an item, and returns its estimate. Rejects with `Invalid` if that overflows.
    pub(super) fn add(&self, view: &View<'_>, blocks: &mut Blocks, item: &[u8], count: u32) -> Outcome<u32> {
        let mut previous = u32::MAX;
        for cell in self.cells_of(item) {
            previous = previous.min(add(view, blocks, cell, count)?);
        }
        if previous.checked_add(count).is_none() && view.environment.has(Feature::CheckedCounters) {
            let message = "the estimate does not fit in a 32-bit unsigned integer: use a new sketch";
            return Err(Failure::invalid_field("count", message));
        }
        Ok(previous.saturating_add(count))
    }

    /// Stores the changes of a command, which has added `count`.
    pub(super) fn write(mut self, context: &mut Context<'_>, blocks: &Blocks, count: u64) -> Outcome<()> {
        if !blocks.is_changed() {
            return Ok(());
        }
        self.total = self.total.saturating_add(count);
        blocks.write(&mut context.within(self.contents))?;
        context.write(Record::Header, b"", &self)?;
        super::emit(context, false)?;
        Ok(())
    }
}

/// The block of a cell, and the position there.
fn place(cell: u64) -> (u64, usize) {
    (cell / BLOCK_CELLS, usize::try_from(cell % BLOCK_CELLS).unwrap_or(0) * CELL_BYTES)
}

/// The count in the cell at the start of some bytes.
fn value(bytes: Option<&[u8]>) -> u32 {
    bytes.and_then(<[u8]>::first_chunk).map_or(0, |bytes| u32::from_le_bytes(*bytes))
}

/// Adds to a cell, which stops at its maximum. Returns the previous count.
pub(super) fn add(view: &View<'_>, blocks: &mut Blocks, cell: u64, count: u32) -> Outcome<u32> {
    let (block, at) = place(cell);
    let bytes = blocks.change(view, block)?.get_mut(at..);
    let previous = value(bytes.as_deref());
    if let Some(bytes) = bytes.and_then(<[u8]>::first_chunk_mut) {
        *bytes = previous.saturating_add(count).to_le_bytes();
    }
    Ok(previous)
}
