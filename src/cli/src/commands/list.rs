//! `synod list`.

use std::time::Duration;

use bytes::Bytes;
use serde::Serialize;
use synod_client::list::Change;
use synod_client::{List, Version};

use super::bulk::{Collection, Export, Import};
use super::collections::{self, Limits, Part, Route};
use super::configure::Configure;
use super::records::{self, Condition, Count, Value};
use super::removed;
use super::show::Show;
use super::ttls::Ttls;
use super::verbs::{Call, Verbs};
use super::watching::{Report, Since};
use crate::exit::{Exit, Failure};
use crate::input::{self, ValueArgument};
use crate::output::{Encoding, RecordValue, Row};

/// Read and change lists.
///
/// A list is a sequence of values. Positions start at 0. All values share the version of the list.
#[derive(clap::Subcommand)]
pub(super) enum Verb {
    /// Append values.
    Append {
        /// The values; - reads one unchanged from standard input.
        #[arg(required = true, value_parser = input::data())]
        values: Vec<Bytes>,
        #[command(flatten)]
        condition: Condition,
    },
    /// Insert a value before a position.
    Insert {
        /// The position, at most the length of the list.
        position: u64,
        #[command(flatten)]
        value: ValueArgument,
        #[command(flatten)]
        condition: Condition,
    },
    /// Replace the value at a position.
    Set {
        /// The position.
        position: u64,
        #[command(flatten)]
        value: ValueArgument,
        #[command(flatten)]
        condition: Condition,
    },
    /// Print the value at a position; exit code 3 if there is none.
    Get {
        /// The position.
        position: u64,
        #[command(flatten)]
        show: Show,
    },
    /// List the values.
    Values(Part),
    /// Remove the value at a position.
    Remove {
        /// The position.
        position: u64,
        #[command(flatten)]
        condition: Condition,
    },
    /// Remove all values outside of a range.
    Trim {
        /// First position to keep.
        start: u64,
        /// Position after the last one to keep.
        end: u64,
        #[command(flatten)]
        condition: Condition,
    },
    /// Print the number of values.
    Len,
    /// Remove all values.
    Clear(Condition),
    /// Move a value to another list atomically and print it; exit code 3 if there is none.
    Move {
        /// Name of the source.
        name: String,
        #[command(flatten)]
        route: Route,
        #[command(flatten)]
        condition: Condition,
    },
    /// Create the list with options, or change the given options.
    #[command(mut_arg("max_len", collections::max_len_help("values")))]
    #[command(mut_arg("default_ttl", collections::default_ttl_help("list")))]
    Configure(Configure<Limits>),
    /// Set the time after which all values are removed.
    Expire {
        /// Time to live [default: no expiry].
        #[arg(value_parser = input::duration)]
        ttl: Option<Duration>,
    },
    /// Append values from JSON, YAML or CSV with the column value.
    Import(Import),
    /// Write all values as JSON lines, JSON or CSV, for import.
    Export(Export),
    /// Print every change until Ctrl-C.
    Watch(Since),
}

impl Verb {
    const fn if_version(&self) -> Option<Version> {
        match self {
            Self::Append { condition, .. }
            | Self::Insert { condition, .. }
            | Self::Set { condition, .. }
            | Self::Remove { condition, .. }
            | Self::Trim { condition, .. }
            | Self::Move { condition, .. }
            | Self::Clear(condition) => condition.if_version,
            _ => None,
        }
    }
}

/// A value, with the version that the list had before it was read.
#[derive(Serialize)]
struct Listed {
    #[serde(flatten)]
    value: Value,
    version: u64,
}

impl Row for Listed {
    const HEADERS: &'static [&'static str] = Value::HEADERS;

    fn cells(&self) -> Vec<String> {
        self.value.cells()
    }
}

#[derive(Serialize)]
struct Position {
    position: u64,
}

impl Verbs for Verb {
    const NOUN: &str = "list";

    async fn run(self, call: Call<'_>) -> Result<Exit, Failure> {
        let printing = call.printing;
        let list = self.if_version().into_iter().fold(call.list(), List::if_version);
        let mut printer = printing.printer();
        match self {
            Self::Import(import) => import.run(Collection::List(list), call).await?,
            Self::Export(export) => export.run(Collection::List(list), call).await?,
            Self::Append { values, .. } => {
                printer.result(&Position { position: list.append(values).await? }, "")?;
            }
            Self::Insert { position, value, .. } => list.insert(position, [value.read()?]).await?,
            Self::Set { position, value, .. } => drop(list.set(position, value.read()?).await?),
            Self::Get { position, show } => {
                // With a version newer than the value, --if-version would overwrite a change that the user has not seen.
                let version = list.version().await?;
                let found = list.get(position).await?;
                let missing = || Failure::not_found(format!("there is no value at position {position}"));
                let value = found.ok_or_else(missing)?;
                Ttls::of(call).print(show, "", &synod_client::Versioned { value, version }).await?;
            }
            Self::Values(part) => {
                let range = part.numbers()?;
                let count = part.limit.map_or(u64::MAX, |limit| limit as u64);
                let values = list.values_in(range.start..range.end.min(range.start.saturating_add(count)));
                let version = list.version().await?.get();
                records::list(printing, values, |value| Listed { value: Value::new(&value), version })
                    .await?;
            }
            Self::Remove { position, .. } => drop(list.remove(position).await?),
            Self::Trim { start, end, .. } => removed::report_count(list.trim(start..end).await?, "value"),
            Self::Len => Count::print(list.len().await?, printing)?,
            Self::Clear(_) => removed::print(list.clear().await?, "value", printing)?,
            Self::Move { name, route, .. } => {
                let (from, to) = route.ends();
                route.print(&name, list.move_to(&route.destination, from, to).await?, printing)?;
            }
            Self::Configure(options) => {
                options.apply(call, async |call, limits| call.list().configure(limits.into()).await).await?
            }
            Self::Expire { ttl } => list.expire(ttl).await?,
            Self::Watch(from) => from.watch(list.events(), printing, report).await?,
        }
        Ok(Exit::SUCCESS)
    }
}

#[derive(Serialize)]
struct Record {
    event: &'static str,
    #[serde(skip_serializing_if = "Option::is_none")]
    position: Option<u64>,
    values: Vec<RecordValue>,
    /// The previous positions of the values that remain after a trim.
    #[serde(skip_serializing_if = "Option::is_none")]
    kept: Option<std::ops::Range<u64>>,
}

fn report(change: Change) -> Report<Record> {
    let (event, position, values): (_, _, Vec<Bytes>) = match change {
        Change::Inserted { position, values } => ("inserted", Some(position), values),
        Change::Updated { position, value, .. } => ("updated", Some(position), vec![value]),
        Change::Removed { position, values } => ("removed", Some(position), values),
        Change::Trimmed { kept } => {
            let text = format!("trimmed to {kept:?}");
            let record = Record { event: "trimmed", position: None, values: Vec::new(), kept: Some(kept) };
            return Report { text, record };
        }
        _ => ("cleared", None, Vec::new()),
    };
    let mut text = event.to_owned();
    position.iter().for_each(|position| text.push_str(&format!(" at {position}:")));
    values.iter().for_each(|value| text.extend([" ", &Encoding::default().word(value)]));
    let values = values.iter().map(|value| Encoding::default().shown(value)).collect();
    Report { text, record: Record { event, position, values, kept: None } }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn change_is_printed_as_one_line() {
        let inserted = Change::Inserted { position: 2, values: vec!["a".into(), "b c".into()] };
        assert_eq!(report(inserted).text, "inserted at 2: a \"b c\"");
        assert_eq!(report(Change::Cleared).text, "cleared");
    }
}
