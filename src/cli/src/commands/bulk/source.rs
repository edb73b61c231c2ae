//! The file of an import. It is in memory, so that all its entries can be checked before the first one is written.

use std::path::Path;

use bytes::Bytes;
use jiff::Timestamp;
use synod_api::decode_text;

use super::csv_format::Table;
use super::entry::{Columns, Entry, Numbered, Row};
use super::format::{Layout, Syntax, extension};
use super::{foreign_exports, json_format, settings_files, yaml_format};

pub(super) enum Content {
    Lines(Bytes),
    Csv(Table, String),
    /// Each JSON value is an entry.
    JsonLines(String),
    /// As `JsonLines`, and each item of an array is an entry.
    JsonItems(String),
    /// Rows with their lines, and the name of the format.
    Settings(Vec<(u64, Row)>, &'static str),
    /// Rows without lines, and the name of the format.
    Items(Vec<Row>, &'static str),
}

pub(super) struct Source {
    content: Content,
    columns: Columns,
    from_line: u64,
    /// The start of relative times.
    opened: Timestamp,
}

impl Source {
    pub(super) fn new(
        bytes: Vec<u8>,
        file: Option<&Path>,
        layout: &Layout,
        columns: Columns,
    ) -> Result<Self, String> {
        let content = match (bytes.as_slice(), decode_text(&bytes)) {
            ([_, 0, _, 0, ..] | [0, _, 0, ..], _) if !bytes.starts_with(b"\xff\xfe") => {
                return Err("the file is UTF-16 without a byte order mark: save it as UTF-8".to_owned());
            }
            ([b'P', b'K', 3, 4, ..], _) => {
                return Err("the file is a workbook or an archive: save it as CSV".to_owned());
            }
            ([0x1f, 0x8b, ..], _) => {
                return Err("the file is compressed: pipe it through `gunzip`".to_owned());
            }
            (_, Ok(text)) => {
                drop(bytes);
                parse(text, file, layout, &columns)?
            }
            // Values can be any bytes, but no line of a broken UTF-16 file is one.
            ([0..=0xfd, ..], Err(_)) if layout.format == Some(Syntax::Lines) => Content::Lines(bytes.into()),
            (_, Err(problem)) => return Err(problem),
        };
        Ok(Self { content, columns, from_line: layout.from_line, opened: Timestamp::now() })
    }

    /// What the numbers of the entries count.
    pub(super) const fn unit(&self) -> &'static str {
        if matches!(self.content, Content::JsonItems(_) | Content::Items(..)) { "item" } else { "line" }
    }

    /// Describes the format for the user.
    pub(super) fn describe(&self) -> String {
        let names = self.columns.quoted();
        match &self.content {
            Content::Lines(_) => "one value in each line".to_owned(),
            Content::Csv(table, _) => {
                format!("CSV with {names}, separated by {:?}", char::from(table.delimiter))
            }
            Content::JsonLines(_) => format!("JSON lines with {names}"),
            Content::JsonItems(_) => format!("JSON or YAML items with {names}"),
            Content::Settings(_, name) | Content::Items(_, name) => (*name).to_owned(),
        }
    }

    fn rows(&self) -> Box<dyn Iterator<Item = Numbered> + '_> {
        match &self.content {
            Content::Lines(bytes) => {
                Box::new((1..).zip(bytes.split_inclusive(|byte| *byte == b'\n').map(|line| {
                    let value = line.strip_suffix(b"\r\n").or(line.strip_suffix(b"\n")).unwrap_or(line);
                    Ok(self.columns.names().map(|name| (name.to_owned(), bytes.slice_ref(value))).collect())
                })))
            }
            Content::Csv(table, text) => Box::new(table.rows(text)),
            Content::JsonLines(text) => Box::new(json_format::lines(text, &self.columns)),
            Content::JsonItems(text) => Box::new(json_format::items(text, &self.columns)),
            Content::Settings(rows, _) => Box::new(rows.iter().map(|(line, row)| (*line, Ok(row.clone())))),
            Content::Items(rows, _) => Box::new((1..).zip(rows.iter().cloned().map(Ok))),
        }
    }

    /// Returns the entries from `--from-line` on. The settings apply also if they come before it, because an import
    /// stores them last.
    pub(super) fn entries(&self) -> impl Iterator<Item = Result<Entry, String>> {
        self.rows().filter_map(|(number, row)| {
            let entry = row.and_then(|row| self.columns.entry(number, &row, self.opened));
            let is_wanted =
                number >= self.from_line || entry.as_ref().is_ok_and(|entry| entry.settings.is_some());
            is_wanted.then(|| entry.map_err(|problem| format!("{} {number}: {problem}", self.unit())))
        })
    }
}

fn parse(text: String, file: Option<&Path>, layout: &Layout, columns: &Columns) -> Result<Content, String> {
    if text.trim().is_empty() && layout.format != Some(Syntax::Lines) {
        return Ok(Content::Items(Vec::new(), "empty"));
    }
    let syntax = layout.syntax(file, &text, columns)?;
    Ok(match syntax {
        Syntax::Lines if text.contains('\r') && !text.contains('\n') => {
            return Err(r"the lines of the file end with CR: pipe it through `tr '\r' '\n'`".to_owned());
        }
        Syntax::Lines => Content::Lines(text.into()),
        Syntax::Csv => Content::Csv(Table::new(&text, layout, columns, extension(file) == "tsv")?, text),
        // JSON is YAML, and `export` writes JSON lines also under the name of a YAML file.
        Syntax::Yaml | Syntax::Document
            if !(json_format::is_start(&text) && json_format::is_valid(&text)) =>
        {
            json_format::parse(yaml_format::to_json(&text, columns)?, syntax, layout, columns)?
        }
        Syntax::Json | Syntax::Jsonl | Syntax::Yaml | Syntax::Document => {
            json_format::parse(text, syntax, layout, columns)?
        }
        _ if !columns.has_keys() => {
            return Err("this format has only keys and values: import it into a map or a keyspace without --columns, or use another --format".to_owned());
        }
        Syntax::Env => {
            Content::Settings(settings_files::env(&text)?, "a .env file, without expanding variables")
        }
        Syntax::Properties => Content::Settings(settings_files::properties(&text)?, "Java properties"),
        Syntax::Consul => Content::Items(foreign_exports::consul(&text)?, "an export of Consul"),
        Syntax::Etcdctl => Content::Items(foreign_exports::etcdctl(&text)?, "the output of etcdctl"),
    })
}
