//! Reads files, directories and standard input.

use std::fs::File;
use std::io::{self, Read};
use std::path::{Path, PathBuf};

use super::FILE_BYTES_MAX;
use crate::validation::quoted;

/// The extensions of the files that are read in a directory.
const EXTENSIONS: [&str; 3] = ["yaml", "yml", "json"];

/// Maximum number of entries of a directory.
const ENTRIES_MAX: usize = 10_000;

/// Maximum number of skipped entries that a message names.
const NAMES_SHOWN_MAX: usize = 10;

/// Whether a path means standard input.
pub(super) fn is_standard_input(path: &Path) -> bool {
    path.as_os_str() == "-"
}

/// The name of a source in messages.
pub(super) fn name_of(path: &Path) -> String {
    if is_standard_input(path) { "standard input".to_owned() } else { path.display().to_string() }
}

/// Reads a file up to one byte more than [`FILE_BYTES_MAX`].
pub(super) fn bytes_of(path: &Path) -> io::Result<Vec<u8>> {
    let from: Box<dyn Read> =
        if is_standard_input(path) { Box::new(io::stdin()) } else { Box::new(File::open(path)?) };
    let mut bytes = Vec::new();
    let bound = u64::try_from(FILE_BYTES_MAX).unwrap_or(u64::MAX).saturating_add(1);
    from.take(bound).read_to_end(&mut bytes)?;
    Ok(bytes)
}

/// The manifest files of a directory in the order of their names, and a note about its other entries. Like `kubectl`,
/// it does not look into subdirectories.
pub(super) fn files_in(directory: &Path) -> Result<(Vec<PathBuf>, Option<String>), String> {
    let list = || directory.read_dir()?.take(ENTRIES_MAX + 1).map(|entry| Ok(entry?.path())).collect();
    let paths: io::Result<Vec<_>> = list();
    let mut paths = paths.map_err(|error| format!("cannot read the directory: {error}"))?;
    if paths.len() > ENTRIES_MAX {
        return Err(format!("the directory has more than {ENTRIES_MAX} entries: name the files instead"));
    }
    paths.sort();
    let (files, others): (Vec<_>, Vec<_>) = paths.into_iter().partition(|path| {
        let extension = path.extension().unwrap_or_default();
        !path.is_dir() && EXTENSIONS.iter().any(|known| extension.eq_ignore_ascii_case(known))
    });
    if files.is_empty() {
        return Err("the directory has no .yaml, .yml or .json file: name the files instead".to_owned());
    }
    let name = |path: &PathBuf| quoted(&path.file_name().unwrap_or_default().to_string_lossy());
    let mut names: Vec<_> = others.iter().take(NAMES_SHOWN_MAX).map(name).collect();
    if others.len() > names.len() {
        names.push(format!("and {} more", others.len() - names.len()));
    }
    let note = format!(
        "skipped {}: only .yaml, .yml and .json files are read, and no subdirectories",
        names.join(", ")
    );
    Ok((files, (!others.is_empty()).then_some(note)))
}
