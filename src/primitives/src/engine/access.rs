//! What access control and the audit log must know about commands and primitives.

use std::borrow::Cow;

use synod_proto::primitive::v1::command::Operation;
use synod_proto::primitive::v1::query::Operation as Query;
use synod_proto::primitive::v1::{Command, Description};
use synod_storage::state::{Fault, StateRead};
use synod_types::{AccessLevel, PrimitiveId};

use crate::engine::context::Failure;
use crate::engine::registry;
use crate::engine::state_machine::state_machine;

/// The permission that an operation requires. Scans and watches require [`AccessLevel::Read`].
pub fn required_level(operation: &Operation) -> AccessLevel {
    match (operation, operation.kind()) {
        (Operation::Create(_) | Operation::ConfirmFence(_), _) => AccessLevel::Write,
        (_, Some(kind)) => state_machine(kind).required_level(operation),
        (_, None) => AccessLevel::Administer,
    }
}

/// The permission that a query requires.
pub fn required_level_of_query(operation: &Query) -> AccessLevel {
    operation.kind().map_or(AccessLevel::Read, |kind| state_machine(kind).required_level_of_query(operation))
}

/// The key, element or candidate that an operation changes. Several keys are separated by commas. Empty if the operation
/// changes the whole primitive.
pub fn keys_of(operation: &Operation) -> Cow<'_, str> {
    operation.kind().map_or("".into(), |kind| state_machine(kind).key_of(operation))
}

/// The key or element that a query reads. Empty if it reads the whole primitive.
pub fn key_of_query(operation: &Query) -> &str {
    operation.kind().map_or("", |kind| state_machine(kind).key_of_query(operation))
}

/// The application and the name of a primitive. `None` if it does not exist, or the store cannot be read.
pub fn name_of(store: &dyn StateRead, primitive: PrimitiveId) -> Option<(String, String)> {
    let description = registry::description_of(store, primitive).ok().flatten()?;
    Some((description.application, description.name))
}

/// The application of a primitive, or `None` if the primitive does not exist.
///
/// # Errors
/// [`Fault`] if the store cannot be read.
pub fn application_of(store: &dyn StateRead, primitive: PrimitiveId) -> Result<Option<String>, Fault> {
    Ok(description_of(store, primitive)?.map(|description| description.application))
}

/// Whether a primitive exists.
///
/// # Errors
/// [`Fault`] if the store cannot be read.
pub fn is_registered(store: &dyn StateRead, primitive: PrimitiveId) -> Result<bool, Fault> {
    Ok(registry::find(store, primitive).map_err(fault)?.is_some())
}

/// The description of a primitive, or `None` if the primitive does not exist.
///
/// # Errors
/// [`Fault`] if the store cannot be read.
pub fn description_of(store: &dyn StateRead, primitive: PrimitiveId) -> Result<Option<Description>, Fault> {
    registry::description_of(store, primitive).map_err(fault)
}

/// The descriptions of all primitives, in the order of their IDs.
pub fn descriptions(store: &dyn StateRead) -> impl Iterator<Item = Result<Description, Fault>> {
    registry::descriptions(store).map(|description| description.map_err(fault))
}

pub(crate) fn fault(failure: Failure) -> Fault {
    match failure {
        Failure::Fault(fault) => fault,
        Failure::Rejected(error) => Fault::new(error.to_string()),
    }
}

/// The application that a command accesses, or `None` if its primitive does not exist and the command does not create it.
///
/// # Errors
/// [`Fault`] if the store cannot be read.
pub fn application_of_command(store: &dyn StateRead, command: &Command) -> Result<Option<String>, Fault> {
    match &command.operation {
        Some(Operation::Create(create)) => Ok(Some(create.application.clone())),
        _ => {
            let existing = application_of(store, PrimitiveId(command.primitive))?;
            Ok(existing.or_else(|| command.first_use.as_ref().map(|create| create.application.clone())))
        }
    }
}

#[cfg(test)]
mod tests {
    use synod_proto::etcd::etcdserverpb::request_op::Request;
    use synod_proto::etcd::etcdserverpb::{
        DeleteRangeRequest, PutRequest, RangeRequest, RequestOp, TxnRequest,
    };
    use synod_proto::keyspace::v1 as keyspace;

    use super::*;

    #[test]
    fn audit_log_gets_the_keys_of_a_keyspace() {
        let only = |request| vec![RequestOp { request: Some(request) }];
        let put = PutRequest { key: "a".into(), value: "secret".into(), ..Default::default() };
        let delete = DeleteRangeRequest { key: "b".into(), range_end: "c".into(), ..Default::default() };
        let nested = TxnRequest { success: only(Request::RequestDeleteRange(delete)), ..Default::default() };
        let (success, failure) = (only(Request::RequestPut(put)), only(Request::RequestTxn(nested)));
        let transaction = Some(TxnRequest { success, failure, ..Default::default() });
        let write = keyspace::TransactRequest { transaction, ..Default::default() };
        assert_eq!(keys_of(&Operation::KeyspaceTransact(write)), "a,b..c");
        let range = Some(RangeRequest { key: b"d\xff".as_slice().into(), ..Default::default() });
        let read = keyspace::RangeRequest { range, ..Default::default() };
        assert_eq!(key_of_query(&Query::KeyspaceRange(read)), "d");
    }
}
