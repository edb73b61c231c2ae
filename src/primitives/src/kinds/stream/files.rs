//! The messages of a stream in files.

use std::collections::BTreeMap;

use synod_proto::stream::v1::Message;
use synod_proto::stream::v1::event::{Event as EventKind, Removed};
use synod_storage::PieceId;
use synod_storage::state::Table;

use super::record::{Header, Stored};
use super::transition::Transition;
use super::{Stream, envelope};
use crate::engine::context::{Context, Outcome, View};
use crate::engine::files::WithFiles;
use crate::records::keys::{self, Record};

/// The size of a stored message without its subject and payload, approximately.
const FRAMING_BYTES: usize = 14;

fn sequence_of(piece: &PieceId) -> u64 {
    envelope::sequence_of(keys::subkey(&piece.key)).unwrap_or_default()
}

impl WithFiles for Stream {
    fn contents(&self, view: &View<'_>) -> Outcome<u64> {
        Ok(Header::read(view)?.log())
    }

    fn name(&self, _: &View<'_>, pieces: &[&PieceId]) -> Outcome<Vec<String>> {
        Ok(pieces.iter().map(|piece| format!("message {}", sequence_of(piece))).collect())
    }

    fn discard(&self, context: &mut Context<'_>, pieces: &[&PieceId]) -> Outcome<()> {
        let mut transition = Transition::start(context)?;
        transition.restore_envelopes(pieces)?;
        for sequence in pieces.iter().map(|piece| sequence_of(piece)) {
            if transition.remove(sequence)? {
                super::emit(transition.context, super::CHANGES, EventKind::Removed(Removed { sequence }));
            }
        }
        transition.header.removals += 1;
        if transition.header.messages == 0 {
            transition.header.bytes = 0;
        }
        transition.serve_all(0)?;
        transition.finish()
    }
}

impl Transition<'_, '_> {
    /// Replaces the lost messages without an envelope by ones with the same subject and about the same size, which can be removed
    /// as usual. Passes the subjects of all messages.
    fn restore_envelopes(&mut self, pieces: &[&PieceId]) -> Outcome<()> {
        let without = pieces.iter().filter(|piece| keys::subkey_number(keys::subkey(&piece.key)).is_some());
        let sizes: BTreeMap<_, _> = without.map(|piece| (sequence_of(piece), piece.bytes as usize)).collect();
        if sizes.is_empty() {
            return Ok(());
        }
        let mut log = self.log();
        let mut log = log.in_table(Table::Payloads);
        let view = log.view();
        let subjects = view.store.keys(view.table, keys::data_range(view.primitive, Record::Subject, b""));
        let lost = subjects.filter_map(|key| {
            let (subject, sequence) = keys::subkey(&key).split_last_chunk()?;
            let bytes = *sizes.get(&u64::from_be_bytes(*sequence))?;
            Some((*sequence, String::from_utf8_lossy(subject.strip_suffix(b"\0")?).into_owned(), bytes))
        });
        for (subkey, subject, bytes) in lost.collect::<Vec<_>>() {
            let payload = vec![0; bytes.saturating_sub(subject.len() + FRAMING_BYTES)].into();
            log.delete(Record::Item, &subkey)?;
            log.write(
                Record::Item,
                &subkey,
                &Stored::new(Message { subject, payload, ..Message::default() }, log.now()),
            )?;
        }
        Ok(())
    }
}
