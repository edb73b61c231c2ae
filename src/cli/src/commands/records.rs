//! Options and output records that several commands share.

use bytes::Bytes;
use futures::stream::Take;
use futures::{Stream, StreamExt as _, TryStreamExt as _};
use serde::Serialize;
use synod_client::Version;

use crate::exit::{Exit, Failure};
use crate::output::{Encoding, Printing, RecordValue, Row, Versioned};

/// The condition of a write.
#[derive(Clone, Copy, clap::Args)]
#[group(skip)]
pub(super) struct Condition {
    /// Change the value only if its version is this one; otherwise exit with code 4. For put and set, 0 requires that there is none.
    #[arg(long, value_name = "VERSION", value_parser = version)]
    pub(super) if_version: Option<Version>,
}

fn version(text: &str) -> Result<Version, String> {
    let version = text.parse().ok().map(Version);
    version.ok_or_else(|| "use a version that a command has printed, or 0 for missing data".to_owned())
}

/// The result of a write.
#[derive(Serialize)]
pub(super) struct Done {
    version: u64,
    previous: Option<Versioned>,
}

impl Done {
    pub(super) fn new(written: &synod_client::Written) -> Self {
        let previous = written.previous.as_ref().map(|previous| Encoding::default().versioned(previous));
        Self { version: written.version.get(), previous }
    }

    pub(super) const fn created(version: Version) -> Self {
        Self { version: version.get(), previous: None }
    }
}

/// The result of a removal.
#[derive(Serialize)]
pub(super) struct Gone {
    removed: bool,
    previous: Option<Versioned>,
}

impl Gone {
    pub(super) fn new(previous: Option<&synod_client::Versioned>) -> Self {
        let previous = previous.map(|previous| Encoding::default().versioned(previous));
        Self { removed: previous.is_some(), previous }
    }
}

/// Prints the items of a stream as a list.
pub(super) async fn list<T, R: Row>(
    printing: Printing,
    mut items: impl Stream<Item = synod_client::Result<T>> + Unpin,
    row: impl Fn(T) -> R,
) -> Result<(), Failure> {
    let mut printer = printing.printer();
    let mut rows = printer.rows()?;
    while let Some(item) = items.try_next().await? {
        rows.push(&row(item))?;
    }
    rows.end()
}

/// The first `limit` items of a stream, or all of them.
pub(super) fn limited<S: Stream>(items: S, limit: Option<usize>) -> Take<S> {
    items.take(limit.unwrap_or(usize::MAX))
}

/// A string in a list, for output.
#[derive(Serialize)]
#[serde(transparent)]
pub(super) struct Text(pub(super) String);

impl Row for Text {
    const HEADERS: &'static [&'static str] = &["NAME"];

    fn cells(&self) -> Vec<String> {
        vec![Encoding::default().text(self.0.as_bytes())]
    }
}

/// A value in a list, for output.
#[derive(Serialize)]
#[serde(transparent)]
pub(super) struct Value(#[serde(skip)] String, RecordValue);

impl Value {
    pub(super) fn new(value: &Bytes) -> Self {
        Self(Encoding::default().text(value), Encoding::default().shown(value))
    }
}

impl Row for Value {
    const HEADERS: &'static [&'static str] = &["VALUE"];

    fn cells(&self) -> Vec<String> {
        vec![self.0.clone()]
    }
}

/// The number of entries or elements.
#[derive(Serialize)]
pub(super) struct Count {
    pub(super) count: u64,
}

impl Count {
    pub(super) fn print(count: u64, printing: Printing) -> Result<(), Failure> {
        printing.printer().result(&Self { count }, &count.to_string())
    }
}

/// A number that was read or changed.
#[derive(Serialize)]
pub(super) struct Number {
    pub(super) value: i64,
}

/// Whether an element exists.
#[derive(Serialize)]
pub(super) struct Contained {
    contained: bool,
}

impl Contained {
    /// Prints whether an element exists, also as the exit code.
    pub(super) fn print(contained: bool, printing: Printing) -> Result<Exit, Failure> {
        printing.printer().result(&Self { contained }, &contained.to_string())?;
        Ok(if contained { Exit::SUCCESS } else { Exit::CONDITION })
    }
}

/// The number of added values or fields.
#[derive(Serialize)]
pub(super) struct Added {
    pub(super) added: u64,
}

/// The number of removed entries or elements.
#[derive(Serialize)]
pub(super) struct Cleared {
    pub(super) removed: u64,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn stream_is_limited_only_if_there_is_a_limit() {
        for (limit, expected) in [(None, 3), (Some(2), 2), (Some(0), 0)] {
            assert_eq!(limited(futures::stream::iter(0..3), limit).count().await, expected);
        }
    }

    #[test]
    fn version_is_a_number_from_zero() {
        assert_eq!(version("17"), Ok(Version(17)));
        assert_eq!(version("0"), Ok(Version(0)));
        for bad in ["-1", "x", ""] {
            assert!(version(bad).is_err(), "{bad}");
        }
    }
}
