//! Encodings, line ends, and characters that look like others.

use super::locate::Position;
use crate::text::decode_text;

/// The text of a file.
pub(super) struct Decoded {
    /// The text without byte order marks. Every line ends in LF or CRLF.
    pub(super) text: String,
    /// Where the first line ended in CR alone.
    pub(super) carriage_return: Option<Position>,
}

/// Decodes a file, and normalizes its line ends.
pub(super) fn decode(bytes: &[u8]) -> Result<Decoded, String> {
    let text = decode_text(bytes)?;
    let mut decoded = Decoded { text: String::with_capacity(text.len()), carriage_return: None };
    let mut position = Position::START;
    let mut characters = text.chars().peekable();
    while let Some(mut character) = characters.next() {
        // Concatenated files have a mark at the start of each.
        if character == '\u{feff}' && position.column == 1 {
            continue;
        }
        if character == '\r' && characters.peek() != Some(&'\n') {
            decoded.carriage_return.get_or_insert(position);
            character = '\n';
        }
        decoded.text.push(character);
        position = position.after(character);
    }
    Ok(decoded)
}

/// A character that does not mean what it looks like.
pub(super) struct Suspect {
    /// The position in the document.
    pub(super) position: Position,
    pub(super) message: String,
    /// Whether it stands where YAML needs a space, so that it explains why a document is invalid.
    pub(super) is_in_syntax: bool,
}

/// The first suspect character of each line, outside of comments.
pub(super) fn suspects(text: &str) -> impl Iterator<Item = Suspect> {
    text.lines().zip(1..).filter_map(|(line, number)| {
        let (mut is_indentation, mut previous) = (true, ' ');
        for (character, column) in line.chars().zip(1..) {
            if character == '#' && matches!(previous, ' ' | '\t') {
                break;
            }
            if let Some(message) = explain(character, previous) {
                let is_in_syntax = character.is_whitespace() && matches!(previous, ':' | '-' | ',');
                let position = Position { line: number, column };
                return Some(Suspect { position, message, is_in_syntax: is_in_syntax || is_indentation });
            }
            is_indentation &= matches!(character, ' ' | '\t');
            previous = character;
        }
        None
    })
}

fn explain(character: char, previous: char) -> Option<String> {
    let (name, advice) = match character {
        '\u{a0}' | '\u{2007}' | '\u{202f}' => ("a non-breaking space", "replace it with a normal space"),
        '\u{85}' | '\u{2028}' | '\u{2029}' => {
            ("a Unicode line separator", "replace it with a normal line end")
        }
        '\u{ad}' | '\u{200b}' | '\u{200e}' | '\u{200f}' | '\u{2060}' | '\u{feff}' => {
            ("an invisible character", "remove it")
        }
        '‘' | '“' | '„' if matches!(previous, ' ' | '[' | '{') => {
            ("a typographic quote", "it is part of the text; to quote a value, use \" or '")
        }
        _ if character.is_whitespace() && !character.is_ascii() => {
            ("a special space", "replace it with a normal space")
        }
        _ => return None,
    };
    Some(format!("the line contains {name} (U+{:04X}): {advice}", u32::from(character)))
}

/// The column of a tab in the indentation of a line, or after its dash.
pub(super) fn tab_in_indentation(line: &str) -> Option<usize> {
    line.chars().take_while(|c| matches!(c, ' ' | '\t' | '-')).position(|c| c == '\t').map(|index| index + 1)
}
