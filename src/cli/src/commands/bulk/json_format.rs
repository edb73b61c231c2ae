//! Entries as JSON. A cell that is not UTF-8 text is in a field whose name ends with `Base64`.

use bytes::Bytes;
use serde::de::IgnoredAny;
use serde_json::Value;

use super::{Cells, Column, Skipped, excerpt, names, required};
use crate::output::{self, Encoding};
use crate::{input, progress};

/// The name in `--columns` for the whole object, unless that has such a field.
const WHOLE: &str = ".";

/// Adds the object of an entry.
pub(super) fn write(columns: &[Column], cells: &Cells, to: &mut Vec<u8>) -> std::io::Result<()> {
    let field = |(column, cell): (&Column, &Bytes)| match std::str::from_utf8(cell) {
        Ok(text) if column.optional.is_some() => {
            Some((column.name.clone(), serde_json::from_str(text).ok()?))
        }
        Ok(text) => Some((column.name.clone(), Value::from(text))),
        Err(_) => Some((format!("{}Base64", column.name), Encoding { base64: true }.text(cell).into())),
    };
    let fields: Vec<_> = columns.iter().zip(cells).filter_map(field).collect();
    to.extend(output::json_line(&Object(fields))?.bytes());
    Ok(())
}

/// The fields of an object in their order.
struct Object(Vec<(String, Value)>);

impl serde::Serialize for Object {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_map(self.0.iter().map(|(name, value)| (name, value)))
    }
}

fn invalid(error: &serde_json::Error) -> String {
    format!("invalid JSON, {}", error.to_string().replace("line 1 ", ""))
}

/// Removes the first JSON value from a text, with the punctuation before it. Returns it as it is written.
pub(super) fn take_value<'a>(text: &mut &'a str) -> Option<&'a str> {
    let start = text.trim_ascii_start().strip_prefix(['{', '[', ':', ','])?.trim_ascii_start();
    let mut values = serde_json::Deserializer::from_str(start).into_iter::<IgnoredAny>();
    values.next()?.ok()?;
    let (value, rest) = start.split_at_checked(values.byte_offset())?;
    *text = rest;
    Some(value)
}

/// Returns the cells of an object. For a collection with one column, a string or a number is an entry, too.
pub(super) fn read(columns: &[Column], skipped: &mut Skipped, item: &[u8]) -> Result<Cells, String> {
    let item =
        std::str::from_utf8(item).map_err(|_| "the text is not UTF-8: save the file as UTF-8")?.trim_ascii();
    serde_json::from_str::<IgnoredAny>(item)
        .map_err(|error| format!("{}: use an array, or put one object in each line", invalid(&error)))?;
    match required(columns) {
        _ if item.starts_with('{') => read_object(columns, skipped, item),
        [column] if column.name == WHOLE || !item.starts_with('[') => {
            Ok([text_of(&column.name, item)?.into(), Bytes::new(), Bytes::new()])
        }
        _ => {
            Err(format!("expected an object with {}, but found {}", names(columns), excerpt(item.as_bytes())))
        }
    }
}

/// Returns the name and the value of a field as cells, or `None` if it has no value.
pub(super) fn read_setting(field: &[u8]) -> Result<Option<Cells>, String> {
    let mut field = std::str::from_utf8(field).map_err(|error| error.to_string())?;
    let (name, value) = take_value(&mut field).zip(take_value(&mut field)).ok_or("invalid JSON")?;
    let name: String = serde_json::from_str(name).map_err(|error| invalid(&error))?;
    if value == "null" {
        progress::notice(&format!(
            "warning: skipped the setting {}, which is null",
            excerpt(name.as_bytes())
        ));
        return Ok(None);
    }
    let value = text_of(&name, value)?;
    Ok(Some([name.into(), value.into(), Bytes::new()]))
}

fn without_base64(name: &str) -> Option<&str> {
    name.strip_suffix("Base64").or(name.strip_suffix("_base64"))
}

/// Whether a field of an object is named like a column, in upper or lower case.
pub(super) fn has_any_column(columns: &[Column], mut object: &str) -> bool {
    while let Some((name, _)) = take_value(&mut object).zip(take_value(&mut object)) {
        let name = name.trim_matches('"');
        let name = without_base64(name).unwrap_or(name);
        if columns.iter().any(|column| column.name.eq_ignore_ascii_case(name)) {
            return true;
        }
    }
    false
}

fn missing(columns: &[Column], name: &str) -> String {
    let other = match required(columns) {
        [_] => ", or take each object whole with `--columns .`",
        [key, _] if key.name == "key" => {
            ", store each object under one of its fields with `--columns FIELD,.`, or use --format document if the file is one object of settings"
        }
        _ => "",
    };
    format!("field {name:?} is missing: name another field with --columns{other}")
}

/// The object must be valid JSON.
fn read_object(columns: &[Column], skipped: &mut Skipped, whole: &str) -> Result<Cells, String> {
    let mut object = whole;
    // For each column: the cell as text, and from base64.
    let mut found: [[Option<Bytes>; 2]; 3] = Default::default();
    while let Some((name, value)) = take_value(&mut object).zip(take_value(&mut object)) {
        let name: String = serde_json::from_str(name).map_err(|error| invalid(&error))?;
        let encoded = without_base64(&name);
        let place =
            columns.iter().zip(&mut found).find_map(|(column, [plain, decoded])| match &column.name {
                of_column if *of_column == name => Some((plain, false)),
                of_column => (encoded == Some(of_column)).then_some((decoded, true)),
            });
        let Some((cell, is_encoded)) = place else {
            skipped.add(name.as_bytes());
            continue;
        };
        let text = text_of(&name, value)?;
        let bytes = if is_encoded { input::base64(text.as_bytes()) } else { Ok(text.into()) };
        if cell
            .replace(bytes.map_err(|error| format!("invalid base64 in field {name:?}: {error}"))?)
            .is_some()
        {
            return Err(format!("field {name:?} is repeated: keep one"));
        }
    }
    let mut cells = Cells::default();
    for ((column, [plain, decoded]), cell) in columns.iter().zip(found).zip(&mut cells) {
        // A listing of a keyspace has both, of which the text is escaped.
        *cell = decoded
            .or(plain)
            .or_else(|| (column.name == WHOLE).then(|| Bytes::copy_from_slice(whole.as_bytes())))
            .or(column.optional.map(|_| Bytes::new()))
            .ok_or_else(|| missing(columns, &column.name))?;
    }
    Ok(cells)
}

/// Returns the content of a string, and any other value as it is written. So no number is rounded.
fn text_of(name: &str, value: &str) -> Result<String, String> {
    match value {
        "null" => Err(format!("field {name:?} is null: use a string, or remove the entry")),
        _ if value.starts_with('"') => serde_json::from_str(value).map_err(|error| invalid(&error)),
        _ => Ok(value.to_owned()),
    }
}
