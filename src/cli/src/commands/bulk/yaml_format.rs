//! Entries as YAML: the items of a sequence, or documents. Each is converted to JSON, with the limits of a manifest.

use std::fmt;
use std::io::Read;
use std::sync::Once;

use serde::de::{
    self, Deserialize as _, DeserializeSeed, Deserializer, IgnoredAny, MapAccess, SeqAccess, Visitor,
};
use serde_json::Value;
use synod_api::v1alpha1::manifest::DOCUMENT_BYTES_MAX;

use super::lines::Lines;
use super::{BadLine, Column};
use crate::progress;

/// The indentation of a line that starts an item.
fn item_at(line: &[u8]) -> Option<usize> {
    let rest = line.trim_ascii_start();
    matches!(rest, [b'-'] | [b'-', b' ', ..]).then_some(line.len() - rest.len())
}

fn is_separator(line: &[u8]) -> bool {
    line.trim_ascii_end() == b"---"
}

/// Whether a file starts like a list, a series of documents, or one entry.
pub(super) fn is_start(columns: &[Column], line: &[u8]) -> bool {
    let is_field = |column: &Column| {
        let rest = line.strip_prefix(column.name.as_bytes());
        rest.is_some_and(|rest| rest.strip_prefix(b"_base64").unwrap_or(rest).starts_with(b": "))
    };
    item_at(line).is_some() || is_separator(line) || columns.iter().any(is_field)
}

/// Whether a line is like `name: value` or `name:`, outside of brackets.
pub(super) fn is_setting(line: &[u8]) -> bool {
    !matches!(line.trim_ascii_start(), [b'{' | b'[', ..])
        && (line.ends_with(b":") || line.windows(2).any(|pair| pair == b": "))
}

/// Splits a file into entries.
#[derive(Default)]
pub(super) struct Items {
    /// The first line of the next entry.
    ahead: Option<(u64, Vec<u8>)>,
}

impl Items {
    /// Returns the next entry, and the line on which it starts. One before `first_line` can be too large, and is then cut off.
    pub(super) fn next(
        &mut self,
        lines: &mut Lines<impl Read>,
        first_line: u64,
    ) -> Result<Option<(u64, Vec<u8>)>, BadLine> {
        let (mut start, mut text, mut indentation) = (None, Vec::new(), None);
        while let Some((line, next)) =
            self.ahead.take().map_or_else(|| lines.next_of_yaml(), |ahead| Ok(Some(ahead)))?
        {
            if start.is_some()
                && (is_separator(&next) || (indentation.is_some() && item_at(&next) == indentation))
            {
                self.ahead = Some((line, next));
                break;
            }
            if start.is_none() {
                if matches!(next.trim_ascii(), [] | [b'#', ..] | b"---" | b"[]") {
                    continue;
                }
                (start, indentation) = (Some(line), item_at(&next));
            }
            if text.len() <= DOCUMENT_BYTES_MAX {
                text.extend(next.into_iter().chain(*b"\n"));
            }
            if let Some(line) = start.filter(|start| *start >= first_line && text.len() > DOCUMENT_BYTES_MAX)
            {
                let problem = "the entry has more than 256 KiB of YAML: use JSON or CSV".to_owned();
                return Err(BadLine { line, problem });
            }
        }
        Ok(start.map(|start| (start, text)))
    }
}

/// Returns the value of a text, and its JSON with the numbers as they are written.
pub(super) fn parse(entry: &[u8]) -> Result<(Value, String), String> {
    let text = std::str::from_utf8(entry).map_err(|_| "the text is not UTF-8: save the file as UTF-8")?;
    // In YAML 1.1, these end a line.
    if text.contains(['\u{85}', '\u{2028}', '\u{2029}']) {
        return Err(
            "the entry has a Unicode line separator, which parsers of YAML read differently: use JSON"
                .to_owned(),
        );
    }
    let invalid = |error: &dyn fmt::Display| format!("invalid YAML in the entry that starts here: {error}");
    let parsed = synod_api::internal::parse_value(text).map_err(|error| invalid(&error))?;
    let json = AsWritten(&parsed)
        .deserialize(serde_yaml::Deserializer::from_str(text))
        .map_err(|error| invalid(&error))?;
    Ok((parsed, json))
}

/// Returns an entry as JSON.
pub(super) fn to_json(entry: &[u8]) -> Result<String, String> {
    let (parsed, json) = parse(entry)?;
    match (parsed, json.strip_prefix('[').and_then(|json| json.strip_suffix(']'))) {
        (Value::Array(items), Some(item)) if items.len() == 1 => Ok(item.to_owned()),
        (Value::Object(_), _) => Ok(json),
        _ => {
            Err("expected an item of a YAML list, or an object: use --format lines for plain lines"
                .to_owned())
        }
    }
}

fn warn_of_merge_key() {
    static WARNING: Once = Once::new();
    WARNING.call_once(|| {
        progress::notice(
            "warning: the YAML merge key \"<<\" is read as an ordinary field: to import the merged fields, write them out",
        );
    });
}

/// Reads a parsed value again, as JSON with its order and its numbers as they are written. A parser reads 1.10 as 1.1, and
/// 0x10 as 16.
struct AsWritten<'a>(&'a Value);

impl<'de> DeserializeSeed<'de> for AsWritten<'_> {
    type Value = String;

    fn deserialize<D: Deserializer<'de>>(self, from: D) -> Result<String, D::Error> {
        match self.0 {
            Value::Object(_) => from.deserialize_map(self),
            Value::Array(_) => from.deserialize_seq(self),
            Value::Null | Value::String(_) => IgnoredAny::deserialize(from).map(|_| self.0.to_string()),
            Value::Bool(_) | Value::Number(_) => String::deserialize(from).map(|text| {
                if serde_json::from_str::<IgnoredAny>(&text).is_ok() {
                    text
                } else {
                    Value::from(text).to_string()
                }
            }),
        }
    }
}

impl<'de> Visitor<'de> for AsWritten<'_> {
    type Value = String;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("a list or an object")
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut from: A) -> Result<String, A::Error> {
        let items = self.0.as_array().into_iter().flatten();
        let items = items.filter_map(|item| from.next_element_seed(AsWritten(item)).transpose());
        Ok(format!("[{}]", items.collect::<Result<Vec<_>, _>>()?.join(",")))
    }

    fn visit_map<A: MapAccess<'de>>(self, mut from: A) -> Result<String, A::Error> {
        let mut fields = Vec::new();
        while let Some(name) = from.next_key::<String>()? {
            let parsed = self
                .0
                .get(&name)
                .ok_or_else(|| de::Error::custom(format!("put the name {name:?} in quotes")))?;
            if name == "<<" && (parsed.is_object() || parsed.is_array()) {
                warn_of_merge_key();
            }
            fields.push(format!("{}:{}", Value::from(name), from.next_value_seed(AsWritten(parsed))?));
        }
        Ok(format!("{{{}}}", fields.join(",")))
    }
}
