//! Entries as rows of CSV.
//!
//! An exported file has one more column, `encoding`, which says how to get the exact bytes of its row:
//! - empty: the cells are as they are;
//! - `escaped`: a cell that starts like a formula, also after apostrophes, has one more apostrophe at its start;
//! - `base64`: as `escaped`, and all cells are base64. This is for bytes that are not text, and for rows that would look empty.

use std::collections::VecDeque;

use bytes::Bytes;

use super::lines::BYTE_ORDER_MARK;
use super::{Cells, Column, Skipped, excerpt, required};
use crate::input;
use crate::output::Encoding;

const ENCODING: &str = "encoding";

/// The columns of exports. In a file with other ones, a column named `encoding` has another meaning.
const EXPORTED: [&str; 5] = ["key", "field", "value", "element", "subject"];

/// The delimiters that are recognized in a header.
const DELIMITERS: [u8; 4] = *b",;\t|";

fn is_like_formula(cell: &[u8]) -> bool {
    cell.iter().find(|byte| **byte != b'\'').is_some_and(|byte| b"=+-@\t\r\n".contains(byte))
}

fn is_blank(cell: &[u8]) -> bool {
    cell.trim_ascii().is_empty()
}

/// Whether a cell of a header has this name.
fn is_named(cell: &[u8], name: &str) -> bool {
    let cell = String::from_utf8_lossy(cell.strip_prefix(BYTE_ORDER_MARK).unwrap_or(cell));
    cell.trim().to_lowercase() == name.to_lowercase()
}

/// Whether a line has text only in its first cell, with any of the usual delimiters.
pub(super) fn has_one_cell(line: &[u8]) -> bool {
    !line.iter().rev().skip_while(|byte| DELIMITERS.contains(byte)).any(|byte| DELIMITERS.contains(byte))
}

pub(super) fn header(columns: &[Column]) -> Vec<Vec<u8>> {
    columns.iter().map(|column| column.name.as_str()).chain([ENCODING]).map(Vec::from).collect()
}

/// Returns the row of an entry.
pub(super) fn row(columns: &[Column], cells: &Cells, escapes_formulas: bool) -> Vec<Vec<u8>> {
    let cells = || cells.iter().take(columns.len());
    let is_text = |cell: &Bytes| std::str::from_utf8(cell).is_ok() && !cell.contains(&0);
    let is_like_header = || cells().zip(required(columns)).all(|(cell, column)| is_named(cell, &column.name));
    let is_base64 = !cells().all(is_text) || cells().all(|cell| is_blank(cell)) || is_like_header();
    let encode = |cell: &Bytes| {
        if is_base64 { Encoding { base64: true }.text(cell).into_bytes() } else { cell.to_vec() }
    };
    let mut row: Vec<_> = cells().map(encode).collect();
    let mut encoding = "";
    for cell in row.iter_mut().filter(|cell| escapes_formulas && is_like_formula(cell)) {
        cell.insert(0, b'\'');
        encoding = "escaped";
    }
    row.push(if is_base64 { "base64" } else { encoding }.into());
    row
}

/// Keeps only one of the empty cells at the end of a line.
fn without_padding(line: &[u8], delimiter: u8) -> &[u8] {
    line.iter().rposition(|byte| *byte != delimiter).and_then(|last| line.get(..last + 2)).unwrap_or(line)
}

/// Splits rows into cells.
struct Splitter {
    parser: csv::Reader<VecDeque<u8>>,
    cells: csv::ByteRecord,
}

impl Splitter {
    fn new(delimiter: u8) -> Self {
        let mut parser =
            csv::ReaderBuilder::new().delimiter(delimiter).flexible(true).from_reader(VecDeque::new());
        // Without a header, the parser would keep two copies of the first row.
        parser.set_byte_headers(csv::ByteRecord::new());
        Self { parser, cells: csv::ByteRecord::new() }
    }

    fn split(&mut self, row: &[u8]) -> Result<&csv::ByteRecord, String> {
        self.parser.get_mut().extend(row.iter().chain(b"\n"));
        self.parser.read_byte_record(&mut self.cells).map_err(|error| format!("invalid CSV: {error}"))?;
        Ok(&self.cells)
    }
}

/// What a column of a file contains.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Content {
    /// The cell with this number. The type is small because a header can have millions of cells.
    Cell(u8),
    Encoding,
    Skipped,
    /// It has no name, so it must be empty.
    Nothing,
}

/// Reads the rows of a file.
pub(super) struct Rows {
    pub(super) delimiter: u8,
    splitter: Splitter,
    contents: Vec<Content>,
}

impl Rows {
    pub(super) fn without_header(columns: &[Column], delimiter: Option<u8>) -> Self {
        let delimiter = delimiter.unwrap_or(b',');
        Self {
            delimiter,
            splitter: Splitter::new(delimiter),
            contents: (0..u8::MAX).take(required(columns).len()).map(Content::Cell).collect(),
        }
    }

    /// Finds the columns in a header, and the delimiter if none is given. Returns `None` if the line lacks a column.
    pub(super) fn with_header(
        columns: &[Column],
        skipped: &mut Skipped,
        delimiter: Option<u8>,
        line: &[u8],
    ) -> Result<Option<Self>, String> {
        let split = |delimiter| {
            let mut splitter = Splitter::new(delimiter);
            // A column without a name equals no column, except with `--columns`.
            splitter.split(if skipped.is_intended { line } else { without_padding(line, delimiter) }).ok()?;
            let cells = splitter.cells;
            let has_all =
                required(columns).iter().all(|column| cells.iter().any(|cell| is_named(cell, &column.name)));
            has_all.then_some((delimiter, cells))
        };
        let found = delimiter.map_or_else(|| DELIMITERS.into_iter().find_map(split), split);
        let Some((delimiter, header)) = found else { return Ok(None) };
        if header.iter().skip(1).any(|cell| cell.starts_with(b" ") && !is_blank(cell)) {
            return Err(
                "a space follows a delimiter, and would become a part of each value: remove these spaces"
                    .to_owned(),
            );
        }
        let is_like_export = required(columns)
            .iter()
            .all(|column| EXPORTED.iter().any(|name| is_named(column.name.as_bytes(), name)));
        let mut contents = Vec::new();
        for cell in &header {
            let content = match columns.iter().zip(0_u8..).find(|(column, _)| is_named(cell, &column.name)) {
                Some((_, number)) => Content::Cell(number),
                None if is_like_export && is_named(cell, ENCODING) => Content::Encoding,
                None if is_blank(cell) && !skipped.is_intended => Content::Nothing,
                None => {
                    skipped.add(cell);
                    Content::Skipped
                }
            };
            if matches!(content, Content::Cell(_) | Content::Encoding) && contents.contains(&content) {
                return Err(format!("column {} is repeated: keep one", excerpt(cell)));
            }
            contents.push(content);
        }
        Ok(Some(Self { delimiter, splitter: Splitter::new(delimiter), contents }))
    }

    /// Returns the cells of a row, or `None` if it is empty.
    pub(super) fn read(&mut self, columns: &[Column], row: &[u8]) -> Result<Option<Cells>, String> {
        if std::str::from_utf8(row).is_err() {
            return Err("the text is not UTF-8: save the file as \"CSV UTF-8\"".to_owned());
        }
        let found = self.splitter.split(row)?;
        if found.iter().all(is_blank) {
            return Ok(None);
        }
        let (mut cells, mut encoding) = (Cells::default(), &b""[..]);
        let contents = self.contents.iter().chain(std::iter::repeat(&Content::Nothing));
        for ((cell, content), number) in found.iter().zip(contents).zip(1_usize..) {
            match content {
                Content::Cell(at) => cells
                    .iter_mut()
                    .skip(usize::from(*at))
                    .take(1)
                    .for_each(|it| *it = Bytes::copy_from_slice(cell)),
                Content::Encoding => encoding = cell,
                Content::Nothing if !cell.is_empty() => {
                    return Err(format!(
                        "cell {number}, {}, belongs to no column: quote values that contain the delimiter",
                        excerpt(cell)
                    ));
                }
                Content::Skipped | Content::Nothing => {}
            }
        }
        if self
            .contents
            .iter()
            .skip(found.len())
            .any(|content| matches!(content, Content::Cell(_) | Content::Skipped))
        {
            return Err(format!(
                "the row has {} of {} cells: add the others, or remove the line",
                found.len(),
                self.contents.len()
            ));
        }
        if encoding.is_empty()
            && required(columns).iter().zip(&cells).all(|(column, cell)| is_named(cell, &column.name))
        {
            return Err("the row repeats the header: remove it".to_owned());
        }
        cells.iter_mut().try_for_each(|cell| decode(cell, encoding))?;
        Ok(Some(cells))
    }
}

fn decode(cell: &mut Bytes, encoding: &[u8]) -> Result<(), String> {
    if !encoding.is_empty() && cell.starts_with(b"'") && is_like_formula(cell) {
        *cell = cell.slice(1..);
    }
    match encoding {
        b"" | b"escaped" => {}
        b"base64" => *cell = input::base64(cell).map_err(|error| format!("invalid base64: {error}"))?,
        _ => {
            return Err(format!(
                "unknown encoding {}: use \"base64\", \"escaped\" or none, or rename the column",
                excerpt(encoding)
            ));
        }
    }
    Ok(())
}
