//! Detection of replica directories that were copied from another node, group or partition.
//!
//! The member ID belongs to the original. If the copy took part as well, one member would vote twice, and the group
//! would lose the member that had its place on this node.

use synod_storage::identity::Identity;
use synod_types::{Error, ErrorCode};

use super::Host;
use crate::host::handle::ReplicaHandle;

impl Host {
    /// The identity of a replica, or `None` if it is uninitialized.
    ///
    /// # Errors
    /// If the identity is unreadable, or belongs to another replica.
    pub(super) fn identity_of(&self, handle: &ReplicaHandle) -> Result<Option<Identity>, Error> {
        let Some(identity) = handle.dir().identity().map_err(Error::from)? else { return Ok(None) };
        let Identity { node, group, partition, .. } = &identity;
        let owner = (node.as_str(), group.as_str(), partition.get());
        if owner == (self.config.name.as_str(), handle.group(), handle.partition()) {
            return Ok(Some(identity));
        }
        let message = format!(
            "its files were copied from partition {partition} of group \"{group}\" on {node}: delete \"{}\"",
            handle.dir().path().display()
        );
        Err(Error::new(ErrorCode::Conflict, message))
    }
}
