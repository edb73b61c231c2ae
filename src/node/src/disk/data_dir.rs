//! The root of the data directory: only this node uses it, and other users of the host cannot read it.

use std::io;
use std::path::Path;

use synod_storage::disk::{DirLock, Disk as _, RealDisk, make_private};

use crate::config::Config;

/// The directory below the root with all data of the replicas.
pub(crate) const REPLICAS: &str = "replicas";

/// Creates the data directory if it is missing, locks it, and makes it private.
pub(crate) fn claim(config: &Config) -> io::Result<Box<dyn DirLock>> {
    let lock = RealDisk.create_dir_all(&config.data_dir).and_then(|()| RealDisk.lock_dir(&config.data_dir));
    let lock = lock.map_err(io::Error::other)?;
    protect(&config.data_dir)?;
    if let Some(volume) = &config.volume_dir {
        protect_earlier_groups(volume);
    }
    Ok(lock)
}

fn protect(data_dir: &Path) -> io::Result<()> {
    // A mount point often belongs to root, but the directories in it belong to the node.
    make_private(data_dir).or_else(|of_root| make_private(&data_dir.join(REPLICAS)).map_err(|_| of_root))
}

/// No other node opens these directories. This one does not need them, so it starts whatever their state is.
fn protect_earlier_groups(volume: &Path) {
    let dirs = RealDisk.list(volume).unwrap_or_default().into_iter().map(|name| volume.join(name));
    for dir in dirs.filter(|dir| dir.join(REPLICAS).is_dir()) {
        if let Err(error) = protect(&dir) {
            tracing::error!(%error, "the data of an earlier group is not private");
        }
    }
}
