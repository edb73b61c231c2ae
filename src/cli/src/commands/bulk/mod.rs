//! `import` and `export` of collections, as JSON lines and CSV. Both keep only a few batches in memory.

mod collection;
mod csv_format;
mod export;
mod import;
mod json_format;
mod lines;
mod reader;

use bytes::Bytes;

pub(super) use self::collection::Collection;
pub(super) use self::export::Export;
pub(super) use self::import::Import;

/// The cells of an entry, in the order of its columns. The remaining ones are empty.
type Cells = [Bytes; 3];

/// A part of each entry of a collection.
#[derive(Clone, Debug)]
struct Column {
    /// Its name in files.
    name: String,
    /// Whether the collection accepts only UTF-8 in it.
    is_text: bool,
}

/// An entry of a file.
#[derive(Debug, PartialEq, Eq)]
struct Record {
    /// The line on which it starts, from 1 on.
    line: u64,
    cells: Cells,
}

/// Why a line cannot be read.
#[derive(Debug, PartialEq, Eq)]
struct BadLine {
    line: u64,
    problem: String,
}

/// The format of a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
enum Format {
    /// One JSON object in each line.
    Jsonl,
    /// A header, then one row for each entry.
    Csv,
}

/// The columns of listings that an import cannot set. It skips them.
const ASSIGNED: [&str; 3] = ["version", "revision", "index"];

/// Parses the option `--delimiter`.
fn delimiter(text: &str) -> Result<u8, String> {
    match text.as_bytes() {
        b"tab" | b"\\t" | b"\t" => Ok(b'\t'),
        [byte] if byte.is_ascii_punctuation() && *byte != b'"' => Ok(*byte),
        _ => Err("use one punctuation character, for example \";\", or \"tab\"".to_owned()),
    }
}

/// Returns the names of columns, for a message.
fn names(columns: &[Column]) -> String {
    columns.iter().map(|column| format!("{:?}", column.name)).collect::<Vec<_>>().join(", ")
}

/// Returns the start of a text from a file, for a message.
fn excerpt(text: &[u8]) -> String {
    let start: String = String::from_utf8_lossy(text).chars().take(60).collect();
    format!("{start:?}")
}
