//! Writes lists, paragraphs and cells of tables.

use std::fmt::{self, Write as _};

use synod_types::ErrorCode;

const WIDTH: usize = 120;

/// Text for a cell of a table: one line, in which nothing outside of code is taken as HTML.
pub(super) fn cell(text: &str) -> String {
    let line = text.split_whitespace().collect::<Vec<_>>().join(" ").replace('|', "\\|");
    let escape = |(number, part): (usize, &str)| {
        if number.is_multiple_of(2) { part.replace('<', "&lt;") } else { part.to_owned() }
    };
    line.split('`').enumerate().map(escape).collect::<Vec<_>>().join("`")
}

/// An item of a list.
pub(super) fn item(page: &mut String, indent: usize, text: &str) -> fmt::Result {
    let mut lines = String::new();
    paragraphs(&mut lines, indent + 2, text)?;
    write!(page, "{:indent$}- {}", "", lines.trim_start())
}

/// Text with wrapped lines. An empty line separates paragraphs.
pub(super) fn paragraphs(page: &mut String, indent: usize, text: &str) -> fmt::Result {
    for (number, paragraph) in text.split("\n\n").enumerate() {
        if number > 0 {
            page.push('\n');
        }
        let mut column = None;
        for word in paragraph.split_whitespace() {
            let word = with_code(word);
            let width = word.chars().count();
            match column.map(|column| column + 1 + width) {
                Some(end) if end <= WIDTH => {
                    write!(page, " {word}")?;
                    column = Some(end);
                }
                full => {
                    page.push_str(if full.is_some() { "\n" } else { "" });
                    write!(page, "{:indent$}{word}", "")?;
                    column = Some(indent + width);
                }
            }
        }
        page.push('\n');
    }
    Ok(())
}

/// Formats an error code as code.
fn with_code(word: &str) -> String {
    let name = word.trim_matches(|letter: char| !letter.is_ascii_uppercase());
    let is_code = ErrorCode::ALL.into_iter().any(|code| code.as_str() == name);
    if is_code && !word.contains('`') { word.replace(name, &format!("`{name}`")) } else { word.to_owned() }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cell_is_one_line_with_escapes() {
        assert_eq!(cell("a\n\nb | <c> `<d>`"), "a b \\| &lt;c> `<d>`");
    }

    #[test]
    fn text_is_wrapped_and_indented() {
        let mut page = String::new();
        item(&mut page, 2, &format!("{}\n\nReturns NOT_FOUND.", "word ".repeat(30))).unwrap();
        let expected = format!(
            "  - {}\n    {}\n\n    Returns `NOT_FOUND`.\n",
            ["word"; 23].join(" "),
            ["word"; 7].join(" ")
        );
        assert_eq!(page, expected);
    }
}
