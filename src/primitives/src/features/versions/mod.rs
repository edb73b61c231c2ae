//! Compare-and-set for types whose requests have no condition of their own. The type reports the current version,
//! and renews it if a command with the condition has changed nothing. So of two such commands, only one succeeds.

use bytes::Bytes;
use synod_proto::primitive::v1::command::Operation;
use synod_proto::primitive::v1::{VersionRequest, VersionResponse};
use synod_types::{ErrorCode, PastFeature, PrimitiveKind};

use crate::engine::context::{Context, Failure, Outcome, View};
use crate::engine::registry;
use crate::engine::state_machine::{StateMachine, encode, state_machine};

/// A version of existing data that a command has required.
pub(crate) struct Expected {
    kind: PrimitiveKind,
    key: String,
    version: u64,
}

impl Expected {
    /// Gives the data a new version after the command has succeeded, unless the command has done that.
    pub(crate) fn outdate(self, context: &mut Context<'_>) -> Outcome<()> {
        let of_type = state_machine(self.kind);
        if of_type.version(&context.view(), &self.key)? == self.version {
            of_type.renew_version(context, &self.key)?;
        }
        Ok(())
    }
}

/// Rejects a command with `Conflict` if the data that it changes has another version. Returns the version that must be
/// outdated after the command.
pub(crate) fn check(view: &View<'_>, command: &Operation, expected: u64) -> Outcome<Option<Expected>> {
    let kind = command.kind().ok_or_else(unversioned)?;
    // The ID of a missing primitive can be any number, so it is read as contents 0, which have no records.
    let records = if registry::exists(view.store, view.primitive, kind)? { view.primitive.get() } else { 0 };
    let (of_type, view) = (state_machine(kind), view.within(records));
    let key = of_type.key_of(command);
    let found = of_type.version(&view, &key)?;
    if found == expected {
        if found == 0 || view.environment.replays_before(PastFeature::EqualWritesChangeVersion) {
            return Ok(None);
        }
        return Ok(Some(Expected { kind, key: key.into_owned(), version: found }));
    }
    if !view.environment.replays_before(PastFeature::RetriesWithoutConflict)
        && of_type.is_retry(&view, command)?
    {
        return Ok(None);
    }
    Err(Failure::rejected(
        ErrorCode::Conflict,
        format!("expected version {expected}, but found version {found}"),
    ))
}

/// Executes the query for a primitive of this type.
pub(crate) fn query(view: &View<'_>, of_type: &dyn StateMachine, request: &VersionRequest) -> Outcome<Bytes> {
    encode(of_type.version(view, &request.key).map(|version| VersionResponse { version }))
}

/// The rejection of a condition that the command cannot have.
pub(crate) fn unversioned() -> Failure {
    Failure::rejected(
        ErrorCode::Invalid,
        "the operation does not support if_version: use the conditions of its request",
    )
}

#[cfg(test)]
mod tests;
