//! The lock of the data directory: only one supervisor can use it.

use std::fs::{File, OpenOptions, TryLockError};
use std::io::{Read as _, Seek as _, Write as _};
use std::path::Path;

use anyhow::{Context as _, bail};

/// Name of the lock file. It contains a dot, so it is not a valid name of a namespace.
const FILE: &str = "supervisor.lock";

/// The lock. It is released when this is dropped or the process ends.
#[derive(Debug)]
pub(crate) struct Lock {
    _file: File,
}

/// Locks an existing directory. `shown` is its path for messages.
pub(crate) fn take(dir: &Path, shown: &str) -> anyhow::Result<Lock> {
    let path = dir.join(FILE);
    let cannot = || format!("cannot lock the data directory \"{shown}\"");
    let mut options = OpenOptions::new();
    options.read(true).write(true).create(true).truncate(false);
    let mut file = options.open(&path).with_context(cannot)?;
    match file.try_lock() {
        Ok(()) => {}
        Err(TryLockError::WouldBlock) => {
            let mut holder = String::new();
            // The process ID is only for the message.
            let _ = file.read_to_string(&mut holder);
            let holder = holder.trim();
            let holder = if holder.is_empty() { String::new() } else { format!(" (process {holder})") };
            bail!(
                "the data directory \"{shown}\" is in use by another `synod dev`{holder}: stop that process, or use \
                 another directory with --data-dir"
            );
        }
        Err(TryLockError::Error(error)) => return Err(error).with_context(cannot),
    }
    file.set_len(0)
        .and_then(|()| file.rewind())
        .and_then(|()| writeln!(file, "{}", std::process::id()))
        .with_context(cannot)?;
    Ok(Lock { _file: file })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn second_lock_fails_with_process_id_of_holder() {
        let dir = tempfile::tempdir().unwrap();
        let first = take(dir.path(), ".synod").unwrap();
        let error = take(dir.path(), ".synod").unwrap_err().to_string();
        assert!(error.contains(&format!("(process {})", std::process::id())), "{error}");
        assert!(error.contains("--data-dir"), "{error}");
        drop(first);
        take(dir.path(), ".synod").unwrap();
    }
}
