//! Reads the entries of a file in any format.

use std::io::Read;

use bytes::Bytes;

use super::csv_format::{Rows, has_one_cell};
use super::format::{self, Layout, State, Syntax};
use super::lines::Lines;
use super::{
    BadLine, Cells, Column, Record, Skipped, excerpt, foreign_exports, has_keys, json_format, names,
    required, yaml_format,
};
use crate::progress;

/// How a message refers to an entry.
#[derive(Clone, Copy)]
pub(super) struct Numbering {
    /// What the numbers count. A line of a JSON array can have many entries.
    pub(super) unit: &'static str,
    /// The options that resume at a number.
    pub(super) resume: &'static str,
}

impl Numbering {
    pub(super) const LINES: Self = Self { unit: "line", resume: "--from-line" };
}

pub(super) struct Reader<R> {
    lines: Lines<R>,
    layout: Layout,
    columns: Vec<Column>,
    skipped: Skipped,
    state: State,
    /// The entries before this line are skipped, also if they are invalid.
    first_line: u64,
    /// Neither an option nor a header names the delimiter, and no row has been read.
    is_delimiter_in_doubt: bool,
    /// No entry has been returned, so the file can still have another format.
    is_format_in_doubt: bool,
}

impl<R: Read> Reader<R> {
    pub(super) fn new(
        file: R,
        layout: Layout,
        columns: Vec<Column>,
        first_line: u64,
    ) -> Result<Self, BadLine> {
        let mut lines = Lines::new(file)?;
        if let Some(warning) =
            foreign_exports::warning(lines.start()).filter(|_| layout.format.is_none() && has_keys(&columns))
        {
            progress::notice(warning);
        }
        let state = format::first_choice(&layout, &columns, &mut lines, first_line)?;
        let is_delimiter_in_doubt =
            layout.no_header && layout.delimiter.is_none() && required(&columns).len() > 1;
        let skipped = Skipped { is_intended: !layout.columns.is_empty(), names: Vec::new(), reported: 0 };
        Ok(Self {
            lines,
            layout,
            columns,
            skipped,
            state,
            first_line,
            is_delimiter_in_doubt,
            is_format_in_doubt: true,
        })
    }

    pub(super) fn numbering(&self) -> Numbering {
        match self.state {
            State::JsonItems | State::Consul | State::Parsed(Syntax::Etcdctl, _) => {
                Numbering { unit: "item", ..Numbering::LINES }
            }
            State::Parsed(Syntax::Env, _) => Numbering { unit: "line", resume: "--format env --from-line" },
            State::Parsed(..) => Numbering { unit: "line", resume: "--format properties --from-line" },
            // `--from-line` skips the start of the file, which shows these formats.
            State::Document(_) => Numbering { unit: "item", resume: "--format document --from-line" },
            State::Yaml(_) if self.layout.format.is_none() => {
                Numbering { unit: "line", resume: "--format yaml --from-line" }
            }
            _ => Numbering::LINES,
        }
    }

    /// Describes the format, unless an option has named it.
    pub(super) fn detected_format(&self) -> Option<String> {
        self.state.describe(&self.columns).filter(|_| self.layout.format.is_none())
    }

    /// Whether the next entry might have to wait for the writer of a pipe.
    pub(super) fn is_drained(&self) -> bool {
        !matches!(self.state, State::Document(_) | State::Parsed(..)) && self.lines.is_drained()
    }

    pub(super) fn next(&mut self) -> Result<Option<Record>, BadLine> {
        let mut next = self.next_in_format();
        let is_first = std::mem::take(&mut self.is_format_in_doubt);
        if is_first && self.first_line > 1 {
            if matches!(next, Ok(None)) || matches!(self.state, State::Start(_)) {
                self.warn_of_skipped_document();
            }
        } else if is_first
            && next.is_err()
            && let Some(state) = self.other_format()?
        {
            self.state = state;
            self.skipped.names.clear();
            next = self.next_in_format();
        }
        self.lines.forget_start();
        self.skipped.report();
        next
    }

    /// Returns another format for a file whose first entry is invalid.
    fn other_format(&mut self) -> Result<Option<State>, BadLine> {
        let second = format::second_choice(&self.layout, &self.columns, &mut self.lines);
        if second.is_none() && matches!(self.state, State::Start(_)) {
            return format::last_choice(&self.layout, &self.columns, &mut self.lines);
        }
        if second.is_some() && self.layout.format.is_none() && self.layout.named_settings.is_some() {
            progress::notice(
                "warning: the file is read as JSON or YAML, although its name suggests --format properties or --format env",
            );
        }
        Ok(second)
    }

    /// Only warns, because a skipped object can also be the title of a file without entries.
    fn warn_of_skipped_document(&mut self) {
        if let Some(State::Document(_)) = format::second_choice(&self.layout, &self.columns, &mut self.lines)
        {
            progress::notice(
                "warning: --from-line skipped the only document of the file: use --format document to skip items within it",
            );
        }
    }

    fn next_in_format(&mut self) -> Result<Option<Record>, BadLine> {
        loop {
            let next = match &mut self.state {
                State::Parsed(_, records) => {
                    let Some(Record { line, cells }) = records.find(|it| it.line >= self.first_line) else {
                        return Ok(None);
                    };
                    self.check(&cells).map_err(|problem| BadLine { line, problem })?;
                    return Ok(Some(Record { line, cells }));
                }
                State::Yaml(items) => items.next(&mut self.lines, self.first_line),
                State::Document(document) => Ok(document.next()),
                State::Start(_) | State::JsonLines => self.lines.next(None),
                State::JsonItems | State::Consul => self.lines.next_item(),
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
        let cells = match &mut self.state {
            State::Start(_) if format::starts_json_lines(&self.layout, text) => {
                self.state = State::JsonLines;
                return self.read(line, text);
            }
            State::Start(_) => return self.find_header(line, text).map(|()| None),
            _ if line < self.first_line => None,
            State::Plain => Some([Bytes::copy_from_slice(text), Bytes::new(), Bytes::new()]),
            _ if text.trim_ascii().is_empty() => None,
            State::Document(document) if document.is_object() => json_format::read_setting(text)?,
            State::JsonLines | State::JsonItems | State::Document(_) => {
                Some(json_format::read(&self.columns, &mut self.skipped, text)?)
            }
            State::Consul => Some(foreign_exports::consul(text)?),
            // Its entries are not read line by line.
            State::Parsed(..) => None,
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
        cells.iter().try_for_each(|cells| self.check(cells))?;
        Ok(cells)
    }

    fn check(&self, cells: &Cells) -> Result<(), String> {
        for (column, cell) in self.columns.iter().zip(cells) {
            if column.is_text && std::str::from_utf8(cell).is_err() {
                return Err(format!("{:?} must be UTF-8 text", column.name));
            }
            column.optional.map_or(Ok(()), |optional| optional.check(cell))?;
        }
        Ok(())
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
        _ if has_keys(columns) && (line.contains(&b'=') || line.starts_with(b"#")) => {
            "use --format env or --format properties for settings, --columns for another header, --no-header, or --from-line to skip a title"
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
    use super::super::export::Encoder;
    use super::super::format::Format;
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
    fn settings_have_the_same_entries_with_any_line_end_and_in_any_two_reads() {
        let expected: [Cells; 2] =
            [("a", "1.10"), ("b", "[1,2]")].map(|(key, value)| [key.into(), value.into(), Bytes::new()]);
        let yaml = Some(Syntax::Yaml);
        for (named, file) in [
            (None, r#"{"a":1.10,"b":[1,2]}"#),
            (None, "\u{feff}{\n  \"a\": 1.10,\n  \"b\": [1,2]\n}\n"),
            (None, "# One, two\n\n---\na: 1.10\nb:\n- 1\n- 2\n"),
            (None, "\n# List\n- key: a\n  value: 1.10\n- key: b\n  value: [1, 2]"),
            (yaml, "{a: 1.10, b: [1, 2]}\n"),
            (yaml, "[{key: a, value: 1.10},\n {key: b, value: [1, 2]}]\n"),
            (yaml, "Report: May\nkey,value\na,1.10\nb,\"[1,2]\"\n"),
        ] {
            for file in ["\n", "\r\n", "\r"].map(|end| file.replace('\n', end)) {
                for (start, rest) in (3..=file.len()).map(|at| file.as_bytes().split_at(at)) {
                    let layout = Layout { named, ..Layout::default() };
                    let mut reader = Reader::new(start.chain(rest), layout, columns(), 1).unwrap();
                    let read = std::iter::from_fn(|| reader.next().expect(&file)).map(|record| record.cells);
                    assert_eq!(Vec::from_iter(read), expected, "{file:?}");
                }
            }
        }
    }

    fn named(name: &str) -> Layout {
        let mut layout = Layout::default();
        layout.set_file(Some(name.as_ref()));
        layout
    }

    fn pairs<const N: usize>(pairs: [(&'static str, &'static str); N]) -> [Cells; N] {
        pairs.map(|(key, value)| [key.into(), value.into(), Bytes::new()])
    }

    #[test]
    fn env_and_properties_files_keep_their_values_however_they_are_saved() {
        let expected =
            pairs([("A", "${PATH} $PATH"), ("b.c", "é #1\n2"), ("URL", "http://x/?a=b#c"), ("E", "")]);
        let env = "# One, two\n# Three\n\nexport A=\"${PATH} $PATH\"\nb.c = 'é #1\n2' # note\nURL=http://x/?a=b#c\nBARE\nE=";
        let properties =
            "# C:\\users\n! Two\nA=${PATH} \\\n   $PATH\nb.c : \\u00e9 #1\\n2\n  URL http://x/?a=b#c\nE=\\";
        for (name, file) in
            [(".env", env), ("a/.env.local", env), ("prod.ENV", env), ("app.properties", properties)]
        {
            for (mark, end) in [("", "\n"), ("\u{feff}", "\r\n"), ("", "\r")] {
                assert_eq!(
                    entries(named(name), &format!("{mark}{}", file.replace('\n', end))),
                    expected,
                    "{name}"
                );
            }
        }
        assert_eq!(entries(named("a.properties"), "é=ü"), pairs([("é", "ü")]));
        assert_eq!(
            entries(named("a.properties"), r"\u00e9\uD83D\ude00=\\uD83D\\uDE00\\\uD83D\uDE00"),
            pairs([("é😀", r"\uD83D\uDE00\😀")])
        );
    }

    #[test]
    fn content_of_an_earlier_format_comes_before_a_name_for_settings() {
        for file in ["key,value\na,1\n", "{\"key\":\"a\",\"value\":1}\n", "a: '1'\n"] {
            for name in [".env", "a.properties"] {
                assert_eq!(entries(named(name), file), pairs([("a", "1")]));
            }
        }
        assert!(read_with(named("a.properties"), b"key,value\na,1,2\n").is_err());
    }

    #[test]
    fn bad_settings_and_exports_name_the_line_and_the_cause() {
        let of = |format| Layout { format: Some(format), ..Layout::default() };
        let files: [(Layout, &[u8], u64, &str); 9] = [
            (named(".env"), b"A=1\nB=\"2\nC=3\n", 2, "no closing"),
            (named(".env"), b"A=1\nB=caf\xe9\n", 2, "not UTF-8"),
            (named("a.properties"), b"a=1\n\nb=C:\\users\n", 3, "escape"),
            (named("a.txt"), b"A=1\nB=2\n", 2, "--format env"),
            (of(Syntax::Env), &b"A=1\n".repeat(300_000), 1, "1 MiB"),
            (
                of(Syntax::Consul),
                br#"[{"key":"a","flags":0,"value":""},{"key":"b","flags":0,"value":"!"}]"#,
                2,
                "base64",
            ),
            (of(Syntax::Consul), br#"[{"key":"a","value":"blue"}]"#, 1, "consul kv export"),
            (of(Syntax::Etcdctl), br#"{"a":1}"#, 1, "--write-out json"),
            (of(Syntax::Etcdctl), br#"{"header":{},"kvs":[{"key":"YQ=="},{"key":"!"}]}"#, 1, "item 2"),
        ];
        for (layout, file, line, cause) in files {
            let bad = read_with(layout, file).unwrap_err();
            assert!(bad.line == line && bad.problem.contains(cause), "{cause}: {bad:?}");
        }
        assert!(of(Syntax::Env).rename(columns().split_off(1)).is_err());
    }

    #[test]
    fn entries_with_wrong_fields_are_not_taken_for_settings() {
        for file in [
            "{\"id\":1}\n{\"id\":2}\n",
            "id: 1\n---\nid: 2\n",
            r#"[{"id":1}]"#,
            r#"{"Key":"a","Value":1}"#,
            r#"{"a":1 2}"#,
            "Report: May\nid,mail\n1,a\n",
        ] {
            assert!(read_with(Layout::default(), file.as_bytes()).is_err(), "{file}");
        }
        let document = Layout { format: Some(Syntax::Document), ..Layout::default() };
        assert!(values(document.clone(), 1, "a: 1\n").is_err());
        assert_eq!(entries(document, "key: a\nvalue: b\n").len(), 2);
    }

    #[test]
    fn column_named_dot_is_the_whole_object() {
        let layout = Layout { columns: vec!["id".into(), ".".into()], ..Layout::default() };
        let expected: [Cells; 1] = [["7".into(), r#"{"id":7,"value":1.0}"#.into(), Bytes::new()]];
        for file in [r#"[{"id":7,"value":1.0}]"#, "- id: 7\n  value: 1.0\n"] {
            assert_eq!(entries(layout.clone(), file), expected);
        }
        // As lines, the brackets of an array would become entries.
        let problem = values(Layout::default(), 1, r#"[{"id":7}]"#).unwrap_err().problem;
        assert!(problem.contains("--columns .") && !problem.contains("--format lines"), "{problem}");
    }

    #[test]
    fn lone_cr_is_a_part_of_a_plain_line() {
        let plain = Layout { format: Some(Syntax::Lines), ..Layout::default() };
        assert_eq!(values(plain.clone(), 1, "a\rb\r").unwrap(), ["a\rb\r"]);
        assert_eq!(values(plain, 1, "a\rb\nc\rd").unwrap(), ["a\rb", "c\rd"]);
    }

    #[test]
    fn large_yaml_entry_is_rejected_before_its_end_and_can_be_skipped() {
        let file = format!("- |\n{}- b\n", format!("  {}\n", "a".repeat(1_000)).repeat(2_000));
        let mut unread = file.as_bytes();
        let bad = Reader::new(&mut unread, Layout::default(), columns(), 1).unwrap().next().unwrap_err();
        assert!(bad.problem.contains("256 KiB") && unread.len() > file.len() / 2, "{bad:?}");
        let yaml = Layout { format: Some(Syntax::Yaml), ..Layout::default() };
        assert_eq!(values(yaml, 2, &file).unwrap(), ["b"]);
    }

    #[test]
    fn row_can_have_any_number_of_cells() {
        let commas = ",".repeat(1_000_000);
        assert_eq!(values(Layout::default(), 1, &format!("value{commas}\na{commas}\n")).unwrap(), ["a"]);
        assert!(values(Layout::default(), 1, "value,,,\na,,b,\n").unwrap_err().problem.contains("no column"));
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
        for (format, escapes_formulas) in
            [(Format::Jsonl, false), (Format::Json, false), (Format::Csv, true), (Format::Csv, false)]
        {
            let mut encoder = Encoder::new(columns(), format, b',', escapes_formulas);
            entries.iter().for_each(|cells| encoder.push(cells).unwrap());
            let file = encoder.finish().unwrap();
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
