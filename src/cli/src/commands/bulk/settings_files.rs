//! `.env` and `.properties` files. Values stay as they are written: no variable is expanded.

use adotenv::{Dialect, SingleEscapes};
use java_properties::{LineContent, PropertiesIter};

use super::entry::{Row, pair};
use crate::progress;

/// The parsers keep a whole file in memory, at many times its size.
const FILE_BYTES_MAX: usize = 1 << 20;

/// The strict grammar, with the additions of dotenv and godotenv.
const DIALECT: Dialect = Dialect::PORTABLE
    .with_backticks(true)
    .with_quoted_comments(true)
    .with_single_escapes(SingleEscapes::Quote);

/// Returns the file with LF after each line.
fn normalized(text: &str) -> Result<String, String> {
    if text.len() > FILE_BYTES_MAX {
        return Err("the file is larger than 1 MiB: split it, or use JSON or CSV".to_owned());
    }
    Ok(text.replace("\r\n", "\n").replace('\r', "\n") + "\n")
}

pub(super) fn env(text: &str) -> Result<Vec<(u64, Row)>, String> {
    let text = normalized(text)?;
    let document = adotenv::parse_strict_with(&text, DIALECT).map_err(|error| {
        let expected =
            "expected NAME=value or NAME=\"value\", with letters, digits, \"_\", \".\" or \"-\" in the name";
        format!("line {}: {expected}: {}", error.line(), error.message())
    })?;
    let mut bare = document.entries().filter(|entry| entry.value().is_none());
    if let Some(first) = bare.next() {
        let count = bare.count() + 1;
        progress::notice(&format!(
            "warning: skipped {count} names without \"=\", the first in line {}",
            first.line()
        ));
    }
    let rows = document.entries().filter_map(|entry| {
        Some((entry.line() as u64, pair(entry.key().to_owned(), entry.value()?.to_owned())))
    });
    Ok(rows.collect())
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

pub(super) fn properties(text: &str) -> Result<Vec<(u64, Row)>, String> {
    let text = without_surrogate_pairs(&normalized(text)?);
    let is_comment = Vec::from_iter(text.lines().map(|line| line.trim_ascii_start().starts_with(['#', '!'])));
    let mut rows = Vec::new();
    for parsed in PropertiesIter::new_with_encoding(text.as_bytes(), encoding_rs::UTF_8) {
        match parsed.map_err(|error| error.line_number().unwrap_or(1)) {
            Ok(parsed) => {
                let line = parsed.line_number() as u64;
                if let LineContent::KVPair(key, value) = parsed.consume_content() {
                    rows.push((line, pair(key, value)));
                }
            }
            // Unlike Java, the parser also decodes comments.
            Err(line) if is_comment.get(line.saturating_sub(1)) == Some(&true) => {}
            Err(line) => {
                return Err(format!(
                    r"line {line}: invalid \u escape: write the character itself, or \\ for a backslash"
                ));
            }
        }
    }
    Ok(rows)
}
