//! Lists: a table in text output, an array in JSON, a sequence in YAML. Only one page is kept in memory.

use std::io::Write;
use std::marker::PhantomData;

use serde::Serialize;
use unicode_width::UnicodeWidthStr as _;

use super::text::{printable, warn_if_escaped};
use super::{Format, json_line, yaml};
use crate::exit::Failure;

/// Number of rows for which the column widths are computed together.
const PAGE_ROWS: usize = 500;

/// Maximum width of a column; longer cells exceed it.
const COLUMN_CHARS_MAX: usize = 60;

/// An item of a list.
pub(crate) trait Row: Serialize {
    /// The column headers.
    const HEADERS: &'static [&'static str];

    /// Returns the cells. The table escapes their control characters.
    fn cells(&self) -> Vec<String>;
}

/// A list that is being printed.
pub(crate) struct Rows<'a, R, W> {
    format: Format,
    writer: &'a mut W,
    /// Cells of the rows that are not printed yet.
    page: Vec<Vec<String>>,
    widths: Vec<usize>,
    has_rows: bool,
    rows: PhantomData<R>,
}

impl<'a, R: Row, W: Write> Rows<'a, R, W> {
    pub(super) fn begin(format: Format, writer: &'a mut W) -> Result<Self, Failure> {
        let page = vec![R::HEADERS.iter().map(|header| (*header).to_owned()).collect()];
        let widths = vec![0; R::HEADERS.len()];
        Ok(Self { format, writer, page, widths, has_rows: false, rows: PhantomData })
    }

    /// Adds a row. In text output it is printed with its page.
    pub(crate) fn push(&mut self, row: &R) -> Result<(), Failure> {
        match self.format {
            Format::Table => {
                self.page.push(row.cells().iter().map(|cell| printable(cell)).collect());
                if self.page.len() >= PAGE_ROWS {
                    self.print_page()?;
                }
            }
            Format::Json => {
                let before: &[u8] = if self.has_rows { b",\n  " } else { b"[\n  " };
                self.writer.write_all(before)?;
                self.writer.write_all(json_line(row)?.as_bytes())?;
            }
            Format::Jsonl => writeln!(self.writer, "{}", json_line(row)?)?,
            Format::Yaml => yaml(self.writer, &[row])?,
        }
        self.has_rows = true;
        Ok(())
    }

    /// Prints the remaining rows and ends the list.
    pub(crate) fn end(mut self) -> Result<(), Failure> {
        match (self.format, self.has_rows) {
            (Format::Table, _) => self.print_page()?,
            (Format::Json, true) => self.writer.write_all(b"\n]\n")?,
            (Format::Json | Format::Yaml, false) => self.writer.write_all(b"[]\n")?,
            (Format::Yaml, true) | (Format::Jsonl, _) => {}
        }
        Ok(self.writer.flush()?)
    }

    pub(super) fn all(mut self, rows: &[R]) -> Result<(), Failure> {
        for row in rows {
            self.push(row)?;
        }
        self.end()
    }

    fn print_page(&mut self) -> Result<(), Failure> {
        for cells in &self.page {
            for (width, cell) in self.widths.iter_mut().zip(cells) {
                *width = (*width).max(cell.width().min(COLUMN_CHARS_MAX));
            }
        }
        for cells in self.page.drain(..) {
            let mut line = String::new();
            for (width, cell) in self.widths.iter().zip(&cells) {
                line.extend([cell.as_str(), &" ".repeat(width.saturating_sub(cell.width()) + 3)]);
            }
            warn_if_escaped(&line);
            writeln!(self.writer, "{}", line.trim_end())?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[derive(Serialize)]
    struct Entry {
        key: String,
        value: u32,
    }

    impl Row for Entry {
        const HEADERS: &'static [&'static str] = &["KEY", "VALUE"];

        fn cells(&self) -> Vec<String> {
            vec![self.key.clone(), self.value.to_string()]
        }
    }

    fn printed(format: Format, entries: impl IntoIterator<Item = (String, u32)>) -> String {
        let mut bytes = Vec::new();
        let mut rows = Rows::begin(format, &mut bytes).unwrap();
        for (key, value) in entries {
            rows.push(&Entry { key, value }).unwrap();
        }
        rows.end().unwrap();
        String::from_utf8(bytes).unwrap()
    }

    fn two() -> [(String, u32); 2] {
        [("alice".to_owned(), 1), ("bo".to_owned(), 22)]
    }

    #[test]
    fn columns_align_with_headers() {
        assert_eq!(printed(Format::Table, two()), "KEY     VALUE\nalice   1\nbo      22\n");
        assert_eq!(printed(Format::Table, []), "KEY   VALUE\n");
    }

    #[test]
    fn cells_are_escaped_and_aligned_by_their_width_on_the_screen() {
        let rows = [("日本語キー".to_owned(), 1), ("\x1b".to_owned(), 2)];
        assert_eq!(printed(Format::Table, rows), "KEY          VALUE\n日本語キー   1\n\\u{1b}       2\n");
    }

    #[test]
    fn json_lines_have_one_row_each() {
        assert_eq!(
            printed(Format::Jsonl, two()),
            "{\"key\":\"alice\",\"value\":1}\n{\"key\":\"bo\",\"value\":22}\n"
        );
        assert_eq!(printed(Format::Jsonl, []), "");
    }

    #[test]
    fn empty_list_is_an_array() {
        let json: serde_json::Value = serde_json::from_str(&printed(Format::Json, two())).unwrap();
        assert_eq!(json, serde_json::json!([{ "key": "alice", "value": 1 }, { "key": "bo", "value": 22 }]));
        assert_eq!(printed(Format::Json, []), "[]\n");
        let yaml: serde_json::Value = serde_yaml::from_str(&printed(Format::Yaml, two())).unwrap();
        assert_eq!(yaml, json);
        assert_eq!(printed(Format::Yaml, []), "[]\n");
    }

    #[test]
    fn long_list_has_one_header_and_all_rows() {
        let many = (0..2 * PAGE_ROWS + 7).map(|row| (format!("key-{row}"), 5));
        let text = printed(Format::Table, many);
        assert_eq!(text.lines().count(), 1 + 2 * PAGE_ROWS + 7);
        assert_eq!(text.lines().filter(|line| line.starts_with("KEY")).count(), 1);
    }

    #[test]
    fn column_width_is_limited() {
        let text = printed(Format::Table, [("x".repeat(4_096), 1), ("y".to_owned(), 2)]);
        assert!(text.lines().last().unwrap().len() < 80, "{text}");
    }
}
