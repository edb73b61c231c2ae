//! The record of the protocol that a replica belongs to.
//!
//! All protocols can read the same log, but they differ in which replicas have an acknowledged write. So a start with
//! another protocol could lose writes.

use std::path::Path;

use synod_protocol::ProtocolKind;
use synod_storage::disk::replace_file;
use synod_types::{Error, ErrorCode};

use super::Host;
use crate::disk::replica_dir::ReplicaDirError;
use crate::host::handle::ReplicaHandle;

/// Name of the file in the directory of a replica. Without it, the protocol is Raft.
const FILE: &str = "protocol";

/// The content of the file.
const fn name(protocol: ProtocolKind) -> &'static str {
    match protocol {
        ProtocolKind::Raft => "raft",
        ProtocolKind::Log => "log",
        ProtocolKind::Paxos => "paxos",
    }
}

impl Host {
    /// Records the protocol of this node durably. Call it before the replica gets an identity.
    pub(super) fn record_protocol(&self, dir: &Path) -> Result<(), ReplicaDirError> {
        let own = name(self.config.protocol);
        self.disk.create_dir_all(dir)?;
        if self.recorded_protocol(dir)? != own {
            replace_file(&*self.disk, dir, FILE, own.as_bytes())?;
        }
        Ok(())
    }

    /// Rejects a replica of another protocol. It must not count as failed, because its intact data would be replaced.
    pub(super) fn check_protocol(&self, handle: &ReplicaHandle) -> Result<(), Error> {
        let Ok(Some(_)) = self.identity_of(handle) else { return Ok(()) };
        let (recorded, own) = (self.recorded_protocol(handle.dir().path())?, name(self.config.protocol));
        if recorded == own {
            return Ok(());
        }
        let message = format!(
            "replica {} has protocol {recorded}, not {own}: start the node with --protocol {recorded}",
            handle.name()
        );
        Err(Error::new(ErrorCode::Conflict, message))
    }

    fn recorded_protocol(&self, dir: &Path) -> Result<String, ReplicaDirError> {
        let path = dir.join(FILE);
        if !self.disk.exists(&path)? {
            return Ok(name(ProtocolKind::Raft).to_owned());
        }
        let mut content = vec![0_u8; 16];
        let bytes = self.disk.open(&path)?.read_at(0, &mut content)?;
        content.truncate(bytes);
        Ok(content.trim_ascii().escape_ascii().to_string())
    }
}
