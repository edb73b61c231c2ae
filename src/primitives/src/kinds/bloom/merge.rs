//! `bloom export` and `bloom merge`: copy the bits of one filter into another, page by page.
//!
//! Filters with the same options have the same parts, so a merge is a bitwise OR. A part keeps its error rate while at most half
//! of its bits are set.
//!
//! A merge is not atomic, because a filter can be larger than a command. No page clears a bit, so no item becomes absent.
//!
//! Items are spread evenly, so the first page of a part decides whether the part fits. Later pages can be fuller by chance.

use synod_proto::bloom::v1::{ExportRequest, ExportResponse, MergeRequest, MergeResponse, Options, Page};
use synod_types::ErrorCode;

use super::size::{BLOCK_BITS, Filter};
use crate::engine::apply::Apply;
use crate::engine::bounds;
use crate::engine::context::{Context, Failure, Outcome, View};
use crate::engine::query::Execute;
use crate::features::sketch::Blocks;
use crate::records::keys::Record;

/// Maximum size of a page. A page also ends with its part.
const PAGE_BLOCKS: u64 = 64;
/// The unit of fractions.
const ONE: u64 = 1 << 16;

impl Execute for ExportRequest {
    type Response = ExportResponse;

    fn execute(&self, view: &View<'_>) -> Outcome<ExportResponse> {
        let (filter, first_block) = (Filter::read(view)?, self.first_block);
        let end =
            filter.parts.iter().map(|part| part.first_block + part.blocks).find(|end| first_block < *end);
        let Some(end) = end.filter(|_| filter.contents != 0) else { return Ok(ExportResponse::default()) };
        let next_block = end.min(first_block + PAGE_BLOCKS);
        let (mut blocks, mut bits) = (Blocks::default(), Vec::new());
        for number in first_block..next_block {
            bits.extend_from_slice(blocks.get(&view.within(filter.contents), number)?);
        }
        let options =
            Some(Options { capacity: filter.capacity, errors_per_million: filter.errors_per_million });
        Ok(ExportResponse { page: Some(Page { options, first_block, bits: bits.into() }), next_block })
    }
}

impl Apply for MergeRequest {
    type Response = MergeResponse;

    fn apply(self, context: &mut Context<'_>) -> Outcome<MergeResponse> {
        let Page { options, first_block, bits } = self.page.unwrap_or_default();
        let mut filter = filter_with(&context.view(), options.unwrap_or_default())?;
        while filter.blocks() <= first_block {
            filter.grow()?;
        }
        if filter.contents == 0 {
            filter.contents = context.environment.index.get();
        }
        let part = filter.parts.iter_mut().rfind(|part| part.first_block <= first_block);
        let part = part.ok_or_else(|| Failure::unreadable("Bloom filter"))?;
        let most = PAGE_BLOCKS.min(part.first_block + part.blocks - first_block);
        bounds::length("page", bits.len(), 0, most * Blocks::BYTES as u64)?;
        let (mut blocks, view) = (Blocks::default(), context.view().within(filter.contents));
        let (mut set, mut all, mut hashes) = (0, 0, 0u64);
        for (number, added) in (first_block..).zip(bits.chunks(Blocks::BYTES)) {
            let found = blocks.get(&view, number)?;
            let before = ones(found);
            let new: u64 =
                found.iter().zip(added).map(|(old, new)| u64::from((new & !old).count_ones())).sum();
            if new > 0 {
                blocks.change(&view, number)?.iter_mut().zip(added).for_each(|(old, new)| *old |= new);
            }
            // The expected number of hashes until one of them hits a free bit.
            hashes += (before..before + new).map(|used| ONE * BLOCK_BITS / (BLOCK_BITS - used)).sum::<u64>();
            set += before + new;
            all += BLOCK_BITS;
        }
        if !blocks.is_changed() {
            return Ok(MergeResponse {});
        }
        // The standard deviation of the set bits is about 2% of a block, times the square root of the number of blocks.
        let chance = if first_block == part.first_block { 0 } else { u64::isqrt(all * BLOCK_BITS) / 6 };
        if set > ones(&bits).max(all / 2) + chance {
            let message =
                "the merged filter would exceed its error rate: create both filters with a greater capacity";
            return Err(Failure::rejected(ErrorCode::ResourceExhausted, message));
        }
        let of_item = ONE * u64::from(part.hashes.max(1));
        part.items += ((hashes + of_item / 2) / of_item).max(1);
        blocks.write(&mut context.within(filter.contents))?;
        context.write(Record::Header, b"", &filter)?;
        super::emit(context, false)?;
        Ok(MergeResponse {})
    }
}

/// The stored filter, which must have these options, or a new one.
fn filter_with(view: &View<'_>, options: Options) -> Outcome<Filter> {
    let new = Filter::new(options)?;
    match view.read::<Filter>(Record::Header, b"", "Bloom filter")? {
        Some(found) if !found.has_options_of(&new) => {
            let message = format!(
                "the filters have different options: use one with capacity {} and {} errors per million",
                found.capacity, found.errors_per_million
            );
            Err(Failure::rejected(ErrorCode::Invalid, message))
        }
        found => Ok(found.unwrap_or(new)),
    }
}

fn ones(bytes: &[u8]) -> u64 {
    bytes.iter().map(|byte| u64::from(byte.count_ones())).sum()
}
