//! `count-min merge`: adds all counts of another sketch.

use synod_proto::count_min::v1::{MergeRequest, MergeResponse, Options, Sketch};
use synod_types::ErrorCode;

use super::table::{self, CELL_BYTES, Table};
use crate::engine::apply::Apply;
use crate::engine::context::{Context, Failure, Outcome};
use crate::features::sketch::Blocks;

impl Apply for MergeRequest {
    type Response = MergeResponse;

    /// Rejects with `Invalid` what no export returns, and a sketch with another width or depth.
    fn apply(self, context: &mut Context<'_>) -> Outcome<MergeResponse> {
        let sketch = self.sketch.unwrap_or_default();
        let size_of_sketch = Table::new(Options { width: sketch.width, depth: sketch.depth })?;
        let mut table = Table::find(&context.view())?.unwrap_or_else(|| size_of_sketch.clone());
        if !table.has_options_of(&size_of_sketch) {
            let message = format!(
                "the other sketch has width {} and depth {}: use one with width {} and depth {}",
                sketch.width, sketch.depth, table.width, table.depth
            );
            return Err(Failure::rejected(ErrorCode::Invalid, message));
        }
        let cells = cells(&sketch, &table).ok_or_else(|| {
            let message = "invalid sketch: use one as exported, with all cells and their sum";
            Failure::rejected(ErrorCode::Invalid, message)
        })?;
        if table.contents == 0 {
            table.contents = context.environment.index.get();
        }
        let (mut blocks, view) = (Blocks::default(), context.view().within(table.contents));
        for (cell, count) in (0..).zip(cells).filter(|(_, count)| *count > 0) {
            table::add(&view, &mut blocks, cell, count)?;
        }
        table.write(context, &blocks, sketch.total)?;
        Ok(MergeResponse {})
    }
}

/// The cells of a valid sketch. The sum of each row is the sum of all counts, unless a cell has reached its maximum.
fn cells(sketch: &Sketch, size: &Table) -> Option<Vec<u32>> {
    let (cells, []) = sketch.cells.as_chunks::<CELL_BYTES>() else { return None };
    let cells: Vec<_> = cells.iter().map(|cell| u32::from_le_bytes(*cell)).collect();
    let is_valid = |row: &[u32]| {
        let sum: u64 = row.iter().copied().map(u64::from).sum();
        sum == sketch.total || (sum < sketch.total && row.contains(&u32::MAX))
    };
    let has_size = cells.len() as u64 == size.width * size.depth;
    let mut rows = cells.chunks(usize::try_from(size.width).ok()?);
    (has_size && rows.all(is_valid)).then_some(cells)
}
