//! Parses a document with bounded time and memory.
//!
//! YAML anchors can expand a small text to a huge or recursive value. So every node is charged to a budget while the
//! value is built, and parsing stops before it allocates too much.

use std::cell::{Cell, RefCell};
use std::fmt;

use serde::de::{self, DeserializeSeed, EnumAccess, MapAccess, SeqAccess, Visitor};
use serde_json::{Map, Number, Value};

use super::DOCUMENT_BYTES_MAX;
use super::characters::tab_in_indentation;
use super::document::Document;
use super::locate::Position;
use crate::validation::quoted;

/// Maximum number of values and keys after expansion.
const NODES_MAX: usize = 200_000;

/// Maximum size of all strings after expansion, in bytes.
const EXPANDED_BYTES_MAX: usize = 4 * DOCUMENT_BYTES_MAX;

const EXPANDS_TOO_MUCH: &str = "the document is too large after expansion: use fewer anchors and aliases";

const TAB: &str = "the line is indented with a tab, which YAML does not allow: use spaces";

/// Beginnings of lines that are neither YAML nor JSON, and their errors.
const MARKUP: [(&str, &str); 3] = [
    ("```", "the line is a code fence of Markdown: remove it"),
    ("//", "neither YAML nor JSON has comments with //: remove the line"),
    ("<<<<<<<", "the line marks a merge conflict: resolve it"),
];

/// The recursion limit of both parsers.
const TOO_DEEP: &str = "the document is nested too deeply: use at most 128 levels";

/// Maximum number of open brackets. Larger than the recursion limit, because brackets in quotes count, too.
const OPEN_BRACKETS_MAX: usize = 1_000;

/// Maximum number of lines that start with `%`.
const DIRECTIVES_MAX: usize = 16;

/// A syntax error.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Malformed {
    pub(super) message: String,
    /// The position in the document, if the parser reports it.
    pub(super) position: Option<Position>,
}

/// The language of a document.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Syntax {
    Json,
    Yaml,
}

/// Parses a document. One that starts with a brace is JSON, or else YAML in flow style.
pub(super) fn parse(document: &Document<'_>) -> Result<(Value, Syntax), Malformed> {
    if let Some(message) = excess(document.text) {
        return Err(Malformed { message, position: None });
    }
    let yaml = || parse_as(document, Syntax::Yaml);
    let Some(fields) = document.text.trim_start().strip_prefix('{') else { return yaml() };
    parse_as(document, Syntax::Json).or_else(|of_json| {
        let is_meant_as_json = fields.trim_start().starts_with(['"', '}']);
        yaml().map_err(|of_yaml| if is_meant_as_json { of_json } else { of_yaml })
    })
}

fn parse_as(document: &Document<'_>, syntax: Syntax) -> Result<(Value, Syntax), Malformed> {
    let budget = Budget::default();
    let parsed = deserialize(document.text, syntax, Tree(&budget));
    parsed.map(|value| (value, syntax)).map_err(|Malformed { message, position }| {
        if let Some(message) = budget.message.take() {
            return Malformed { message, position };
        }
        let explained = || Malformed { message: explained(&message, document.start.line - 1), position };
        let tab = position.filter(|_| syntax == Syntax::Yaml).and_then(|at| tab_at(document.text, at.line));
        tab.or_else(|| pasted_markup(document.text)).unwrap_or_else(explained)
    })
}

/// The error for a tab in the indentation of a line, if it has one.
fn tab_at(text: &str, line: usize) -> Option<Malformed> {
    let column = tab_in_indentation(text.lines().nth(line.checked_sub(1)?)?)?;
    Some(Malformed { message: TAB.to_owned(), position: Some(Position { line, column }) })
}

/// The error for the first line that belongs to another language, if there is one. Indented lines can be part of a text.
fn pasted_markup(text: &str) -> Option<Malformed> {
    text.lines().zip(1..).find_map(|(content, line)| {
        let (_, message) = MARKUP.into_iter().find(|(start, _)| content.starts_with(start))?;
        Some(Malformed { message: message.to_owned(), position: Some(Position { line, column: 1 }) })
    })
}

/// Why a document is too large to be parsed, if it is. The YAML parser's time grows with the square of the number of
/// open brackets, and of directives.
fn excess(text: &str) -> Option<String> {
    let bytes = text.len();
    if bytes > DOCUMENT_BYTES_MAX {
        return Some(format!(
            "the document has {bytes} bytes: use at most {DOCUMENT_BYTES_MAX}, which is the limit of `kubectl apply`"
        ));
    }
    if text.lines().filter(|line| line.starts_with('%')).count() > DIRECTIVES_MAX {
        return Some(format!("the document has more than {DIRECTIVES_MAX} YAML directives: remove them"));
    }
    let mut open = 0_usize;
    for byte in text.bytes() {
        match byte {
            b'[' | b'{' => open += 1,
            b']' | b'}' => open = open.saturating_sub(1),
            _ => {}
        }
        if open > OPEN_BRACKETS_MAX {
            return Some(TOO_DEEP.to_owned());
        }
    }
    None
}

/// Improves the message of a parser.
fn explained(message: &str, lines_before: usize) -> String {
    if message.contains("repetition limit exceeded") {
        EXPANDS_TOO_MUCH.to_owned()
    } else if message.contains("recursion limit exceeded") {
        TOO_DEEP.to_owned()
    } else {
        file_lines(message, lines_before)
    }
}

/// Replaces line numbers of the document in a parser's message by line numbers of the file.
fn file_lines(message: &str, lines_before: usize) -> String {
    let mut pieces = message.split("line ");
    let mut shifted = pieces.next().unwrap_or_default().to_owned();
    for piece in pieces {
        let digits = piece.bytes().take_while(u8::is_ascii_digit).count();
        let (number, rest) = piece.split_at_checked(digits).unwrap_or(("", piece));
        shifted.push_str("line ");
        match number.parse::<usize>() {
            Ok(line) => shifted.push_str(&(line + lines_before).to_string()),
            Err(_) => shifted.push_str(number),
        }
        shifted.push_str(rest);
    }
    shifted
}

/// Deserializes a document with a seed. An error has the parser's message.
pub(super) fn deserialize<'de, S>(text: &'de str, syntax: Syntax, seed: S) -> Result<S::Value, Malformed>
where
    S: DeserializeSeed<'de>,
{
    if syntax == Syntax::Json {
        let mut json = serde_json::Deserializer::from_str(text);
        let value = seed.deserialize(&mut json).and_then(|value| json.end().map(|()| value));
        return value.map_err(|error| {
            // This parser counts bytes.
            let line = text.lines().nth(error.line().saturating_sub(1)).unwrap_or_default();
            let column = line.char_indices().take_while(|(offset, _)| *offset < error.column()).count();
            let position = Position { line: error.line(), column: column.max(1) };
            Malformed { message: error.to_string(), position: Some(position) }
        });
    }
    seed.deserialize(serde_yaml::Deserializer::from_str(text)).map_err(|error| Malformed {
        message: error.to_string(),
        position: error.location().map(|at| Position { line: at.line(), column: at.column() }),
    })
}

/// The remaining size to which a document can expand.
struct Budget {
    nodes: Cell<usize>,
    bytes: Cell<usize>,
    /// The original error message. Parsers add text to the messages that pass through them.
    message: RefCell<Option<String>>,
}

impl Default for Budget {
    fn default() -> Self {
        Self {
            nodes: Cell::new(NODES_MAX),
            bytes: Cell::new(EXPANDED_BYTES_MAX),
            message: RefCell::new(None),
        }
    }
}

impl Budget {
    fn error<E: de::Error>(&self, message: impl Into<String>) -> E {
        let message = message.into();
        self.message.replace(Some(message.clone()));
        E::custom(message)
    }

    fn charge<E: de::Error>(&self, text: &str) -> Result<(), E> {
        let nodes = self.nodes.get().checked_sub(1);
        let bytes = self.bytes.get().checked_sub(text.len());
        let (Some(nodes), Some(bytes)) = (nodes, bytes) else {
            return Err(self.error(EXPANDS_TOO_MUCH));
        };
        self.nodes.set(nodes);
        self.bytes.set(bytes);
        Ok(())
    }
}

/// Builds a value and charges its nodes to the budget.
#[derive(Clone, Copy)]
struct Tree<'b>(&'b Budget);

impl<'de> DeserializeSeed<'de> for Tree<'_> {
    type Value = Value;

    fn deserialize<D: de::Deserializer<'de>>(self, deserializer: D) -> Result<Value, D::Error> {
        deserializer.deserialize_any(self)
    }
}

impl<'de> Visitor<'de> for Tree<'_> {
    type Value = Value;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a value")
    }

    fn visit_unit<E: de::Error>(self) -> Result<Value, E> {
        self.0.charge("").map(|()| Value::Null)
    }

    fn visit_bool<E: de::Error>(self, value: bool) -> Result<Value, E> {
        self.0.charge("").map(|()| Value::Bool(value))
    }

    fn visit_i64<E: de::Error>(self, value: i64) -> Result<Value, E> {
        self.0.charge("").map(|()| Value::from(value))
    }

    fn visit_u64<E: de::Error>(self, value: u64) -> Result<Value, E> {
        self.0.charge("").map(|()| Value::from(value))
    }

    fn visit_i128<E: de::Error>(self, value: i128) -> Result<Value, E> {
        Err(self.0.error(format!("number {value} has too many digits")))
    }

    fn visit_u128<E: de::Error>(self, value: u128) -> Result<Value, E> {
        Err(self.0.error(format!("number {value} has too many digits")))
    }

    fn visit_f64<E: de::Error>(self, value: f64) -> Result<Value, E> {
        self.0.charge("")?;
        let number = Number::from_f64(value);
        number.map(Value::Number).ok_or_else(|| self.0.error(format!("{value} is not a number")))
    }

    fn visit_str<E: de::Error>(self, value: &str) -> Result<Value, E> {
        self.0.charge(value).map(|()| Value::String(value.to_owned()))
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut items: A) -> Result<Value, A::Error> {
        self.0.charge("")?;
        let mut array = Vec::new();
        while let Some(item) = items.next_element_seed(self)? {
            array.push(item);
        }
        Ok(Value::Array(array))
    }

    fn visit_map<A: MapAccess<'de>>(self, mut entries: A) -> Result<Value, A::Error> {
        self.0.charge("")?;
        let mut object = Map::new();
        while let Some(key) = entries.next_key_seed(Key { budget: self.0, taken: &object })? {
            let value = entries.next_value_seed(self)?;
            object.insert(key, value);
        }
        Ok(Value::Object(object))
    }

    fn visit_enum<A: EnumAccess<'de>>(self, _: A) -> Result<Value, A::Error> {
        Err(self.0.error("YAML tags such as `!name` are not supported: remove the tag"))
    }
}

/// Reads a key and rejects it if it is already in `taken`.
struct Key<'b, 'm> {
    budget: &'b Budget,
    taken: &'m Map<String, Value>,
}

impl Key<'_, '_> {
    fn take<E: de::Error>(self, key: &str) -> Result<String, E> {
        self.budget.charge(key)?;
        if self.taken.contains_key(key) {
            let message = format!("duplicate key {}: remove one of them", quoted(key));
            return Err(self.budget.error(message));
        }
        Ok(key.to_owned())
    }
}

impl<'de> DeserializeSeed<'de> for Key<'_, '_> {
    type Value = String;

    fn deserialize<D: de::Deserializer<'de>>(self, deserializer: D) -> Result<String, D::Error> {
        deserializer.deserialize_any(self)
    }
}

impl<'de> Visitor<'de> for Key<'_, '_> {
    type Value = String;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a string as key")
    }

    fn visit_str<E: de::Error>(self, key: &str) -> Result<String, E> {
        self.take(key)
    }

    fn visit_bool<E: de::Error>(self, key: bool) -> Result<String, E> {
        self.take(&key.to_string())
    }

    fn visit_i64<E: de::Error>(self, key: i64) -> Result<String, E> {
        self.take(&key.to_string())
    }

    fn visit_u64<E: de::Error>(self, key: u64) -> Result<String, E> {
        self.take(&key.to_string())
    }
}
