//! `synod indexed-map`.

use futures::TryStreamExt as _;
use serde::Serialize;
use synod_client::indexed_map::{Change, Entry as MapEntry, EntryId};

use super::bulk::{Collection, Export, Import};
use super::collections::{self, Limits, Part};
use super::configure::Configure;
use super::records::{Cleared, Condition, Count};
use super::removed;
use super::show::Show;
use super::ttls::Ttls;
use super::verbs::{Call, Verbs};
use super::watching::{Report, Since};
use crate::exit::{Exit, Failure};
use crate::input::{TimeToLive, ValueArgument};
use crate::output::{Encoding, Row, Versioned, quoted};

/// Read and change indexed maps, whose entries keep the order in which they were added.
///
/// Each entry has a key and an index: 1, 2, 3, and so on. No index is used twice.
#[derive(clap::Subcommand)]
pub(super) enum Verb {
    /// Add an entry and print its index; exit code 4 if the key exists.
    Append {
        /// The key.
        key: String,
        #[command(flatten)]
        value: ValueArgument,
        #[command(flatten)]
        ttl: TimeToLive,
    },
    /// Replace the value of an entry; exit code 3 if it does not exist.
    Update {
        #[command(flatten)]
        entry: EntryArguments,
        #[command(flatten)]
        value: ValueArgument,
        #[command(flatten)]
        ttl: TimeToLive,
        #[command(flatten)]
        condition: Condition,
    },
    /// Print the value of an entry; exit code 3 if it does not exist.
    Get {
        #[command(flatten)]
        entry: EntryArguments,
        #[command(flatten)]
        show: Show,
    },
    /// List the entries in the order of their indexes.
    List(Part),
    /// Print the entry with the largest index; exit code 3 if there is none.
    Last {
        /// Print the last entry before this index.
        #[arg(long, value_name = "INDEX")]
        before: Option<u64>,
    },
    /// Remove an entry, if it exists.
    Remove {
        #[command(flatten)]
        entry: EntryArguments,
        #[command(flatten)]
        condition: Condition,
    },
    /// Print the number of entries.
    Len,
    /// Remove all entries.
    Clear,
    /// Create the indexed map with options, or change the given options.
    #[command(mut_arg("max_len", collections::max_len_help("entries")))]
    #[command(mut_arg("default_ttl", collections::default_ttl_help("entry")))]
    Configure(Configure<Limits>),
    /// Append entries from JSON, YAML or CSV with the columns key and value.
    Import(Import),
    /// Write all entries as JSON lines, JSON or CSV, for import.
    Export(Export),
    /// Print every change until Ctrl-C.
    Watch {
        /// Print only changes of this key.
        #[arg(long, value_name = "KEY")]
        key: Option<String>,
        #[command(flatten)]
        from: Since,
    },
}

/// The arguments that select an entry.
#[derive(clap::Args)]
#[group(skip)]
pub(super) struct EntryArguments {
    /// The key, or with --by-index the index.
    entry: String,
    /// Select the entry by its index.
    #[arg(long)]
    by_index: bool,
}

impl EntryArguments {
    fn id(&self) -> Result<EntryId, Failure> {
        if !self.by_index {
            return Ok(EntryId::Key(self.entry.clone()));
        }
        let index = self.entry.parse().ok().filter(|index| *index > 0);
        let invalid =
            || Failure::usage(format!("invalid index {:?}: use a number greater than 0", self.entry));
        index.map(EntryId::Index).ok_or_else(invalid)
    }
}

/// An entry, for output.
#[derive(Serialize)]
struct Entry {
    index: u64,
    key: String,
    #[serde(flatten)]
    value: Versioned,
    #[serde(skip)]
    text: String,
}

impl From<MapEntry> for Entry {
    fn from(MapEntry { index, key, value, version }: MapEntry) -> Self {
        let text = Encoding::default().text(&value);
        let value = Encoding::default().versioned(&synod_client::Versioned { value, version });
        Self { index, key, value, text }
    }
}

impl Row for Entry {
    const HEADERS: &'static [&'static str] = &["INDEX", "KEY", "VALUE"];

    fn cells(&self) -> Vec<String> {
        vec![self.index.to_string(), Encoding::default().text(self.key.as_bytes()), self.text.clone()]
    }
}

#[derive(Serialize)]
struct Index {
    index: u64,
    version: u64,
}

impl Verbs for Verb {
    const NOUN: &str = "indexed map";

    async fn run(self, call: Call<'_>) -> Result<Exit, Failure> {
        let (map, printing) = (call.indexed_map(), call.printing);
        let mut printer = printing.printer();
        match self {
            Self::Import(import) => import.run(Collection::IndexedMap(map), call).await?,
            Self::Export(export) => export.run(Collection::IndexedMap(map), call).await?,
            Self::Append { key, value, ttl } => {
                let mut append = map.append(key, value.read()?);
                if let Some(ttl) = ttl.ttl {
                    append = append.ttl(ttl);
                }
                let MapEntry { index, version, .. } = append.entry().await?;
                printer.result(&Index { index, version: version.get() }, &index.to_string())?;
            }
            Self::Update { entry, value, ttl, condition } => {
                let mut update = map.update(entry.id()?, value.read()?);
                if let Some(ttl) = ttl.ttl {
                    update = update.ttl(ttl);
                }
                if let Some(version) = condition.if_version {
                    update = update.if_version(version);
                }
                let MapEntry { index, version, .. } = update.entry().await?;
                printer.result(&Index { index, version: version.get() }, "")?;
            }
            Self::Get { entry, show } => {
                let found = map.get(entry.id()?).await?;
                let missing = || Failure::not_found(format!("entry {:?} does not exist", entry.entry));
                let MapEntry { key, value, version, .. } = found.ok_or_else(missing)?;
                Ttls::of(call).print(show, &key, &synod_client::Versioned { value, version }).await?;
            }
            Self::List(part) => {
                Ttls::of(call)
                    .list(map.entries_in(part.numbers()?, part.limit).map_ok(Entry::from), |row| &row.key)
                    .await?;
            }
            Self::Last { before } => {
                let found = map.last_before(before.unwrap_or(u64::MAX)).await?;
                let entry = Entry::from(found.ok_or_else(|| Failure::not_found("there is no such entry"))?);
                printer.table(&entry, std::slice::from_ref(&entry))?;
            }
            Self::Remove { entry, condition } => {
                let mut remove = map.remove(entry.id()?);
                if let Some(version) = condition.if_version {
                    remove = remove.if_version(version);
                }
                let removed = u64::from(remove.await?.is_some());
                printer.result(&Cleared { removed }, "")?;
            }
            Self::Configure(options) => {
                options
                    .apply(call, async |call, limits| call.indexed_map().configure(limits.into()).await)
                    .await?
            }
            Self::Len => Count::print(map.len().await?, printing)?,
            Self::Clear => removed::print(map.clear().await?, "entry", printing)?,
            Self::Watch { key, from } => {
                let mut events = map.events();
                if let Some(key) = key {
                    events = events.key(key);
                }
                from.watch(events, printing, report).await?;
            }
        }
        Ok(Exit::SUCCESS)
    }
}

#[derive(Serialize)]
struct Record {
    event: &'static str,
    #[serde(flatten)]
    entry: Option<Entry>,
}

fn report(change: Change) -> Report<Record> {
    let (event, entry) = match change {
        Change::Appended { entry } => ("appended", Some(entry)),
        Change::Updated { entry, .. } => ("updated", Some(entry)),
        Change::Removed { entry, expired: true } => ("expired", Some(entry)),
        Change::Removed { entry, expired: false } => ("removed", Some(entry)),
        _ => ("cleared", None),
    };
    let entry = entry.map(Entry::from);
    let mut text = event.to_owned();
    if let Some(entry) = &entry {
        text.push_str(&format!(" {} {}={}", entry.index, quoted(&entry.key), quoted(&entry.text)));
    }
    Report { text, record: Record { event, entry } }
}

#[cfg(test)]
mod tests {
    use synod_client::Version;

    use super::*;

    #[test]
    fn change_is_printed_as_one_line() {
        let entry = MapEntry { index: 4, key: "a".into(), value: "1".into(), version: Version(9) };
        assert_eq!(report(Change::Appended { entry }).text, "appended 4 a=1");
        assert_eq!(report(Change::Cleared).text, "cleared");
    }
}
