//! Reads custom resources from YAML or JSON files.
//!
//! A file contains any number of documents. Each is an object or a `List` of objects. Reading validates objects like
//! `kubectl apply`, reports all problems at once with their locations, and sets defaults.
//!
//! [`check`] and [`check_paths`] also return warnings, and skip objects of other kinds with a note. [`read`] and
//! [`read_files`] cannot return notes, so they reject such objects.
//!
//! Invariants:
//! - Nothing is skipped without a message.
//! - Time and memory are bounded for every input ([`FILE_BYTES_MAX`], [`DOCUMENT_BYTES_MAX`], and a limit for the
//!   expansion of anchors). No input causes a panic.
//!
//! Differences from `kubectl apply`:
//! - These are rejected: duplicate keys, YAML tags, `yes` and `no` as booleans, `3.0` as an integer, two documents
//!   for one object, and the YAML merge key `<<`.
//! - These are read with a warning: kinds in another letter case, and lines that end in CR.
//! - The keys of labels and annotations are not validated.
//! - `status` is ignored.

mod characters;
mod document;
mod error;
mod locate;
mod object;
mod parse;
mod reading;
mod report;
mod sources;
pub(crate) mod syntax;

#[cfg(test)]
mod tests;

use std::path::Path;

use serde::{Deserialize, Deserializer};

pub use error::ManifestError;
pub use object::Object;
use reading::Reading;
pub use report::{Diagnostic, Report, Severity};

use crate::Location;

/// Maximum size of a file, in bytes.
pub const FILE_BYTES_MAX: usize = 4 * 1_048_576;

/// Maximum size of a document, in bytes. `kubectl apply` has the same limit, because it stores a copy in an annotation.
pub const DOCUMENT_BYTES_MAX: usize = 262_144;

/// Deserializes an object without validation. It takes the same way as a manifest, through a JSON value, so the binary does not
/// contain the code for all fields once more for each format.
///
/// # Errors
/// If a field has the wrong type. The message contains its path.
pub fn deserialize<'de, D: Deserializer<'de>, K: Deserialize<'de>>(from: D) -> Result<K, D::Error> {
    serde_path_to_error::deserialize(serde_json::Value::deserialize(from)?).map_err(serde::de::Error::custom)
}

/// An object and its location.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub struct Manifest {
    /// The start of the document.
    pub location: Location,
    /// The object, with defaults.
    pub object: Object,
}

/// Reads all objects of a file. `source` is its name in error messages.
///
/// # Errors
/// [`ManifestError`] with up to 50 problems.
pub fn read(source: &str, bytes: &[u8]) -> Result<Vec<Manifest>, ManifestError> {
    let mut reading = Reading::without_notes();
    reading.bytes(source, bytes);
    reading.into_result()
}

/// Reads all objects of several files, in the order of `paths`. These mean the same as for [`check_paths`].
///
/// # Errors
/// [`ManifestError`] with up to 50 problems of all files. A file that cannot be read is a problem, too.
pub fn read_files<P: AsRef<Path>>(
    paths: impl IntoIterator<Item = P>,
) -> Result<Vec<Manifest>, ManifestError> {
    let mut reading = Reading::without_notes();
    paths.into_iter().for_each(|path| reading.path(path.as_ref()));
    reading.into_result()
}

/// Checks a file. `source` is its name in messages.
pub fn check(source: &str, bytes: &[u8]) -> Report {
    let mut reading = Reading::with_notes();
    reading.bytes(source, bytes);
    reading.into_report()
}

/// Checks several files, in the order of `paths`. A directory means its YAML and JSON files, and `-` standard input.
pub fn check_paths<P: AsRef<Path>>(paths: impl IntoIterator<Item = P>) -> Report {
    let mut reading = Reading::with_notes();
    paths.into_iter().for_each(|path| reading.path(path.as_ref()));
    reading.into_report()
}
