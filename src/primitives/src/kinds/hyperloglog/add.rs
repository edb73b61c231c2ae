//! `hyperloglog add`: adds items.

use synod_proto::hyperloglog::v1::{AddRequest, AddResponse};

use crate::engine::apply::Apply;
use crate::engine::context::{Context, Outcome};
use crate::features::sketch::{self, Numbers};

impl Apply for AddRequest {
    type Response = AddResponse;

    fn apply(self, context: &mut Context<'_>) -> Outcome<AddResponse> {
        sketch::check_count("items", self.items.len())?;
        let precision = super::precision(&context.view())?;
        let changed = super::raise(context, self.items.iter().map(|item| register_of(item, precision)))?;
        Ok(AddResponse { changed })
    }
}

/// The register of an item, and the value that it has at least.
fn register_of(item: &[u8], precision: u32) -> (usize, u8) {
    let hash = Numbers::of(item).draw();
    let register = usize::try_from(hash >> (64 - precision)).unwrap_or(0);
    // The last bit limits the number of zeros.
    let rest = (hash << precision) | 1 << (precision - 1);
    (register, u8::try_from(rest.leading_zeros() + 1).unwrap_or(u8::MAX))
}
