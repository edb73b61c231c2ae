//! Text forms of bytes, strings and durations. Control characters are escaped, because stored data must not control the
//! terminal.

use std::io::{IsTerminal as _, stdout};
use std::sync::Once;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, SystemTime};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use jiff::fmt::friendly::SpanPrinter;
use serde::Serialize;

use crate::progress;

/// Whether this process has made a text that differs from the stored bytes.
static HAS_ESCAPED: AtomicBool = AtomicBool::new(false);

/// Warns once if a line of text output gives a program other bytes than the stored ones.
pub(super) fn warn_if_escaped(line: &str) {
    static WARNING: Once = Once::new();
    if HAS_ESCAPED.load(Ordering::Relaxed) && line.contains('\\') {
        WARNING.call_once(|| {
            if !stdout().is_terminal() {
                progress::notice(
                    "warning: the output shows control characters or binary data escaped: for the exact bytes, use -o json, \
                     or --null if the command has it",
                );
            }
        });
    }
}

/// The option `--base64` of commands that print values.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, clap::Args)]
#[group(skip)]
pub(crate) struct Encoding {
    /// Print values as base64. JSON and YAML always use base64 for values that are not UTF-8 text.
    #[arg(long)]
    pub(crate) base64: bool,
}

impl Encoding {
    /// Returns a value as a table cell or a line.
    pub(crate) fn text(self, bytes: &[u8]) -> String {
        match std::str::from_utf8(bytes) {
            _ if self.base64 => STANDARD.encode(bytes),
            Ok(text) => printable(text),
            Err(_) => {
                HAS_ESCAPED.store(true, Ordering::Relaxed);
                format!("b\"{}\"", bytes.escape_ascii())
            }
        }
    }

    /// Returns a value as one word of a line, quoted if necessary.
    pub(crate) fn word(self, bytes: &[u8]) -> String {
        match std::str::from_utf8(bytes) {
            Ok(text) if !self.base64 => quoted(text),
            _ => self.text(bytes),
        }
    }

    /// Returns a value for JSON and YAML.
    pub(crate) fn shown(self, bytes: &[u8]) -> RecordValue {
        match std::str::from_utf8(bytes) {
            Ok(text) if !self.base64 => RecordValue { value: Some(text.to_owned()), value_base64: None },
            _ => RecordValue { value: None, value_base64: Some(STANDARD.encode(bytes)) },
        }
    }

    /// Returns a value with its version for JSON and YAML.
    pub(crate) fn versioned(self, versioned: &synod_client::Versioned) -> Versioned {
        Versioned { value: self.shown(&versioned.value), version: versioned.version.get() }
    }
}

/// A value in JSON and YAML: `value` if it is text, otherwise `value_base64`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub(crate) struct RecordValue {
    #[serde(skip_serializing_if = "Option::is_none")]
    value: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    value_base64: Option<String>,
}

/// A value with its version in JSON and YAML.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub(crate) struct Versioned {
    #[serde(flatten)]
    pub(crate) value: RecordValue,
    pub(crate) version: u64,
}

/// Escapes the control characters of a message, except for line feeds and tabs.
pub(crate) fn printable_lines(text: &str) -> String {
    let parts = text.split_inclusive(['\n', '\t']).map(|part| {
        let (content, end) = part.split_at(part.trim_end_matches(['\n', '\t']).len());
        escaped(content) + end
    });
    parts.collect()
}

/// Returns equivalent JSON in which all control characters are escaped. The serializer escapes only those below a space.
pub(super) fn printable_json(json: String) -> String {
    let is_unescaped = |c: char| c > ' ' && is_control(c);
    if !json.contains(is_unescaped) {
        return json;
    }
    json.chars()
        .map(|c| if is_unescaped(c) { format!("\\u{:04x}", u32::from(c)) } else { c.to_string() })
        .collect()
}

/// Returns stored text with escaped control characters.
pub(super) fn printable(text: &str) -> String {
    if !text.chars().any(is_control) {
        return text.to_owned();
    }
    HAS_ESCAPED.store(true, Ordering::Relaxed);
    escaped(text)
}

fn escaped(text: &str) -> String {
    let mut escaped = String::with_capacity(text.len());
    text.chars()
        .for_each(|c| if is_control(c) { escaped.extend(c.escape_default()) } else { escaped.push(c) });
    escaped
}

/// Returns whether a character is a control character or changes the direction of text.
pub(super) fn is_control(c: char) -> bool {
    c.is_control() || matches!(c, '\u{200e}' | '\u{200f}' | '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
}

/// Returns text as one word of a line: quoted if it is empty or has spaces, quotes or control characters.
pub(crate) fn quoted(text: &str) -> String {
    let is_word =
        !text.is_empty() && !text.contains(|c: char| c.is_whitespace() || c == '"' || is_control(c));
    if is_word { text.to_owned() } else { format!("{text:?}") }
}

/// Returns the start of some data, for a message.
pub(crate) fn excerpt(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).chars().take(60).collect()
}

/// Returns a duration with units, in whole milliseconds.
pub(crate) fn duration(duration: Duration) -> String {
    SpanPrinter::new().unsigned_duration_to_string(&Duration::from_millis(millis(duration)))
}

/// Returns a time in UTC, as in RFC 3339.
pub(crate) fn time(time: SystemTime) -> String {
    jiff::Timestamp::try_from(time).unwrap_or_default().to_string()
}

pub(crate) fn yes_or_no(yes: bool) -> String {
    if yes { "yes" } else { "no" }.to_owned()
}

pub(crate) fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    const TEXT: Encoding = Encoding { base64: false };
    const BASE64: Encoding = Encoding { base64: true };

    #[test]
    fn printable_text_is_unchanged() {
        assert_eq!(TEXT.text("héllo wörld".as_bytes()), "héllo wörld");
        assert_eq!(quoted("alice/1"), "alice/1");
    }

    #[test]
    fn control_characters_are_escaped() {
        let hostile = "\x1b[2Jgone\r\n\u{202e}txt";
        for shown in [TEXT.text(hostile.as_bytes()), quoted(hostile), printable_json("\"\u{9b}\"".into())] {
            assert!(!shown.contains(is_control), "{shown:?}");
        }
        assert_eq!(printable_lines("a\x1b\r\n\tb\n"), "a\\u{1b}\\r\n\tb\n");
        assert_eq!(TEXT.text(b"\xff\x00"), r#"b"\xff\x00""#);
    }

    #[test]
    fn text_with_spaces_or_quotes_is_quoted() {
        for text in ["", "two words", "tab\there", "a \"quote\""] {
            let shown = quoted(text);
            assert!(shown.starts_with('"') && shown.ends_with('"'), "{shown}");
        }
    }

    #[test]
    fn record_has_value_or_base64_value() {
        let json =
            |encoding: Encoding, bytes: &'static [u8]| serde_json::to_string(&encoding.shown(bytes)).unwrap();
        assert_eq!(json(TEXT, b"1"), r#"{"value":"1"}"#);
        assert_eq!(json(TEXT, b""), r#"{"value":""}"#);
        assert_eq!(json(TEXT, b"\xff"), r#"{"value_base64":"/w=="}"#);
        assert_eq!(json(BASE64, b"1"), r#"{"value_base64":"MQ=="}"#);
    }

    #[test]
    fn duration_is_printed_with_units() {
        assert_eq!(duration(Duration::from_millis(1_500)), "1s 500ms");
        assert_eq!(duration(Duration::ZERO), "0s");
    }
}
