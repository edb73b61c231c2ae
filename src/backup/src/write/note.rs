//! The note of a replica that its backup has begun in a directory. Without it, a share that is not mounted would look like a new one.

use std::fs;
use std::path::PathBuf;

use synod_types::{Error, ErrorCode};

use crate::location::{Address, Settings};

pub(super) struct Note {
    path: PathBuf,
    /// The ID and the directory. Another backup needs another note.
    text: String,
}

impl Note {
    /// `None` if the store is no directory.
    pub(super) fn of(settings: &Settings) -> Option<Self> {
        let Ok(Address::Local(store)) = settings.location.address() else { return None };
        let path = settings.replica_dir.as_ref()?.join("backup");
        Some(Self { path, text: format!("\"{}\" in \"{}\"", settings.id, store.display()) })
    }

    pub(super) fn exists(&self) -> bool {
        fs::read_to_string(&self.path).is_ok_and(|text| text == self.text)
    }

    pub(super) fn write(&self) {
        // A full volume must not stop the backup.
        if let Err(error) = fs::write(&self.path, &self.text) {
            tracing::debug!(%error, "cannot note that the backup has begun");
        }
    }

    pub(super) fn remove(&self) {
        // The next round then reports the backup as vanished.
        if let Err(error) = fs::remove_file(&self.path) {
            tracing::debug!(%error, "cannot remove the note that the backup has begun");
        }
    }

    pub(super) fn vanished(&self) -> Error {
        let message = format!(
            "the backup {} has vanished: mount the directory, or if its files are lost, run `synod backup create --start-over`",
            self.text
        );
        Error::new(ErrorCode::NotFound, message)
    }
}
