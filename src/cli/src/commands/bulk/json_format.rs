//! Entries as JSON. A cell that is not UTF-8 text is in a field whose name ends with `Base64`.
//!
//! Values stay as they are written, so no number is rounded, and objects keep the order of their fields.

use bytes::Bytes;
use serde::de::IgnoredAny;
use serde_json::{Deserializer, Value};

use super::entry::{Columns, Entry, Numbered, OPTIONS, Row, pair};
use super::format::{Layout, Syntax, ambiguous};
use super::source::Content;
use super::{excerpt, foreign_exports, line_ends};
use crate::output::{self, Encoding};
use crate::{input, progress};

/// The name in `--columns` for the whole object, unless that has such a field.
pub(super) const WHOLE: &str = ".";

/// Returns the object of an entry.
pub(super) fn write(columns: &Columns, entry: &Entry) -> std::io::Result<String> {
    let cells = columns.names().zip(&entry.cells).filter(|_| entry.has_data());
    let required = cells.map(|(name, cell)| match str::from_utf8(cell) {
        Ok(text) => (name.to_owned(), Value::from(text)),
        Err(_) => (format!("{name}Base64"), Encoding { base64: true }.text(cell).into()),
    });
    let optional = columns.optional.iter().filter_map(|name| Some(((*name).to_owned(), entry.get(name)?)));
    output::json_line(&Object(required.chain(optional).collect()))
}

/// The fields of an object in their order.
struct Object(Vec<(String, Value)>);

impl serde::Serialize for Object {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_map(self.0.iter().map(|(name, value)| (name, value)))
    }
}

/// Returns the values of a text, each with the white space before it.
fn values(text: &str) -> impl Iterator<Item = serde_json::Result<&str>> {
    let mut stream = Deserializer::from_str(text).into_iter::<IgnoredAny>();
    std::iter::from_fn(move || {
        let start = stream.byte_offset();
        Some(stream.next()?.map(|_| text.get(start..stream.byte_offset()).unwrap_or_default()))
    })
}

/// Returns the items of a valid array, or the names and values of a valid object in turn.
pub(super) fn parts(mut rest: &str) -> impl Iterator<Item = &str> {
    std::iter::from_fn(move || {
        let start = rest.trim_ascii_start().strip_prefix(['{', '[', ':', ','])?;
        let part = values(start).next()?.ok()?;
        rest = start.get(part.len()..)?;
        Some(part.trim_ascii_start())
    })
}

/// Returns the names and values of a valid object, both as JSON.
pub(super) fn fields(object: &str) -> impl Iterator<Item = (&str, &str)> {
    let mut parts = parts(object);
    std::iter::from_fn(move || parts.next().zip(parts.next()))
}

/// Returns the content of a string, and any other value as it is written.
fn text_of(value: &str) -> Result<String, String> {
    if !value.starts_with('"') {
        return Ok(value.to_owned());
    }
    serde_json::from_str(value).map_err(|_| format!("invalid escape in the string {}", excerpt(value)))
}

pub(super) fn is_valid(text: &str) -> bool {
    values(text).all(|value| value.is_ok())
}

/// Whether a text starts like JSON. A quote can also start CSV.
pub(super) fn is_start(text: &str) -> bool {
    let text = text.trim_start();
    text.starts_with(['{', '[']) || (text.starts_with('"') && is_valid(text))
}

fn invalid(text: &str, error: &serde_json::Error) -> String {
    let line = text.lines().nth(error.line().saturating_sub(1)).unwrap_or_default();
    let is_comment = matches!(line.as_bytes().get(error.column().saturating_sub(1)), Some(b'/' | b'#'));
    let advice =
        if is_comment { "JSON has no comments: remove them" } else { "correct it, or use another --format" };
    format!("invalid JSON, {error}; {advice}")
}

/// Checks the syntax of a file, and finds out which of its values are the entries.
pub(super) fn parse(
    text: String,
    syntax: Syntax,
    layout: &Layout,
    columns: &Columns,
) -> Result<Content, String> {
    let (mut count, mut has_arrays) = (0, false);
    for value in values(&text) {
        has_arrays |= value.map_err(|error| invalid(&text, &error))?.trim_ascii_start().starts_with('[');
        count += 1;
    }
    let first = values(&text).flatten().next().unwrap_or("[]").trim_ascii_start();
    let item = if first.starts_with('[') { parts(first).next().unwrap_or("{}") } else { first };
    if let Some(foreign) =
        foreign_exports::recognize(item).filter(|_| layout.format.is_none() && columns.has_keys())
    {
        return Err(ambiguous("the file looks like an export with values in base64", &[foreign, syntax]));
    }
    let is_column = |name: &str| {
        let name = name.trim_matches('"');
        name == OPTIONS
            || columns.names().any(|it| it.eq_ignore_ascii_case(without_base64(name).unwrap_or(name)))
    };
    let is_object = first.starts_with('{');
    let is_like_settings = is_object && columns.has_keys() && !fields(first).any(|(name, _)| is_column(name));
    // With one column, an array can be a list of entries, or one entry such as a task with its arguments.
    let is_in_doubt = has_arrays
        && columns.required.len() == 1
        && (count > 1 || (syntax == Syntax::Jsonl && !item.starts_with('{')));
    match syntax {
        Syntax::Document | Syntax::Yaml if count > 1 && (is_like_settings || syntax == Syntax::Document) => {
            Err(format!(
                "the file has {count} documents: keep one document of settings, or name the fields of entries with --columns"
            ))
        }
        Syntax::Document if is_object && !columns.has_keys() => {
            Err(format!("an object of settings has no columns: use a list with {}", columns.quoted()))
        }
        Syntax::Document if is_object => settings(first),
        Syntax::Json | Syntax::Yaml if is_like_settings && count == 1 => settings(first),
        Syntax::Json | Syntax::Jsonl if is_in_doubt && layout.format != Some(Syntax::Json) => Err(ambiguous(
            "an array of the file can be one entry, or a list of entries",
            &[Syntax::Lines, Syntax::Json],
        )),
        Syntax::Json | Syntax::Jsonl if !has_arrays => Ok(Content::JsonLines(text)),
        _ => Ok(Content::JsonItems(text)),
    }
}

fn settings(object: &str) -> Result<Content, String> {
    let mut rows = Vec::new();
    for (name, value) in fields(object) {
        if value == "null" {
            progress::notice(&format!(
                "warning: skipped the setting {}, which is null",
                excerpt(text_of(name)?)
            ));
        } else {
            rows.push(pair(text_of(name)?, text_of(value)?));
        }
    }
    Ok(Content::Items(rows, "one object of settings, whose fields are the keys"))
}

/// Returns a row for each value of a valid text. Values in the same line get different numbers.
pub(super) fn lines(text: &str, columns: &Columns) -> impl Iterator<Item = Numbered> {
    let (mut line, mut number) = (1, 0);
    values(text).flatten().map(move |spaced| {
        let value = spaced.trim_ascii_start();
        line += line_ends(spaced);
        number = (line - line_ends(value)).max(number + 1);
        (number, row(value, columns))
    })
}

/// Returns a row for each item of an array, and for each other value of a valid text.
pub(super) fn items(text: &str, columns: &Columns) -> impl Iterator<Item = Numbered> {
    let items = values(text).flatten().map(str::trim_ascii_start).flat_map(|value| {
        let (array, single) = if value.starts_with('[') { (value, None) } else { ("", Some(value)) };
        parts(array).chain(single)
    });
    (1..).zip(items.map(|item| row(item, columns)))
}

fn without_base64(name: &str) -> Option<&str> {
    name.strip_suffix("Base64").or(name.strip_suffix("_base64"))
}

/// For a collection with one column, a string or a number is an entry, too.
fn row(item: &str, columns: &Columns) -> Result<Row, String> {
    if !item.starts_with('{') {
        return match columns.required.as_slice() {
            [(name, _)] if item != "null" && (name == WHOLE || !item.starts_with('[')) => {
                Ok(vec![(name.clone(), text_of(item)?.into())])
            }
            _ => Err(format!("expected an object with {}, but found {}", columns.quoted(), excerpt(item))),
        };
    }
    let (mut row, mut decoded) = (Row::new(), Row::new());
    for (name, value) in fields(item).filter(|(_, value)| *value != "null") {
        let (name, value) = (text_of(name)?, text_of(value)?);
        match columns.names().find(|column| without_base64(&name) == Some(*column)) {
            Some(column) => {
                let bytes = input::base64(value.as_bytes());
                decoded.push((
                    column.to_owned(),
                    bytes.map_err(|error| format!("invalid base64 in field {name:?}: {error}"))?,
                ));
            }
            None => row.push((name, value.into())),
        }
    }
    // A listing of a keyspace has both, of which the text is escaped.
    row.retain(|(name, _)| decoded.iter().all(|(other, _)| other != name));
    if columns.names().any(|name| name == WHOLE) && row.iter().all(|(name, _)| name != WHOLE) {
        row.push((WHOLE.to_owned(), Bytes::from(item.to_owned())));
    }
    row.append(&mut decoded);
    Ok(row)
}
