//! The callers that this node rejects.
//!
//! An administrator sends the list to each node, and each node passes its list on to its peers. So a node
//! that was down, or has lost its disk, gets the list without the controller. The list with the highest version applies.

use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use prost::Message as _;
use synod_grants::internal::revocations::{self, Credential};
use synod_proto::access::v1::{CallerKind, RevocationList};
use synod_storage::disk::{RealDisk, replace_file};
use synod_types::{Error, ErrorCode};
use tokio::sync::{Mutex, watch};
use xxhash_rust::xxh3::xxh3_64;

use crate::net::tls::unix_time;

/// PERSISTED, in the data directory: the XXH3-64 hash of an encoded [`RevocationList`] in little-endian order, and then that list.
const FILE: &str = "revocations";

/// A version is a time in milliseconds. Without a bound, one list could prevent all later ones.
const VERSION_LEAD_MAX: Duration = Duration::from_secs(24 * 3_600);

const RETRY_INTERVAL: Duration = Duration::from_secs(10);

/// Follows the list of a node.
pub(crate) type Revoked = watch::Receiver<RevocationList>;

/// The list of a node, and its file.
#[derive(Debug)]
pub(crate) struct Revocations {
    dir: PathBuf,
    list: watch::Sender<RevocationList>,
    /// The version in the file. Only one task writes at a time.
    stored: Arc<Mutex<u64>>,
}

impl Revocations {
    /// Reads the file. A damaged one must not stop the node, because that would also stop the callers that are not revoked.
    pub(crate) fn open(dir: &Path) -> Self {
        let list = read(&dir.join(FILE)).unwrap_or_else(|error| {
            tracing::error!(
                error,
                "cannot read the revoked callers, waiting for the list of another node or an administrator"
            );
            RevocationList::default()
        });
        Self {
            dir: dir.to_owned(),
            stored: Arc::new(Mutex::new(list.version)),
            list: watch::Sender::new(list),
        }
    }

    pub(crate) fn follow(&self) -> Revoked {
        self.list.subscribe()
    }

    /// Applies a list. [`Revocations::store`] makes it durable.
    ///
    /// # Errors
    /// [`ErrorCode::Conflict`] if the node has another list with this or a higher version, and [`ErrorCode::Invalid`].
    pub(crate) fn replace(&self, list: &RevocationList) -> Result<(), Error> {
        revocations::check(&list.entries)?;
        if Duration::from_millis(list.version) > unix_time() + VERSION_LEAD_MAX {
            let message =
                "the version of the list is a time far in the future: synchronize the clocks of the hosts";
            return Err(Error::new(ErrorCode::Invalid, message));
        }
        let is_new = self.list.send_if_modified(|current| {
            let is_newer = list.version > current.version;
            if is_newer {
                current.clone_from(list);
            }
            is_newer
        });
        if is_new {
            tracing::info!(version = list.version, entries = list.entries.len(), "revoked callers changed");
        } else if *self.list.borrow() != *list {
            let message = "the node has a newer list of revoked callers: read its status, and try again";
            return Err(Error::new(ErrorCode::Conflict, message));
        }
        Ok(())
    }

    /// Stores each new list, and tries again while the disk fails. Never returns.
    pub(crate) async fn keep_stored(self: Arc<Self>) {
        let mut list = self.follow();
        loop {
            match self.store().await {
                Ok(()) => drop(list.changed().await),
                Err(error) => {
                    tracing::warn!(%error, "cannot store the revoked callers, will retry");
                    tokio::time::sleep(RETRY_INTERVAL).await;
                }
            }
        }
    }

    /// Writes the current list, unless the file has it.
    pub(crate) async fn store(&self) -> Result<(), Error> {
        let mut stored = self.stored.clone().lock_owned().await;
        let list = self.list.borrow().clone();
        if list.version == *stored {
            return Ok(());
        }
        let dir = self.dir.clone();
        let encoded = list.encode_to_vec();
        let bytes = [&xxh3_64(&encoded).to_le_bytes()[..], &encoded].concat();
        // The thread has the lock, because it continues if the caller gives up.
        let write = move || replace_file(&RealDisk, &dir, FILE, &bytes).map(|()| *stored = list.version);
        let written = tokio::task::spawn_blocking(write).await;
        let failed = |why: String| {
            Error::new(ErrorCode::Unavailable, format!("the revocations apply, but cannot be stored: {why}"))
        };
        written.map_err(|error| failed(error.to_string()))?.map_err(|error| failed(error.to_string()))
    }
}

fn read(path: &Path) -> Result<RevocationList, String> {
    let bytes = match std::fs::read(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(RevocationList::default()),
        read => read.map_err(|error| format!("{}: {error}", path.display()))?,
    };
    let intact =
        bytes.split_first_chunk().filter(|(hash, encoded)| u64::from_le_bytes(**hash) == xxh3_64(encoded));
    let list = intact.and_then(|(_, encoded)| RevocationList::decode(encoded).ok());
    list.ok_or_else(|| format!("{} is damaged", path.display()))
}

/// Checks that a list does not revoke a credential.
///
/// # Errors
/// [`ErrorCode::Unauthenticated`], with what to do.
pub(crate) fn check(list: &RevocationList, credential: Credential<'_>) -> Result<(), Error> {
    let entries = list.entries.iter().filter(|entry| credential.is_revoked_by(entry));
    let Some(entry) = entries.min_by_key(|entry| entry.issued_before_ms) else { return Ok(()) };
    let name = synod_types::shortened(credential.name);
    let (what, renewal) = match credential.kind {
        CallerKind::User => (format!("the access of user \"{name}\""), "get a new grant from the controller"),
        CallerKind::Certificate => (
            format!("the certificate \"{name}\""),
            "use one with another name, or one that was issued at least an hour after the revocation",
        ),
        _ => (
            format!("the certificate \"{name}\""),
            "use a newer one, from its Secret or from `synod group certificates`",
        ),
    };
    let remedy = match entry.issued_before_ms {
        0 => {
            "ask an administrator to admit new credentials with `issuedBefore`, in the list `revoked` of the group"
        }
        _ => renewal,
    };
    Err(Error::new(ErrorCode::Unauthenticated, format!("{what} is revoked: {remedy}")))
}

#[cfg(test)]
mod tests {
    use synod_proto::access::v1::Revocation;

    use super::*;

    fn list(version: u64, name: &str) -> RevocationList {
        let entry = Revocation { kind: CallerKind::User.into(), name: name.to_owned(), issued_before_ms: 0 };
        RevocationList { version, entries: vec![entry] }
    }

    #[tokio::test]
    async fn only_a_newer_list_applies_and_it_survives_a_restart() {
        let dir = tempfile::tempdir().unwrap();
        let revocations = Revocations::open(dir.path());
        for (sent, expected) in [
            (list(5, "a"), Ok(())),
            (list(5, "a"), Ok(())),
            (list(5, "b"), Err(ErrorCode::Conflict)),
            (list(4, "b"), Err(ErrorCode::Conflict)),
            (list(6, ""), Err(ErrorCode::Invalid)),
            (list(u64::MAX, "b"), Err(ErrorCode::Invalid)),
        ] {
            assert_eq!(revocations.replace(&sent).map_err(|error| error.code()), expected);
            revocations.store().await.unwrap();
            assert_eq!(*Revocations::open(dir.path()).follow().borrow(), list(5, "a"));
        }
    }

    #[tokio::test]
    async fn list_applies_although_the_disk_fails_and_is_stored_later() {
        let parent = tempfile::tempdir().unwrap();
        let dir = parent.path().join("missing");
        let revocations = Revocations::open(&dir);
        revocations.replace(&list(5, "a")).unwrap();
        assert!(revocations.store().await.unwrap_err().message().contains("cannot be stored"));
        assert_eq!(*revocations.follow().borrow(), list(5, "a"));
        std::fs::create_dir(&dir).unwrap();
        revocations.store().await.unwrap();
        assert_eq!(read(&dir.join(FILE)), Ok(list(5, "a")));
    }

    #[tokio::test]
    async fn damaged_file_gives_way_to_any_list() {
        let dir = tempfile::tempdir().unwrap();
        let revocations = Revocations::open(dir.path());
        revocations.replace(&list(5, "a")).unwrap();
        revocations.store().await.unwrap();
        let intact = std::fs::read(dir.path().join(FILE)).unwrap();
        for position in 0..intact.len() {
            let mut bytes = intact.clone();
            bytes[position] ^= 1;
            std::fs::write(dir.path().join(FILE), bytes).unwrap();
            assert_eq!(Revocations::open(dir.path()).follow().borrow().version, 0, "{position}");
        }
    }
}
