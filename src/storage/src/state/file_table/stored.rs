//! The tables with files as a snapshot stores them: their segments, then the pages of their index. The snapshot refers to the
//! files, and contains only the segments that are in memory. For the layout, see [formats](crate::formats).

use std::sync::Arc;

use super::page::Page;
use super::place::Place;
use super::segments::{Content, Segment};
use super::{FileTable, Replaced};
use crate::fields::Fields;
use crate::state::chunk_dir::{ChunkDir, ChunkFile, ChunkId};
use crate::state::pair::Pair;
use crate::state::{Blob, Fault, StateHash, Table};

/// The number of a record is one of these plus that of its table.
const SEGMENT: u8 = 64;
const PAGE: u8 = 96;

const IN_MEMORY: u8 = 0;
const IN_FILE: u8 = 1;

/// The number, key and value of each record. A fault ends the iteration.
pub(crate) type Records = Box<dyn Iterator<Item = Result<(u8, Blob, Blob), Fault>> + Send>;

/// The tables of a state whose values can be in files. A snapshot takes them as a whole.
#[derive(Clone)]
pub struct FileTables {
    dir: Option<Arc<ChunkDir>>,
    pub(in crate::state) chunks: FileTable,
    pub(in crate::state) archive: FileTable,
    pub(in crate::state) payloads: FileTable,
    pub(in crate::state) writes: u64,
}

impl Default for FileTables {
    fn default() -> Self {
        Self::new(None)
    }
}

impl FileTables {
    pub(crate) fn new(dir: Option<Arc<ChunkDir>>) -> Self {
        let table = |table| FileTable::new(table, dir.clone());
        let (chunks, archive, payloads) =
            (table(Table::Chunks), table(Table::Archive), table(Table::Payloads));
        Self { dir, chunks, archive, payloads, writes: 0 }
    }

    pub(super) fn dir(&self) -> Option<&ChunkDir> {
        self.dir.as_deref()
    }

    pub(in crate::state) const fn all(&self) -> [&FileTable; 3] {
        [&self.chunks, &self.archive, &self.payloads]
    }

    pub(in crate::state) const fn get(&self, table: Table) -> &FileTable {
        match table {
            Table::Chunks => &self.chunks,
            Table::Archive => &self.archive,
            _ => &self.payloads,
        }
    }

    pub(in crate::state) const fn get_mut(&mut self, table: Table) -> &mut FileTable {
        match table {
            Table::Chunks => &mut self.chunks,
            Table::Archive => &mut self.archive,
            _ => &mut self.payloads,
        }
    }

    /// The files, and the records that refer to them. `None` if they are in another directory, or if the snapshot should have its
    /// own copy: they are small and intact, and there is space.
    pub(crate) fn into_records(self, dir: &Arc<ChunkDir>) -> Option<(Vec<ChunkFile>, Records)> {
        self.dir.filter(|own| Arc::ptr_eq(own, dir))?;
        let mut files = Vec::new();
        let tables =
            [self.chunks, self.archive, self.payloads].map(|FileTable { table, index, segments, .. }| {
                // A segment can move to a file at any time, so this decides once whether the snapshot refers to it.
                let segments = segments.all().into_iter().map(|(start, segment)| {
                    let file = segment.file();
                    let id = file.as_ref().map(ChunkFile::id);
                    files.extend(file);
                    (start, segment, id)
                });
                let segments = segments.collect::<Vec<_>>().into_iter().map(move |(start, segment, id)| {
                    let pair = Pair::new(&start.to_le_bytes(), &encode(&segment, id)?)?;
                    Ok((SEGMENT + table as u8, pair.key(), pair.value()))
                });
                segments.chain(
                    index.into_pages().map(move |page| Ok((PAGE + table as u8, page.key(), page.value()))),
                )
            });
        let bytes: u64 = files.iter().map(|file| file.id().bytes).sum();
        let is_kept = |file: &ChunkFile| file.is_suspect() && !file.is_temporary();
        (bytes > dir.copied_bytes() || files.iter().any(is_kept))
            .then(|| (files, Box::new(tables.into_iter().flatten()) as Records))
    }

    /// Sets a value of a table with files, or removes the key. Does not read the previous value.
    ///
    /// # Errors
    /// [`Fault`] if the value cannot be written.
    pub fn replace(
        &mut self,
        table: Table,
        key: &[u8],
        value: Option<&[u8]>,
    ) -> Result<Option<Replaced>, Fault> {
        self.writes += 1;
        self.get_mut(table).replace(key, value)
    }

    /// Undoes a [`FileTables::replace`] with its result, after all later ones. Accesses no file.
    ///
    /// # Errors
    /// [`Fault`] if the memory is damaged.
    pub fn restore(&mut self, table: Table, key: &[u8], replaced: Option<Replaced>) -> Result<(), Fault> {
        self.get_mut(table).restore(key, replaced)
    }
}

fn encode(segment: &Segment, file: Option<ChunkId>) -> Result<Vec<u8>, Fault> {
    Ok(match file {
        Some(id) => [&[IN_FILE][..], &segment.bytes.to_le_bytes(), &ChunkId::encode_all([id])].concat(),
        None => [&[IN_MEMORY][..], &segment.read_all()?].concat(),
    })
}

/// Checks the records of a snapshot, and can build the tables from them.
pub(crate) struct Loader<'a> {
    /// The files of the snapshot, in the order of their IDs.
    files: &'a [ChunkFile],
    /// `None` if the records are only checked.
    pub(crate) tables: Option<FileTables>,
    /// The hash of all pairs.
    pub(crate) hash: StateHash,
    previous_page: Option<(Table, Pair)>,
}

impl<'a> Loader<'a> {
    pub(crate) fn new(files: &'a [ChunkFile], tables: Option<FileTables>) -> Self {
        Self { files, tables, hash: StateHash::default(), previous_page: None }
    }

    /// Whether a record with this number belongs to these tables.
    pub(crate) fn knows(number: u8) -> bool {
        table_of(number, SEGMENT).or(table_of(number, PAGE)).is_some()
    }

    /// Fails if the record is invalid.
    pub(crate) fn add(&mut self, number: u8, key: &[u8], value: &[u8]) -> Option<()> {
        match table_of(number, SEGMENT) {
            Some(table) => self.add_segment(table, Fields(key).u64()?, Fields(value)),
            None => self.add_page(table_of(number, PAGE)?, Pair::new(key, value).ok()?),
        }
    }

    fn add_segment(&mut self, table: Table, start: u64, mut value: Fields<'_>) -> Option<()> {
        let Some(tables) = &mut self.tables else { return Some(()) };
        let (bytes, content) = match value.u8()? {
            IN_MEMORY => (value.0.len() as u64, Content::Memory(value.0.to_vec())),
            IN_FILE => {
                let (bytes, id) = (value.u64()?, ChunkId::decode(&mut value)?);
                let file = self.files.get(self.files.binary_search_by_key(&id, ChunkFile::id).ok()?)?;
                (bytes, Content::File(file.for_state()))
            }
            _ => return None,
        };
        tables.get_mut(table).segments.push(start, bytes, content)
    }

    fn add_page(&mut self, table: Table, stored: Pair) -> Option<()> {
        let previous = self.previous_page.take().filter(|(of, _)| *of == table);
        let page = Page::checked(&stored, previous.as_ref().map(|(_, page)| page.key_slice()))?;
        let mut target = self.tables.as_mut().map(|tables| tables.get_mut(table));
        for (key, place) in page.entries() {
            let place = Place::decode(place)?;
            self.hash.add_hash(place.hash(table, key));
            let Some(target) = &mut target else { continue };
            target.totals.add(table, key, place);
            if let Place::Record(record) = place {
                target.segments.retain(key, record)?;
            }
        }
        if let Some(target) = target {
            target.index.push_page(stored.clone(), page.entries().count());
        }
        self.previous_page = Some((table, stored));
        Some(())
    }
}

fn table_of(number: u8, base: u8) -> Option<Table> {
    Table::from_number(number.checked_sub(base)?).filter(|table| table.is_in_files())
}
