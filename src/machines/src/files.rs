//! Access to the files that commands keep next to the file of a group.

use std::fs::{self, DirBuilder};
use std::io::{self, Write as _};
use std::os::unix::fs::DirBuilderExt as _;
use std::path::Path;

use synod_types::{Error, ErrorCode};

pub(crate) fn read(path: &Path) -> Result<String, Error> {
    fs::read_to_string(path).map_err(|error| cannot("read", path, &error))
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
