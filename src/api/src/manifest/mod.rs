//! Reads custom resources from YAML or JSON files.
//!
//! A file contains any number of documents. Each is a custom resource of this crate. Reading validates objects like
//! `kubectl apply`, reports all problems at once with their locations, and sets defaults.
//!
//! Invariants:
//! - All or nothing: if any document of any file is invalid, no object is returned.
//! - Time and memory are bounded for every input ([`FILE_BYTES_MAX`], [`DOCUMENT_BYTES_MAX`], and a limit for the
//!   expansion of anchors). No input causes a panic.
//!
//! Differences from `kubectl apply`:
//! - These are rejected: duplicate keys, YAML tags, `yes` and `no` as booleans, `3.0` as an integer, two documents
//!   for one object, the YAML merge key `<<`, and objects of other kinds.
//! - The keys of labels and annotations are not validated.
//! - `status` is ignored.

mod document;
mod error;
mod locate;
mod object;
mod parse;

#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::fs::File;
use std::io::Read as _;
use std::path::Path;

use serde::{Deserialize, Deserializer};

pub use error::ManifestError;
pub use object::Object;

use crate::validation::PROBLEMS_MAX;
use crate::{Location, Problem};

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
    let mut reading = Reading::default();
    reading.text(source, bytes);
    reading.finish()
}

/// Reads all objects of several files, in the order of `paths`.
///
/// # Errors
/// [`ManifestError`] with up to 50 problems of all files. A file that cannot be read is a problem, too.
pub fn read_files<P: AsRef<Path>>(
    paths: impl IntoIterator<Item = P>,
) -> Result<Vec<Manifest>, ManifestError> {
    let mut reading = Reading::default();
    for path in paths {
        let path = path.as_ref();
        let source = path.display().to_string();
        match bytes_of(path) {
            Ok(bytes) => reading.text(&source, &bytes),
            Err(error) => reading.reject(&source, format!("cannot read the file: {error}")),
        }
    }
    reading.finish()
}

/// Reads a file up to one byte more than [`FILE_BYTES_MAX`].
fn bytes_of(path: &Path) -> std::io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    let bound = u64::try_from(FILE_BYTES_MAX).unwrap_or(u64::MAX).saturating_add(1);
    File::open(path)?.take(bound).read_to_end(&mut bytes)?;
    Ok(bytes)
}

/// The objects and problems read so far.
#[derive(Default)]
struct Reading {
    manifests: Vec<Manifest>,
    problems: Vec<Problem>,
    /// The location of each object, by kind, namespace and name.
    seen: BTreeMap<(&'static str, String, String), Location>,
}

impl Reading {
    fn text(&mut self, source: &str, bytes: &[u8]) {
        if bytes.len() > FILE_BYTES_MAX {
            return self.reject(
                source,
                format!("the file is larger than {FILE_BYTES_MAX} bytes: split it into several files"),
            );
        }
        let text = match std::str::from_utf8(bytes) {
            Ok(text) => text.strip_prefix('\u{feff}').unwrap_or(text),
            Err(error) => {
                let offset = error.valid_up_to();
                return self
                    .reject(source, format!("invalid UTF-8 at byte {offset}: use a YAML or JSON file"));
            }
        };
        for document in document::split(text) {
            if self.problems.len() >= PROBLEMS_MAX {
                return;
            }
            self.document(source, &document);
        }
    }

    fn document(&mut self, source: &str, document: &document::Document<'_>) {
        let location =
            |line| Location { source: source.to_owned(), document: Some(document.number), line: Some(line) };
        match object::read(document) {
            Ok(None) => {}
            Ok(Some(object)) => {
                let location = location(document.first_line);
                if let Some(first) = self.seen.insert(object.identity(), location.clone()) {
                    let message =
                        format!("{object} is defined twice, first in {first}: remove one definition");
                    self.problems.push(Problem::new("", message).at(location.clone()));
                }
                self.manifests.push(Manifest { location, object });
            }
            Err(faults) => {
                let faults = faults.into_iter();
                self.problems.extend(faults.map(|fault| fault.problem.at(location(fault.line))));
            }
        }
    }

    /// Reports a problem with a whole file.
    fn reject(&mut self, source: &str, message: String) {
        self.problems.push(Problem::new("", message).at(Location {
            source: source.to_owned(),
            document: None,
            line: None,
        }));
    }

    fn finish(mut self) -> Result<Vec<Manifest>, ManifestError> {
        if self.problems.is_empty() {
            return Ok(self.manifests);
        }
        self.problems.truncate(PROBLEMS_MAX);
        Err(ManifestError::new(self.problems))
    }
}
