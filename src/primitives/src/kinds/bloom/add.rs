//! `bloom add`: adds items.

use synod_proto::bloom::v1::{AddRequest, AddResponse};

use super::size::Filter;
use crate::engine::apply::Apply;
use crate::engine::context::{Context, Outcome};
use crate::features::sketch::{self, Blocks};
use crate::records::keys::Record;

impl Apply for AddRequest {
    type Response = AddResponse;

    /// Rejects with `ResourceExhausted` if the filter is full.
    fn apply(self, context: &mut Context<'_>) -> Outcome<AddResponse> {
        sketch::check_count("items", self.items.len())?;
        let mut filter = Filter::read(&context.view())?;
        if filter.contents == 0 {
            filter.contents = context.environment.index.get();
        }
        let (mut blocks, mut contents) = (Blocks::default(), context.within(filter.contents));
        let view = contents.view();
        let added = self.items.iter().map(|item| filter.add(&view, &mut blocks, item));
        let added = added.collect::<Outcome<Vec<_>>>()?;
        if blocks.is_changed() {
            blocks.write(&mut contents)?;
            context.write(Record::Header, b"", &filter)?;
            super::emit(context, false)?;
        }
        Ok(AddResponse { added })
    }
}
