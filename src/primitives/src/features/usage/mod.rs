//! The size and the backlog of a primitive, from counts that the store and the types keep. No data is read.

use synod_proto::primitive::v1::Usage;
use synod_storage::state::Table;
use synod_types::PrimitiveKind;

use crate::engine::context::{Outcome, View};
use crate::engine::state_machine::state_machine;
use crate::features::fences;
use crate::records::keys::{self, Record};

/// The usage of the primitive of a view on this partition.
pub(crate) fn of(view: &View<'_>, kind: PrimitiveKind) -> Outcome<Usage> {
    let usage = state_machine(kind).usage(view)?;
    let tokens = fences::overflow(view)?.map_or(0, |contents| bytes(view, contents));
    Ok(Usage { bytes: usage.bytes + tokens + bytes(view, view.primitive.get()), ..usage })
}

/// A usage with the size of some [contents](crate::records::contents), and a length.
pub(crate) fn with_contents(view: &View<'_>, contents: u64, length: Option<u64>) -> Usage {
    Usage { bytes: bytes(view, contents), length, ..Usage::default() }
}

/// The size of a primitive's own records, or of contents. The number 0 stands for no contents.
pub(crate) fn bytes(view: &View<'_>, number: u64) -> u64 {
    let tables = [Table::Data, Table::Chunks, Table::Archive, Table::Payloads];
    let size = |table| view.store.size(table, &number.to_be_bytes()).bytes;
    if number == 0 { 0 } else { tables.map(size).iter().sum() }
}

/// The number of records of one kind.
pub(crate) fn records(view: &View<'_>, record: Record) -> u64 {
    view.store.size(view.table, &keys::data_inline(view.primitive, record, b"")).pairs
}

#[cfg(test)]
mod tests;
