//! Standard output of commands, as text, JSON or YAML.
//!
//! Standard output contains only results, so that scripts can use it. Progress, warnings and errors go to standard
//! error. A command without a result, such as `map put`, prints no text, but describes the change in JSON and YAML.

mod table;
mod text;

pub(crate) use table::{Row, Rows};
pub(crate) use text::{
    Encoding, RecordValue, Versioned, duration, excerpt, millis, printable_lines, quoted, time, yes_or_no,
};

use std::io::{self, Write};

use serde::Serialize;

use crate::exit::Failure;

/// An output format.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, clap::ValueEnum)]
pub(crate) enum Format {
    /// Human-readable text.
    #[default]
    Table,
    /// JSON; watches print one object per line.
    Json,
    /// JSON lines; lists print one item per line.
    Jsonl,
    /// YAML; watches print one document per event.
    Yaml,
}

/// The option `--output`.
#[derive(Clone, Copy, Debug, clap::Args)]
#[group(skip)]
pub(crate) struct Printing {
    /// Output format.
    #[arg(
        long = "output",
        short = 'o',
        global = true,
        value_name = "FORMAT",
        env = "SYNOD_OUTPUT",
        default_value = "table",
        help_heading = "Output options"
    )]
    format: Format,
}

impl Printing {
    /// Returns whether the output is text, not JSON or YAML.
    pub(crate) fn is_text(self) -> bool {
        self.format == Format::Table
    }

    /// Returns a printer for standard output.
    pub(crate) fn printer(self) -> Printer<io::Stdout> {
        self.printer_to(io::stdout())
    }

    pub(crate) const fn printer_to<W: Write>(self, writer: W) -> Printer<W> {
        Printer::new(self.format, writer)
    }
}

/// Prints the results of a command.
#[derive(Debug)]
pub(crate) struct Printer<W> {
    format: Format,
    writer: W,
}

impl<W: Write> Printer<W> {
    pub(crate) const fn new(format: Format, writer: W) -> Self {
        Self { format, writer }
    }

    /// Prints a result: the text in a line, or the record as JSON or YAML. Prints no line if the text is empty.
    pub(crate) fn result(&mut self, record: &impl Serialize, text: &str) -> Result<(), Failure> {
        if self.format == Format::Table && text.is_empty() {
            return Ok(());
        }
        self.line_or(record, text)
    }

    /// Like [`Printer::result`], but also prints a line if the text is empty.
    pub(crate) fn line_or(&mut self, record: &impl Serialize, text: &str) -> Result<(), Failure> {
        if self.format == Format::Table { self.line(text) } else { self.record(record) }
    }

    /// Prints a result that is a table in text output.
    pub(crate) fn table<R: Row>(&mut self, record: &impl Serialize, rows: &[R]) -> Result<(), Failure> {
        if self.format != Format::Table {
            return self.record(record);
        }
        self.rows::<R>()?.all(rows)
    }

    /// Prints bytes unchanged in every format.
    pub(crate) fn raw(&mut self, bytes: &[u8]) -> Result<(), Failure> {
        self.writer.write_all(bytes)?;
        Ok(self.writer.flush()?)
    }

    /// Prints one event of a stream and flushes the output.
    pub(crate) fn event(&mut self, record: &impl Serialize, text: &str) -> Result<(), Failure> {
        match self.format {
            Format::Table => self.line(text),
            Format::Json | Format::Jsonl => self.line(&json_line(record)?),
            Format::Yaml => {
                self.writer.write_all(b"---\n")?;
                self.record(record)
            }
        }
    }

    /// Starts a list of any length. Only a page of it is kept in memory.
    pub(crate) fn rows<R: Row>(&mut self) -> Result<Rows<'_, R, W>, Failure> {
        Rows::begin(self.format, &mut self.writer)
    }

    fn record(&mut self, record: &impl Serialize) -> Result<(), Failure> {
        match self.format {
            Format::Yaml => yaml(&mut self.writer, record)?,
            Format::Table | Format::Json => {
                let json = serde_json::to_string_pretty(record).map_err(io::Error::from)?;
                writeln!(self.writer, "{}", text::printable_json(json))?;
            }
            Format::Jsonl => match serde_json::to_value(record).map_err(io::Error::from)? {
                serde_json::Value::Array(items) => {
                    items.iter().try_for_each(|item| writeln!(self.writer, "{}", json_line(item)?))?;
                }
                _ => writeln!(self.writer, "{}", json_line(record)?)?,
            },
        }
        Ok(self.writer.flush()?)
    }

    fn line(&mut self, text: &str) -> Result<(), Failure> {
        if self.format == Format::Table {
            text::warn_if_escaped(text);
        }
        writeln!(self.writer, "{text}")?;
        Ok(self.writer.flush()?)
    }
}

/// Returns a record as one line of JSON, without its end.
pub(crate) fn json_line(record: &impl Serialize) -> io::Result<String> {
    Ok(text::printable_json(serde_json::to_string(record)?))
}

fn yaml(writer: &mut impl Write, record: &impl Serialize) -> io::Result<()> {
    let text = serde_yaml::to_string(record).map_err(io::Error::other)?;
    if !text.contains(|c| c != '\n' && text::is_control(c)) {
        return writer.write_all(text.as_bytes());
    }
    // The serializer does not escape characters that change the direction of text. JSON is YAML, too.
    match serde_yaml::to_value(record).map_err(io::Error::other)? {
        serde_yaml::Value::Sequence(items) => {
            items.iter().try_for_each(|item| writeln!(writer, "- {}", json_line(item)?))
        }
        _ => writeln!(writer, "{}", json_line(record)?),
    }
}

#[cfg(test)]
mod tests {
    use serde::Serialize;

    use super::*;

    #[derive(Serialize)]
    struct Record {
        value: i64,
    }

    fn printed(format: Format, print: impl FnOnce(&mut Printer<&mut Vec<u8>>)) -> String {
        let mut bytes = Vec::new();
        print(&mut Printer::new(format, &mut bytes));
        String::from_utf8(bytes).unwrap()
    }

    #[test]
    fn result_is_text_or_record() {
        let result = |format| printed(format, |printer| printer.result(&Record { value: 7 }, "7").unwrap());
        assert_eq!(result(Format::Table), "7\n");
        assert_eq!(result(Format::Json), "{\n  \"value\": 7\n}\n");
        assert_eq!(result(Format::Yaml), "value: 7\n");
    }

    #[test]
    fn result_without_text_prints_only_records() {
        let result = |format| printed(format, |printer| printer.result(&Record { value: 7 }, "").unwrap());
        assert_eq!(result(Format::Table), "");
        assert!(result(Format::Json).contains('7'));
    }

    #[test]
    fn yaml_escapes_a_change_of_direction_and_keeps_the_value() {
        let item = serde_json::json!({ "a\u{202e}": "b\u{202e}\nc", "version": 1 });
        for record in [serde_json::json!([item, 2]), item] {
            let text = printed(Format::Yaml, |printer| printer.result(&record, "").unwrap());
            assert!(text.is_ascii(), "{text:?}");
            assert_eq!(serde_yaml::from_str::<serde_json::Value>(&text).unwrap(), record);
        }
    }

    #[test]
    fn event_is_one_line_or_document() {
        let events = |format| {
            printed(format, |printer| {
                for value in [1, 2] {
                    printer.event(&Record { value }, &format!("value {value}")).unwrap();
                }
            })
        };
        assert_eq!(events(Format::Table), "value 1\nvalue 2\n");
        assert_eq!(events(Format::Json), "{\"value\":1}\n{\"value\":2}\n");
        assert_eq!(events(Format::Yaml), "---\nvalue: 1\n---\nvalue: 2\n");
    }
}
