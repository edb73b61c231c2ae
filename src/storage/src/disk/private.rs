//! Keeps the other users of a host out of a directory with data. The mode of that directory protects everything below it.

use std::fs::{self, Permissions};
use std::io;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;

use super::{Disk as _, RealDisk};

const OF_GROUP_AND_OTHERS: u32 = 0o077;
const OTHERS_CAN_ENTER: u32 = 0o001;
/// Marks a directory that all users share, such as `/tmp`.
const STICKY: u32 = 0o1000;

/// Creates a directory if it is missing, and gives it the mode 0700.
///
/// Only its owner can do that. If the directory of another owner is closed to all but its group, it stays as it is: that is how
/// Kubernetes hands a volume to a pod with a new user ID.
///
/// # Errors
/// If other users can still enter the directory. The message has the fix.
pub fn make_private(dir: &Path) -> io::Result<()> {
    RealDisk.create_dir_all(dir).map_err(io::Error::other)?;
    let before = mode(dir)?;
    if before & OF_GROUP_AND_OTHERS != 0 && before & STICKY == 0 {
        // Only the resulting mode counts, because some file systems ignore this call without an error.
        let _ = fs::set_permissions(dir, Permissions::from_mode(before & !OF_GROUP_AND_OTHERS));
    }
    for above in dir.canonicalize()?.ancestors() {
        if mode(above)? & OTHERS_CAN_ENTER == 0 {
            return Ok(());
        }
    }
    let dir = dir.display();
    let fix = if before & STICKY == 0 {
        format!("run `chmod o-rwx {dir}` as its owner, or mount its file system with a mode such as 0770")
    } else {
        "all users share it, so use a directory in it".to_owned()
    };
    let message = format!("other users can read \"{dir}\", and its mode cannot be changed: {fix}");
    Err(io::Error::new(io::ErrorKind::PermissionDenied, message))
}

fn mode(path: &Path) -> io::Result<u32> {
    Ok(fs::metadata(path)?.permissions().mode() & 0o7777)
}
