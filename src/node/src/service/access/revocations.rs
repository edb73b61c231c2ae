//! The callers that this node rejects.
//!
//! An administrator sends the list to each node, and each node passes its list on to its peers. So a node
//! that was down, or has lost its disk, gets the list without the controller. The list with the highest version applies.
//!
//! The author of a list might not have reached this node, so the node keeps each entry that a new list does not lift. It also applies
//! the entries of its group's file, but does not pass those on: an outdated file must not undo a lift on other nodes.

use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use prost::Message as _;
use synod_grants::revocations::{self, Credential, have_same_entries, not_lifted};
use synod_proto::access::v1::{CallerKind, Revocation, RevocationList};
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
    /// The list that the node stores, reports and passes on.
    list: watch::Sender<RevocationList>,
    /// The entries from the file of the group that no list has taken over or lifted.
    of_group_file: parking_lot::Mutex<RevocationList>,
    /// The entries of both, with the version of `list`.
    in_force: watch::Sender<RevocationList>,
    /// The version in the file. Only one task writes at a time.
    stored: Arc<Mutex<u64>>,
}

impl Revocations {
    /// Reads the file.
    ///
    /// # Errors
    /// If it is damaged or unreadable. Without the list, a node that reaches no peer would serve its data to revoked callers.
    pub(crate) fn open(dir: &Path, of_group_file: &[Revocation]) -> Result<Self, Error> {
        let list = read(&dir.join(FILE)).map_err(|problem| {
            let message = format!(
                "cannot read the revoked callers: {problem}: copy that file from another node, or start this node with an \
                 empty data directory and replace its members"
            );
            Error::new(ErrorCode::Unavailable, message)
        })?;
        // The file does not say how old its entries are, so only an act after this start can end them.
        let since_ms = unix_time().as_millis() as u64;
        let entries = of_group_file.iter().map(|entry| Revocation { since_ms, ..entry.clone() }).collect();
        let revocations = Self {
            dir: dir.to_owned(),
            stored: Arc::new(Mutex::new(list.version)),
            list: watch::Sender::new(list.clone()),
            of_group_file: parking_lot::Mutex::new(RevocationList { entries, ..RevocationList::default() }),
            in_force: watch::Sender::default(),
        };
        revocations.enforce(&list);
        Ok(revocations)
    }

    /// Follows all entries that the node applies.
    pub(crate) fn follow(&self) -> Revoked {
        self.in_force.subscribe()
    }

    /// Follows the list that the nodes share.
    pub(crate) fn follow_shared(&self) -> Revoked {
        self.list.subscribe()
    }

    /// The entries that the node applies only because of the file of its group.
    pub(crate) fn of_group_file(&self) -> Vec<Revocation> {
        self.of_group_file.lock().entries.clone()
    }

    fn enforce(&self, list: &RevocationList) {
        let mut of_group_file = self.of_group_file.lock();
        of_group_file.entries = not_lifted(&of_group_file, list);
        let mut in_force = list.clone();
        in_force.entries.extend(of_group_file.entries.iter().cloned());
        self.in_force.send_replace(in_force);
    }

    /// Applies a list. [`Revocations::store`] makes it durable.
    ///
    /// # Errors
    /// [`ErrorCode::Conflict`] if the node has another list with this or a higher version, and [`ErrorCode::Invalid`].
    pub(crate) fn replace(&self, list: &RevocationList) -> Result<(), Error> {
        revocations::check(&list.entries)?;
        revocations::check(&list.lifts)?;
        if Duration::from_millis(list.version) > unix_time() + VERSION_LEAD_MAX {
            let message =
                "the version of the list is a time far in the future: synchronize the clocks of the hosts";
            return Err(Error::new(ErrorCode::Invalid, message));
        }
        let is_new = self.list.send_if_modified(|current| {
            let is_newer = list.version > current.version;
            if is_newer {
                let kept = not_lifted(current, list);
                current.clone_from(list);
                if !kept.is_empty() {
                    tracing::warn!(
                        entries = kept.len(),
                        "keeping revocations that a newer list lacks but does not lift"
                    );
                    // With a higher version, the other nodes take these entries, too.
                    current.version += 1;
                    current.entries.extend(kept);
                }
                self.enforce(current);
            }
            is_newer
        });
        if is_new {
            tracing::info!(version = list.version, entries = list.entries.len(), "revoked callers changed");
            return Ok(());
        }
        let current = self.list.borrow();
        if current.version != list.version || !have_same_entries(&current.entries, &list.entries) {
            let message = "the node has a newer list of revoked callers: read its status, and try again";
            return Err(Error::new(ErrorCode::Conflict, message));
        }
        Ok(())
    }

    /// Stores each new list, and tries again while the disk fails. Never returns.
    pub(crate) async fn keep_stored(self: Arc<Self>) {
        let mut list = self.follow_shared();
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
    use super::*;

    fn list(version: u64, name: &str) -> RevocationList {
        let entry =
            Revocation { kind: CallerKind::User.into(), name: name.to_owned(), ..Revocation::default() };
        RevocationList { version, entries: vec![entry], lifts: Vec::new() }
    }

    fn lifting(version: u64, name: &str, since_ms: u64) -> RevocationList {
        let lift = Revocation { since_ms, ..list(0, name).entries.remove(0) };
        RevocationList { version, entries: Vec::new(), lifts: vec![lift] }
    }

    fn names(revoked: &Revoked) -> String {
        revoked.borrow().entries.iter().map(|entry| entry.name.as_str()).collect()
    }

    #[test]
    fn bug_newer_list_ends_only_the_entries_that_it_lifts() {
        let revocations = Revocations::open(tempfile::tempdir().unwrap().path(), &[]).unwrap();
        for (sent, version, expected) in [
            (list(5_000, "a"), 5_000, "a"),
            (list(6_000, "b"), 6_001, "ba"),
            (lifting(7_000, "a", 4_000), 7_001, "ba"),
            (lifting(8_000, "a", 5_000), 8_001, "b"),
            (lifting(9_000, "b", 9_000), 9_000, ""),
        ] {
            revocations.replace(&sent).unwrap();
            let shared = revocations.follow_shared();
            assert_eq!((shared.borrow().version, names(&shared).as_str()), (version, expected));
            assert_eq!(names(&revocations.follow()), expected);
        }
    }

    #[test]
    fn entries_of_the_group_file_apply_until_a_later_act_and_are_not_passed_on() {
        let of_file = [list(0, "a").entries, list(0, "b").entries].concat();
        let revocations = Revocations::open(tempfile::tempdir().unwrap().path(), &of_file).unwrap();
        assert_eq!(names(&revocations.follow()), "ab");
        let after_start_ms = unix_time().as_millis() as u64;
        for (sent, in_force, shared) in [
            (lifting(5_000, "a", 5_000), "ab", ""),
            (list(6_000, "a"), "ab", "a"),
            (lifting(7_000, "a", 7_000), "b", ""),
            (lifting(8_000, "b", after_start_ms), "", ""),
        ] {
            revocations.replace(&sent).unwrap();
            assert_eq!(
                [names(&revocations.follow()), names(&revocations.follow_shared())],
                [in_force, shared]
            );
        }
    }

    #[tokio::test]
    async fn only_a_newer_list_applies_and_it_survives_a_restart() {
        let dir = tempfile::tempdir().unwrap();
        let revocations = Revocations::open(dir.path(), &[]).unwrap();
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
            assert_eq!(*Revocations::open(dir.path(), &[]).unwrap().follow().borrow(), list(5, "a"));
        }
    }

    #[tokio::test]
    async fn list_applies_although_the_disk_fails_and_is_stored_later() {
        let parent = tempfile::tempdir().unwrap();
        let dir = parent.path().join("missing");
        let revocations = Revocations::open(&dir, &[]).unwrap();
        revocations.replace(&list(5, "a")).unwrap();
        assert!(revocations.store().await.unwrap_err().message().contains("cannot be stored"));
        assert_eq!(*revocations.follow().borrow(), list(5, "a"));
        std::fs::create_dir(&dir).unwrap();
        revocations.store().await.unwrap();
        assert_eq!(read(&dir.join(FILE)), Ok(list(5, "a")));
    }

    #[tokio::test]
    async fn bug_damaged_file_is_an_error() {
        let dir = tempfile::tempdir().unwrap();
        let revocations = Revocations::open(dir.path(), &[]).unwrap();
        revocations.replace(&list(5, "a")).unwrap();
        revocations.store().await.unwrap();
        let intact = std::fs::read(dir.path().join(FILE)).unwrap();
        for position in 0..intact.len() {
            let mut bytes = intact.clone();
            bytes[position] ^= 1;
            std::fs::write(dir.path().join(FILE), bytes).unwrap();
            let error = Revocations::open(dir.path(), &[]).unwrap_err();
            assert!(error.message().contains("revocations is damaged"), "{position}: {error}");
        }
    }
}
