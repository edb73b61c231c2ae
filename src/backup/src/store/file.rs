//! A portable file: objects one after the other, an [`Index`], its length(4), and "SYNODEND". PERSISTED.

use std::collections::BTreeSet;
use std::fs::File;
use std::io::Write as _;
use std::ops::Range;
use std::path::{Path, PathBuf};

use bytes::Bytes;
use prost::Message as _;
use synod_types::{Error, ErrorCode, Result};
use tempfile::NamedTempFile;

use super::objects::Objects;
use super::{Object, Store, local_error, missing, parent};
use crate::location::FILE_SUFFIX;

const END: &[u8] = b"SYNODEND";
const TRAILER_BYTES: u64 = 4 + END.len() as u64;
const INDEX_BYTES_MAX: u64 = 16 << 20;

#[derive(Clone, PartialEq, prost::Message)]
struct Index {
    #[prost(message, repeated, tag = "1")]
    objects: Vec<Place>,
}

#[derive(Clone, PartialEq, prost::Message)]
struct Place {
    #[prost(string, tag = "1")]
    name: String,
    #[prost(uint64, tag = "2")]
    offset: u64,
    #[prost(uint64, tag = "3")]
    bytes: u64,
}

/// Writes a portable file under a temporary name. If it is dropped before [`FileWriter::finish`], no file remains.
pub(crate) struct FileWriter {
    path: PathBuf,
    file: NamedTempFile,
    index: Index,
    bytes: u64,
}

impl FileWriter {
    pub(crate) fn create(path: &Path) -> Result<Self> {
        if !path.to_string_lossy().ends_with(FILE_SUFFIX) {
            let message = format!("invalid file name \"{}\": it must end in {FILE_SUFFIX}", path.display());
            return Err(Error::new(ErrorCode::Invalid, message));
        }
        let file =
            NamedTempFile::new_in(parent(path)).map_err(|error| local_error("create", path, &error))?;
        Ok(Self { path: path.to_owned(), file, index: Index::default(), bytes: 0 })
    }

    pub(crate) fn add(&mut self, name: &str, blocks: impl Iterator<Item = Result<Bytes>>) -> Result<()> {
        let offset = self.bytes;
        for block in blocks {
            self.append(&block?)?;
        }
        self.index.objects.push(Place { name: name.to_owned(), offset, bytes: self.bytes - offset });
        Ok(())
    }

    fn append(&mut self, bytes: &[u8]) -> Result<()> {
        self.bytes += bytes.len() as u64;
        self.file.write_all(bytes).map_err(|error| local_error("write", &self.path, &error))
    }

    /// Gives the file its name, durably, and returns its size.
    pub(crate) fn finish(mut self) -> Result<u64> {
        let index = self.index.encode_to_vec();
        self.append(&[&index[..], &(index.len() as u32).to_be_bytes(), END].concat())?;
        let Self { path, file, bytes, .. } = self;
        let stored = file.as_file().sync_all().and_then(|()| {
            file.persist(&path)?;
            File::open(parent(&path))?.sync_all()
        });
        stored.map(|()| bytes).map_err(|error| local_error("write", &path, &error))
    }
}

/// The objects in a portable file.
pub(crate) struct FileReader {
    store: Objects,
    name: String,
    index: Index,
}

impl FileReader {
    pub(crate) fn open(store: Objects, name: &str) -> Result<Self> {
        let invalid = || {
            let message = format!("\"{name}\" is truncated, or is not a backup file of Synod");
            Error::new(ErrorCode::Corrupt, message)
        };
        let end = store.size(name)?.checked_sub(TRAILER_BYTES).ok_or_else(invalid)?;
        let trailer = store.read(name, end..end + TRAILER_BYTES)?;
        let length =
            trailer.strip_suffix(END).and_then(|length| length.try_into().ok()).ok_or_else(invalid)?;
        let length = u64::from(u32::from_be_bytes(length));
        let start = end
            .checked_sub(length)
            .filter(|_| (1..=INDEX_BYTES_MAX).contains(&length))
            .ok_or_else(invalid)?;
        let index = Index::decode(store.read(name, start..end)?).map_err(|_| invalid())?;
        if index.objects.iter().any(|place| place.offset.saturating_add(place.bytes) > start) {
            return Err(invalid());
        }
        Ok(Self { store, name: name.to_owned(), index })
    }

    /// The objects below a directory, with the rest of their names.
    fn below(&self, dir: &str) -> impl Iterator<Item = (&Place, &str)> {
        let prefix = if dir.is_empty() { String::new() } else { format!("{dir}/") };
        self.index.objects.iter().filter_map(move |place| Some((place, place.name.strip_prefix(&prefix)?)))
    }
}

fn read_only() -> Error {
    Error::new(ErrorCode::NotSupported, "a portable file cannot be changed")
}

impl Store for FileReader {
    fn list(&self, dir: &str) -> Result<Vec<Object>> {
        Ok(self
            .below(dir)
            .map(|(place, _)| Object { name: place.name.clone(), bytes: place.bytes })
            .collect())
    }

    fn children(&self, dir: &str) -> Result<Vec<String>> {
        let children = self.below(dir).filter_map(|(_, rest)| Some(rest.split_once('/')?.0.to_owned()));
        Ok(children.collect::<BTreeSet<_>>().into_iter().collect())
    }

    fn read(&self, name: &str, range: Range<u64>) -> Result<Bytes> {
        let place =
            self.index.objects.iter().find(|place| place.name == name).ok_or_else(|| missing(name))?;
        if range.start >= place.bytes {
            return Ok(Bytes::new());
        }
        self.store.read(&self.name, place.offset + range.start..place.offset + range.end.min(place.bytes))
    }

    fn write(&self, _: &str, _: u64, _: &mut dyn Iterator<Item = Result<Bytes>>) -> Result<()> {
        Err(read_only())
    }

    fn delete(&self, _: &str) -> Result<()> {
        Err(read_only())
    }
}
