//! Entries as JSON lines. A cell that is not UTF-8 text is in a field whose name ends with `Base64`.

use std::fmt;

use bytes::Bytes;
use serde::de::{Deserializer as _, MapAccess, Visitor};
use serde_json::Value;

use super::{ASSIGNED, Cells, Column, names};
use crate::input;
use crate::output::{self, Encoding};

/// Adds the line of an entry.
pub(super) fn write(columns: &[Column], cells: &Cells, to: &mut Vec<u8>) -> std::io::Result<()> {
    let field = |(column, cell): (&Column, &Bytes)| match std::str::from_utf8(cell) {
        Ok(text) => (column.name.clone(), Value::from(text)),
        Err(_) => (format!("{}Base64", column.name), Encoding { base64: true }.text(cell).into()),
    };
    let fields: Vec<_> = columns.iter().zip(cells).map(field).collect();
    to.extend(output::json_line(&Object(fields))?.bytes().chain([b'\n']));
    Ok(())
}

/// The fields of an object in their order, also if a name is repeated.
struct Object(Vec<(String, Value)>);

impl serde::Serialize for Object {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_map(self.0.iter().map(|(name, value)| (name, value)))
    }
}

impl<'de> Visitor<'de> for Object {
    type Value = Self;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("an object")
    }

    fn visit_map<A: MapAccess<'de>>(mut self, mut fields: A) -> Result<Self, A::Error> {
        while let Some(field) = fields.next_entry()? {
            self.0.push(field);
        }
        Ok(self)
    }
}

/// Returns the cells of a line. Other fields are an error, unless `skips_others` is set.
pub(super) fn read(columns: &[Column], skips_others: bool, line: &[u8]) -> Result<Cells, String> {
    let mut parser = serde_json::Deserializer::from_slice(line);
    let parsed = parser.deserialize_map(Object(Vec::new())).and_then(|object| parser.end().map(|()| object));
    let Object(fields) = parsed.map_err(|error| {
        let reason = error.to_string().replace("line 1 ", "");
        format!("invalid JSON, {reason}: put one object in each line, as `jq -c` and `jq -c '.[]'` do")
    })?;
    // For each column: the cell as text, and from base64.
    let mut found: [[Option<Bytes>; 2]; 3] = Default::default();
    for (name, value) in fields {
        let encoded = name.strip_suffix("Base64").or(name.strip_suffix("_base64"));
        let place =
            columns.iter().zip(&mut found).find_map(|(column, [plain, decoded])| match &column.name {
                of_column if *of_column == name => Some((plain, false)),
                of_column => (encoded == Some(of_column)).then_some((decoded, true)),
            });
        let Some((cell, is_encoded)) = place else {
            if skips_others || ASSIGNED.contains(&name.as_str()) {
                continue;
            }
            return Err(format!(
                "unknown field {name:?}: use {}, or select fields with --columns",
                names(columns)
            ));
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
        *cell = decoded.or(plain).ok_or_else(|| format!("field {:?} is missing", column.name))?;
    }
    Ok(cells)
}

/// Accepts the values that have only one form as text.
fn text_of(name: &str, value: Value) -> Result<String, String> {
    match value {
        Value::String(text) => Ok(text),
        Value::Bool(value) => Ok(value.to_string()),
        Value::Number(number) if !number.is_f64() => Ok(number.to_string()),
        Value::Null => Err(format!("field {name:?} is null: use a string, or remove the line")),
        _ => Err(format!(
            "field {name:?} is not a string or an integer: convert it, for example with `jq -c '.{name} |= tojson'`"
        )),
    }
}
