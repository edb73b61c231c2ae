//! Permissions of clients.
//!
//! A driver that authenticates clients reports the [`Caller`] of each before its first request. Clients without a caller
//! can do everything.
//!
//! ```text
//!   Caller + write ──► Proposal with user and Restriction ──► log ──► checked by every replica when it is applied
//!   Caller + read  ──► checked when it is served
//! ```
//!
//! Requests name a primitive by its ID, a hash that anyone can compute. So the state decides to which application the
//! primitive belongs. For writes, only the state in which the command is executed is certain.
//!
//! Out of scope: how clients are authenticated.

use std::collections::BTreeMap;
use std::sync::Arc;

use synod_primitives::{application_of, application_of_command, required_level, required_level_of_query};
use synod_proto::log::v1::{Proposal, Restriction};
use synod_proto::primitive::v1::command::Operation as Write;
use synod_proto::primitive::v1::query::Operation as Query;
use synod_proto::primitive::v1::{self as primitive, Command};
use synod_storage::state::{Fault, StateRead};
use synod_types::{AccessLevel, Error, ErrorCode, PrimitiveId};

use crate::event::ClientId;
use crate::machine::Machine;
use crate::reads::Read;
use crate::reads::usage::User;

/// An authenticated user and its permissions.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Caller {
    /// Identifies the user: sessions can be used only by the user that opened them. Not 0.
    pub id: u64,
    /// The name of the user, for error messages.
    pub name: String,
    /// The permission for all applications.
    pub level: Option<AccessLevel>,
    /// Additional permissions for single applications.
    pub applications: BTreeMap<String, AccessLevel>,
}

impl Caller {
    /// The applications that the user can access at this level, or `None` if there is no restriction.
    fn restriction(&self, level: AccessLevel) -> Option<Restriction> {
        if self.level >= Some(level) {
            return None;
        }
        let allowed = self.applications.iter().filter(|(_, allowed)| **allowed >= level);
        let applications = allowed.map(|(application, _)| application.clone()).collect();
        Some(Restriction { applications, user_name: self.name.clone(), level: level.number() })
    }
}

/// The error for a user that cannot access an application, or all applications if there is none.
fn denial(restriction: &Restriction, group: &str, application: Option<&str>) -> Error {
    let level = AccessLevel::from_number(restriction.level).unwrap_or(AccessLevel::Administer);
    level.denial(&restriction.user_name, group, application)
}

/// Checks that a restriction allows an application, or all applications if there is none.
fn check(restriction: &Restriction, group: &str, application: Option<&str>) -> Result<(), Error> {
    let is_allowed = |application| restriction.applications.iter().any(|allowed| allowed == application);
    if application.is_some_and(is_allowed) { Ok(()) } else { Err(denial(restriction, group, application)) }
}

/// Checks that a restriction allows a command in the state in which it is executed. The inner error is the result of the
/// command.
pub(crate) fn check_command(
    store: &dyn StateRead,
    group: &str,
    restriction: &Restriction,
    command: &Command,
) -> Result<Result<(), Error>, Fault> {
    if is_for_group(command) {
        return Ok(check(restriction, group, None));
    }
    match application_of_command(store, command)? {
        Some(application) => Ok(check(restriction, group, Some(&application))),
        // It does nothing.
        None if matches!(command.operation, Some(Write::Delete(_))) => Ok(Ok(())),
        None => Ok(Err(missing())),
    }
}

/// Whether a command requires the permission for all applications. The records of an undo can affect the whole partition.
const fn is_for_group(command: &Command) -> bool {
    matches!(command.operation, Some(Write::Undo(_)))
}

/// The error for a primitive without an application: the client must create it first.
fn missing() -> Error {
    Error::new(ErrorCode::UnknownPrimitive, "no such primitive on this partition")
}

/// The users of clients. Clients that are not in it can do everything.
#[derive(Debug, Default)]
pub(crate) struct Callers(BTreeMap<ClientId, Arc<Caller>>);

impl Callers {
    pub(crate) fn insert(&mut self, client: ClientId, caller: Arc<Caller>) {
        self.0.insert(client, caller);
    }

    pub(crate) fn remove(&mut self, client: ClientId) {
        self.0.remove(&client);
    }

    /// The user of a client.
    pub(crate) fn user_of(&self, client: ClientId) -> User {
        self.0.get(&client).map(|caller| caller.id)
    }

    /// Adds the user of the client and its restrictions to a proposal.
    ///
    /// # Errors
    /// [`ErrorCode::Forbidden`] if the user can execute the command on no application.
    pub(crate) fn authorize(
        &self,
        client: ClientId,
        proposal: Proposal,
        command: Option<&Command>,
        machine: &Machine,
    ) -> Result<Proposal, Error> {
        let Some(caller) = self.0.get(&client) else { return Ok(proposal) };
        let restriction = match command {
            Some(command) => {
                let level = command.operation.as_ref().map_or(AccessLevel::Administer, required_level);
                // The primitive stores the fencing token, also if the operation only reads.
                let level = if command.guard.is_some() { level.max(AccessLevel::Write) } else { level };
                let restriction = caller.restriction(level);
                if let Some(nowhere) = restriction.as_ref().filter(|it| it.applications.is_empty()) {
                    let application = application_of_command(machine.store(), command).ok().flatten();
                    let application = application.filter(|_| !is_for_group(command));
                    let group = &machine.configuration().group;
                    return Err(denial(nowhere, group, application.as_deref()));
                }
                restriction
            }
            None => None,
        };
        Ok(Proposal { user: caller.id, restriction, ..proposal })
    }

    /// Checks that a client can execute a read. The inner error is the reply.
    pub(crate) fn check_read(
        &self,
        client: ClientId,
        read: &Read,
        machine: &Machine,
    ) -> Result<Result<(), Error>, Fault> {
        let Some(caller) = self.0.get(&client) else { return Ok(Ok(())) };
        if let Read::KeepAlive(session) = read {
            return machine.check_session_user(*session, caller.id);
        }
        let level = match read {
            Read::Query(query) => query.operation.as_ref().map_or(AccessLevel::Read, required_level_of_query),
            _ => AccessLevel::Read,
        };
        let Some(restriction) = caller.restriction(level) else { return Ok(Ok(())) };
        let group = &machine.configuration().group;
        let primitive = match read {
            Read::KeepAlive(_) => return Ok(Ok(())),
            Read::Query(query)
                if let primitive::Query { primitive, operation: Some(Query::Describe(describe)), .. } =
                    &**query =>
            {
                let application = Some(&*describe.application).filter(|application| !application.is_empty());
                let checked = check(&restriction, group, application);
                // The query can name a primitive and, in addition, a name in any application.
                if *primitive == 0 || (application.is_some() && checked.is_err()) {
                    return Ok(checked);
                }
                *primitive
            }
            Read::Query(query) => query.primitive,
            Read::Scan(scan) => scan.primitive,
            Read::Watch(filter, ..) => filter.primitive.get(),
        };
        // A watch also gets the events of a primitive that is created later.
        let (is_watch, proven) = match read {
            Read::Watch(_, _, application) => (true, application.clone()),
            _ => (false, None),
        };
        Ok(match application_of(machine.store(), PrimitiveId(primitive))?.or(proven) {
            Some(application) => check(&restriction, group, Some(&application)),
            None if is_watch => Err(missing()),
            None => Ok(()),
        })
    }
}
