//! The past versions and changes of a keyspace in files.

use synod_proto::keyspace::v1::TransactRequest;
use synod_proto::primitive::v1::command::Operation;
use synod_storage::PieceId;
use synod_storage::state::Table;

use super::budget::Budget;
use super::history::{self, Section};
use super::moves::{self, Move};
use super::record::Header;
use super::{Keyspace, compact, range, transact};
use crate::engine::context::{Context, Failure, Outcome, View};
use crate::engine::files::WithFiles;

/// The key of a version, or `None` for a record of changes; and its revision, or the last one.
fn parse(piece: &PieceId) -> (Option<Vec<u8>>, i64) {
    match piece.key.get(8..) {
        Some([section, subkey @ ..]) if *section == Section::Changes as u8 => {
            (None, subkey.first_chunk().copied().map_or(0, i64::from_be_bytes))
        }
        _ => (Some(history::key_of(&piece.key)), history::revision_of(&piece.key)),
    }
}

impl WithFiles for Keyspace {
    fn might_read(&self, operation: &Operation) -> bool {
        match operation {
            Operation::KeyspaceTransact(request) => {
                request.transaction.iter().any(|it| !transact::past_ranges(it).is_empty())
            }
            Operation::KeyspaceCompact(_) | Operation::KeyspaceImport(_) => true,
            _ => false,
        }
    }

    fn read_ahead(&self, view: &View<'_>, operation: &Operation) -> Outcome<()> {
        let Operation::KeyspaceTransact(TransactRequest { transaction: Some(transaction), .. }) = operation
        else {
            return Ok(());
        };
        let header = Header::read(view)?;
        for request in transact::past_ranges(transaction) {
            let read = header.past(request.revision).and_then(|past| {
                range::whole(&view.within(header.contents), request, past, &mut Budget::default())
            });
            // The command might take the other branch.
            if let Err(fault @ Failure::Fault(_)) = read {
                return Err(fault);
            }
        }
        Ok(())
    }

    fn contents(&self, view: &View<'_>) -> Outcome<u64> {
        let header =
            Move::read(view)?.map_or_else(|| Header::read(view), |found| Ok(found.hidden_header()))?;
        Ok(header.contents)
    }

    fn name(&self, _: &View<'_>, pieces: &[&PieceId]) -> Outcome<Vec<String>> {
        let names = pieces.iter().map(|piece| match parse(piece) {
            (Some(key), revision) => format!("revision {revision} of key \"{}\"", key.escape_ascii()),
            (None, revision) => format!("the changes before revision {}", revision + 1),
        });
        Ok(names.collect())
    }

    /// Compacts all revisions that need one of the pieces.
    fn discard(&self, context: &mut Context<'_>, pieces: &[&PieceId]) -> Outcome<()> {
        let mut header = Header::read(&context.view())?;
        if header.contents == 0 {
            return moves::after_gap(context);
        }
        let mut contents = context.within(header.contents);
        for piece in pieces {
            let (key, mut last_needed) = parse(piece);
            let mut forgotten = vec![piece.key.clone()];
            if let Some(key) = key {
                let (view, revision) = (contents.view(), last_needed);
                let (earlier, later): (Vec<_>, Vec<_>) = view
                    .store
                    .keys(Table::Archive, history::versions_before(&view, &key, i64::MAX))
                    .partition(|version| history::revision_of(version) <= revision);
                // The event that replaces a version contains it. Without it, a read must not find an even earlier one.
                let current = history::current(&view, &key)?.map(|current| current.mod_revision);
                last_needed = later
                    .first()
                    .map(|version| history::revision_of(version))
                    .or(current)
                    .unwrap_or(revision);
                forgotten.extend(earlier.iter().map(|version| version.to_vec()));
            }
            forgotten.iter().try_for_each(|key| contents.delete_archived(key))?;
            header.compacted = header.compacted.max(header.revision.min(last_needed + 1));
        }
        compact::start(context, header)
    }
}
