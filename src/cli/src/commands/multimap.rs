//! `synod multimap`.

use std::collections::BTreeSet;
use std::time::Duration;

use serde::Serialize;
use synod_client::MultiMap;
use synod_client::multimap::Change;

use super::bulk::{Collection, Export, Import};
use super::collections::{self, Limits, Part};
use super::configure::Configure;
use super::records::{self, Added, Cleared, Contained, Count, Text};
use super::removed;
use super::show::Show;
use super::verbs::{Call, Verbs};
use super::versions::{self, Expected};
use super::watching::{Report, Since};
use crate::exit::{Exit, Failure};
use crate::input;
use crate::output::{Printing, quoted};
use crate::progress::notice;

/// Read and change multimaps, which have a set of strings under each key.
///
/// The keys are distributed over all partitions of the group. The values of a key are distinct and sorted.
#[derive(clap::Subcommand)]
pub(super) enum Verb {
    /// Add values to a key.
    Add(Values),
    /// Remove values from a key.
    Remove(Values),
    /// Replace all values of a key. Without values, remove the key.
    Replace(Values),
    /// List the values of a key, sorted.
    Get {
        /// The key.
        key: String,
        #[command(flatten)]
        part: Part,
    },
    /// Print whether a key has a value: true, or false with exit code 4.
    Contains {
        /// The key.
        key: String,
        /// The value.
        value: String,
    },
    /// Print a random value of a key; exit code 3 if the key does not exist.
    Sample {
        /// The key.
        key: String,
        #[command(flatten)]
        show: Show,
    },
    /// List the values that at least one of the keys has.
    Union(Keys),
    /// List the values that all of the keys have.
    Intersection(Keys),
    /// List the values of the first key that none of the other keys has.
    Difference(Keys),
    /// List the keys.
    Keys(Part),
    /// Print the number of keys.
    Len,
    /// Remove all keys.
    Clear,
    /// Print the version for --if-version: 0 if there is no data.
    Version {
        /// Name of the primitive.
        name: String,
        /// The key.
        key: String,
    },
    /// Create the multimap with options, or change the given options.
    #[command(mut_arg("max_len", collections::max_len_help("values of each key")))]
    #[command(mut_arg("default_ttl", collections::default_ttl_help("key")))]
    Configure(Configure<Limits>),
    /// Set the time after which a key is removed; exit code 3 if it does not exist.
    Expire {
        /// The key.
        key: String,
        /// Time to live [default: no expiry].
        #[arg(value_parser = input::duration)]
        ttl: Option<Duration>,
    },
    /// Add values from JSON, YAML or CSV with the columns key and value.
    Import(Import),
    /// Write all values as JSON lines, JSON or CSV, for import.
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

/// The arguments that select values of a key.
#[derive(clap::Args)]
pub(super) struct Values {
    /// The key.
    key: String,
    /// The values, strings.
    values: Vec<String>,
}

/// The arguments that select several keys.
#[derive(clap::Args)]
pub(super) struct Keys {
    /// The keys. They are read one after another, not at a single point in time.
    #[arg(required = true)]
    keys: Vec<String>,
}

impl Verbs for Verb {
    const NOUN: &str = "multimap";
    const HAS_VERSION: bool = true;

    fn check(&self, expected: Expected) -> Result<(), Failure> {
        expected.reject_if(matches!(self, Self::Import(_)))
    }

    async fn run(self, call: Call<'_>) -> Result<Exit, Failure> {
        let Call { name, expected, printing, .. } = call;
        let map = expected.apply(call.multimap(), MultiMap::if_version);
        let mut printer = printing.printer();
        match self {
            Self::Import(import) => import.run(Collection::MultiMap(map), call).await?,
            Self::Export(export) => export.run(Collection::MultiMap(map), call).await?,
            Self::Add(Values { key, values }) => {
                if values.is_empty() {
                    notice("warning: nothing to add: pass the values after the key");
                }
                printer.result(&Added { added: map.add(key, values).await? }, "")?;
            }
            Self::Remove(Values { key, values }) => {
                if values.is_empty() {
                    notice(
                        "warning: nothing to remove: pass the values after the key, or use `multimap replace` without values to remove the key",
                    );
                }
                printer.result(&Cleared { removed: map.remove(key, values).await? }, "")?;
            }
            Self::Replace(Values { key, values }) => {
                removed::print(map.replace(key, values).await?, "previous value", printing)?;
            }
            Self::Get { key, part } => records::list(printing, map.get_in(key, part.span()), Text).await?,
            Self::Contains { key, value } => {
                return Contained::print(map.contains(key, value).await?, printing);
            }
            Self::Sample { key, show } => {
                let missing = Failure::not_found(format!("key {key:?} not found in multimap {name:?}"));
                show.print_value(printing, map.sample(key).await?.ok_or(missing)?.as_bytes())?;
            }
            Self::Union(Keys { keys }) => print_values(map.union(keys).await?, printing).await?,
            Self::Intersection(Keys { keys }) => {
                print_values(map.intersection(keys).await?, printing).await?
            }
            Self::Difference(Keys { keys }) => print_values(map.difference(keys).await?, printing).await?,
            Self::Keys(part) => records::list(printing, map.keys_in(part.span()), Text).await?,
            Self::Len => Count::print(map.len().await?, printing)?,
            Self::Clear => removed::print(map.clear().await?, "key", printing)?,
            Self::Version { key, .. } => versions::print(map.version(key).await?, printing)?,
            Self::Configure(options) => {
                options
                    .apply(call, async |call, limits| call.multimap().configure(limits.into()).await)
                    .await?
            }
            Self::Expire { key, ttl } => {
                if !map.expire(&key, ttl).await? {
                    return Err(Failure::not_found(format!("key {key:?} not found in multimap {name:?}")));
                }
            }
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

async fn print_values(values: BTreeSet<String>, printing: Printing) -> Result<(), Failure> {
    records::list(printing, futures::stream::iter(values.into_iter().map(Ok)), Text).await
}

#[derive(Serialize)]
struct Record {
    event: &'static str,
    key: String,
    values: Vec<String>,
}

fn report(change: Change) -> Report<Record> {
    let (event, key, values) = match change {
        Change::Added { key, values } => ("added", key, values),
        Change::Removed { key, values } => ("removed", key, values),
        Change::Replaced { key, values } => ("replaced", key, values),
        _ => ("cleared", String::new(), Vec::new()),
    };
    let mut text = event.to_owned();
    if event != "cleared" {
        let words = std::iter::once(&key).chain(&values).map(|word| quoted(word));
        words.for_each(|word| text.extend([" ", &word]));
    }
    Report { text, record: Record { event, key, values } }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn change_is_printed_as_one_line() {
        let added = Change::Added { key: "a b".into(), values: vec!["1".into(), "2".into()] };
        assert_eq!(report(added).text, "added \"a b\" 1 2");
        assert_eq!(report(Change::Cleared).text, "cleared");
    }
}
