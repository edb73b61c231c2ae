//! Reads the entries of a file in any format. Unless an option names the format, the start of the file shows it.

use std::io::Read;

use bytes::Bytes;

use super::csv_format::{Rows, has_one_cell};
use super::lines::Lines;
use super::{
    BadLine, Cells, Column, Record, Skipped, delimiter, excerpt, json_format, names, required, yaml_format,
};
use crate::exit::Failure;

/// The format of an import.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
enum Syntax {
    /// One JSON object in each line, or a JSON array.
    #[value(alias = "json")]
    Jsonl,
    /// A header, then one row for each entry.
    Csv,
    /// A list of objects, or one in each document.
    Yaml,
    /// Each line is one value as it is. For lists, queues and sets.
    Lines,
}

/// The options that describe a file.
#[derive(Clone, Debug, Default, clap::Args)]
#[group(skip)]
pub(super) struct Layout {
    /// Format of the file [default: jsonl if it starts with { or [, yaml with "- " or ---, otherwise csv].
    #[arg(long = "format", id = "file_format", value_name = "FORMAT")]
    format: Option<Syntax>,
    /// Names of the columns or fields to read instead of the usual ones, for example id,email.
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
        if self.format.is_some_and(|format| format != Syntax::Csv)
            && (self.no_header || self.delimiter.is_some())
        {
            return Err(Failure::usage("--no-header and --delimiter are only for CSV"));
        }
        if self.format == Some(Syntax::Lines) && (required(&usual).len() > 1 || !self.columns.is_empty()) {
            return Err(Failure::usage(format!(
                "--format lines has no columns: use JSON or CSV with {}",
                names(&usual)
            )));
        }
        if self.columns.is_empty() {
            return Ok(usual);
        }
        if self.columns.len() != required(&usual).len() {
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
    /// Before the first entry or the header. Has the error for the first skipped line, in case no header follows.
    Start(Option<BadLine>),
    JsonLines,
    JsonItems,
    Csv(Box<Rows>),
    Yaml(yaml_format::Items),
    Plain,
}

pub(super) struct Reader<R> {
    pub(super) lines: Lines<R>,
    layout: Layout,
    columns: Vec<Column>,
    skipped: Skipped,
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
        let lines = Lines::new(file)?;
        let state = match layout.format {
            _ if layout.no_header => State::Csv(Rows::without_header(&columns, layout.delimiter).into()),
            Some(Syntax::Lines) => State::Plain,
            Some(Syntax::Yaml) => State::Yaml(Default::default()),
            // A title that is skipped can look like YAML.
            None if layout.delimiter.is_none()
                && first_line <= 1
                && yaml_format::is_start(&columns, lines.first_line()) =>
            {
                State::Yaml(Default::default())
            }
            None | Some(Syntax::Jsonl) if layout.delimiter.is_none() && lines.has_json_items() => {
                State::JsonItems
            }
            Some(Syntax::Jsonl) => State::JsonLines,
            None | Some(Syntax::Csv) => State::Start(None),
        };
        let is_delimiter_in_doubt =
            layout.no_header && layout.delimiter.is_none() && required(&columns).len() > 1;
        let skipped = Skipped { is_intended: !layout.columns.is_empty(), reported: Vec::new() };
        Ok(Self { lines, layout, columns, skipped, state, first_line, is_delimiter_in_doubt })
    }

    /// What the numbers of the entries count. A line of a JSON array can have many entries.
    pub(super) const fn unit(&self) -> &'static str {
        if matches!(self.state, State::JsonItems) { "item" } else { "line" }
    }

    pub(super) fn next(&mut self) -> Result<Option<Record>, BadLine> {
        loop {
            let next = match &mut self.state {
                State::Yaml(items) => items.next(&mut self.lines),
                State::Start(_) | State::JsonLines => self.lines.next(None),
                State::JsonItems => self.lines.next_item(),
                State::Csv(rows) => self.lines.next(Some(rows.delimiter)),
                State::Plain => self.lines.next_plain(),
            };
            let Some((line, text)) = next? else {
                let State::Start(skipped) = &mut self.state else { return Ok(None) };
                return skipped.take().map_or(Ok(None), Err);
            };
            if let Some(cells) = self.read(line, &text).map_err(|problem| BadLine { line, problem })? {
                return Ok(Some(Record { line, cells }));
            }
        }
    }

    /// Reads a line that can be the header of CSV, or stand above it.
    fn find_header(&mut self, line: u64, text: &[u8]) -> Result<(), String> {
        // Spreadsheets can name the delimiter in the first line, and save empty rows above the header.
        if let [b's', b'e', b'p', b'=', delimiter] = text {
            self.layout.delimiter = Some(*delimiter);
        } else if let Some(rows) =
            Rows::with_header(&self.columns, &mut self.skipped, self.layout.delimiter, text)?
        {
            self.state = State::Csv(rows.into());
        } else if let State::Start(skipped) = &mut self.state
            && !text.iter().all(|byte| b",;\t| \"".contains(byte))
        {
            let (problem, is_foreign) = no_header(required(&self.columns), text);
            // With one column, a title cannot be told from an entry.
            let is_title =
                skipped.is_none() && !is_foreign && required(&self.columns).len() > 1 && has_one_cell(text);
            if line >= self.first_line && !is_title {
                return Err(problem);
            }
            skipped.get_or_insert(BadLine { line, problem });
        }
        Ok(())
    }

    fn read(&mut self, line: u64, text: &[u8]) -> Result<Option<Cells>, String> {
        let can_be_json = self.layout.format.is_none() && self.layout.delimiter.is_none();
        let cells = match &mut self.state {
            State::Start(_) if can_be_json && text.trim_ascii_start().starts_with(b"{") => {
                self.state = State::JsonLines;
                return self.read(line, text);
            }
            State::Start(_) => return self.find_header(line, text).map(|()| None),
            _ if line < self.first_line => None,
            State::Plain => Some([Bytes::copy_from_slice(text), Bytes::new(), Bytes::new()]),
            _ if text.trim_ascii().is_empty() => None,
            State::JsonLines | State::JsonItems => {
                Some(json_format::read(&self.columns, &mut self.skipped, text)?)
            }
            State::Yaml(_) => {
                let json = yaml_format::to_json(text)?;
                Some(json_format::read(&self.columns, &mut self.skipped, json.as_bytes())?)
            }
            State::Csv(rows) => {
                rows.read(&self.columns, text).map_err(|problem| match required(&self.columns).len() {
                    1 if self.layout.no_header => {
                        format!("{problem}; --format lines takes each line as it is")
                    }
                    _ => problem,
                })?
            }
        };
        if let Some([first, ..]) = &cells
            && std::mem::take(&mut self.is_delimiter_in_doubt)
            && first.iter().any(|byte| b";\t".contains(byte))
        {
            return Err(
                "the row has commas, and also semicolons or tabs: name the delimiter with --delimiter".into(),
            );
        }
        for (column, cell) in self.columns.iter().zip(cells.iter().flatten()) {
            if column.is_text && std::str::from_utf8(cell).is_err() {
                return Err(format!("{:?} must be UTF-8 text", column.name));
            }
            column.optional.map_or(Ok(()), |optional| optional.check(cell))?;
        }
        Ok(cells)
    }
}

/// Returns the error for a line that is no header, and whether the line shows that the file is not CSV.
fn no_header(columns: &[Column], line: &[u8]) -> (String, bool) {
    let is_table = line.windows(3).any(|gap| gap == b"   ") && !line.iter().any(u8::is_ascii_lowercase);
    let foreign = match line {
        _ if yaml_format::is_start(columns, line) => Some("the file looks like YAML: use --format yaml"),
        _ if is_table => {
            Some("the file looks like a table, which is not exact: print it with -o json, or use `export`")
        }
        _ => None,
    };
    let next = foreign.unwrap_or(match (columns, line) {
        ([_], [b'"', ..]) => "use --format jsonl for JSON strings, or --no-header for CSV",
        ([_], _) => {
            "use --format lines for plain lines, --columns for another header, or --from-line to skip a title"
        }
        _ => "use --columns for another header, --no-header, or --from-line to skip a title",
    });
    (
        format!("expected a header with {}, but found {}: {next}", names(columns), excerpt(line)),
        foreign.is_some(),
    )
}

#[cfg(test)]
mod tests {
    use super::super::Format;
    use super::super::export::Encoder;
    use super::*;

    fn columns() -> Vec<Column> {
        ["key", "value"].map(|name| Column { name: name.into(), is_text: false, optional: None }).into()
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
            "Colors,,\nkey,note,value\na,,1\né,b,\"x,\"\"y\"\";\"",
            "---\r\n# colors\r\n- key: a\r\n  value: 1\r\n- {key: é, value: 'x,\"y\";'}",
            "---\nkey: a\nvalue: '1'\n---\nkey: é\nvalue: |-\n  x,\"y\";\n",
            "[Draft]\nkey,value\na,1\né,\"x,\"\"y\"\";\"",
            r#"[{"key":"a","value":1,"tags":["]",{}]} , { "key" : "é" , "value" : "x,\"y\";" }]"#,
            "{\n  \"key\": \"a\",\n  \"value\": 1\n}\n[\n  {\"key\":\"é\",\"value\":\"x,\\\"y\\\";\"}\n]\n[]\n",
            "\nkey\tversion\tvalue\na\t7\t1\né\t8\tx,\"y\";\n \n",
            "\u{feff}\r\n{\"value\":1,\"key\":\"a\",\"version\":7}\r\n\r\n{\"keyBase64\":\"w6k=\",\"value\":\"x,\\\"y\\\";\"}",
        ] {
            assert_eq!(entries(Layout::default(), file), expected, "{file}");
        }
        let selected = Layout { columns: vec!["id".into(), "mail".into()], ..Layout::default() };
        assert_eq!(entries(selected, "mail,age,id\n1,30,a\n"), expected[..1]);
        assert_eq!(entries(Layout { no_header: true, ..Layout::default() }, "\u{feff}a,1\n"), expected[..1]);
    }

    /// Reads a file for a collection with one column.
    fn values(layout: Layout, first_line: u64, file: &str) -> Result<Vec<Bytes>, BadLine> {
        let mut reader = Reader::new(file.as_bytes(), layout, columns().split_off(1), first_line)?;
        std::iter::from_fn(|| reader.next().transpose()).map(|record| Ok(record?.cells[0].clone())).collect()
    }

    #[test]
    fn plain_lines_and_json_values_are_kept_as_written() {
        let lines = [r#"{"to":"a","n":1}"#, "Hello, world", "Value", "", "\"quoted\"", " abc,", "a\rb"];
        let plain = Layout { format: Some(Syntax::Lines), ..Layout::default() };
        for file in [lines.join("\n"), lines.join("\r\n") + "\r\n"] {
            assert_eq!(values(plain.clone(), 1, &file).unwrap(), lines);
        }
        assert!(plain.rename(columns()).is_err());
        let written = ["1.50", "1e400", "123456789012345678901234567890", r#"{"b": [1, "}"],"a":2}"#, "true"];
        let file = written.map(|value| format!("{{\"value\":{value}}}\n")).concat();
        assert_eq!(values(Layout::default(), 1, &file).unwrap(), written);
        let yaml = "- 1.10 # price\n- {value: 0x10}\n- value: {v: 1.10, a: [True, ~, 007]}\n---\nvalue: 1e3";
        let written = ["1.10", "0x10", r#"{"v":1.10,"a":["True",null,"007"]}"#, "1e3"];
        assert_eq!(values(Layout::default(), 1, yaml).unwrap(), written);
        let yaml = Layout { format: Some(Syntax::Yaml), ..Layout::default() };
        assert_eq!(values(yaml, 1, "[]\n  - a\n  - b\n").unwrap(), ["a", "b"]);
        assert_eq!(values(Layout::default(), 1, "value: a\nversion: 7\n").unwrap(), ["a"]);
    }

    #[test]
    fn from_line_skips_titles_and_counts_the_items_of_an_array() {
        assert_eq!(values(Layout::default(), 2, "Jobs\nvalue\na\n").unwrap(), ["a"]);
        assert_eq!(values(Layout::default(), 4, "Jobs\nvalue\na\nb\n").unwrap(), ["b"]);
        assert!(
            values(Layout::default(), 1, "a\nvalue\nb\n").unwrap_err().problem.contains("--format lines")
        );
        assert_eq!(values(Layout::default(), 2, r#"["a","b\\",1.0,2]"#).unwrap(), ["b\\", "1.0", "2"]);
    }

    #[test]
    fn column_encoding_applies_only_to_the_columns_of_an_export() {
        for (names, value) in [(["id", "color"], "YWJj"), (["field", "value"], "abc")] {
            let layout = Layout { columns: names.map(String::from).into(), ..Layout::default() };
            let file = format!("{},encoding\nYWJj,YWJj,base64\n", names.join(","));
            assert_eq!(entries(layout, &file)[0][1], value);
        }
    }

    #[test]
    fn endless_line_is_rejected() {
        let layout = Layout { format: Some(Syntax::Lines), ..Layout::default() };
        let mut reader = Reader::new(std::io::repeat(b'a'), layout, columns().split_off(1), 1).unwrap();
        assert!(reader.next().unwrap_err().problem.contains("32 MiB"));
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
        let files: [(&[u8], u64, &str); 24] = [
            (b"Prices\n", 1, "expected a header"),
            (b"Prices\nof May\nkey,value\n", 2, "--from-line"),
            (b"a,1\nkey,value\n", 1, "--no-header"),
            (b"- key: a\n  value: b\n\n- key: b\n  value:\n", 4, "is null"),
            (b"---\nvalue\nhello\n", 2, "--format lines"),
            (b"- &a [*a]\n", 1, "invalid YAML"),
            (b"- key: a\n  value: |\n    b\xe2\x80\xa8", 1, "line separator"),
            (b"- key: a\n  key: b\n", 1, "invalid YAML"),
            (b"KEY   VERSION   VALUE\na     7         1\n", 1, "a table"),
            (b"key, value\n", 1, "a space follows"),
            (b"key,value,Key\n", 1, "repeated"),
            (b"\xff\xfek\0", 1, "UTF-16"),
            (b"key,value\r\n\r\na,\"1\r\n2\"\r\nb\r\n", 5, "1 of 2 cells"),
            (b"key,value\ra,1,5\r", 2, "belongs to no column"),
            (b"key,value\na,\"1\nb,2\n", 2, "not closed"),
            (b"key,value\na,\"1\nb,\"2\"\n", 2, "closing quote"),
            (b"key,value\na,caf\xe9\n", 2, "not UTF-8"),
            (b"key,value\na,1\n\xef\xbb\xbfkey,value\n", 3, "repeats the header"),
            (br#"[{"key":"a","value":"1"},"#, 2, "ends too early"),
            (br#"[{"key":"a","value":"1"} {"key":"b","value":"1"}]"#, 2, "comma"),
            (br#"["a"]"#, 1, "expected an object"),
            (b"{\"key\":\"a\",\"value\":\"1\"}\n{\"key\":\"a\",\"value\":null}", 2, "is null"),
            (b"{\"key\":\"a\",\"key\":\"b\",\"value\":\"1\"}", 1, "repeated"),
            (b"{\"key\":\"a\",\"valeu\":\"1\"}", 1, "\"value\" is missing"),
        ];
        for (file, line, cause) in files {
            let bad = read_with(Layout::default(), file).unwrap_err();
            assert!(bad.line == line && bad.problem.contains(cause), "{}: {bad:?}", file.escape_ascii());
        }
    }

    proptest::proptest! {
        #[test]
        fn listing_as_yaml_gives_back_the_same_text(
            texts in proptest::collection::vec("(---|- |: |\n|\r\n|\u{85}|null|1\\.10|[ #%'\"\\[{a0\t\0])*", 1..4),
        ) {
            let item = |text| serde_yaml::to_string(&[serde_json::json!({"key": text, "value": text})]).unwrap();
            let expected = texts.iter().map(|text| [text.clone().into(), text.clone().into(), Bytes::new()]);
            assert_eq!(entries(Layout::default(), &String::from_iter(texts.iter().map(item))), Vec::from_iter(expected));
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
