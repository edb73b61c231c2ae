//! Keeps clients without the etcd permission out of the keyspaces whose Auth is enabled.
//!
//! The check is not part of the log, so the result of a logged command does not depend on it:
//!
//! - A read and each delivery of a watch are checked against the state that they come from. So a follower that lags returns only
//!   data from before Auth was enabled.
//! - The leader checks a write when it admits it. That needs certainty about the state in which the write will be executed. So
//!   it admits none while a command that might enable Auth is in flight, or before it has applied the entries of earlier leaders.
//!   Writes that it has admitted earlier stay ahead of that command in the queue.

use synod_primitives::{
    any_protected_keyspace, etcd_level_of_command, etcd_level_of_query, protected_keyspace,
};
use synod_proto::log::v1::Proposal;
use synod_proto::primitive::v1::{Command, Description};
use synod_storage::state::Fault;
use synod_types::{AccessLevel, Error, ErrorCode, EtcdPermission, PrimitiveId, PrimitiveKind, Reason};

use crate::event::ClientId;
use crate::reads::Read;
use crate::reads::watches::WatchId;
use crate::replica::Replica;

impl Replica {
    /// Checks that a caller can get a copy of the whole state, which includes the key that signs the tokens of etcd's users.
    ///
    /// # Errors
    /// [`ErrorCode::Forbidden`].
    pub fn check_etcd_copy(&self, permission: EtcdPermission) -> Result<(), Error> {
        let level = AccessLevel::Administer;
        if permission.allows(level) {
            return Ok(());
        }
        let keyspace = any_protected_keyspace(self.machine.store(), self.machine.query_environment())?;
        self.check_etcd_level(permission, Some(level), keyspace.as_ref())
    }

    /// Checks a write before it is queued.
    pub(super) fn check_etcd_write(
        &mut self,
        client: ClientId,
        proposal: &Proposal,
        command: &Command,
    ) -> Result<(), Error> {
        let primitive = PrimitiveId(command.primitive);
        let Some(permission) = self.limited_etcd_permission(client, primitive) else { return Ok(()) };
        let keyspace = self.protected_keyspace(primitive)?;
        let level = keyspace.as_ref().and_then(|keyspace| etcd_level_of_command(command, keyspace));
        // An earlier attempt of the request might still be in the log.
        let has_session = proposal.session_id != 0 || proposal.chosen_session.is_some();
        if self.machine.applied().term != self.protocol.leadership().term {
            let error = Error::new(ErrorCode::Unavailable, "the new leader is not ready yet: try again");
            return Err(error.with_ambiguity(has_session));
        }
        if self.proposals.might_enable_auth(primitive) {
            let error = Reason::WriteInProgress.error("etcd's Auth is being enabled: try again");
            return Err(error.with_ambiguity(has_session));
        }
        match self.check_etcd_level(permission, level, keyspace.as_ref()) {
            // It was executed before Auth was enabled, so the log only repeats its result.
            Err(_) if self.machine.has_result_of(proposal)? => Ok(()),
            checked => checked,
        }
    }

    /// Checks a read when it is served.
    pub(super) fn check_etcd_read(&self, client: ClientId, read: &Read) -> Result<(), Error> {
        let (primitive, level) = match read {
            Read::KeepAlive(_) => return Ok(()),
            Read::Query(query) => {
                (PrimitiveId(query.primitive), query.operation.as_ref().and_then(etcd_level_of_query))
            }
            Read::Scan(scan) => (PrimitiveId(scan.primitive), Some(AccessLevel::Read)),
            Read::Watch(filter, ..) => (filter.primitive, Some(AccessLevel::Read)),
        };
        self.check_etcd_access(client, primitive, level)
    }

    /// Checks a watch before each delivery, because Auth can have been enabled since its start.
    pub(super) fn check_etcd_watch(&self, watch: WatchId) -> Result<(), Error> {
        let Some(primitive) = self.watches.primitive_of(watch) else { return Ok(()) };
        self.check_etcd_access(watch.0, primitive, Some(AccessLevel::Read))
    }

    fn check_etcd_access(
        &self,
        client: ClientId,
        primitive: PrimitiveId,
        level: Option<AccessLevel>,
    ) -> Result<(), Error> {
        let Some(permission) = self.limited_etcd_permission(client, primitive) else { return Ok(()) };
        self.check_etcd_level(permission, level, self.protected_keyspace(primitive)?.as_ref())
    }

    /// The permission of a client, if a primitive is a keyspace and the permission does not allow everything.
    fn limited_etcd_permission(&self, client: ClientId, primitive: PrimitiveId) -> Option<EtcdPermission> {
        let permission =
            primitive.has_kind(PrimitiveKind::Keyspace).then(|| self.etcd_permissions.get(&client));
        permission.flatten().copied().filter(|permission| !permission.allows(AccessLevel::Administer))
    }

    fn protected_keyspace(&self, primitive: PrimitiveId) -> Result<Option<Description>, Fault> {
        protected_keyspace(self.machine.store(), self.machine.query_environment(), primitive)
    }

    fn check_etcd_level(
        &self,
        permission: EtcdPermission,
        required: Option<AccessLevel>,
        protected: Option<&Description>,
    ) -> Result<(), Error> {
        match required.zip(protected) {
            Some((level, keyspace)) if !permission.allows(level) => {
                Err(EtcdPermission::denial(level, &self.machine.configuration().group, &keyspace.name))
            }
            _ => Ok(()),
        }
    }
}
