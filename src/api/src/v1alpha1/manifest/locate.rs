//! Finds the position of a field in a document.
//!
//! Both parsers report the position of an error, but not that of a value. So this module parses the text again along
//! the path, and raises an error at its end.

use std::fmt;

use serde::de::{self, DeserializeSeed, EnumAccess, IgnoredAny, MapAccess, SeqAccess, Visitor};

use super::parse::{self, Syntax};
use crate::validation::Step;

/// A line and a column in characters: 1, 2, 3…
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Position {
    pub(super) line: usize,
    pub(super) column: usize,
}

impl Position {
    pub(super) const START: Self = Self { line: 1, column: 1 };

    /// The position of the next character.
    pub(super) const fn after(self, character: char) -> Self {
        match character {
            '\n' => Self { line: self.line + 1, column: 1 },
            _ => Self { line: self.line, column: self.column + 1 },
        }
    }

    /// Converts a position in a text that starts at `start`.
    pub(super) const fn within(self, start: Self) -> Self {
        let column = if self.line <= 1 { start.column - 1 + self.column } else { self.column };
        Self { line: start.line + self.line.saturating_sub(1), column }
    }
}

/// The position of the field at the end of `path`. The path must exist in the document. `None` if the parser does not
/// report the position.
pub(super) fn position_of(text: &str, syntax: Syntax, path: &[Step]) -> Option<Position> {
    let position = parse::deserialize(text, syntax, Follow(path)).err()?.position?;
    let (Syntax::Json, Some(Step::Key(key))) = (syntax, path.last()) else { return Some(position) };
    // The JSON parser reports the end of the key.
    let line: String =
        text.lines().nth(position.line.checked_sub(1)?)?.chars().take(position.column).collect();
    let before = line.rsplit_once(&format!("\"{key}\"")).map(|(before, _)| before.chars().count());
    Some(Position { column: before.map_or(position.column, |count| count + 1), ..position })
}

/// Follows a path and raises an error at its end.
struct Follow<'p>(&'p [Step]);

fn here<E: de::Error>() -> E {
    E::custom("here")
}

impl<'de> DeserializeSeed<'de> for Follow<'_> {
    type Value = ();

    fn deserialize<D: de::Deserializer<'de>>(self, deserializer: D) -> Result<(), D::Error> {
        deserializer.deserialize_any(self)
    }
}

impl<'de> Visitor<'de> for Follow<'_> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("the value at the path")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut entries: A) -> Result<(), A::Error> {
        let Some((Step::Key(wanted), rest)) = self.0.split_first() else {
            return Err(here());
        };
        while let Some(found) = entries.next_key_seed(Wanted { key: wanted, is_last: rest.is_empty() })? {
            if found {
                entries.next_value_seed(Follow(rest))?;
            } else {
                entries.next_value::<IgnoredAny>()?;
            }
        }
        Ok(())
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut items: A) -> Result<(), A::Error> {
        let Some((Step::Index(wanted), rest)) = self.0.split_first() else {
            return Err(here());
        };
        for _ in 0..*wanted {
            items.next_element::<IgnoredAny>()?;
        }
        items.next_element_seed(Follow(rest))?;
        while items.next_element::<IgnoredAny>()?.is_some() {}
        Ok(())
    }

    fn visit_enum<A: EnumAccess<'de>>(self, _: A) -> Result<(), A::Error> {
        Err(here())
    }
}

/// Compares a key with the wanted one. Raises an error at the wanted key if the path ends there.
struct Wanted<'p> {
    key: &'p str,
    is_last: bool,
}

impl Wanted<'_> {
    fn compare<E: de::Error>(self, key: &str) -> Result<bool, E> {
        match (key == self.key, self.is_last) {
            (true, true) => Err(here()),
            (found, _) => Ok(found),
        }
    }
}

impl<'de> DeserializeSeed<'de> for Wanted<'_> {
    type Value = bool;

    fn deserialize<D: de::Deserializer<'de>>(self, deserializer: D) -> Result<bool, D::Error> {
        deserializer.deserialize_any(self)
    }
}

impl<'de> Visitor<'de> for Wanted<'_> {
    type Value = bool;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a string as key")
    }

    fn visit_str<E: de::Error>(self, key: &str) -> Result<bool, E> {
        self.compare(key)
    }

    fn visit_bool<E: de::Error>(self, key: bool) -> Result<bool, E> {
        self.compare(&key.to_string())
    }

    fn visit_i64<E: de::Error>(self, key: i64) -> Result<bool, E> {
        self.compare(&key.to_string())
    }

    fn visit_u64<E: de::Error>(self, key: u64) -> Result<bool, E> {
        self.compare(&key.to_string())
    }
}
