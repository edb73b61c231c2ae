//! `synod map`.

mod transaction;
mod watch;
mod write;

use futures::TryStreamExt as _;
use serde::Serialize;
use synod_client::map::Entry;
use synod_client::{Map, PrimitiveKind};

use super::bulk::{Collection, Export, Import};
use super::caches::{self, Limits};
use super::collections::Part;
use super::configure::Configure;
use super::records::{Cleared, Count, Number};
use super::show::Show;
use super::ttls::Ttls;
use crate::exit::{Exit, Failure};
use crate::output::{Encoding, Printing, RecordValue, Row};
use crate::target::{Access, Target};

/// Read and change maps.
///
/// A map has string keys and byte string values. Each entry has a version. The entries are distributed over all
/// partitions of the group by key. With the default limits, a key has 1 to 4096 bytes and a value at most 1 MiB.
#[derive(clap::Args)]
pub(crate) struct Arguments {
    #[command(flatten)]
    target: Target,
    #[command(flatten)]
    access: Access,
    #[command(flatten)]
    printing: Printing,
    #[command(subcommand)]
    verb: Verb,
}

#[derive(clap::Subcommand)]
enum Verb {
    /// Print the value of a key; exit code 3 if the key does not exist.
    Get {
        #[command(flatten)]
        entry: EntryArguments,
        #[command(flatten)]
        show: Show,
    },
    #[command(flatten)]
    Write(write::Verb),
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
        /// Name of the map.
        name: String,
        /// List only keys with this prefix.
        #[arg(long, value_name = "TEXT", default_value = "", hide_default_value = true)]
        prefix: String,
        #[command(flatten)]
        part: Part,
        #[command(flatten)]
        encoding: Encoding,
    },
    /// Print the number of entries.
    Len {
        /// Name of the map.
        name: String,
    },
    /// Create a map with limits, or replace all its limits. The map is then a cache, which evicts entries.
    ///
    /// Without --merge, an option that you leave out returns to its default. Prints what has changed.
    Configure {
        /// Name of the map.
        name: String,
        #[command(flatten)]
        options: Configure<Limits>,
    },
    /// Print the statistics of a map. Without limits, it counts only its entries.
    Stats {
        /// Name of the map.
        name: String,
    },
    /// Remove all entries.
    Clear {
        /// Name of the map.
        name: String,
    },
    /// Create or replace entries from JSON or CSV with the columns key and value.
    Import(Import),
    /// Write all entries as JSON lines or CSV, for import.
    Export(Export),
    /// Print every change until Ctrl-C.
    Watch(watch::Arguments),
}

/// The arguments that select an entry.
#[derive(clap::Args)]
#[group(skip)]
struct EntryArguments {
    /// Name of the map.
    name: String,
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

impl Verb {
    const fn name(&self) -> &String {
        match self {
            Self::Import(Import { name, .. }) | Self::Export(Export { name, .. }) => name,
            Self::Get { entry, .. } | Self::Increment { entry, .. } => &entry.name,
            Self::Write(write) => write.name(),
            Self::List { name, .. }
            | Self::Len { name }
            | Self::Configure { name, .. }
            | Self::Stats { name }
            | Self::Clear { name } => name,
            Self::Transaction(transaction) => &transaction.name,
            Self::Watch(watch) => watch.name(),
        }
    }
}

impl Arguments {
    pub(crate) async fn run(self) -> Result<Exit, Failure> {
        let Self { target, access, printing, verb } = self;
        let run = async |group| {
            let map = access.map(&group, verb.name().clone());
            let ttls = Ttls::new(&group, PrimitiveKind::Map, verb.name(), printing);
            run(map, ttls, verb, printing).await
        };
        target.with_group(&access.owner, None, run).await
    }
}

async fn run(map: Map, ttls: Ttls, verb: Verb, printing: Printing) -> Result<Exit, Failure> {
    let mut printer = printing.printer();
    match verb {
        Verb::Import(import) => import.run(Collection::Map(map), printing).await?,
        Verb::Export(export) => export.run(Collection::Map(map)).await?,
        Verb::Get { entry: EntryArguments { name, key }, show } => {
            let Some(found) = map.get(key.as_str()).await? else {
                return Err(Failure::not_found(format!("key {key:?} not found in map {name:?}")));
            };
            ttls.print(show, &key, &found).await?;
        }
        Verb::Write(write) => write.run(map, printing).await?,
        Verb::Increment { entry, by } => {
            let value = map.increment(entry.key, by).await?;
            printer.result(&Number { value }, &value.to_string())?;
        }
        Verb::List { prefix, part, encoding, .. } => {
            let entries = map.entries_in(part.span().prefix(prefix));
            ttls.list(entries.map_ok(|entry| Listed::new(entry, encoding)), |row| &row.key).await?;
        }
        Verb::Len { .. } => Count::print(map.len().await?, printing)?,
        Verb::Configure { options, .. } => {
            options
                .apply(
                    async || map.stored_options().await,
                    async |limits| map.configure(limits.into()).await,
                    printing,
                )
                .await?;
        }
        Verb::Stats { .. } => {
            caches::print(printing, map.stored_options().await?, map.stats(), map.len()).await?
        }
        Verb::Clear { .. } => printer.result(&Cleared { removed: map.clear().await? }, "")?,
        Verb::Transaction(transaction) => transaction.run(&map, printing).await?,
        Verb::Watch(watch) => watch.run(&map, printing).await?,
    }
    Ok(Exit::SUCCESS)
}
