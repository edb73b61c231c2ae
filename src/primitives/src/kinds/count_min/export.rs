//! `count-min export`: returns all cells.

use synod_proto::count_min::v1::{ExportRequest, ExportResponse, Sketch};

use super::table::{CELL_BYTES, Table};
use crate::engine::context::{Outcome, View};
use crate::engine::query::Execute;
use crate::features::sketch::Blocks;

impl Execute for ExportRequest {
    type Response = ExportResponse;

    fn execute(&self, view: &View<'_>) -> Outcome<ExportResponse> {
        let Table { contents, width, depth, total } = Table::read(view)?;
        if contents == 0 {
            return Ok(ExportResponse { sketch: None });
        }
        let size = usize::try_from(width * depth).unwrap_or(usize::MAX).saturating_mul(CELL_BYTES);
        let (mut blocks, view, mut cells) =
            (Blocks::default(), view.within(contents), Vec::with_capacity(size));
        for number in 0..size.div_ceil(Blocks::BYTES) as u64 {
            cells.extend_from_slice(blocks.get(&view, number)?);
        }
        cells.truncate(size);
        let number = |value| u32::try_from(value).unwrap_or(u32::MAX);
        let sketch = Sketch { width: number(width), depth: number(depth), total, cells: cells.into() };
        Ok(ExportResponse { sketch: Some(sketch) })
    }
}
