//! Converts YAML to JSON with the same meaning.

use std::fmt;

use serde::de::{self, Deserialize as _, DeserializeSeed, Deserializer, MapAccess, SeqAccess, Visitor};
use serde_json::json;
use serde_yaml::Value;
use synod_api::v1alpha1::manifest::DOCUMENT_BYTES_MAX;

use super::entry::Columns;
use super::json_format::{WHOLE, fields, parts};

/// Whether a text starts like a list, a document or `name: value`. `NAME="a: b"` does not.
pub(super) fn is_start(text: &str) -> bool {
    let mut lines = text.split(['\r', '\n']).map(str::trim);
    let line = lines.find(|line| !line.is_empty() && !line.starts_with('#')).unwrap_or_default();
    let name = line.split_once(": ").map(|(name, _)| name).or(line.strip_suffix(':'));
    matches!(line.split(' ').next(), Some("-" | "---" | "%YAML"))
        || name.is_some_and(|name| !name.contains(['=', '{', '[', ',', ';', '\t']))
}

/// Returns one line of JSON for each document.
pub(super) fn to_json(text: &str, columns: &Columns) -> Result<String, String> {
    if text.contains(['\u{85}', '\u{2028}', '\u{2029}']) {
        return Err(
            "the file has a Unicode line separator, which parsers of YAML read differently: use JSON"
                .to_owned(),
        );
    }
    // The reader of manifests explains the mistakes in a file that a person has written, and bounds the expansion of aliases.
    if text.len() <= DOCUMENT_BYTES_MAX
        && let Some(problem) = synod_api::syntax_problem(text)
    {
        let line = problem.location.and_then(|at| at.line).unwrap_or(1);
        return Err(format!("line {line}: invalid YAML: {}", problem.message));
    }
    let invalid = |error| format!("invalid YAML: {error}");
    let documents = || serde_yaml::Deserializer::from_str(text);
    let mut json = String::new();
    for (first, second) in documents().zip(documents()) {
        let parsed = Value::deserialize(first).map_err(invalid)?;
        let cell_levels = match parsed {
            Value::Null => continue,
            Value::Sequence(_) => 2,
            Value::Mapping(_) => 1,
            _ => return Err("expected a YAML list or object: use --format lines for plain lines".to_owned()),
        };
        let cell_levels = if columns.names().any(|name| name == WHOLE) { 0 } else { cell_levels };
        json += &AsWritten { parsed: &parsed, cell_levels }.deserialize(second).map_err(invalid)?;
        json.push('\n');
    }
    Ok(json)
}

/// Reads a parsed value again, because the parser has read 1.10 as 1.1, and +49 as 49.
#[derive(Clone, Copy)]
struct AsWritten<'a> {
    parsed: &'a Value,
    /// A scalar down to this level is a whole cell, and keeps its text. A deeper one is a part of JSON, and keeps its type.
    cell_levels: i32,
}

impl<'a> AsWritten<'a> {
    const fn child(self, parsed: &'a Value) -> Self {
        Self { parsed, cell_levels: self.cell_levels - 1 }
    }
}

impl<'de> DeserializeSeed<'de> for AsWritten<'_> {
    type Value = String;

    fn deserialize<D: Deserializer<'de>>(self, from: D) -> Result<String, D::Error> {
        let text = match self.parsed {
            Value::Mapping(_) => return from.deserialize_map(self),
            Value::Sequence(_) => return from.deserialize_seq(self),
            Value::Tagged(_) => {
                return Err(de::Error::custom("tags such as !name are not supported: remove the tag"));
            }
            _ => String::deserialize(from)?,
        };
        Ok(match self.parsed {
            Value::Bool(_) | Value::Number(_) if self.cell_levels >= 0 => json!(text).to_string(),
            Value::Number(_) if text.parse::<serde_json::Number>().is_ok() => text,
            Value::Number(number) if !number.is_finite() => {
                return Err(de::Error::custom(format!("JSON has no {text}: quote it")));
            }
            parsed => serde_json::to_string(parsed).map_err(de::Error::custom)?,
        })
    }
}

impl<'de> Visitor<'de> for AsWritten<'_> {
    type Value = String;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("a list or an object")
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut from: A) -> Result<String, A::Error> {
        let items = self.parsed.as_sequence().into_iter().flatten();
        let items = items.filter_map(|item| from.next_element_seed(self.child(item)).transpose());
        Ok(format!("[{}]", items.collect::<Result<Vec<_>, _>>()?.join(",")))
    }

    fn visit_map<A: MapAccess<'de>>(self, mut from: A) -> Result<String, A::Error> {
        let (mut own, mut merged) = (Vec::new(), String::new());
        for parsed in self.parsed.as_mapping().into_iter().flat_map(|mapping| mapping.values()) {
            let name: String = from.next_key()?.unwrap_or_default();
            let is_list_of_objects =
                parsed.as_sequence().is_some_and(|all| all.iter().all(Value::is_mapping));
            let value = from.next_value_seed(self.child(parsed))?;
            match name.as_str() {
                "<<" if parsed.is_mapping() => merged = format!("[{value}]"),
                "<<" if is_list_of_objects => merged = value,
                _ => own.push((json!(name).to_string(), value)),
            }
        }
        // The fields of the object win over merged ones, and earlier merged ones over later ones.
        for (name, value) in parts(&merged).flat_map(fields) {
            if own.iter().all(|(other, _)| other != name) {
                own.push((name.to_owned(), value.to_owned()));
            }
        }
        Ok(format!(
            "{{{}}}",
            Vec::from_iter(own.iter().map(|(name, value)| format!("{name}:{value}"))).join(",")
        ))
    }
}
