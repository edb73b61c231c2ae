//! Splits a file into documents before parsing.
//!
//! Like `kubectl`, it splits by lines. So a syntax error in one document does not affect the others, and the parser's
//! memory is bounded by the size of one document.

use serde::de::IgnoredAny;

use super::locate::Position;

/// One document of a file.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Document<'a> {
    /// The number of the document: 1, 2, 3… Empty documents do not count.
    pub(super) number: usize,
    /// Where in the file the document starts.
    pub(super) start: Position,
    /// The text of the document, including the separator before it.
    pub(super) text: &'a str,
}

/// The documents of a file, without empty ones.
pub(super) fn split(text: &str) -> Vec<Document<'_>> {
    let mut documents = Vec::new();
    let mut rest = text;
    let mut start = Position::START;
    while !rest.is_empty() {
        let (section, after) = rest.split_at_checked(measure(rest)).unwrap_or((rest, ""));
        for text in json_values(section).unwrap_or_else(|| vec![section]) {
            if has_content(text) {
                documents.push(Document { number: documents.len() + 1, start, text });
            }
            start = text.chars().fold(start, Position::after);
        }
        rest = after;
    }
    documents
}

/// The number of bytes before the next separator. A separator belongs to the document after it.
fn measure(text: &str) -> usize {
    let lines = text.split_inclusive('\n').enumerate();
    lines.take_while(|(index, line)| *index == 0 || !is_separator(line)).map(|(_, line)| line.len()).sum()
}

/// Splits a sequence of JSON objects, as `jq` prints it. `None` if the text is something else.
fn json_values(text: &str) -> Option<Vec<&str>> {
    let (mut values, mut rest) = (Vec::new(), text);
    while !rest.is_empty() {
        let mut stream = serde_json::Deserializer::from_str(rest).into_iter::<IgnoredAny>();
        rest.trim_ascii_start().starts_with('{').then(|| stream.next())??.ok()?;
        let after = rest.get(stream.byte_offset()..)?.trim_ascii_start();
        values.push(rest.get(..rest.len() - after.len())?);
        rest = after;
    }
    Some(values)
}

fn is_separator(line: &str) -> bool {
    line.strip_prefix("---").is_some_and(|rest| rest.chars().next().is_none_or(char::is_whitespace))
}

/// Whether a text has more than separators, comments, YAML directives and white space.
fn has_content(text: &str) -> bool {
    // The YAML parser ends a comment at each of these.
    text.split(['\n', '\u{85}', '\u{2028}', '\u{2029}']).any(|line| {
        let line = if is_separator(line) { line.get(3..).unwrap_or_default() } else { line };
        let line = line.trim();
        !line.is_empty() && !line.starts_with(['#', '%'])
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn split_skips_empty_documents() {
        let text =
            "# a comment\n---\na: 1\n--- # another\n\n---\nb: |\n  --- not here\n---x: 1\n--- {c: 1}\n...\n";
        let found: Vec<_> = split(text)
            .into_iter()
            .map(|document| (document.number, document.start.line, document.text))
            .collect();
        assert_eq!(
            found,
            [
                (1, 2, "---\na: 1\n"),
                (2, 6, "---\nb: |\n  --- not here\n---x: 1\n"),
                (3, 10, "--- {c: 1}\n...\n"),
            ]
        );
        assert_eq!(split("%YAML 1.2\n# nothing\n---\n"), []);
    }
}
