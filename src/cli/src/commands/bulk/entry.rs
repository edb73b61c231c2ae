//! An entry of a collection, and the columns that it has in a file of any format.

use std::time::Duration;

use bytes::Bytes;
use jiff::Timestamp;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use super::excerpt;
use super::message_record::MessageRecord;
use super::settings::Settings;

// The optional columns.
pub(super) const EXPIRES_AT: &str = "expires_at";
pub(super) const KEY_EXPIRES_AT: &str = "key_expires_at";
pub(super) const LIST_EXPIRES_AT: &str = "list_expires_at";
pub(super) const PRIORITY: &str = "priority";
pub(super) const HEADERS: &str = "headers";
pub(super) const RECORD: &str = "message_record";
pub(super) const OPTIONS: &str = "primitive_options";

// Optional columns that only listings have.
pub(super) const TTL_LEFT: &str = "ttl_left_ms";
pub(super) const LEASE: &str = "lease_id";

/// The names and cells of an entry in a file.
pub(super) type Row = Vec<(String, Bytes)>;

/// A row with its line, or with its number in a file whose lines say nothing about its entries.
pub(super) type Numbered = (u64, Result<Row, String>);

pub(super) fn pair(key: impl Into<Bytes>, value: impl Into<Bytes>) -> Row {
    vec![("key".to_owned(), key.into()), ("value".to_owned(), value.into())]
}

#[derive(Debug, Default)]
pub(super) struct Entry {
    /// In an import, as in [`Numbered`]. In the export of an indexed map, the index.
    pub(super) number: u64,
    /// The cells of the required columns. The remaining ones are empty.
    pub(super) cells: [Bytes; 3],
    pub(super) expires_at: Option<Timestamp>,
    /// When the key of a hash or multimap, or the list, expires with all its entries.
    pub(super) parent_expires_at: Option<Timestamp>,
    pub(super) priority: u8,
    pub(super) headers: Vec<(String, String)>,
    pub(super) record: Option<MessageRecord>,
    pub(super) settings: Option<Settings>,
    pub(super) has_lease: bool,
    /// The columns of the file that have a value, and are not imported.
    pub(super) skipped: Vec<String>,
}

impl Entry {
    pub(super) fn new(first: impl Into<Bytes>, second: impl Into<Bytes>) -> Self {
        Self { cells: [first.into(), second.into(), Bytes::new()], ..Self::default() }
    }

    /// The first cell, in a collection whose keys are text.
    pub(super) fn key(&self) -> String {
        text(&self.cells[0])
    }

    /// Total size of the cells.
    pub(super) fn bytes(&self) -> usize {
        self.cells.iter().map(Bytes::len).sum()
    }

    /// False for the settings of the collection, and for the ID of a finished message.
    pub(super) fn has_data(&self) -> bool {
        self.settings.is_none() && !self.record.as_ref().is_some_and(MessageRecord::is_finished)
    }

    /// Whether no client can get the entry any more. That includes a message that expires before it is due.
    pub(super) fn has_expired(&self, now: Timestamp) -> bool {
        let visible = self.record.as_ref().and_then(MessageRecord::due_at).map_or(now, |due| due.max(now));
        self.expires_at.into_iter().chain(self.parent_expires_at).any(|end| end <= visible)
    }

    /// Returns the value of an optional column.
    pub(super) fn get(&self, column: &str) -> Option<Value> {
        match column {
            EXPIRES_AT => self.expires_at.map(|time| json!(time)),
            KEY_EXPIRES_AT | LIST_EXPIRES_AT => self.parent_expires_at.map(|time| json!(time)),
            PRIORITY => (self.priority > 0).then(|| json!(self.priority)),
            HEADERS => (!self.headers.is_empty()).then(|| json!(self.headers)),
            RECORD => self.record.as_ref().map(|record| json!(record)),
            _ => self.settings.as_ref().map(|settings| json!(settings)),
        }
    }

    fn set(&mut self, column: &str, cell: &[u8], now: Timestamp) -> Result<(), String> {
        let time = || text(cell).parse().map_err(|_| "use a time such as 2026-03-01T12:00:00Z");
        // pandas writes 1.0 in a column with gaps.
        let whole = || text(cell).trim().trim_end_matches(".0").parse::<u64>().ok();
        match column {
            EXPIRES_AT => self.expires_at = Some(time()?),
            KEY_EXPIRES_AT | LIST_EXPIRES_AT => self.parent_expires_at = Some(time()?),
            TTL_LEFT => {
                self.expires_at = Some(after(now, Duration::from_millis(whole().ok_or("use a number")?)))
            }
            PRIORITY => self.priority = whole().and_then(|it| it.try_into().ok()).ok_or("use 0 to 255")?,
            HEADERS => self.headers = parse(cell).map_err(|_| r#"use pairs such as [["name","value"]]"#)?,
            LEASE => self.has_lease = true,
            RECORD => (self.record, self.settings) = parse::<MessageRecord>(cell)?.normalize(now)?,
            _ => self.settings = Some(parse(cell)?),
        }
        Ok(())
    }
}

fn parse<T: DeserializeOwned>(cell: &[u8]) -> Result<T, String> {
    // Through a value, the error has no position, which would not be one of the file.
    serde_json::from_slice(cell).and_then(serde_json::from_value).map_err(|error| error.to_string())
}

/// The cell must be UTF-8.
pub(super) fn text(cell: &[u8]) -> String {
    String::from_utf8_lossy(cell).into_owned()
}

/// Returns a later time, in whole milliseconds.
pub(super) fn after(now: Timestamp, left: Duration) -> Timestamp {
    let later = now.checked_add(left).and_then(|time| Timestamp::from_millisecond(time.as_millisecond()));
    later.unwrap_or(Timestamp::MAX)
}

/// Returns the time from now until then: at least the 1 ms that a TTL must have.
pub(super) fn until(now: Timestamp, then: Timestamp) -> Duration {
    Duration::from_millis((then.as_millisecond() - now.as_millisecond()).max(1).unsigned_abs())
}

/// What a collection accepts in a required column.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Accepts {
    Anything,
    Text,
    /// Text that is not empty.
    Name,
    /// Bytes that are not empty.
    Key,
}

#[derive(Clone)]
pub(super) struct Columns {
    pub(super) required: Vec<(String, Accepts)>,
    pub(super) optional: &'static [&'static str],
    /// Whether the user has named the columns with `--columns`.
    pub(super) are_selected: bool,
}

impl Columns {
    pub(super) fn names(&self) -> impl Iterator<Item = &str> {
        self.required.iter().map(|(name, _)| name.as_str())
    }

    /// Returns the names of the required columns, for a message.
    pub(super) fn quoted(&self) -> String {
        self.names().map(|name| format!("{name:?}")).collect::<Vec<_>>().join(", ")
    }

    /// Whether the entries are keys with values, as in a file of settings.
    pub(super) fn has_keys(&self) -> bool {
        !self.are_selected && self.names().eq(["key", "value"])
    }

    fn is_optional(&self, name: &str) -> bool {
        self.optional.contains(&if name == TTL_LEFT { EXPIRES_AT } else { name })
            || (name == LEASE && self.has_keys())
    }

    /// `now` is the start of relative times.
    pub(super) fn entry(&self, number: u64, row: &Row, now: Timestamp) -> Result<Entry, String> {
        let cell_of = |column: &str| {
            let mut cells = row.iter().filter(|(name, _)| name == column).map(|(_, cell)| cell.clone());
            let first = cells.next();
            cells.next().map_or(Ok(first), |_| Err(format!("{column:?} is repeated: keep one")))
        };
        let mut entry = Entry { number, ..Entry::default() };
        for (name, cell) in row.iter().filter(|(_, cell)| !cell.is_empty()) {
            if self.is_optional(name) {
                cell_of(name)?;
                entry.set(name, cell, now).map_err(|problem| {
                    format!("invalid {name} {}: {problem}; --columns leaves the column out", excerpt(cell))
                })?;
            } else if !self.are_selected && self.names().all(|column| column != name) {
                entry.skipped.push(name.clone());
            }
        }
        let has_data = entry.has_data();
        for ((name, accepts), cell) in self.required.iter().zip(&mut entry.cells) {
            *cell = match cell_of(name)? {
                Some(cell) if has_data => {
                    accepts.check(cell).map_err(|problem| format!("{name:?} {problem}"))?
                }
                None if has_data => return Err(self.missing(name)),
                Some(cell) if !cell.is_empty() => {
                    return Err(format!("{name:?} must be empty in an entry with options or a finished ID"));
                }
                _ => Bytes::new(),
            };
        }
        Ok(entry)
    }

    fn missing(&self, name: &str) -> String {
        let other = match self.required.len() {
            1 => ", or take each object whole with `--columns .`",
            _ if self.has_keys() => {
                ", store each object under one of its fields with `--columns FIELD,.`, or use --format document if the file is one object of settings"
            }
            _ => "",
        };
        format!("field {name:?} is missing or null: name another field with --columns{other}")
    }
}

impl Accepts {
    fn check(self, cell: Bytes) -> Result<Bytes, &'static str> {
        match self {
            Self::Name | Self::Key if cell.is_empty() => Err("is empty: add it, or remove the entry"),
            Self::Name | Self::Text if str::from_utf8(&cell).is_err() => Err("must be UTF-8 text"),
            _ => Ok(cell),
        }
    }
}
