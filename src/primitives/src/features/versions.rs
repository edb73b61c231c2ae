//! Compare-and-set for types whose requests have no condition of their own. The type only reports the current version.

use bytes::Bytes;
use synod_proto::primitive::v1::command::Operation;
use synod_proto::primitive::v1::{VersionRequest, VersionResponse};
use synod_types::ErrorCode;

use crate::engine::context::{Failure, Outcome, View};
use crate::engine::registry;
use crate::engine::state_machine::{StateMachine, encode, state_machine};

/// Rejects a command with `Conflict` if the data that it changes has another version.
pub(crate) fn check(view: &View<'_>, command: &Operation, expected: u64) -> Outcome<()> {
    let kind = command.kind().ok_or_else(unversioned)?;
    // The ID of a missing primitive can be any number, so it is read as contents 0, which have no records.
    let records = if registry::exists(view.store, view.primitive, kind)? { view.primitive.get() } else { 0 };
    let of_type = state_machine(kind);
    let found = of_type.version(&view.within(records), &of_type.key_of(command))?;
    if found == expected {
        return Ok(());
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
mod tests {
    use synod_proto::primitive::v1::Command;
    use synod_proto::samples::typical;
    use synod_types::PrimitiveKind as Kind;

    use super::*;
    use crate::testing::{Machine, described};

    fn write(machine: &mut Machine, kind: Kind, expected: u64) -> Result<u64, ErrorCode> {
        let (id, create) = described(kind, "p");
        let operation = Some(typical::commands(kind, machine.index.get()).0);
        let command = Command {
            primitive: id.get(),
            first_use: Some(create),
            guard: None,
            expected_version: Some(expected),
            operation,
        };
        machine.apply_encoded(command).map(|_| machine.index.get()).map_err(|error| error.code())
    }

    #[test]
    fn write_succeeds_only_with_the_current_version() {
        for kind in [
            Kind::List,
            Kind::MultiMap,
            Kind::Queue,
            Kind::Bloom,
            Kind::HyperLogLog,
            Kind::CountMin,
            Kind::TopK,
            Kind::TDigest,
        ] {
            let mut machine = Machine::new();
            assert_eq!(write(&mut machine, kind, 1), Err(ErrorCode::Conflict), "{kind}");
            let first = write(&mut machine, kind, 0).unwrap();
            let second = write(&mut machine, kind, first).unwrap();
            for wrong in [0, first, second + 1] {
                assert_eq!(write(&mut machine, kind, wrong), Err(ErrorCode::Conflict), "{kind}");
            }
        }
    }

    #[test]
    fn condition_is_rejected_where_it_has_no_meaning() {
        for kind in [Kind::Map, Kind::Counter, Kind::Objects] {
            assert_eq!(write(&mut Machine::new(), kind, 0), Err(ErrorCode::Invalid), "{kind}");
        }
    }
}
