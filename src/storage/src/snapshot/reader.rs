//! Reads snapshots to verify, load or send them.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use synod_types::{LogIndex, Term};

use super::block::{BlockKind, BlockReader, Footer, Position};
use super::error::{Result, SnapshotError};
use super::preload::DamagedFiles;
use super::{SECTION_FIRST, SnapshotFile, SnapshotId, SnapshotMeta};
use crate::disk::{Disk, DiskFile};
use crate::fields::Fields;
use crate::formats::{FIRST_SNAPSHOT_VERSION, SNAPSHOT_VERSION};
use crate::state::{ChunkDir, ChunkFile, ChunkId, Fault, FileTables, Loader, StateHash, StateStore, Table};

/// Maximum size of a chunk for sending, in bytes.
const CHUNK_BYTES_MAX: u32 = 1_048_576;

/// Receives the records of sections as number, key and value. An error that it returns ends the loading.
pub type SectionSink<'a> = dyn FnMut(u8, &[u8], &[u8]) -> Result<(), String> + 'a;

/// Receives the pairs of the state.
type PairSink<'a> = dyn FnMut(Table, &[u8], &[u8]) -> Result<()> + 'a;

/// The blocks that were read and contain only pairs of tables in memory: the position of each, that of the next one, and its
/// number of pairs.
pub(super) type Loaded = BTreeMap<Position, (Position, u64)>;

/// An open snapshot. It stays readable after the file is removed.
pub struct SnapshotReader {
    file: Box<dyn DiskFile>,
    path: PathBuf,
    bytes: u64,
    meta: SnapshotMeta,
    version: u32,
    /// The files that it refers to, in ascending order.
    ids: Vec<ChunkId>,
    /// The directory and the handles of these files, if the snapshot was opened with them.
    pub(super) files: Option<(Arc<ChunkDir>, Vec<ChunkFile>)>,
}

/// A record of a table or a section.
struct Record<'a> {
    number: u8,
    key: &'a [u8],
    value: &'a [u8],
}

impl SnapshotReader {
    /// Opens a snapshot and reads its header. Use [`SnapshotReader::verify`] or [`SnapshotReader::load`] to check the
    /// rest.
    ///
    /// # Errors
    /// [`SnapshotError::Damaged`], [`SnapshotError::NewerVersion`], [`SnapshotError::OlderVersion`], and disk errors.
    pub fn open(disk: &dyn Disk, path: &Path) -> Result<Self> {
        let file = disk.open(path)?;
        let bytes = file.size()?;
        let mut blocks = BlockReader::start(&*file, path)?;
        let ((meta, ids), version) = (read_meta(&mut blocks)?, blocks.version);
        Ok(Self { file, path: path.to_owned(), bytes, meta, version, ids, files: None })
    }

    /// The files that the snapshot refers to.
    pub fn file_ids(&self) -> &[ChunkId] {
        &self.ids
    }

    pub(super) fn handles(&self) -> &[ChunkFile] {
        self.files.as_ref().map_or(&[], |(_, files)| files)
    }

    /// Whether the file has version 1 of the format. Its keys and values are then those of release `cd5f0c6`.
    pub const fn is_first_version(&self) -> bool {
        self.version == FIRST_SNAPSHOT_VERSION
    }

    /// Passes the first records to `each` as number, key and value: those of sections and of [`Table::Meta`], up to the
    /// first pair of another table.
    ///
    /// # Errors
    /// As [`SnapshotReader::open`].
    pub fn preview(&self, mut each: impl FnMut(u8, &[u8], &[u8])) -> Result<()> {
        let mut blocks = BlockReader::start(&*self.file, &self.path)?;
        read_meta(&mut blocks)?;
        while let (BlockKind::Records, payload) = blocks.next()? {
            let mut fields = Fields(payload);
            while let Some(Record { number, key, value }) = read_record(&mut fields) {
                if number != Table::Meta as u8 && number < SECTION_FIRST {
                    return Ok(());
                }
                each(number, key, value);
            }
        }
        Ok(())
    }

    /// Returns the ID and header of the snapshot.
    pub const fn meta(&self) -> &SnapshotMeta {
        &self.meta
    }

    /// Returns the file of the snapshot.
    pub fn file(&self) -> SnapshotFile {
        SnapshotFile { id: self.meta.id, path: self.path.clone(), bytes: self.bytes }
    }

    /// Reads and checks the whole snapshot, including the hash of the state. Of the files that it refers to, it checks only
    /// that they exist and are not known to be damaged.
    ///
    /// # Errors
    /// As [`SnapshotReader::open`].
    pub fn verify(&self) -> Result<()> {
        verify_content(self, &mut |_| {})?;
        self.check_files(DamagedFiles::Rejected)
    }

    /// Notes the files that are missing.
    pub(super) fn check_files(&self, damaged: DamagedFiles) -> Result<()> {
        for file in self.handles() {
            if !file.is_intact()? && damaged == DamagedFiles::Rejected {
                let reason = format!("its file {} is missing or damaged", file.id());
                return Err(SnapshotError::Damaged { path: self.path.clone(), offset: 0, reason });
            }
        }
        Ok(())
    }

    /// Loads the state into an empty store, and passes the records of sections to `section` in the order in which they
    /// were written.
    ///
    /// # Errors
    /// [`SnapshotError::NotEmpty`], [`SnapshotError::Section`], [`SnapshotError::State`], and as
    /// [`SnapshotReader::open`]. Discard the store after any error except `NotEmpty`, because it contains a part of the
    /// state.
    pub fn load(&self, store: &mut dyn StateStore, section: &mut SectionSink<'_>) -> Result<()> {
        if !store.is_empty() {
            return Err(SnapshotError::NotEmpty { keys: store.len() });
        }
        self.load_rest(store, section, None)
    }

    /// As [`SnapshotReader::load`]. With `loaded`, the store already has the tables in memory.
    pub(super) fn load_rest(
        &self,
        store: &mut dyn StateStore,
        section: &mut SectionSink<'_>,
        loaded: Option<Loaded>,
    ) -> Result<()> {
        let is_empty = loaded.is_none();
        let put = &mut |table: Table, key: &[u8], value: &[u8]| {
            if is_empty || table.is_in_files() {
                store.put(table, key, value)?;
            }
            Ok(())
        };
        let tables = self.files.as_ref().map(|(dir, _)| FileTables::new(Some(dir.clone())));
        if tables.is_none() && !self.ids.is_empty() {
            return Err(Fault::new("the snapshot refers to files: open it with their directory").into());
        }
        let mut loader = Loader::new(self.handles(), tables);
        let footer = self.visit(put, &mut loader, section, &mut |_| {}, &mut loaded.unwrap_or_default())?;
        if let Some(tables) = loader.tables {
            store.set_file_tables(tables)?;
        }
        if self.is_first_version() {
            self.verify()?;
        } else {
            self.check_hash(&footer, store.hash())?;
        }
        Ok(store.commit()?)
    }

    /// Returns the bytes of the file from `offset` on, at most `bytes_max` and 1 MiB. Returns no bytes at the end.
    ///
    /// # Errors
    /// Disk errors.
    pub fn read_chunk(&self, offset: u64, bytes_max: u32) -> Result<Bytes> {
        let left = self.bytes.saturating_sub(offset);
        let mut chunk = vec![0; left.min(u64::from(bytes_max.min(CHUNK_BYTES_MAX))) as usize];
        let read = self.file.read_at(offset, &mut chunk)?;
        chunk.truncate(read);
        Ok(chunk.into())
    }

    /// Reads and checks the whole snapshot except the hash. Skips the blocks in `loaded`, and adds those that a later visit can skip.
    pub(super) fn visit(
        &self,
        pair: &mut PairSink<'_>,
        loader: &mut Loader<'_>,
        section: &mut SectionSink<'_>,
        pause: &mut dyn FnMut(u64),
        loaded: &mut Loaded,
    ) -> Result<Footer> {
        let mut blocks = BlockReader::start(&*self.file, &self.path)?;
        read_meta(&mut blocks)?;
        let mut seen = Footer::default();
        loop {
            let start = blocks.position();
            if let Some((next, pairs)) = loaded.get(&start) {
                blocks.seek(*next);
                seen.pairs += pairs;
                continue;
            }
            let (kind, payload) = blocks.next()?;
            let mut fields = Fields(payload);
            match kind {
                BlockKind::Records => {
                    let pairs_before = seen.pairs;
                    let mut is_in_memory = true;
                    while !fields.is_empty() {
                        let record = read_record(&mut fields);
                        let Some(Record { number, key, value }) = record else {
                            return Err(blocks.damaged("a record is longer than the rest of its block"));
                        };
                        let table = Table::from_number(number);
                        is_in_memory &= table.is_some_and(|table| !table.is_in_files());
                        if number >= SECTION_FIRST {
                            seen.section_records += 1;
                            let taken = section(number, key, value);
                            taken.map_err(|reason| SnapshotError::Section { number, reason })?;
                            continue;
                        }
                        seen.pairs += 1;
                        pause((key.len() + value.len()) as u64);
                        if let Some(table) = table {
                            pair(table, key, value)?;
                        } else if self.ids.is_empty() || !Loader::knows(number) {
                            return Err(blocks.newer(format!("table {number}")));
                        } else if loader.add(number, key, value).is_none() {
                            return Err(blocks.damaged("a segment or a page of an index is invalid"));
                        }
                    }
                    loaded.extend(
                        is_in_memory.then(|| (start, (blocks.position(), seen.pairs - pairs_before))),
                    );
                }
                BlockKind::Footer => {
                    let footer = Footer::decode(payload);
                    let fits = |footer: &Footer| Footer { hash: seen.hash, ..*footer } == seen;
                    return match footer.filter(fits) {
                        Some(footer) if blocks.is_at_end() => Ok(footer),
                        Some(_) => Err(blocks.damaged("unexpected data after the last block")),
                        None => Err(blocks.damaged("the last block has a wrong number of records")),
                    };
                }
                BlockKind::Header | BlockKind::Files => {
                    return Err(blocks.damaged("unexpected second header"));
                }
            }
        }
    }

    pub(super) fn check_hash(&self, footer: &Footer, found: StateHash) -> Result<()> {
        if footer.hash == found {
            return Ok(());
        }
        Err(SnapshotError::Damaged {
            path: self.path.clone(),
            offset: self.bytes,
            reason: format!("the hash of the state is {found} instead of {}", footer.hash),
        })
    }
}

/// As [`SnapshotReader::verify`], without the files that it refers to. Their values are repaired one by one. Calls
/// `pause` with the size of each record of the state.
///
/// # Errors
/// As [`SnapshotReader::open`].
pub fn verify_content(reader: &SnapshotReader, pause: &mut dyn FnMut(u64)) -> Result<()> {
    let mut hash = StateHash::default();
    let add = if reader.is_first_version() { StateHash::add_as_first_version } else { StateHash::add };
    let put = &mut |table, key: &[u8], value: &[u8]| {
        add(&mut hash, table, key, value);
        Ok(())
    };
    let mut loader = Loader::new(&[], None);
    let footer = reader.visit(put, &mut loader, &mut |_, _, _| Ok(()), pause, &mut Loaded::default())?;
    hash.add_hash(loader.hash.as_u128());
    reader.check_hash(&footer, hash)
}

/// Reads the blocks before the records.
fn read_meta(blocks: &mut BlockReader<'_>) -> Result<(SnapshotMeta, Vec<ChunkId>)> {
    let meta = read_header(blocks)?;
    if blocks.version != SNAPSHOT_VERSION {
        return Ok((meta, Vec::new()));
    }
    let (kind, payload) = blocks.next()?;
    let ids = ChunkId::decode_all(payload).filter(|ids| kind == BlockKind::Files && ids.is_sorted());
    Ok((meta, ids.ok_or_else(|| blocks.damaged("the second block is not a valid list of files"))?))
}

fn read_header(blocks: &mut BlockReader<'_>) -> Result<SnapshotMeta> {
    let (kind, payload) = blocks.next()?;
    let mut fields = Fields(payload);
    if let (BlockKind::Header, Some(index), Some(term)) = (kind, fields.u64(), fields.u64()) {
        return Ok(SnapshotMeta {
            id: SnapshotId { index: LogIndex(index), term: Term(term) },
            header: Bytes::copy_from_slice(fields.0),
        });
    }
    Err(blocks.damaged("the first block is not a valid header"))
}

fn read_record<'a>(fields: &mut Fields<'a>) -> Option<Record<'a>> {
    let number = fields.u8()?;
    let (key_bytes, value_bytes) = (fields.u32()?, fields.u32()?);
    Some(Record { number, key: fields.bytes(key_bytes)?, value: fields.bytes(value_bytes)? })
}
