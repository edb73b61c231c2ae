//! Access to the file of a group, and to the files that commands keep next to it.

use std::fs::{self, DirBuilder};
use std::io::{self, Read as _, Write as _};
use std::os::unix::fs::DirBuilderExt as _;
use std::path::Path;

use synod_api::decode_text;
use synod_api::v1alpha1::manifest::FILE_BYTES_MAX;
use synod_types::{Error, ErrorCode};

/// Reads a text file of at most the size of a manifest, without its byte order mark.
///
/// # Errors
/// If the file cannot be read, is too large, or is not text.
pub fn read_text(path: &Path) -> io::Result<String> {
    let mut bytes = Vec::new();
    fs::File::open(path)?.take(FILE_BYTES_MAX as u64 + 1).read_to_end(&mut bytes)?;
    if bytes.len() > FILE_BYTES_MAX {
        return Err(io::Error::other(format!(
            "the file is larger than {FILE_BYTES_MAX} bytes: check its name"
        )));
    }
    decode_text(&bytes).map_err(io::Error::other)
}

pub(crate) fn read(path: &Path) -> Result<String, Error> {
    read_text(path).map_err(|error| cannot("read", path, &error))
}

/// Replaces each file atomically. Only the owner can read them.
pub(crate) fn write(dir: &Path, files: &[(&str, &String)]) -> Result<(), Error> {
    let write_all = || {
        DirBuilder::new().recursive(true).mode(0o700).create(dir)?;
        for (name, content) in files {
            let mut file = tempfile::NamedTempFile::new_in(dir)?;
            file.write_all(content.as_bytes())?;
            file.as_file().sync_all()?;
            file.persist(dir.join(name))?;
        }
        fs::File::open(dir)?.sync_all()
    };
    write_all().map_err(|error| cannot("write", dir, &error))
}

pub(crate) fn cannot(verb: &str, path: &Path, error: &io::Error) -> Error {
    Error::new(ErrorCode::Internal, format!("cannot {verb} \"{}\": {error}", path.display()))
}
