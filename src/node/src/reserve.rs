//! For a node that knows its group before it has data.

use synod_types::{Error, ErrorCode};

use crate::node::Node;

impl Node {
    /// Lists all partitions of a group as hosted here. Clients of a replica without data then try another node, instead of concluding
    /// that the group does not exist. Writes nothing.
    ///
    /// # Errors
    /// [`ErrorCode::Conflict`] if the node has data of another group, or of another number of partitions. The message starts with
    /// the name of the argument.
    pub fn reserve(&self, group: &str, partitions: u32) -> Result<(), Error> {
        let conflict = |message: String| Err(Error::new(ErrorCode::Conflict, message));
        if let Some(other) = self.host.handles().iter().find(|handle| handle.group() != group) {
            let other = other.group();
            return conflict(format!(
                "group: the data is that of \"{other}\": use this name, or another data directory"
            ));
        }
        if let Some(stored) = self.host.placement(group).ok().map(|slots| slots.partitions())
            && stored != partitions
        {
            return conflict(format!("partitions: the number cannot be changed: leave it at {stored}"));
        }
        (0..partitions).try_for_each(|partition| self.host.handle(group, partition).map(drop))
    }

    /// Waits until the replica of a partition has data and runs.
    pub async fn until_running(&self, group: &str, partition: u32) {
        let mut changes = self.host.changes();
        while self.host.running(group, partition).is_err() && changes.changed().await.is_ok() {}
    }
}
