//! `top-k add` and `top-k merge`: count items.

use std::iter::repeat;

use bytes::Bytes;
use synod_proto::top_k::v1::{AddRequest, AddResponse, MergeRequest, MergeResponse};

use super::cells::Cells;
use super::ranking;
use crate::engine::apply::Apply;
use crate::engine::bounds;
use crate::engine::context::{Context, Outcome};
use crate::features::sketch::{self, Blocks, Numbers};
use crate::records::keys::Record;

/// Maximum size of an item, so that the whole list fits into a response.
const ITEM_BYTES_MAX: u64 = 1_024;

/// Maximum sum of the counts in a request, because each can need a random number.
const COUNTS_MAX: u64 = 100_000;

impl Apply for AddRequest {
    type Response = AddResponse;

    fn apply(self, context: &mut Context<'_>) -> Outcome<AddResponse> {
        check(&self.items)?;
        sketch::check_counts(self.items.len(), self.counts.len())?;
        bounds::number("sum of the counts", self.counts.iter().copied().map(u64::from).sum(), 0, COUNTS_MAX)?;
        let chance = Numbers::seeded(context.environment.index.get());
        Ok(AddResponse { expelled: add(context, self.items, self.counts, Some(chance))? })
    }
}

impl Apply for MergeRequest {
    type Response = MergeResponse;

    fn apply(self, context: &mut Context<'_>) -> Outcome<MergeResponse> {
        let (items, counts): (Vec<_>, _) = self.items.into_iter().map(|it| (it.item, it.count)).unzip();
        check(&items)?;
        add(context, items, counts, None).map(|_| MergeResponse {})
    }
}

fn check(items: &[Bytes]) -> Outcome<()> {
    sketch::check_count("items", items.len())?;
    Ok(items.iter().try_for_each(|item| bounds::bytes("item", item, ITEM_BYTES_MAX))?)
}

/// Counts items, and returns those that have left the list. A merge has no `chance`.
fn add(
    context: &mut Context<'_>,
    items: Vec<Bytes>,
    counts: Vec<u32>,
    mut chance: Option<Numbers>,
) -> Outcome<Vec<Bytes>> {
    let mut expelled = Vec::new();
    if items.is_empty() {
        return Ok(expelled);
    }
    let (found, index) = (Cells::read(&context.view())?, context.environment.index.get());
    let mut cells = found.clone();
    if cells.contents == 0 {
        cells.contents = index;
    }
    let mut blocks = Blocks::default();
    let mut contents = context.within(cells.contents);
    let added = counts.into_iter().chain(repeat(1));
    for (item, added) in items.into_iter().zip(added).filter(|(_, added)| *added > 0) {
        let mut count = cells.add(&contents.view(), &mut blocks, (&*item, added), chance.as_mut())?;
        if chance.is_none() {
            // The counts of both lists are known, even if other items have all cells.
            count = count.max(ranking::count_of(&contents.view(), &item)?.unwrap_or(0).saturating_add(added));
        }
        expelled.extend(rank(&mut contents, &mut cells, &item, count)?);
    }
    blocks.write(&mut contents)?;
    if cells != found {
        context.write(Record::Header, b"", &cells)?;
    }
    super::emit(context, false)?;
    Ok(expelled)
}

/// Updates the list with a new estimate. Returns the item that has left the list.
fn rank(contents: &mut Context<'_>, cells: &mut Cells, item: &[u8], count: u32) -> Outcome<Option<Bytes>> {
    let view = contents.view();
    let mut expelled = None;
    if let Some(listed) = ranking::count_of(&view, item)? {
        if count <= listed {
            return Ok(None);
        }
        ranking::remove(contents, item, listed)?;
    } else if cells.listed < cells.k {
        if count == 0 {
            return Ok(None);
        }
        cells.listed += 1;
    } else {
        let Some(last) = ranking::last(&view)?.filter(|last| last.count < count) else { return Ok(None) };
        ranking::remove(contents, &last.item, last.count)?;
        expelled = Some(last.item);
    }
    ranking::insert(contents, item, count)?;
    Ok(expelled)
}
