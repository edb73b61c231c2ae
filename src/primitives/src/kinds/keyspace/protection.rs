//! Which keyspaces etcd's Auth protects, and from which requests.
//!
//! A request needs the etcd permission unless it is listed here, so a new operation is protected from the start.

use synod_proto::keyspace::v1::change_users_request::Change;
use synod_proto::keyspace::v1::import_request::Step as ImportStep;
use synod_proto::keyspace::v1::{ChangeUsersRequest, ImportRequest};
use synod_proto::primitive::v1::command::Operation as Write;
use synod_proto::primitive::v1::query::Operation as Read;
use synod_proto::primitive::v1::undo::Step as UndoStep;
use synod_proto::primitive::v1::{Command, Description, Undo};
use synod_storage::state::{Fault, StateRead};
use synod_types::{AccessLevel, PrimitiveId, PrimitiveKind};

use super::record::Header;
use crate::engine::access::{description_of, fault, required_level, required_level_of_query};
use crate::engine::context::{Environment, View};
use crate::engine::registry;
use crate::records::keys::Record;

/// The description of a primitive, if it is a keyspace whose Auth is enabled.
///
/// # Errors
/// [`Fault`] if the store cannot be read.
pub fn protected_keyspace(
    store: &dyn StateRead,
    environment: Environment<'_>,
    primitive: PrimitiveId,
) -> Result<Option<Description>, Fault> {
    if !primitive.has_kind(PrimitiveKind::Keyspace) {
        return Ok(None);
    }
    let view = View::new(store, environment, primitive);
    let header: Option<Header> = view.read(Record::Header, b"", "keyspace").map_err(fault)?;
    if header.is_some_and(|header| header.users_enabled > 0) {
        description_of(store, primitive)
    } else {
        Ok(None)
    }
}

/// One of the keyspaces of a partition whose Auth is enabled.
///
/// # Errors
/// [`Fault`] if the store cannot be read.
pub fn any_protected_keyspace(
    store: &dyn StateRead,
    environment: Environment<'_>,
) -> Result<Option<Description>, Fault> {
    registry::ids_of(store, PrimitiveKind::Keyspace)
        .find_map(|keyspace| protected_keyspace(store, environment, keyspace).transpose())
        .transpose()
}

/// The level of the etcd permission that a command for a protected keyspace requires. `None` if it changes nothing in it.
pub fn etcd_level_of_command(command: &Command, keyspace: &Description) -> Option<AccessLevel> {
    let level = command.operation.as_ref().map_or(AccessLevel::Administer, required_level);
    match &command.operation {
        // The keyspace would store the fencing token.
        _ if command.guard.is_some() => Some(level.max(AccessLevel::Write)),
        // Programs and the operator repeat this at every start.
        Some(Write::Create(create)) if create.options.is_none() || create.options == keyspace.options => None,
        // These fail, because the keyspace was written. So a repeated import learns that it is complete.
        Some(Write::KeyspaceImport(ImportRequest {
            step:
                Some(
                    ImportStep::Begin(_)
                    | ImportStep::BeginMove(_)
                    | ImportStep::Resume(_)
                    | ImportStep::Commit(_),
                ),
            ..
        })) => None,
        // An undo that has brought back the users must be able to end.
        Some(Write::Undo(Undo { step: Some(UndoStep::Finish(_) | UndoStep::RaiseIndex(_)), .. })) => None,
        _ => Some(level),
    }
}

/// The same for a query. `None` if its response has neither keys, leases nor users.
pub fn etcd_level_of_query(query: &Read) -> Option<AccessLevel> {
    match query {
        Read::Describe(_) | Read::KeyspaceState(_) => None,
        Read::KeyspaceCheckIdentity(check) if check.identity.is_none() => None,
        _ => Some(required_level_of_query(query)),
    }
}

/// Whether the Auth of a keyspace might be enabled after a command, although it was not before.
pub const fn might_enable_auth(command: &Command) -> bool {
    PrimitiveId(command.primitive).has_kind(PrimitiveKind::Keyspace)
        && matches!(
            command.operation,
            Some(
                Write::KeyspaceChangeUsers(ChangeUsersRequest { change: Some(Change::Enable(_)), .. })
                    | Write::KeyspaceImport(ImportRequest { step: Some(ImportStep::Commit(_)), .. })
                    | Write::Undo(Undo { step: Some(UndoStep::Commit(_)), .. })
            )
        )
}
