//! A file that is one JSON or YAML value with many entries: an object of settings, or a list in brackets.

use std::io::Read;

use serde::de::IgnoredAny;

use super::json_format::{self, take_value};
use super::lines::Lines;
use super::{BadLine, Column, has_keys, names, yaml_format};

pub(super) struct Document {
    /// A valid object or array.
    json: String,
    /// The bytes and the entries that were returned.
    offset: usize,
    count: u64,
}

impl Document {
    /// Reads a whole file from its start.
    pub(super) fn read(
        lines: &mut Lines<impl Read>,
        columns: &[Column],
        can_be_yaml: bool,
    ) -> Result<Self, BadLine> {
        let json = match json_object(lines)? {
            Some(json) => json,
            None if can_be_yaml && lines.rewind() => yaml_value(lines)?,
            None => return Err(not_one_value(1)),
        };
        let document = Self { json, offset: 0, count: 0 };
        if document.is_object() && !has_keys(columns) {
            let problem = format!("an object of settings has no columns: use a list with {}", names(columns));
            return Err(BadLine { line: 1, problem });
        }
        Ok(document)
    }

    pub(super) fn is_object(&self) -> bool {
        self.json.starts_with('{')
    }

    /// Whether it might be one entry with a missing or misspelled field.
    pub(super) fn is_like_entry(&self, columns: &[Column]) -> bool {
        self.is_object() && json_format::has_any_column(columns, &self.json)
    }

    /// Returns the next item, or the next field with the punctuation before it, and its number.
    pub(super) fn next(&mut self) -> Option<(u64, Vec<u8>)> {
        let mut rest = self.json.get(self.offset..)?;
        let mut entry = take_value(&mut rest)?;
        if self.is_object() {
            take_value(&mut rest)?;
            entry = self.json.get(self.offset..self.json.len() - rest.len())?;
        }
        self.offset = self.json.len() - rest.len();
        self.count += 1;
        Some((self.count, entry.as_bytes().to_vec()))
    }
}

fn not_one_value(line: u64) -> BadLine {
    let problem = "expected only one object, or one list in brackets: use another --format".to_owned();
    BadLine { line, problem }
}

/// Returns `None` unless the file starts with a valid JSON object.
fn json_object(lines: &mut Lines<impl Read>) -> Result<Option<String>, BadLine> {
    if !(lines.first_content()?.trim_ascii_start().starts_with(b"{") && lines.rewind()) {
        return Ok(None);
    }
    let text = match lines.next_item() {
        Err(too_large) if !lines.rewind() => return Err(too_large),
        item => item.ok().flatten().and_then(|(_, text)| String::from_utf8(text).ok()),
    };
    let object =
        text.filter(|text| text.starts_with('{') && serde_json::from_str::<IgnoredAny>(text).is_ok());
    if object.is_some() && lines.next_item() != Ok(None) {
        return Err(not_one_value(1));
    }
    Ok(object)
}

fn yaml_value(lines: &mut Lines<impl Read>) -> Result<String, BadLine> {
    let mut items = yaml_format::Items::default();
    let (line, text) = items.next(lines, 1)?.ok_or_else(|| not_one_value(1))?;
    let (_, json) = yaml_format::parse(&text).map_err(|problem| BadLine { line, problem })?;
    match items.next(lines, 1)? {
        None if json.starts_with(['{', '[']) => Ok(json),
        second => Err(not_one_value(second.map_or(line, |(line, _)| line))),
    }
}
