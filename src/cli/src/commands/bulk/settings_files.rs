//! `.env` and `.properties` files. Values stay as they are written: no variable is expanded.

use std::io::Read;

use java_properties::{LineContent, PropertiesIter};

use super::lines::Lines;
use super::{BadLine, Record};
use crate::progress;

/// The parsers keep a whole file in memory, at many times its size.
const FILE_BYTES_MAX: usize = 1 << 20;

/// Returns the file, with LF after each line.
fn text(lines: &mut Lines<impl Read>) -> Result<String, BadLine> {
    let bad = |line, problem: &str| BadLine { line, problem: problem.to_owned() };
    let bytes = lines.rest(FILE_BYTES_MAX)?;
    let bytes = bytes.ok_or_else(|| bad(1, "the file is larger than 1 MiB: split it, or use JSON or CSV"))?;
    let text = str::from_utf8(&bytes).map_err(|error| {
        let ends = bytes.iter().take(error.valid_up_to()).filter(|byte| **byte == b'\n').count();
        bad(ends as u64 + 1, "the text is not UTF-8: save the file as UTF-8")
    })?;
    Ok(text.replace("\r\n", "\n").replace('\r', "\n") + "\n")
}

pub(super) fn env(lines: &mut Lines<impl Read>) -> Result<Vec<Record>, BadLine> {
    let text = text(lines)?;
    let document = adotenv::parse_strict(&text).map_err(|error| BadLine {
        line: error.line() as u64,
        problem: format!("expected NAME=value, or NAME=\"value\": {}", error.message()),
    })?;
    let mut bare = document.entries().filter(|entry| entry.value().is_none());
    if let Some(first) = bare.next() {
        let count = bare.count() + 1;
        progress::notice(&format!(
            "warning: skipped {count} names without \"=\", the first in line {}",
            first.line()
        ));
    }
    let records = document.entries().filter_map(|entry| {
        Some(Record::of_key(entry.line() as u64, entry.key().to_owned(), entry.value()?.to_owned()))
    });
    Ok(records.collect())
}

/// Decodes the pairs of escapes that Java writes for characters such as emoji. The parser rejects them.
fn without_surrogate_pairs(text: &str) -> String {
    let unit = |text: &str, at| u16::from_str_radix(text.get(at..at + 6)?.strip_prefix(r"\u")?, 16).ok();
    let pair = |text: &str| {
        char::decode_utf16([unit(text, 0)?, unit(text, 6)?]).next()?.ok().filter(|it| it.len_utf16() == 2)
    };
    let mut decoded = String::with_capacity(text.len());
    let mut rest = text;
    while let Some(first) = rest.chars().next() {
        let length = if let Some(character) = pair(rest) {
            decoded.push(character);
            12
        } else if rest.starts_with(r"\\") {
            decoded.push_str(r"\\");
            2
        } else {
            decoded.push(first);
            first.len_utf8()
        };
        rest = rest.get(length..).unwrap_or_default();
    }
    decoded
}

pub(super) fn properties(lines: &mut Lines<impl Read>) -> Result<Vec<Record>, BadLine> {
    let text = without_surrogate_pairs(&text(lines)?);
    let is_comment = Vec::from_iter(text.lines().map(|line| line.trim_ascii_start().starts_with(['#', '!'])));
    let mut records = Vec::new();
    for parsed in PropertiesIter::new_with_encoding(text.as_bytes(), encoding_rs::UTF_8) {
        match parsed.map_err(|error| error.line_number().unwrap_or(1)) {
            Ok(parsed) => {
                let line = parsed.line_number() as u64;
                if let LineContent::KVPair(key, value) = parsed.consume_content() {
                    records.push(Record::of_key(line, key, value));
                }
            }
            // Unlike Java, the parser also decodes comments.
            Err(line) if is_comment.get(line.saturating_sub(1)) == Some(&true) => {}
            Err(line) => {
                let problem =
                    r"invalid \u escape: write the character itself, or \\ for a backslash".to_owned();
                return Err(BadLine { line: line as u64, problem });
            }
        }
    }
    Ok(records)
}
