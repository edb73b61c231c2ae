//! The payloads of a queue in files.

use std::collections::BTreeSet;

use synod_proto::primitive::v1::TransferRequest;
use synod_proto::primitive::v1::command::Operation;
use synod_proto::primitive::v1::transfer_request::Step;
use synod_proto::queue::v1::event::{Discarded, Event as EventKind};
use synod_storage::PieceId;

use super::Queue;
use super::lookup::Found;
use super::record::{Header, POSTPONED, RETRYING};
use super::transition::Transition;
use crate::engine::context::{Context, Outcome, View};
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
        let delayed = transition.has_records().then_some([POSTPONED, RETRYING]).into_iter().flatten();
        for record in [Record::Item, Record::Holder, Record::Dead].into_iter().chain(delayed) {
            let mut affected = Vec::new();
            for pair in transition.view().scan(record) {
                let (subkey, stored) = pair?;
                let found = Found::new(record, &subkey, stored)?;
                if found.message.payload.is_some_and(|payload| lost.contains(&payload)) {
                    affected.push(found);
                }
            }
            for found in affected {
                let message = transition.take(found)?;
                transition.unbind_id(&message)?;
                // The producer must be able to push the message again.
                if !message.id.is_empty() {
                    transition.end_window(message.id.as_bytes())?;
                }
                count += 1;
            }
        }
        transition.report(count, EventKind::Discarded(Discarded { count }));
        transition.finish().map(drop)
    }
}
