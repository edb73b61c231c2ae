//! Checks that the directory of a replica belongs to this node, group, partition and protocol.
//!
//! - The member ID of a copied directory belongs to the original. If the copy took part as well, one member would vote
//!   twice, and the group would lose the member that had its place on this node.
//! - All protocols can read the same log, but they differ in which replicas have an acknowledged write. So a start with
//!   another protocol could lose writes.

use std::path::Path;

use synod_protocol::ProtocolKind;
use synod_storage::disk::replace_file;
use synod_storage::identity::{Identity, IdentityError};
use synod_types::{Error, ErrorCode};

use super::Host;
use crate::disk::replica_dir::ReplicaDirError;
use crate::host::handle::ReplicaHandle;

/// Name of the file in the directory of a replica. Releases wrote none for Raft.
const PROTOCOL_FILE: &str = "protocol";

/// The content of the file.
const fn name(protocol: ProtocolKind) -> &'static str {
    match protocol {
        ProtocolKind::Raft => "raft",
        ProtocolKind::Log => "log",
        ProtocolKind::Paxos => "paxos",
    }
}

const KNOWN: [ProtocolKind; 3] = [ProtocolKind::Raft, ProtocolKind::Log, ProtocolKind::Paxos];

fn is_known(recorded: &str) -> bool {
    KNOWN.map(name).contains(&recorded)
}

impl Host {
    /// The identity of a replica, or `None` if it is uninitialized. Rebuilds a damaged or missing file if the log allows it.
    ///
    /// # Errors
    /// If the identity is unreadable, or belongs to another replica.
    pub(super) fn identity_of(&self, handle: &ReplicaHandle) -> Result<Option<Identity>, Error> {
        let found = handle.dir().identity();
        if matches!(found, Ok(None) | Err(ReplicaDirError::Identity(IdentityError::Damaged { .. })))
            && let Some(rebuilt) =
                handle.dir().rebuild_identity(&self.config.name, handle.group(), handle.partition())
        {
            tracing::warn!(replica = handle.name(), "damaged or missing identity, rebuilt from the log");
            return Ok(Some(rebuilt));
        }
        let Some(identity) = found.map_err(Error::from)? else { return Ok(None) };
        let Identity { node, group, partition, .. } = &identity;
        // Release `cd5f0c6` did not record the node.
        let node = if node.is_empty() { &self.config.name } else { node };
        let owner = (node.as_str(), group.as_str(), partition.get());
        if owner == (self.config.name.as_str(), handle.group(), handle.partition()) {
            return Ok(Some(identity));
        }
        let message = format!(
            "its files were copied from partition {partition} of group \"{group}\" on {node}: move \"{}\" away",
            handle.dir().path().display()
        );
        Err(Error::new(ErrorCode::Conflict, message))
    }

    /// Records the protocol of this node durably. Call it before the replica gets an identity.
    pub(super) fn record_protocol(&self, dir: &Path) -> Result<(), ReplicaDirError> {
        let own = name(self.config.protocol);
        self.disk.create_dir_all(dir)?;
        if self.recorded_protocol(dir)?.as_deref() != Some(own) {
            replace_file(&*self.disk, dir, PROTOCOL_FILE, own.as_bytes())?;
        }
        Ok(())
    }

    /// Rejects a replica of another protocol. It must not count as failed, because its intact data would be replaced.
    pub(super) fn check_protocol(&self, handle: &ReplicaHandle) -> Result<(), Error> {
        let Ok(Some(_)) = self.identity_of(handle) else { return Ok(()) };
        let (recorded, own) = (self.recorded_protocol(handle.dir().path())?, name(self.config.protocol));
        let Some(recorded) = recorded.filter(|recorded| recorded != own && is_known(recorded)) else {
            return Ok(());
        };
        let message = format!(
            "replica {} has protocol {recorded}, not {own}: start the node with --protocol {recorded}",
            handle.name()
        );
        Err(Error::new(ErrorCode::Conflict, message))
    }

    /// Checks that this version knows the protocol and the file formats of a replica. Changes nothing.
    pub(super) fn check_versions(&self, handle: &ReplicaHandle) -> Result<(), Error> {
        if let Ok(Some(recorded)) = self.recorded_protocol(handle.dir().path())
            && !is_known(&recorded)
        {
            let message = format!(
                "\"{}\" names the protocol \"{recorded}\", which this version of Synod does not know: update Synod on this node",
                handle.dir().path().join(PROTOCOL_FILE).display()
            );
            return Err(Error::new(ErrorCode::NotSupported, message));
        }
        Ok(handle.dir().check_versions()?)
    }

    /// Checks that a replica with an identity names its protocol. Nothing else proves it, so without that the replica counts as
    /// damaged, and is replaced if a majority is healthy.
    pub(super) fn check_protocol_file(&self, dir: &Path) -> Result<(), Error> {
        let (path, own) = (dir.join(PROTOCOL_FILE), self.config.protocol);
        let is_from_release = own == ProtocolKind::Raft && self.disk.exists(&path) == Ok(false);
        if is_from_release || self.recorded_protocol(dir)?.is_some() {
            return Ok(());
        }
        let message = format!(
            "\"{}\" is damaged or missing: if the group was created with protocol {own}, write \"{own}\" into it and restart \
             the node",
            path.display(),
            own = name(own)
        );
        Err(Error::new(ErrorCode::Corrupt, message))
    }

    /// The name in the file. `None` if the file is missing, or damaged: it has no word, or a known one that is cut short or has one wrong byte.
    fn recorded_protocol(&self, dir: &Path) -> Result<Option<String>, ReplicaDirError> {
        let path = dir.join(PROTOCOL_FILE);
        if !self.disk.exists(&path)? {
            return Ok(None);
        }
        let mut content = vec![0_u8; 16];
        let bytes = self.disk.open(&path)?.read_at(0, &mut content)?;
        content.truncate(bytes);
        let word = content.trim_ascii();
        let is_near = |known: &str| {
            let wrong = known.bytes().zip(word).filter(|(expected, found)| expected != *found).count();
            known.len() >= word.len() && wrong == usize::from(known.len() == word.len())
        };
        let is_intact = word.iter().all(u8::is_ascii_lowercase) && !KNOWN.map(name).into_iter().any(is_near);
        Ok(is_intact.then(|| word.escape_ascii().to_string()))
    }
}
