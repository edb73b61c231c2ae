//! `synod map`.

mod transaction;
mod watch;
mod write;

use futures::TryStreamExt as _;
use serde::Serialize;
use synod_client::map::Entry;

use super::bulk::{Collection, Export, Import};
use super::caches::{self, Limits};
use super::collections::Part;
use super::configure::Configure;
use super::records::{Count, Number};
use super::removed;
use super::show::Show;
use super::ttls::Ttls;
use super::verbs::{Call, Verbs};
use crate::exit::{Exit, Failure};
use crate::output::{Encoding, RecordValue, Row};

/// Read and change maps.
///
/// A map has string keys and byte string values. Each entry has a version. The entries are distributed over all
/// partitions of the group by key. With the default limits, a key has 1 to 4096 bytes and a value at most 1 MiB.
#[derive(clap::Subcommand)]
pub(super) enum Verb {
    /// Print the value of a key; exit code 3 if the key does not exist.
    Get {
        #[command(flatten)]
        entry: EntryArguments,
        #[command(flatten)]
        show: Show,
    },
    #[command(flatten)]
    Write(write::Verb),
    /// Set or end the TTL of an entry, and keep its value and version; exit code 3 if the key does not exist.
    Expire {
        #[command(flatten)]
        entry: EntryArguments,
        /// Time to live [default: no expiry].
        #[arg(value_parser = crate::input::duration)]
        ttl: Option<std::time::Duration>,
    },
    /// Add to the number in an entry and print the sum. A missing entry counts as 0.
    Increment {
        #[command(flatten)]
        entry: EntryArguments,
        /// Number to add.
        #[arg(long, value_name = "NUMBER", default_value_t = 1, allow_negative_numbers = true)]
        by: i64,
    },
    /// Execute several operations atomically: all or none, also on different partitions.
    ///
    /// Each key can occur once. Prints the values of `get`; with -o json, the results of all operations. Exit code 4 if a
    /// condition does not hold.
    Transaction(transaction::Arguments),
    /// List the entries, sorted by key.
    List {
        /// List only keys with this prefix.
        #[arg(long, value_name = "TEXT", default_value = "", hide_default_value = true)]
        prefix: String,
        #[command(flatten)]
        part: Part,
        #[command(flatten)]
        encoding: Encoding,
    },
    /// Print the number of entries.
    Len,
    /// Create a map with limits, or change the given limits. The map is then a cache, which evicts entries.
    ///
    /// Prints what has changed.
    Configure(Configure<Limits>),
    /// Print the statistics of a map. Without limits, it counts only its entries.
    Stats,
    /// Remove all entries.
    Clear,
    /// Create or replace entries from JSON, YAML or CSV with the columns key and value, or from a settings file.
    Import(Import),
    /// Write all entries as JSON lines, JSON or CSV, for import.
    Export(Export),
    /// Print every change until Ctrl-C.
    Watch(watch::Arguments),
}

/// The arguments that select an entry.
#[derive(clap::Args)]
#[group(skip)]
pub(super) struct EntryArguments {
    /// Key of the entry.
    key: String,
}

/// An entry, for output.
#[derive(Serialize)]
struct Listed {
    key: String,
    #[serde(flatten)]
    value: RecordValue,
    version: u64,
    #[serde(skip)]
    text: String,
}

impl Listed {
    fn new(entry: Entry, encoding: Encoding) -> Self {
        let Entry { key, value, version } = entry;
        Self { key, value: encoding.shown(&value), version: version.get(), text: encoding.text(&value) }
    }
}

impl Row for Listed {
    const HEADERS: &'static [&'static str] = &["KEY", "VERSION", "VALUE"];

    fn cells(&self) -> Vec<String> {
        vec![Encoding::default().text(self.key.as_bytes()), self.version.to_string(), self.text.clone()]
    }
}

impl Verbs for Verb {
    const NOUN: &str = "map";

    async fn run(self, call: Call<'_>) -> Result<Exit, Failure> {
        let Call { name, printing, .. } = call;
        let map = call.map();
        let mut printer = printing.printer();
        match self {
            Self::Import(import) => import.run(Collection::Map(map), call).await?,
            Self::Export(export) => export.run(Collection::Map(map), call).await?,
            Self::Get { entry: EntryArguments { key }, show } => {
                let Some(found) = map.get(key.as_str()).await? else {
                    return Err(Failure::not_found(format!("key {key:?} not found in map {name:?}")));
                };
                Ttls::of(call).print(show, &key, &found).await?;
            }
            Self::Write(write) => write.run(map, printing).await?,
            Self::Expire { entry: EntryArguments { key }, ttl } => {
                if !map.expire(key.as_str(), ttl).await? {
                    return Err(Failure::not_found(format!("key {key:?} not found in map {name:?}")));
                }
            }
            Self::Increment { entry, by } => {
                let value = map.increment(entry.key, by).await?;
                printer.result(&Number { value }, &value.to_string())?;
            }
            Self::List { prefix, part, encoding } => {
                let entries = map.entries_in(part.span().prefix(prefix));
                Ttls::of(call)
                    .list(entries.map_ok(|entry| Listed::new(entry, encoding)), |row| &row.key)
                    .await?;
            }
            Self::Len => Count::print(map.len().await?, printing)?,
            Self::Configure(options) => {
                options.apply(call, async |call, limits| call.map().configure(limits.into()).await).await?
            }
            Self::Stats => {
                caches::print(printing, map.stored_options().await?, map.stats(), map.len()).await?
            }
            Self::Clear => removed::print(map.clear().await?, "entry", printing)?,
            Self::Transaction(transaction) => transaction.run(&map, printing).await?,
            Self::Watch(watch) => watch.run(&map, printing).await?,
        }
        Ok(Exit::SUCCESS)
    }
}
