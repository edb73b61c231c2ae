//! What a directory needs in addition to the crate `object_store`: permissions, and the removal of unfinished files.

use std::fs::{self, DirBuilder, Permissions};
use std::io::ErrorKind;
use std::os::unix::fs::{DirBuilderExt as _, PermissionsExt as _};
use std::path::Path;
use std::time::Duration;

use synod_types::Result;

use super::local_error;

const OF_OTHERS: u32 = 0o007;

/// Makes sure that only its user and group can enter the directory of a backup. Only the first object `creates` it: if it is
/// missing later, the share is not mounted.
pub(super) fn make_private(dir: &Path, creates: bool) -> Result<()> {
    if creates && !dir.exists() {
        let created = DirBuilder::new().recursive(true).mode(0o777 & !OF_OTHERS).create(dir);
        let synced = created.and_then(|()| fs::File::open(super::parent(dir))?.sync_all());
        synced.map_err(|error| local_error("create", dir, &error))?;
    }
    let metadata = fs::metadata(dir).map_err(|error| local_error("write into", dir, &error))?;
    let mode = metadata.permissions().mode();
    if mode & OF_OTHERS != 0 {
        // Some shares have fixed modes.
        let _ = fs::set_permissions(dir, Permissions::from_mode(mode & !OF_OTHERS));
    }
    Ok(())
}

/// The library writes an object as `NAME#NUMBER`, and hides such files.
pub(super) fn delete_unfinished(dir: &Path, age: Duration) -> Result<()> {
    for entry in fs::read_dir(dir).into_iter().flatten().flatten() {
        let name = entry.file_name();
        let number = name.to_str().and_then(|name| name.split_once('#')?.1.parse::<u32>().ok());
        let unchanged = || entry.metadata().ok()?.modified().ok()?.elapsed().ok();
        if number.is_some() && unchanged() >= Some(age) {
            match fs::remove_file(entry.path()) {
                Err(error) if error.kind() != ErrorKind::NotFound => {
                    return Err(local_error("delete", &entry.path(), &error));
                }
                _ => {}
            }
        }
    }
    Ok(())
}
