//! `import` and `export` of collections, as JSON, CSV, YAML and plain lines. Both keep only a few batches in memory.

mod collection;
mod csv_format;
mod document;
mod export;
mod foreign_exports;
mod format;
mod import;
mod json_format;
mod lines;
mod message_record;
mod queue_settings;
mod reader;
mod replay;
mod settings_files;
mod yaml_format;

use bytes::Bytes;

pub(super) use self::collection::Collection;
pub(super) use self::export::Export;
pub(super) use self::import::Import;
pub(super) use self::message_record::Scope;
use crate::{output, progress};

/// The cells of an entry, in the order of its columns. The remaining ones are empty.
type Cells = [Bytes; 3];

/// A part of each entry of a collection.
#[derive(Clone, Debug)]
struct Column {
    /// Its name in files.
    name: String,
    /// Whether the collection accepts only UTF-8 in it.
    is_text: bool,
    /// Only the last columns can be optional. Their cells are JSON, or empty.
    optional: Option<Optional>,
}

/// What only some messages have.
#[derive(Clone, Copy, Debug)]
enum Optional {
    Priority,
    Headers,
    Record,
}

impl Optional {
    fn priority(cell: &[u8]) -> Result<u8, String> {
        Self::parse(cell, "priority: use 0 to 255")
    }

    fn headers(cell: &[u8]) -> Result<Vec<(String, String)>, String> {
        Self::parse(cell, r#"headers: use pairs such as [["name","value"]]"#)
    }

    fn parse<T: serde::de::DeserializeOwned + Default>(cell: &[u8], allowed: &str) -> Result<T, String> {
        let invalid =
            |_| format!("{} is no valid {allowed}, or leave the column out with --columns", excerpt(cell));
        if cell.is_empty() { Ok(T::default()) } else { serde_json::from_slice(cell).map_err(invalid) }
    }

    fn check(self, cell: &[u8]) -> Result<(), String> {
        match self {
            Self::Priority => Self::priority(cell).map(drop),
            Self::Headers => Self::headers(cell).map(drop),
            Self::Record => message_record::read(cell).map(drop),
        }
    }
}

/// The columns that each entry has.
fn required(columns: &[Column]) -> &[Column] {
    columns.split_at(columns.partition_point(|column| column.optional.is_none())).0
}

/// Whether the entries of a collection are keys with values.
fn has_keys(columns: &[Column]) -> bool {
    matches!(columns, [key, value] if key.name == "key" && value.name == "value")
}

/// An entry of a file.
#[derive(Debug, PartialEq, Eq)]
struct Record {
    /// The line on which it starts, from 1 on. In JSON with other line breaks than one after each entry, its number.
    line: u64,
    cells: Cells,
}

impl Record {
    fn of_key(line: u64, key: impl Into<Bytes>, value: impl Into<Bytes>) -> Self {
        Self { line, cells: [key.into(), value.into(), Bytes::new()] }
    }
}

/// Why a line cannot be read.
#[derive(Debug, PartialEq, Eq)]
struct BadLine {
    line: u64,
    problem: String,
}

/// The columns of listings that the group assigns. An import skips them without a warning.
const ASSIGNED: [&str; 10] = [
    "version",
    "revision",
    "index",
    "sequence",
    "deliveries",
    "receipt",
    "excused",
    "pushed_at",
    "age_ms",
    "due_in_ms",
];

/// Maximum number of warnings about skipped columns.
const WARNINGS_MAX: usize = 16;

/// The columns or fields of a file that are not imported.
struct Skipped {
    /// The user has selected the others, and needs no warning.
    is_intended: bool,
    names: Vec<String>,
    /// How many of the names have had their warning.
    reported: usize,
}

impl Skipped {
    fn add(&mut self, name: &[u8]) {
        let is_assigned =
            || ASSIGNED.iter().any(|known| name.trim_ascii().eq_ignore_ascii_case(known.as_bytes()));
        if self.is_intended || self.names.len() >= WARNINGS_MAX || is_assigned() {
            return;
        }
        let name = excerpt(name);
        if !self.names.contains(&name) {
            self.names.push(name);
        }
    }

    /// Warns about the names that are new.
    fn report(&mut self) {
        for name in self.names.iter().skip(self.reported) {
            progress::notice(&format!(
                "warning: skipped the column {name}; --columns selects columns without a warning"
            ));
        }
        self.reported = self.names.len();
    }
}

/// Parses the option `--delimiter`.
fn delimiter(text: &str) -> Result<u8, String> {
    match text.as_bytes() {
        b"tab" | b"\\t" | b"\t" => Ok(b'\t'),
        [byte] if byte.is_ascii_punctuation() && *byte != b'"' => Ok(*byte),
        _ => Err("use one punctuation character, for example \";\", or \"tab\"".to_owned()),
    }
}

/// Returns the names of the required columns, for a message.
fn names(columns: &[Column]) -> String {
    required(columns).iter().map(|column| format!("{:?}", column.name)).collect::<Vec<_>>().join(", ")
}

/// Returns the quoted start of a text from a file, for a message.
fn excerpt(text: &[u8]) -> String {
    format!("{:?}", output::excerpt(text))
}
