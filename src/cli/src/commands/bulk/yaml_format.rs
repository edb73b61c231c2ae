//! Entries as YAML: the items of a sequence, or documents. Each is converted to JSON, with the limits of a manifest.

use std::io::Read;

use serde_json::Value;

use super::lines::Lines;
use super::{BadLine, Column};

fn starts_item(line: &[u8]) -> bool {
    matches!(line, [b'-'] | [b'-', b' ', ..])
}

fn starts_document(line: &[u8]) -> bool {
    line.strip_prefix(b"---").is_some_and(|rest| rest.first().is_none_or(u8::is_ascii_whitespace))
}

/// Whether a file starts like a list or a series of documents.
pub(super) fn is_start(line: &[u8]) -> bool {
    starts_item(line) || starts_document(line)
}

/// Splits a file into entries.
#[derive(Default)]
pub(super) struct Items {
    /// The first line of the next entry.
    ahead: Option<(u64, Vec<u8>)>,
}

impl Items {
    /// Returns the next entry, and the line on which it starts.
    pub(super) fn next(&mut self, lines: &mut Lines<impl Read>) -> Result<Option<(u64, Vec<u8>)>, BadLine> {
        let (mut start, mut text, mut is_item) = (None, Vec::new(), false);
        while let Some((line, next)) =
            self.ahead.take().map_or_else(|| lines.next_plain(), |ahead| Ok(Some(ahead)))?
        {
            if start.is_some() && (starts_document(&next) || (is_item && starts_item(&next))) {
                self.ahead = Some((line, next));
                break;
            }
            if start.is_none() {
                if matches!(next.trim_ascii(), [] | [b'#', ..] | b"---") {
                    continue;
                }
                (start, is_item) = (Some(line), starts_item(&next));
            }
            // The parser rejects an entry that is too large.
            if text.len() <= synod_api::manifest::DOCUMENT_BYTES_MAX {
                text.extend(next.into_iter().chain([b'\n']));
            }
        }
        Ok(start.map(|start| (start, text)))
    }
}

/// Returns an entry as JSON.
pub(super) fn to_json(columns: &[Column], entry: &[u8]) -> Result<String, String> {
    let text = std::str::from_utf8(entry).map_err(|_| "the text is not UTF-8: save the file as UTF-8")?;
    if text.len() > synod_api::manifest::DOCUMENT_BYTES_MAX {
        return Err("the entry has more than 256 KiB of YAML: use JSON or CSV".to_owned());
    }
    let value =
        match synod_api::manifest::parse_value(text).map_err(|error| format!("invalid YAML: {error}"))? {
            Value::Array(mut items) if items.len() == 1 => items.swap_remove(0),
            value => value,
        };
    // YAML reads 1.10 as 1.1, and 0x10 as 16.
    let is_altered = |cell: &&Value| {
        (cell.is_number() || cell.is_boolean())
            && !text.lines().any(|line| line.trim_end().ends_with(&format!(" {cell}")))
    };
    match columns.iter().filter_map(|column| value.get(&column.name)).chain([&value]).find(is_altered) {
        Some(cell) => {
            Err(format!("YAML reads a value as {cell}, which might not be its text: put it in quotes"))
        }
        None => Ok(value.to_string()),
    }
}
