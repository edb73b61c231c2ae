//! `count-min increment`: adds to the counts of items.

use synod_proto::count_min::v1::{IncrementRequest, IncrementResponse};

use super::table::Table;
use crate::engine::apply::Apply;
use crate::engine::context::{Context, Outcome};
use crate::features::sketch::{self, Blocks};

impl Apply for IncrementRequest {
    type Response = IncrementResponse;

    fn apply(self, context: &mut Context<'_>) -> Outcome<IncrementResponse> {
        sketch::check_count("items", self.increments.len())?;
        let mut table = Table::read(&context.view())?;
        if table.contents == 0 {
            table.contents = context.environment.index.get();
        }
        let (mut blocks, mut counts, mut total) = (Blocks::default(), Vec::new(), 0);
        let view = context.view().within(table.contents);
        for increment in &self.increments {
            let count = increment.count.unwrap_or(1);
            counts.push(match count {
                0 => table.get(&view, &mut blocks, &increment.item)?,
                count => table.add(&view, &mut blocks, &increment.item, count)?,
            });
            total += u64::from(count);
        }
        table.write(context, &blocks, total)?;
        Ok(IncrementResponse { counts })
    }
}
