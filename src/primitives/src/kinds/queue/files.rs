//! The payloads of a queue in files.

use std::collections::BTreeSet;

use synod_proto::primitive::v1::TransferRequest;
use synod_proto::primitive::v1::command::Operation;
use synod_proto::primitive::v1::transfer_request::Step;
use synod_proto::queue::v1::event::{Discarded, Event as EventKind};
use synod_storage::internal::PieceId;

use super::Queue;
use super::record::{Header, Stored};
use super::transition::Transition;
use crate::engine::context::{Context, Failure, Outcome, View, decode};
use crate::engine::files::WithFiles;
use crate::engine::state_machine::StateMachine as _;
use crate::records::keys::{self, Record};

impl WithFiles for Queue {
    /// A move copies its value.
    fn read_ahead(&self, view: &View<'_>, operation: &Operation) -> Outcome<()> {
        match operation {
            Operation::QueueMove(request) => self.plan_move(view, request.from_back).map(drop),
            Operation::QueueTransfer(TransferRequest { step: Some(Step::Take(take)), .. }) => {
                self.plan_move(view, take.from_back).map(drop)
            }
            _ => Ok(()),
        }
    }

    fn reads_any(&self, operation: &Operation) -> bool {
        matches!(
            operation,
            Operation::QueueMove(_)
                | Operation::QueueTransfer(TransferRequest { step: Some(Step::Take(_)), .. })
        )
    }

    fn contents(&self, view: &View<'_>) -> Outcome<u64> {
        Ok(Header::read(view)?.contents)
    }

    fn name(&self, _: &View<'_>, pieces: &[&PieceId]) -> Outcome<Vec<String>> {
        let number = |piece: &PieceId| keys::subkey_number(keys::subkey(&piece.key)).unwrap_or_default();
        Ok(pieces
            .iter()
            .map(|piece| format!("payload {} with {} bytes", number(piece), piece.bytes))
            .collect())
    }

    /// Passes all messages, because a payload does not know the place of its message.
    fn discard(&self, context: &mut Context<'_>, pieces: &[&PieceId]) -> Outcome<()> {
        let lost: BTreeSet<_> =
            pieces.iter().filter_map(|piece| keys::subkey_number(keys::subkey(&piece.key))).collect();
        let (mut transition, mut count) = (Transition::start(context)?, 0);
        for place in [Record::Item, Record::Holder, Record::Dead] {
            let mut found = Vec::new();
            for pair in transition.contents().view().scan(place) {
                let (subkey, stored) = pair?;
                let message: Stored = decode(stored, "message")?;
                found.extend(
                    message.payload.filter(|payload| lost.contains(payload)).map(|_| (subkey, message)),
                );
            }
            for (subkey, message) in found {
                match place {
                    Record::Item => transition.remove_ready(&message)?,
                    Record::Holder => transition.unhide(
                        &message,
                        keys::subkey_number(&subkey).ok_or_else(|| Failure::unreadable("receipt"))?,
                    )?,
                    _ => {
                        transition.header.dead = transition.header.dead.saturating_sub(1);
                        transition.contents().delete(Record::Dead, &subkey)?;
                    }
                }
                count += 1;
            }
        }
        transition.report(count, EventKind::Discarded(Discarded { count }));
        transition.finish().map(drop)
    }
}
