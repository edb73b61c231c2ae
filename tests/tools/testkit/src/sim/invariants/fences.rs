//! A write is rejected as outdated exactly if its primitive has accepted a greater fencing token of the same lock. Such a write
//! has no effect.
//!
//! The check is the same for all types. Clients leave these writes out of their histories, and the models of the
//! [contents](super::contents) skip them, so each model detects an effect.
//!
//! Source: M. Kleppmann, "How to do distributed locking" (2016).

use std::collections::BTreeMap;

use bytes::Bytes;
use prost::Message as _;
use synod_proto::log::v1::proposal::Body;
use synod_proto::primitive::v1::command::Operation;
use synod_proto::primitive::v1::{Command, FenceGuard, MoveResponse};
use synod_types::{Error, Index, PrimitiveId, PrimitiveKind, Reason};

use super::state_limit::is_full;
use super::{Check, Violation};
use crate::sim::committed_log::Committed;
use crate::sim::workload::APPLICATION;

/// With fewer locks that have written once, a primitive forgets no token.
pub(in crate::sim) const LOCKS_REMEMBERED: usize = 5_000;

/// Whether a fence guard has rejected a write. Locks, elections and queues use the same code for errors of their own.
pub(in crate::sim) fn is_outdated(error: &Error) -> bool {
    error.reason() == Some(Reason::OutdatedFence)
}

/// The fencing tokens that the primitives have accepted.
#[derive(Default)]
pub(in crate::sim) struct Fences {
    /// The greatest token, by primitive and lock.
    tokens: BTreeMap<(u64, u64), u64>,
    last_executed: Index,
}

impl Fences {
    /// The primitive of each token that the state must contain.
    pub(in crate::sim) fn guarded(&self) -> impl Iterator<Item = u64> {
        self.tokens.keys().map(|(primitive, _)| *primitive)
    }

    /// Checks the next committed entry.
    pub(in crate::sim) fn check(&mut self, committed: &Committed<'_>) -> Check {
        let violation = |what: String| Violation::new("fence guards", what);
        for (proposal, outcome) in committed.proposals.iter().zip(&committed.effects.outcomes) {
            // The session has rejected the command, or returned an earlier result.
            if !outcome.is_final || outcome.index <= self.last_executed {
                continue;
            }
            self.last_executed = outcome.index;
            let Some(Body::Command(command)) = &proposal.body else { continue };
            let command = Command::decode(command.clone()).map_err(|error| violation(error.to_string()))?;
            self.follow(&command, &outcome.result)
                .map_err(|problem| violation(format!("{problem}: {command:?} returned {outcome:?}")))?;
        }
        Ok(())
    }

    fn follow(&mut self, command: &Command, result: &Result<Bytes, Error>) -> Result<(), &'static str> {
        let (source, destination) = (command.primitive, destination(command));
        let has_greater = |primitive: u64| {
            command.guard.is_some_and(|FenceGuard { lock, fence }| {
                self.tokens.get(&(primitive, lock)).is_some_and(|seen| *seen > fence)
            })
        };
        let response = match result {
            // It writes nothing. The next write shows whether it has admitted an outdated token.
            _ if matches!(command.operation, Some(Operation::ConfirmFence(_))) => return Ok(()),
            Err(error) if error.reason() == Some(Reason::UnconfirmedFence) => {
                let tokens = self.tokens.range((source, 0)..=(source, u64::MAX));
                let is_right = tokens.clone().count() >= LOCKS_REMEMBERED
                    && tokens.map(|(_, seen)| *seen).max() > command.guard.map(|guard| guard.fence);
                return if is_right { Ok(()) } else { Err("no greater token can be forgotten") };
            }
            Ok(response) => response,
            Err(error) if is_outdated(error) => {
                let is_right = has_greater(source) || destination.is_some_and(has_greater);
                return if is_right { Ok(()) } else { Err("current token rejected") };
            }
            // The size is checked before the guard.
            Err(error) if error.reason() == Some(Reason::RequestTooLarge) => return Ok(()),
            // At the first feature level, so is the space.
            Err(error) if is_full(error) => return Ok(()),
            Err(_) if has_greater(source) => return Err("outdated token not reported"),
            Err(_) => return Ok(()),
        };
        // A move without a value does not write to its destination.
        let destination =
            destination.filter(|_| MoveResponse::decode(response.clone()).is_ok_and(|it| it.value.is_some()));
        if has_greater(source) || destination.is_some_and(has_greater) {
            return Err("outdated token accepted");
        }
        if matches!(command.operation, Some(Operation::Delete(_))) {
            self.tokens.retain(|(primitive, _), _| *primitive != source);
        } else if let Some(FenceGuard { lock, fence }) = command.guard {
            for primitive in destination.into_iter().chain([source]) {
                self.tokens.insert((primitive, lock), fence);
            }
        }
        Ok(())
    }
}

/// The second primitive of a move.
fn destination(command: &Command) -> Option<u64> {
    let (kind, request) = match command.operation.as_ref()? {
        Operation::ListMove(request) => (PrimitiveKind::List, request),
        Operation::QueueMove(request) => (PrimitiveKind::Queue, request),
        _ => return None,
    };
    Some(PrimitiveId::of(APPLICATION, kind, &request.destination).get())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_tokens_below_an_accepted_one_are_outdated() {
        let write = |lock, fence| Command { guard: Some(FenceGuard { lock, fence }), ..Default::default() };
        let accepted: Result<Bytes, Error> = Ok(Bytes::new());
        let outdated = Err(Reason::OutdatedFence.error("fencing token 4 is outdated"));
        let conflict = Err(Error::new(synod_types::ErrorCode::Conflict, ""));
        let delete = Command { operation: Some(Operation::Delete(Default::default())), ..Default::default() };
        let mut fences = Fences::default();
        for (command, result, expected) in [
            (write(1, 5), &accepted, Ok(())),
            (write(1, 9), &conflict, Ok(())),
            (write(1, 5), &outdated, Err("current token rejected")),
            (write(1, 4), &outdated, Ok(())),
            (write(1, 4), &accepted, Err("outdated token accepted")),
            (write(1, 4), &conflict, Err("outdated token not reported")),
            (write(2, 4), &accepted, Ok(())),
            (delete, &accepted, Ok(())),
            (write(1, 4), &accepted, Ok(())),
        ] {
            assert_eq!(fences.follow(&command, result), expected, "{command:?}");
        }
    }
}
