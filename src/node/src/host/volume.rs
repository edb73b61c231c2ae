//! The replicas on the volume of a node, in all of its data directories.
//!
//! With this list, the operator does not bootstrap an empty partition on volumes that have data.

use std::path::Path;

use synod_proto::admin::v1::StoredReplica;

use super::Host;

/// Maximum number of replicas in the list: those of several groups with the most partitions that a set can have.
const REPLICAS_MAX: usize = 512;

impl Host {
    /// The replicas with data that were on the volume when the node started.
    pub(crate) fn stored_replicas(&self) -> &[StoredReplica] {
        let volume = self.config.volume_dir.as_deref();
        self.stored_replicas.get_or_init(|| volume.map(|volume| self.search(volume)).unwrap_or_default())
    }

    fn search(&self, volume: &Path) -> Vec<StoredReplica> {
        // A volume can also have files, and directories that only root can read.
        let list = |dir: &Path| self.disk.list(dir).unwrap_or_default();
        let mut found = Vec::new();
        for directory in list(volume) {
            let root = volume.join(&directory).join("replicas");
            for namespace in list(&root) {
                for name in list(&root.join(&namespace)) {
                    let group = format!("{namespace}/{name}");
                    for number in list(&root.join(&group)) {
                        let dir = root.join(&group).join(&number);
                        let has_data =
                            ["log", "snapshots"].iter().any(|part| !list(&dir.join(part)).is_empty());
                        if has_data && let Ok(partition) = number.parse() {
                            found.push(StoredReplica {
                                directory: directory.clone(),
                                group: group.clone(),
                                partition,
                            });
                        }
                        if found.len() == REPLICAS_MAX {
                            return found;
                        }
                    }
                }
            }
        }
        found
    }
}
