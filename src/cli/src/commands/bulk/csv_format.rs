//! Entries as rows of CSV.
//!
//! An exported file has one more column, `encoding`, which says how to get the exact bytes of its row:
//! - empty: the cells are as they are;
//! - `escaped`: a cell that starts like a formula, also after apostrophes, has one more apostrophe at its start;
//! - `base64`: as `escaped`, and all cells are base64. This is for bytes that are not text, for rows that would look empty,
//!   and for a formula in the middle of a cell.

use std::io;

use bytes::Bytes;
use csv::StringRecord;
use serde_json::Value;

use super::entry::{Columns, Entry, Numbered, Row};
use super::format::{Layout, unknown};
use super::{excerpt, line_ends};
use crate::input;
use crate::output::Encoding;

const ENCODING: &str = "encoding";

/// The columns of exports. In a file with other ones, a column named `encoding` has another meaning.
const EXPORTED: [&str; 5] = ["key", "field", "value", "element", "subject"];

/// The delimiters that are recognized in a header.
const DELIMITERS: [u8; 4] = *b",;\t|";

/// Maximum number of rows above the header.
const TITLES_MAX: usize = 100;

fn is_like_formula(cell: &[u8]) -> bool {
    cell.iter().find(|byte| **byte != b'\'').is_some_and(|byte| b"=+-@\t\r\n".contains(byte))
}

/// Whether a spreadsheet that expects another delimiter, and so misses the quotes, would get a formula from a part of a cell.
fn hides_formula(cell: &[u8], delimiter: u8) -> bool {
    let mut parts = cell.split(|byte| *byte != delimiter && b",;\t\r\n".contains(byte)).skip(1);
    parts.any(|part| part.iter().find(|byte| **byte != b'"').is_some_and(|byte| b"=+-@".contains(byte)))
}

/// Returns the name of a column, for a comparison. The header of a second, concatenated file still has its byte order mark.
fn normalized(cell: &str) -> String {
    cell.trim_start_matches('\u{feff}').trim().to_lowercase()
}

fn line(cells: impl IntoIterator<Item = impl AsRef<[u8]>>, delimiter: u8) -> io::Result<Vec<u8>> {
    let mut writer =
        csv::WriterBuilder::new().delimiter(delimiter).buffer_capacity(256).from_writer(Vec::new());
    writer.write_record(cells)?;
    writer.into_inner().map_err(csv::IntoInnerError::into_error)
}

pub(super) fn header(columns: &Columns, delimiter: u8) -> io::Result<Vec<u8>> {
    line(columns.names().chain(columns.optional.iter().copied()).chain([ENCODING]), delimiter)
}

/// Returns the row of an entry.
pub(super) fn write(
    columns: &Columns,
    entry: &Entry,
    delimiter: u8,
    escapes_formulas: bool,
) -> io::Result<Vec<u8>> {
    let optional = columns.optional.iter().map(|name| match entry.get(name) {
        Some(Value::String(text)) => text.into_bytes(),
        other => other.map(|json| json.to_string().into_bytes()).unwrap_or_default(),
    });
    let mut row = Vec::from_iter(
        entry.cells.iter().take(columns.required.len()).map(|cell| cell.to_vec()).chain(optional),
    );
    let is_safe = |cell: &Vec<u8>| {
        str::from_utf8(cell).is_ok()
            && !cell.contains(&0)
            && !(escapes_formulas && hides_formula(cell, delimiter))
    };
    let is_like_header =
        columns.names().zip(&row).all(|(name, cell)| normalized(&String::from_utf8_lossy(cell)) == name);
    let mut encoding = "";
    if !row.iter().all(is_safe) || row.iter().all(|cell| cell.trim_ascii().is_empty()) || is_like_header {
        row = row.iter().map(|cell| Encoding { base64: true }.text(cell).into_bytes()).collect();
        encoding = "base64";
    }
    for cell in row.iter_mut().filter(|cell| escapes_formulas && is_like_formula(cell)) {
        cell.insert(0, b'\'');
        encoding = if encoding.is_empty() { "escaped" } else { encoding };
    }
    row.push(encoding.into());
    line(row, delimiter)
}

/// Returns the rows of a text that are not blank, with their lines.
fn records(text: &str, delimiter: u8) -> impl Iterator<Item = (u64, Result<StringRecord, String>)> {
    let mut builder = csv::ReaderBuilder::new();
    let mut reader =
        builder.delimiter(delimiter).has_headers(false).flexible(true).from_reader(text.as_bytes());
    let (mut line, mut counted) = (1, 0);
    let records = std::iter::from_fn(move || {
        let offset = usize::try_from(reader.position().byte()).ok()?;
        let written = text.get(offset..)?.trim_start_matches(['\r', '\n']);
        let start = text.len() - written.len();
        line += line_ends(text.get(counted..start)?);
        counted = start;
        let record = reader.records().next()?.map_err(|error| format!("invalid CSV: {error}"));
        Some((line, record.and_then(|record| check_quotes(record, written))))
    });
    records.filter(|(_, record)| {
        !record.as_ref().is_ok_and(|cells| cells.iter().all(|cell| cell.trim_ascii().is_empty()))
    })
}

/// The parser accepts wrong quotes, and then merges the following rows into one cell. So each quoted cell is quoted again,
/// and compared with the file.
fn check_quotes(record: StringRecord, mut written: &str) -> Result<StringRecord, String> {
    for cell in &record {
        let rest = if written.starts_with('"') {
            written.strip_prefix(&format!("\"{}\"", cell.replace('"', "\"\"")))
        } else {
            written.strip_prefix(cell)
        };
        let rest = rest.ok_or(
            "a quote is not closed, or text follows the closing quote: write a quote twice within quotes",
        )?;
        written = rest.get(1..).unwrap_or_default();
    }
    Ok(record)
}

/// The header of a file.
pub(super) struct Table {
    pub(super) delimiter: u8,
    /// The name of each cell. Cells after the last name must be empty.
    names: Vec<String>,
    /// The positions of the required columns.
    required: Vec<usize>,
    encoding: Option<usize>,
    /// The line of the header, or 0.
    line: u64,
}

impl Table {
    pub(super) fn new(text: &str, layout: &Layout, columns: &Columns, is_tsv: bool) -> Result<Self, String> {
        if !layout.no_header {
            return Self::find_header(text, layout, columns)?.ok_or_else(|| unknown(text, columns));
        }
        let delimiter = layout.delimiter.unwrap_or(if is_tsv { b'\t' } else { b',' });
        let first = records(text, delimiter)
            .find(|(line, _)| *line >= layout.from_line)
            .and_then(|(_, row)| row.ok());
        let has_other =
            first.is_some_and(|row| row.len() > 1 && row.get(0).is_some_and(|key| key.contains([';', '\t'])));
        if has_other && layout.delimiter.is_none() {
            return Err("the first row has several possible delimiters: name one with --delimiter".to_owned());
        }
        let names = columns.names().map(str::to_owned).collect();
        Ok(Self { delimiter, names, required: Vec::new(), encoding: None, line: 0 })
    }

    /// Finds the row with the names of all required columns, and its delimiter.
    pub(super) fn find_header(
        text: &str,
        layout: &Layout,
        columns: &Columns,
    ) -> Result<Option<Self>, String> {
        let positions = |row: &StringRecord| -> Option<Vec<usize>> {
            columns
                .names()
                .map(|name| row.iter().position(|cell| normalized(cell) == normalized(name)))
                .collect()
        };
        // A title has one cell. With one column, it cannot be told from an entry.
        let is_title = |row: &StringRecord| {
            let has_one_cell = row.iter().filter(|cell| !cell.trim().is_empty()).count() == 1;
            has_one_cell && (columns.required.len() > 1 || row.as_slice().starts_with("sep="))
        };
        let find = |delimiter| {
            let rows =
                records(text, delimiter).take(TITLES_MAX).map(|(line, row)| (line, row.unwrap_or_default()));
            let mut below_titles = rows.skip_while(|(line, row)| {
                positions(row).is_none() && (*line < layout.from_line || is_title(row))
            });
            let (line, row) = below_titles.next()?;
            let required = positions(&row)?;
            Some((line, Self::with_header(delimiter, line, &row, required, columns)))
        };
        let delimiters = layout.delimiter.map_or(DELIMITERS.to_vec(), |given| vec![given]);
        delimiters
            .into_iter()
            .filter_map(find)
            .min_by_key(|(line, _)| *line)
            .map(|(_, table)| table)
            .transpose()
    }

    fn with_header(
        delimiter: u8,
        line: u64,
        header: &StringRecord,
        required: Vec<usize>,
        columns: &Columns,
    ) -> Result<Self, String> {
        if header.iter().skip(1).any(|cell| cell.starts_with(' ') && !cell.trim().is_empty()) {
            return Err(format!(
                "line {line}: a space follows a delimiter, and would become a part of each value: remove these spaces"
            ));
        }
        let name = |cell| {
            let name = normalized(cell);
            columns.names().find(|column| normalized(column) == name).map_or(name, str::to_owned)
        };
        let mut names = Vec::from_iter(header.iter().map(name));
        while names.pop_if(|name| name.is_empty() && !columns.are_selected).is_some() {}
        let is_like_export = columns.names().all(|name| EXPORTED.contains(&normalized(name).as_str()));
        let encoding = names.iter().position(|name| is_like_export && name == ENCODING);
        Ok(Self { delimiter, names, required, encoding, line })
    }

    pub(super) fn rows(&self, text: &str) -> impl Iterator<Item = Numbered> {
        let below = records(text, self.delimiter).skip_while(|(line, _)| *line <= self.line);
        below.map(|(line, record)| (line, record.and_then(|record| self.row(&record))))
    }

    fn row(&self, record: &StringRecord) -> Result<Row, String> {
        let (found, expected) = (record.len(), self.names.len());
        if let Some(extra) = record.iter().skip(expected).find(|cell| !cell.is_empty()) {
            return Err(format!(
                "the cell {} belongs to no column: quote values that contain the delimiter",
                excerpt(extra)
            ));
        }
        if (found..expected).any(|at| Some(at) != self.encoding) {
            return Err(format!(
                "the row has {found} of {expected} cells: add the others, or remove the line"
            ));
        }
        let encoding = self.encoding.and_then(|at| record.get(at)).unwrap_or_default();
        let is_name =
            |at: &usize| record.get(*at).map(normalized) == self.names.get(*at).map(|name| normalized(name));
        if self.line > 0 && ["", ENCODING].contains(&encoding) && self.required.iter().all(is_name) {
            return Err("the row repeats the header: remove it".to_owned());
        }
        let cells = self.names.iter().zip(record).enumerate().filter(|(at, _)| Some(*at) != self.encoding);
        cells.map(|(_, (name, cell))| Ok((name.clone(), decode(cell, encoding)?))).collect()
    }
}

fn decode(cell: &str, encoding: &str) -> Result<Bytes, String> {
    let unescaped = cell.strip_prefix('\'').filter(|_| is_like_formula(cell.as_bytes())).unwrap_or(cell);
    match encoding {
        "" => Ok(cell.to_owned().into()),
        "escaped" => Ok(unescaped.to_owned().into()),
        "base64" => input::base64(unescaped.as_bytes()).map_err(|error| format!("invalid base64: {error}")),
        _ => Err(format!(
            "unknown encoding {}: use \"base64\", \"escaped\" or none, or rename the column",
            excerpt(encoding)
        )),
    }
}
