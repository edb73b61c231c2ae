//! Reads the entries of a file in either format. The first line that is not empty shows the format.

use std::io::Read;

use super::csv_format::Rows;
use super::lines::Lines;
use super::{BadLine, Cells, Column, Format, Record, delimiter, json_format, names};
use crate::exit::Failure;

/// The options that describe a file.
#[derive(Clone, Debug, Default, clap::Args)]
#[group(skip)]
pub(super) struct Layout {
    /// Format of the file [default: jsonl if it starts with {, otherwise csv].
    #[arg(long = "format", id = "file_format", value_name = "FORMAT")]
    format: Option<Format>,
    /// Names of the columns or fields to read instead of the usual ones, for example id,email. Others are then skipped.
    #[arg(long, value_name = "NAMES", value_delimiter = ',')]
    columns: Vec<String>,
    /// The CSV has no header, and its columns are in the usual order.
    #[arg(long, conflicts_with = "columns")]
    no_header: bool,
    /// Delimiter of CSV, or "tab" [default: that of the header; without one, a comma].
    #[arg(long, value_name = "CHARACTER", value_parser = delimiter)]
    delimiter: Option<u8>,
}

impl Layout {
    /// Returns the columns of a collection with their names in the file.
    pub(super) fn rename(&self, usual: Vec<Column>) -> Result<Vec<Column>, Failure> {
        if self.format == Some(Format::Jsonl) && (self.no_header || self.delimiter.is_some()) {
            return Err(Failure::usage("--no-header and --delimiter are only for CSV"));
        }
        if self.columns.is_empty() {
            return Ok(usual);
        }
        if self.columns.len() != usual.len() {
            return Err(Failure::usage(format!("--columns needs one name for each of {}", names(&usual))));
        }
        Ok(usual
            .into_iter()
            .zip(&self.columns)
            .map(|(column, name)| Column { name: name.clone(), ..column })
            .collect())
    }
}

enum State {
    Start,
    Json,
    Csv(Box<Rows>),
}

pub(super) struct Reader<R> {
    pub(super) lines: Lines<R>,
    layout: Layout,
    columns: Vec<Column>,
    state: State,
    /// The entries before this line are skipped, also if they are invalid.
    first_line: u64,
    /// Neither an option nor a header names the delimiter, and no row has been read.
    is_delimiter_in_doubt: bool,
}

impl<R: Read> Reader<R> {
    pub(super) fn new(
        file: R,
        layout: Layout,
        columns: Vec<Column>,
        first_line: u64,
    ) -> Result<Self, BadLine> {
        let state = if layout.no_header {
            State::Csv(Rows::without_header(&columns, layout.delimiter).into())
        } else {
            State::Start
        };
        let is_delimiter_in_doubt = layout.no_header && layout.delimiter.is_none() && columns.len() > 1;
        Ok(Self { lines: Lines::new(file)?, layout, columns, state, first_line, is_delimiter_in_doubt })
    }

    pub(super) fn next(&mut self) -> Result<Option<Record>, BadLine> {
        loop {
            let delimiter = if let State::Csv(rows) = &self.state { Some(rows.delimiter) } else { None };
            let Some((line, text)) = self.lines.next(delimiter)? else { return Ok(None) };
            if let Some(cells) = self.read(line, &text).map_err(|problem| BadLine { line, problem })? {
                return Ok(Some(Record { line, cells }));
            }
        }
    }

    fn read(&mut self, line: u64, text: &[u8]) -> Result<Option<Cells>, String> {
        let skips_others = !self.layout.columns.is_empty();
        let cells = match &mut self.state {
            State::Start => {
                let is_like_json =
                    matches!(text.trim_ascii_start(), [b'{' | b'[', ..]) && self.layout.delimiter.is_none();
                if self.layout.format.map_or(is_like_json, |format| format == Format::Jsonl) {
                    self.state = State::Json;
                    return self.read(line, text);
                }
                match text {
                    // Spreadsheets can name the delimiter in the first line, and save empty rows above the header.
                    [b's', b'e', b'p', b'=', delimiter] => self.layout.delimiter = Some(*delimiter),
                    _ if text.iter().all(|byte| b",;\t| \"".contains(byte)) => {}
                    _ => {
                        self.state = State::Csv(
                            Rows::with_header(&self.columns, skips_others, self.layout.delimiter, text)?
                                .into(),
                        )
                    }
                }
                None
            }
            _ if line < self.first_line || text.trim_ascii().is_empty() => None,
            State::Json => Some(json_format::read(&self.columns, skips_others, text)?),
            State::Csv(rows) => rows.read(&self.columns, text)?,
        };
        if let Some([first, ..]) = &cells
            && std::mem::take(&mut self.is_delimiter_in_doubt)
            && first.iter().any(|byte| b";\t".contains(byte))
        {
            return Err(
                "the row has commas, and also semicolons or tabs: name the delimiter with --delimiter".into(),
            );
        }
        let mut of_columns = self.columns.iter().zip(cells.iter().flatten());
        match of_columns.find(|(column, cell)| column.is_text && std::str::from_utf8(cell).is_err()) {
            Some((column, _)) => Err(format!("{:?} must be UTF-8 text", column.name)),
            None => Ok(cells),
        }
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::super::export::Encoder;
    use super::*;

    fn columns() -> Vec<Column> {
        vec![Column { name: "key".into(), is_text: false }, Column { name: "value".into(), is_text: false }]
    }

    fn read_with(layout: Layout, file: &[u8]) -> Result<Vec<Record>, BadLine> {
        let columns = layout.rename(columns()).unwrap();
        let mut reader = Reader::new(file, layout, columns, 1)?;
        std::iter::from_fn(|| reader.next().transpose()).collect()
    }

    fn entries(layout: Layout, file: &str) -> Vec<Cells> {
        read_with(layout, file.as_bytes()).expect(file).into_iter().map(|record| record.cells).collect()
    }

    #[test]
    fn files_as_editors_and_spreadsheets_save_them_have_the_same_entries() {
        let expected =
            [("a", "1"), ("é", "x,\"y\";")].map(|(key, value)| [key.into(), value.into(), Bytes::new()]);
        for file in [
            "key,value\na,1\né,\"x,\"\"y\"\";\"",
            "\u{feff}Key;Value\r\na;1\r\n;\r\n\r\né;\"x,\"\"y\"\";\"\r\n",
            "sep=;\r;;\r\"value\";\"KEY \";\r1;a;\r\"x,\"\"y\"\";\";é;\r",
            "\nkey\tversion\tvalue\na\t7\t1\né\t8\tx,\"y\";\n \n",
            "\u{feff}\r\n{\"value\":1,\"key\":\"a\",\"version\":7}\r\n\r\n{\"keyBase64\":\"w6k=\",\"value\":\"x,\\\"y\\\";\"}",
        ] {
            assert_eq!(entries(Layout::default(), file), expected, "{file}");
        }
        let selected = Layout { columns: vec!["id".into(), "mail".into()], ..Layout::default() };
        assert_eq!(entries(selected, "mail,age,id\n1,30,a\n"), expected[..1]);
        assert_eq!(entries(Layout { no_header: true, ..Layout::default() }, "\u{feff}a,1\n"), expected[..1]);
    }

    #[test]
    fn decimal_comma_is_not_taken_for_the_delimiter() {
        let layout = |delimiter| Layout { no_header: true, delimiter, ..Layout::default() };
        let bad = read_with(layout(None), b"a;1,5\n").unwrap_err();
        assert!(bad.line == 1 && bad.problem.contains("--delimiter"), "{bad:?}");
        assert_eq!(entries(layout(Some(b';')), "a;1,5\n"), [["a".into(), "1,5".into(), Bytes::new()]]);
        assert_eq!(entries(layout(Some(b',')), "a;1,5\n"), [["a;1".into(), "5".into(), Bytes::new()]]);
        assert_eq!(entries(layout(None), "a,1\nb;c,2\n").len(), 2);
    }

    #[test]
    fn bad_line_is_named_with_its_cause() {
        let files: [(&[u8], u64, &str); 15] = [
            (b"Prices\nkey,value\n", 1, "expected a header"),
            (b"key,value,note\n", 1, "unknown column \"note\""),
            (b"key, value\n", 1, "a space follows"),
            (b"key,value,Key\n", 1, "repeated"),
            (b"\xff\xfek\0", 1, "UTF-16"),
            (b"key,value\r\n\r\na,\"1\r\n2\"\r\nb\r\n", 5, "1 of 2 cells"),
            (b"key,value\ra,1,5\r", 2, "belongs to no column"),
            (b"key,value\na,\"1\nb,2\n", 2, "not closed"),
            (b"key,value\na,\"1\nb,\"2\"\n", 2, "closing quote"),
            (b"key,value\na,caf\xe9\n", 2, "not UTF-8"),
            (b"key,value\na,1\n\xef\xbb\xbfkey,value\n", 3, "repeats the header"),
            (b"[{\"key\":\"a\",\"value\":\"1\"}]", 1, "one object in each line"),
            (b"{\"key\":\"a\",\"value\":\"1\"}\n{\"key\":\"a\",\"value\":1.10}", 2, "not a string"),
            (b"{\"key\":\"a\",\"key\":\"b\",\"value\":\"1\"}", 1, "repeated"),
            (b"{\"key\":\"a\",\"value\":\"1\",\"ttl\":5}", 1, "unknown field \"ttl\""),
        ];
        for (file, line, cause) in files {
            let bad = read_with(Layout::default(), file).unwrap_err();
            assert!(bad.line == line && bad.problem.contains(cause), "{}: {bad:?}", file.escape_ascii());
        }
    }

    #[test]
    fn export_and_import_give_back_the_same_bytes() {
        let cells: [&[u8]; 14] = [
            b"",
            b" ",
            b"key",
            b"value",
            b"=1+1",
            b"'=1",
            b"'a",
            b"-5",
            b"\xfb\xff",
            b"a\r\nb\r",
            b"\"",
            b"\0",
            b"a,b",
            b"\xef\xbb\xbf",
        ];
        let entries =
            cells.iter().flat_map(|key| cells.map(|value| [Bytes::from(*key), value.into(), Bytes::new()]));
        let entries: Vec<_> = entries.collect();
        for (format, escapes_formulas) in [(Format::Jsonl, false), (Format::Csv, true), (Format::Csv, false)]
        {
            let mut encoder = Encoder::new(columns(), format, b',', escapes_formulas);
            entries.iter().for_each(|cells| encoder.push(cells).unwrap());
            let file = encoder.take().unwrap();
            let read = read_with(Layout::default(), &file).unwrap();
            assert_eq!(Vec::from_iter(read.into_iter().map(|record| record.cells)), entries);
            if escapes_formulas {
                let rows: Vec<_> =
                    csv::Reader::from_reader(&*file).into_records().map(Result::unwrap).collect();
                assert!(!rows.iter().flatten().any(|cell| cell.starts_with(['=', '+', '-', '@'])));
            }
        }
    }
}
