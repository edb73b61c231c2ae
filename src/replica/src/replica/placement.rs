//! A replica answers only for the names and keys of its partition.
//!
//! A client with an outdated number of partitions sends its requests to the wrong one. The state machine rejects foreign keys.
//! Foreign names are rejected here, before the log, so the rule holds at every feature level.
//!
//! Releases have accepted foreign names, so a partition can store such a primitive. It can be read and deleted, but not changed
//! or watched. A waiter learns of its grant only from a write or a watch, so no client gets such a lock.
//!
//! An ID does not reveal its name. A request that has only the ID of a missing primitive passes, and finds nothing. Clients then
//! send the name.

use bytes::Bytes;
use synod_primitives::{description_of, is_registered};
use synod_proto::primitive::v1::command::Operation as Write;
use synod_proto::primitive::v1::query::Operation as Read;
use synod_proto::primitive::v1::{Command, Create, Query};
use synod_proto::session::v1::{Watch, watch};
use synod_types::{Error, ErrorCode, PrimitiveId, PrimitiveKind};

use crate::machine::{Machine, commands};

/// Checks an encoded command. The state machine rejects one that is invalid. Returns the command if it was decoded.
pub(super) fn check_command(machine: &Machine, command: &Bytes) -> Result<Option<Box<Command>>, Error> {
    if machine.configuration().placement.slots.partitions() == 1 {
        return Ok(None);
    }
    let Ok(command) = commands::decode(command) else { return Ok(None) };
    check_decoded(machine, &command)?;
    Ok(Some(command))
}

fn check_decoded(machine: &Machine, command: &Command) -> Result<(), Error> {
    let Command { primitive, first_use, operation: Some(operation), .. } = command else { return Ok(()) };
    let named = match operation {
        Write::Delete(_) => return Ok(()),
        Write::Create(create) => Some(create),
        operation if operation.kind().is_some_and(PrimitiveKind::is_keyed) => return Ok(()),
        _ => first_use.as_ref(),
    };
    identify(machine, PrimitiveId(*primitive), named)?
        .map_or(Ok(()), |(kind, name)| check_name(machine, kind, &name))
}

/// Checks a query for a name, and one that confirms a fencing token.
pub(super) fn check_query(machine: &Machine, query: &Query) -> Result<(), Error> {
    let id = PrimitiveId(query.primitive);
    let found = match &query.operation {
        Some(Read::Describe(describe)) if !is_registered(machine.store(), id)? => {
            let is_named = |kind: &PrimitiveKind| {
                id.has_kind(*kind) && PrimitiveId::of(&describe.application, *kind, &describe.name) == id
            };
            PrimitiveKind::ALL.into_iter().find(is_named).map(|kind| (kind, describe.name.clone()))
        }
        Some(Read::LockCheckFence(_) | Read::SemaphoreCheckFence(_)) => identify(machine, id, None)?,
        _ => None,
    };
    found.map_or(Ok(()), |(kind, name)| check_name(machine, kind, &name))
}

/// Checks that the changes which a watch selects happen on this partition. `id` is that of its primitive.
pub(super) fn check_watch(machine: &Machine, id: PrimitiveId, watch: &Watch) -> Result<(), Error> {
    let checked = match (identify(machine, id, watch.description.as_ref())?, &watch.filter) {
        (Some((kind, _)), Some(watch::Filter::Key(key))) if kind.is_keyed() && !key.is_empty() => {
            check(machine, "key", kind, key)
        }
        (Some((kind, name)), _) => check_name(machine, kind, &name),
        (None, _) => Ok(()),
    };
    // After an error that is retryable, clients repeat a watch without reporting it.
    checked.map_err(|error| Error::new(ErrorCode::Invalid, error.message()))
}

/// The type and name of a primitive: from the request if they match the ID, or else from the state.
fn identify(
    machine: &Machine,
    id: PrimitiveId,
    named: Option<&Create>,
) -> Result<Option<(PrimitiveKind, String)>, Error> {
    let found = match named.filter(|named| is_hash_of(id, named)) {
        Some(named) => Some((named.kind, named.name.clone())),
        None => description_of(machine.store(), id)?.map(|stored| (stored.kind, stored.name)),
    };
    Ok(found.and_then(|(kind, name)| Some((PrimitiveKind::from_number(kind)?, name))))
}

/// Whether an ID is that of this primitive.
pub(super) fn is_hash_of(id: PrimitiveId, Create { application, kind, name, .. }: &Create) -> bool {
    PrimitiveKind::from_number(*kind).is_some_and(|kind| PrimitiveId::of(application, kind, name) == id)
}

/// A keyed primitive has a part on every partition.
fn check_name(machine: &Machine, kind: PrimitiveKind, name: &str) -> Result<(), Error> {
    if kind.is_keyed() { Ok(()) } else { check(machine, "name", kind, name.as_bytes()) }
}

/// The message has no name: the permissions of the client are not checked yet.
fn check(machine: &Machine, field: &str, kind: PrimitiveKind, value: &[u8]) -> Result<(), Error> {
    let placement = &machine.configuration().placement;
    let (owner, here) = (placement.slots.partition_of(value), placement.partition);
    if owner == here {
        return Ok(());
    }
    let message = format!(
        "the {field} of the {kind} belongs to partition {owner} of {}, not to partition {here}: if the group was created \
         again, restart the client",
        placement.slots.partitions()
    );
    Err(Error::new(ErrorCode::WrongPartition, message))
}
