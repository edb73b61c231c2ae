//! Chooses the format of an import or export: from the options, the content of the file, and its name.
//!
//! In an import, the content comes before the name, because an export writes JSON lines or CSV under any name.

use std::io::Read;
use std::path::Path;

use super::csv_format::Rows;
use super::document::Document;
use super::lines::Lines;
use super::{
    BadLine, Column, Record, delimiter, foreign_exports, has_keys, names, required, settings_files,
    yaml_format,
};
use crate::exit::Failure;

/// The format of an export.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub(super) enum Format {
    /// One JSON object in each line.
    Jsonl,
    /// A header, then one row for each entry.
    Csv,
    /// One JSON array of objects.
    Json,
}

/// The format of an import.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub(super) enum Syntax {
    /// One JSON object in each line, or a JSON array.
    #[value(alias = "json")]
    Jsonl,
    /// A header, then one row for each entry.
    Csv,
    /// A list of objects, or one in each document.
    Yaml,
    /// Each line is one value as it is. For lists, queues and sets.
    Lines,
    /// One JSON or YAML object of keys and values, such as a settings file, or one YAML list in brackets.
    Document,
    /// Lines of NAME=value, as in a .env file. Variables are not expanded.
    Env,
    /// A properties file of Java, in UTF-8.
    Properties,
    /// The output of `consul kv export`.
    Consul,
    /// The output of `etcdctl get --write-out json`.
    Etcdctl,
}

impl Syntax {
    /// Whether the format has keys and values, and no names for them.
    const fn has_only_keys(self) -> bool {
        matches!(self, Self::Env | Self::Properties | Self::Consul | Self::Etcdctl)
    }
}

/// The options that describe a file.
#[derive(Clone, Debug, Default, clap::Args)]
#[group(skip)]
pub(super) struct Layout {
    /// Format of the file [default: detected from its content and name].
    #[arg(long = "format", id = "file_format", value_name = "FORMAT")]
    pub(super) format: Option<Syntax>,
    /// Names of the columns or fields to read instead of the usual ones, for example id,email. In JSON and YAML, the name "." is the whole object.
    #[arg(long, value_name = "NAMES", value_delimiter = ',')]
    pub(super) columns: Vec<String>,
    /// The CSV has no header, and its columns are in the usual order.
    #[arg(long, conflicts_with = "columns")]
    pub(super) no_header: bool,
    /// Delimiter of CSV, or "tab" [default: that of the header; without one, a comma].
    #[arg(long, value_name = "CHARACTER", value_parser = delimiter)]
    pub(super) delimiter: Option<u8>,
    /// The format that the name of the file suggests.
    #[arg(skip)]
    pub(super) named: Option<Syntax>,
    /// The format of settings that the name suggests. It comes after all formats that the content can show.
    #[arg(skip)]
    pub(super) named_settings: Option<Syntax>,
    /// The name promises a record in each line, so a single object is not a settings file.
    #[arg(skip)]
    pub(super) has_records: bool,
}

impl Layout {
    /// Stores what the name of the file suggests.
    pub(super) fn set_file(&mut self, file: Option<&Path>) {
        self.named = named(file);
        let is_env = file
            .and_then(Path::file_name)
            .is_some_and(|name| name == ".env" || name.as_encoded_bytes().starts_with(b".env."));
        self.named_settings = match extension(file).as_str() {
            "properties" => Some(Syntax::Properties),
            "env" => Some(Syntax::Env),
            _ => (is_env && self.named.is_none()).then_some(Syntax::Env),
        };
        self.has_records = matches!(extension(file).as_str(), "jsonl" | "ndjson");
    }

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
        if self.format.is_some_and(Syntax::has_only_keys) && !(has_keys(&usual) && self.columns.is_empty()) {
            return Err(Failure::usage(
                "this --format has only keys and values: import it into a map or a keyspace, without --columns",
            ));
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

/// How a file is being read.
pub(super) enum State {
    /// Before the first entry or the header. Has the error for the first skipped line, in case no header follows.
    Start(Option<BadLine>),
    JsonLines,
    JsonItems,
    Csv(Box<Rows>),
    Yaml(yaml_format::Items),
    Plain,
    Document(Document),
    Consul,
    /// The remaining entries of a file that was parsed as a whole.
    Parsed(Syntax, std::vec::IntoIter<Record>),
}

impl State {
    /// Describes the format for the user. `None` if the file has shown none.
    pub(super) fn describe(&self, columns: &[Column]) -> Option<String> {
        let with_names = |format: &str| format!("{format} with {}", names(columns));
        Some(match self {
            Self::Start(_) => return None,
            Self::JsonLines => with_names("JSON lines"),
            Self::JsonItems => with_names("JSON items"),
            Self::Csv(rows) => {
                format!("{}, separated by {:?}", with_names("CSV"), char::from(rows.delimiter))
            }
            Self::Yaml(_) => with_names("YAML items"),
            Self::Plain => "one value in each line".into(),
            Self::Document(document) if document.is_object() => {
                "one object of settings, whose fields are the keys".into()
            }
            Self::Document(_) => with_names("one list of items"),
            Self::Consul => "an export of Consul".into(),
            Self::Parsed(Syntax::Env, _) => "a .env file, without expanding variables".into(),
            Self::Parsed(Syntax::Properties, _) => "Java properties".into(),
            Self::Parsed(..) => "the output of etcdctl".into(),
        })
    }
}

fn parse(syntax: Syntax, lines: &mut Lines<impl Read>) -> Result<State, BadLine> {
    let records = match syntax {
        Syntax::Env => settings_files::env(lines),
        Syntax::Properties => settings_files::properties(lines),
        _ => foreign_exports::etcdctl(lines),
    };
    Ok(State::Parsed(syntax, records?.into_iter()))
}

fn extension(file: Option<&Path>) -> String {
    file.and_then(Path::extension).unwrap_or_default().to_string_lossy().to_ascii_lowercase()
}

/// Returns the format that the name of a file suggests.
fn named(file: Option<&Path>) -> Option<Syntax> {
    match extension(file).as_str() {
        "csv" | "tsv" => Some(Syntax::Csv),
        "json" | "jsonl" | "ndjson" => Some(Syntax::Jsonl),
        "yaml" | "yml" => Some(Syntax::Yaml),
        _ => None,
    }
}

/// How an export is written.
pub(super) struct Written {
    pub(super) format: Format,
    pub(super) delimiter: u8,
    /// The name suggests one document, but the default is JSON lines, on which scripts rely.
    pub(super) is_misnamed: bool,
}

pub(super) fn of_export(
    file: Option<&Path>,
    option: Option<Format>,
    delimiter: Option<u8>,
    verbatim: bool,
) -> Result<Written, Failure> {
    let has_csv_options = delimiter.is_some() || verbatim;
    let is_like_csv = has_csv_options || named(file) == Some(Syntax::Csv);
    let format = option.unwrap_or(if is_like_csv { Format::Csv } else { Format::Jsonl });
    if format != Format::Csv && has_csv_options {
        return Err(Failure::usage("--verbatim and --delimiter are only for CSV"));
    }
    let is_like_document = extension(file) == "json" || named(file) == Some(Syntax::Yaml);
    Ok(Written {
        format,
        delimiter: delimiter.unwrap_or(if extension(file) == "tsv" { b'\t' } else { b',' }),
        is_misnamed: option.is_none() && !is_like_csv && is_like_document,
    })
}

/// Returns the format that the options or the start of a file show.
pub(super) fn first_choice(
    layout: &Layout,
    columns: &[Column],
    lines: &mut Lines<impl Read>,
    first_line: u64,
) -> Result<State, BadLine> {
    Ok(match layout.format {
        _ if layout.no_header => State::Csv(Rows::without_header(columns, layout.delimiter).into()),
        Some(Syntax::Lines) => State::Plain,
        Some(Syntax::Yaml) => State::Yaml(Default::default()),
        Some(Syntax::Document) => State::Document(Document::read(lines, columns, true)?),
        Some(Syntax::Consul) => State::Consul,
        Some(syntax @ (Syntax::Env | Syntax::Properties | Syntax::Etcdctl)) => parse(syntax, lines)?,
        // A title that is skipped can look like YAML.
        None if layout.delimiter.is_none()
            && first_line <= 1
            && yaml_format::is_start(columns, lines.first_line()) =>
        {
            State::Yaml(Default::default())
        }
        None | Some(Syntax::Jsonl) if layout.delimiter.is_none() && lines.has_json_items() => {
            State::JsonItems
        }
        Some(Syntax::Jsonl) => State::JsonLines,
        None | Some(Syntax::Csv) => State::Start(None),
    })
}

/// Whether JSON lines start where a header of CSV could be.
pub(super) fn starts_json_lines(layout: &Layout, line: &[u8]) -> bool {
    layout.format.is_none() && layout.delimiter.is_none() && line.trim_ascii_start().starts_with(b"{")
}

/// Returns another format for a file whose first entry is invalid. Only that shows that `a: b` or `# a` was no title of CSV.
pub(super) fn second_choice(
    layout: &Layout,
    columns: &[Column],
    lines: &mut Lines<impl Read>,
) -> Option<State> {
    let declared = layout.format.or(layout.named);
    let is_fixed = matches!(declared, Some(Syntax::Csv | Syntax::Lines | Syntax::Document))
        || declared.is_some_and(Syntax::has_only_keys);
    if is_fixed || layout.no_header || layout.delimiter.is_some() {
        return None;
    }
    let start = lines.first_content().ok()?;
    let is_yaml = declared == Some(Syntax::Yaml);
    let has_yaml_entries = declared != Some(Syntax::Jsonl) && yaml_format::is_start(columns, &start);
    // Invalid JSON is often valid YAML with another meaning, so brackets alone do not show YAML.
    let can_be_yaml = is_yaml || (declared.is_none() && yaml_format::is_setting(&start));
    if !has_yaml_entries
        && !layout.has_records
        && let Ok(document) = Document::read(lines, columns, can_be_yaml)
        && !document.is_like_entry(columns)
    {
        return Some(State::Document(document));
    }
    ((is_yaml || has_yaml_entries) && lines.rewind()).then(|| State::Yaml(Default::default()))
}

/// Reads a file without a header as the settings that its name suggests, if any.
pub(super) fn last_choice(
    layout: &Layout,
    columns: &[Column],
    lines: &mut Lines<impl Read>,
) -> Result<Option<State>, BadLine> {
    let is_open = layout.format.is_none() && layout.delimiter.is_none() && has_keys(columns);
    layout.named_settings.filter(|_| is_open && lines.rewind()).map(|syntax| parse(syntax, lines)).transpose()
}
