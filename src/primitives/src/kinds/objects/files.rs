//! The chunks of objects in files.

use std::collections::BTreeSet;

use synod_proto::objects::v1::{AbortRequest, DeleteRequest};
use synod_storage::PieceId;

use super::Objects;
use super::record::{self, Header, Stored, Upload};
use crate::engine::apply::Apply as _;
use crate::engine::context::{Context, Outcome, View, decode};
use crate::engine::files::WithFiles;
use crate::records::keys::{self, Record};

/// The content that a chunk is part of, and its number.
fn chunk(piece: &PieceId) -> (u64, u64) {
    let number = |at: usize| piece.key.get(at..at + 8).and_then(keys::subkey_number).unwrap_or_default();
    (number(8), number(16))
}

/// The names of the objects or uploads with one of these chunks, by content. Passes all of them.
fn owners(contents: &View<'_>, record: Record, pieces: &[&PieceId]) -> Outcome<Vec<(u64, String)>> {
    let (lost, mut owners): (BTreeSet<_>, _) =
        (pieces.iter().map(|piece| chunk(piece).0).collect(), Vec::new());
    for pair in contents.scan(record) {
        let (name, stored) = pair?;
        let content = match record {
            Record::Item => decode::<Stored>(stored, "object")?.content,
            _ => decode::<Upload>(stored, "upload")?.content,
        };
        if lost.contains(&content) {
            owners.push((content, record::name(&name)?));
        }
    }
    Ok(owners)
}

impl WithFiles for Objects {
    fn contents(&self, view: &View<'_>) -> Outcome<u64> {
        Ok(Header::read(view)?.contents)
    }

    fn name(&self, contents: &View<'_>, pieces: &[&PieceId]) -> Outcome<Vec<String>> {
        let objects = owners(contents, Record::Item, pieces)?;
        let names = pieces.iter().map(|piece| chunk(piece)).map(|(content, number)| {
            match objects.iter().find(|(own, _)| *own == content) {
                Some((_, name)) => format!("chunk {number} of object {name:?}"),
                None => format!("chunk {number} of an upload or a replaced object"),
            }
        });
        Ok(names.collect())
    }

    fn discard(&self, context: &mut Context<'_>, pieces: &[&PieceId]) -> Outcome<()> {
        let contents = self.contents(&context.view())?;
        for (_, name) in owners(&context.view().within(contents), Record::Item, pieces)? {
            DeleteRequest { name, ..DeleteRequest::default() }.apply(context)?;
        }
        for (_, upload_id) in owners(&context.view().within(contents), Record::Request, pieces)? {
            AbortRequest { upload_id, ..AbortRequest::default() }.apply(context)?;
        }
        Ok(())
    }
}
