//! Chooses the format of an import, once: the option decides, then the name of the file, then its content.

use std::path::Path;

use clap::ValueEnum as _;

use super::csv_format::Table;
use super::entry::Columns;
use super::{delimiter, excerpt, json_format, yaml_format};

/// The format of an import.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub(super) enum Syntax {
    /// One JSON value in each line, or one array of objects.
    Jsonl,
    /// JSON arrays or objects of entries, or one object of settings.
    Json,
    /// A header, then one row for each entry.
    Csv,
    /// A list of entries, an entry in each document, or one object of settings.
    Yaml,
    /// Each line is one value as it is. For lists, queues and sets.
    Lines,
    /// One JSON or YAML object of keys and values, such as a settings file, or one list.
    Document,
    /// Lines of NAME=value, as in a .env file. Variables are not expanded.
    Env,
    /// A properties file of Java.
    Properties,
    /// The output of `consul kv export`.
    Consul,
    /// The output of `etcdctl get --write-out json`.
    Etcdctl,
}

/// The options that describe a file.
#[derive(Clone, Debug, Default, clap::Args)]
#[group(skip)]
pub(super) struct Layout {
    /// Format of the file [default: from its name, otherwise from its content].
    #[arg(long = "format", id = "file_format", value_name = "FORMAT")]
    pub(super) format: Option<Syntax>,
    /// Names of the columns or fields to read instead of the usual ones, for example id,email. In JSON and YAML, the name "." is the whole object.
    #[arg(long, value_name = "NAMES", value_delimiter = ',')]
    pub(super) columns: Vec<String>,
    /// The CSV has no header, and its columns are in the usual order.
    #[arg(long, conflicts_with = "columns")]
    pub(super) no_header: bool,
    /// Delimiter of CSV, or "tab" [default: that of the header; without one, a tab for .tsv, otherwise a comma].
    #[arg(long, value_name = "CHARACTER", value_parser = delimiter)]
    pub(super) delimiter: Option<u8>,
    /// Skip the entries before this line, to resume an import or to skip a title. In a JSON array, a JSON object or YAML, the number of an item.
    #[arg(long, value_name = "NUMBER", default_value_t = 1, hide_default_value = true)]
    pub(super) from_line: u64,
}

pub(super) fn extension(file: Option<&Path>) -> String {
    file.and_then(Path::extension).unwrap_or_default().to_string_lossy().to_ascii_lowercase()
}

/// Returns the format that the name of a file shows.
pub(super) fn named(file: Option<&Path>) -> Option<Syntax> {
    let name = file?.file_name()?.to_string_lossy();
    match extension(file).as_str() {
        "csv" | "tsv" => Some(Syntax::Csv),
        "json" => Some(Syntax::Json),
        "jsonl" | "ndjson" => Some(Syntax::Jsonl),
        "yaml" | "yml" => Some(Syntax::Yaml),
        "properties" => Some(Syntax::Properties),
        other => (other == "env" || name == ".env" || name.starts_with(".env.")).then_some(Syntax::Env),
    }
}

/// The error for a file that has several meanings.
pub(super) fn ambiguous(reason: &str, choices: &[Syntax]) -> String {
    let names = choices.iter().filter_map(Syntax::to_possible_value);
    let options = Vec::from_iter(names.map(|name| format!("--format {}", name.get_name())));
    format!("{reason}: use {}", options.join(" or "))
}

impl Layout {
    /// Returns the columns of a collection with their names in the file.
    pub(super) fn rename(&self, usual: Columns) -> Result<Columns, String> {
        if self.format.is_some_and(|format| format != Syntax::Csv)
            && (self.no_header || self.delimiter.is_some())
        {
            return Err("--no-header and --delimiter are only for CSV".to_owned());
        }
        if self.format == Some(Syntax::Lines) && (usual.required.len() > 1 || !self.columns.is_empty()) {
            return Err(format!("--format lines has no columns: use JSON or CSV with {}", usual.quoted()));
        }
        if self.columns.is_empty() {
            return Ok(usual);
        }
        if self.columns.len() != usual.required.len() {
            return Err(format!("--columns needs one name for each of {}", usual.quoted()));
        }
        let required =
            self.columns.iter().zip(usual.required).map(|(name, (_, accepts))| (name.clone(), accepts));
        Ok(Columns { required: required.collect(), optional: &[], are_selected: true })
    }

    pub(super) fn syntax(
        &self,
        file: Option<&Path>,
        text: &str,
        columns: &Columns,
    ) -> Result<Syntax, String> {
        if let Some(syntax) =
            self.format.or((self.no_header || self.delimiter.is_some()).then_some(Syntax::Csv))
        {
            return Ok(syntax);
        }
        let shown = |syntax: &Syntax| match syntax {
            Syntax::Json => json_format::is_start(text),
            Syntax::Yaml => yaml_format::is_start(text),
            _ => !matches!(Table::find_header(text, self, columns), Ok(None)),
        };
        match named(file) {
            // Almost any text is valid as properties, and `export` writes JSON lines or CSV under any name.
            Some(named @ (Syntax::Env | Syntax::Properties)) => {
                match [Syntax::Json, Syntax::Csv].into_iter().find(shown) {
                    Some(other) => {
                        Err(ambiguous("the content of the file does not fit its name", &[named, other]))
                    }
                    None => Ok(named),
                }
            }
            Some(named) => Ok(named),
            None => match Vec::from_iter([Syntax::Json, Syntax::Yaml, Syntax::Csv].into_iter().filter(shown))
                [..]
            {
                [only] => Ok(only),
                [] => Err(unknown(text, columns)),
                ref several => Err(ambiguous("the content of the file fits several formats", several)),
            },
        }
    }
}

/// The error for a text that has no header of CSV, and shows no other format.
pub(super) fn unknown(text: &str, columns: &Columns) -> String {
    let other = match columns.required.len() {
        1 => "--format lines for plain lines, ",
        _ if columns.has_keys() => "--format env or --format properties for settings, ",
        _ => "",
    };
    format!(
        "expected a header with {}, but found {}: use {other}--format json or --format yaml, --columns for another header, \
         --no-header, or --from-line to skip a title",
        columns.quoted(),
        excerpt(text.trim_start().split(['\r', '\n']).next().unwrap_or_default()),
    )
}
