//! Sorts more entries than fit into memory: sorted runs go to a file, and are merged when they are read.

use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::fs::File;
use std::io::{self, BufReader, BufWriter, Read, Write as _};
use std::ops::Range;
use std::os::unix::fs::FileExt as _;

/// The memory for a run.
const RUN_BYTES: usize = if cfg!(test) { 64 << 10 } else { 16 << 20 };

/// The memory of an entry in addition to its bytes.
const ENTRY_BYTES: usize = 80;

/// A key and a value.
type Entry = (Vec<u8>, Vec<u8>);

/// Entries that are being added.
#[derive(Debug)]
pub(crate) struct Sorter {
    file: File,
    runs: Vec<Range<u64>>,
    entries: Vec<Entry>,
    bytes: usize,
}

impl Sorter {
    /// `file` must be empty.
    pub(crate) const fn new(file: File) -> Self {
        Self { file, runs: Vec::new(), entries: Vec::new(), bytes: 0 }
    }

    pub(crate) fn add(&mut self, key: Vec<u8>, value: Vec<u8>) -> io::Result<()> {
        self.bytes += ENTRY_BYTES + key.len() + value.len();
        self.entries.push((key, value));
        if self.bytes < RUN_BYTES { Ok(()) } else { self.end_run() }
    }

    /// Writes the entries that are in memory.
    pub(crate) fn end_run(&mut self) -> io::Result<()> {
        let mut entries = std::mem::take(&mut self.entries);
        entries.sort_unstable_by(|one, other| one.0.cmp(&other.0));
        let start = self.runs.last().map_or(0, |run| run.end);
        let (mut output, mut end) = (BufWriter::with_capacity(256 << 10, &self.file), start);
        for part in entries.iter().flat_map(|(key, value)| [key, value]) {
            output.write_all(&u32::try_from(part.len()).map_err(io::Error::other)?.to_le_bytes())?;
            output.write_all(part)?;
            end += 4 + part.len() as u64;
        }
        output.flush()?;
        self.runs.push(start..end);
        self.bytes = 0;
        Ok(())
    }

    /// The entries of all ended runs, in the order of their keys.
    pub(crate) fn sorted(&self) -> io::Result<Sorted<'_>> {
        let runs = self.runs.iter().map(|run| BufReader::new(Run { file: &self.file, unread: run.clone() }));
        let mut sorted = Sorted { runs: runs.collect(), keys: BinaryHeap::new() };
        (0..self.runs.len()).try_for_each(|run| sorted.read_key(run))?;
        Ok(sorted)
    }
}

struct Run<'a> {
    file: &'a File,
    unread: Range<u64>,
}

impl Read for Run<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let bytes = buffer.len().min((self.unread.end - self.unread.start) as usize);
        self.file.read_exact_at(buffer.get_mut(..bytes).unwrap_or_default(), self.unread.start)?;
        self.unread.start += bytes as u64;
        Ok(bytes)
    }
}

/// The merge of the runs.
pub(crate) struct Sorted<'a> {
    runs: Vec<BufReader<Run<'a>>>,
    /// The next key of each run. Values can be large, and are read only when it is their turn.
    keys: BinaryHeap<Reverse<(Vec<u8>, usize)>>,
}

impl Sorted<'_> {
    /// The next entry, if its key starts with a byte.
    pub(crate) fn next_with(&mut self, first: u8) -> io::Result<Option<Entry>> {
        if self.keys.peek().is_none_or(|Reverse((key, _))| key.first() != Some(&first)) {
            return Ok(None);
        }
        let Some(Reverse((key, run))) = self.keys.pop() else { return Ok(None) };
        let value = self.read(run)?.ok_or(io::ErrorKind::UnexpectedEof)?;
        self.read_key(run)?;
        Ok(Some((key, value)))
    }

    fn read_key(&mut self, run: usize) -> io::Result<()> {
        let key = self.read(run)?;
        self.keys.extend(key.map(|key| Reverse((key, run))));
        Ok(())
    }

    /// The next key or value of a run, or `None` at its end.
    fn read(&mut self, run: usize) -> io::Result<Option<Vec<u8>>> {
        let has_more =
            |run: &&mut BufReader<Run<'_>>| !run.buffer().is_empty() || !run.get_ref().unread.is_empty();
        let Some(run) = self.runs.get_mut(run).filter(has_more) else { return Ok(None) };
        let mut length = [0; 4];
        run.read_exact(&mut length)?;
        let mut bytes = vec![0; u32::from_le_bytes(length) as usize];
        run.read_exact(&mut bytes)?;
        Ok(Some(bytes))
    }
}
