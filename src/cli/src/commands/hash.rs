//! `synod hash`.

use std::time::Duration;

use futures::TryStreamExt as _;
use serde::Serialize;
use synod_client::hash::{Change, Field as HashField, Remove};

use super::bulk::{Collection, Export, Import};
use super::caches::{self, Limits};
use super::collections::Part;
use super::configure::Configure;
use super::records::{self, Added, Cleared, Condition, Count, Number, Text};
use super::removed;
use super::show::Show;
use super::ttls::Ttls;
use super::verbs::{Call, Verbs};
use super::watching::{Report, Since};
use crate::exit::{Exit, Failure};
use crate::input::{self, TimeToLive};
use crate::output::{Encoding, Row, Versioned, quoted};

/// Read and change hashes, which have a small map under each key.
///
/// The keys are distributed over all partitions of the group. All fields of a key change atomically.
#[derive(clap::Subcommand)]
pub(super) enum Verb {
    /// Set fields of a key.
    Set {
        #[command(flatten)]
        at: Key,
        /// The fields and their values, for example role=admin.
        #[arg(required = true, value_name = "FIELD=VALUE", value_parser = assignment)]
        fields: Vec<(String, Vec<u8>)>,
        /// Fail with exit code 4 if one of the fields exists.
        #[arg(long, conflicts_with = "if_version")]
        if_absent: bool,
        #[command(flatten)]
        condition: Condition,
        #[command(flatten)]
        ttl: TimeToLive,
    },
    /// Print the value of a field; exit code 3 if it does not exist.
    Get {
        #[command(flatten)]
        at: Key,
        /// Name of the field.
        field: String,
        #[command(flatten)]
        show: Show,
    },
    /// List the fields of a key, sorted.
    Fields {
        #[command(flatten)]
        at: Key,
        #[command(flatten)]
        part: Part,
    },
    /// Remove fields of a key.
    Remove {
        #[command(flatten)]
        at: Key,
        /// Names of the fields.
        #[arg(required = true)]
        fields: Vec<String>,
        #[command(flatten)]
        condition: Condition,
    },
    /// Add to the number in a field and print the result.
    Increment {
        #[command(flatten)]
        at: Key,
        /// Name of the field.
        field: String,
        /// Number to add.
        #[arg(long, value_name = "NUMBER", default_value_t = 1, allow_negative_numbers = true)]
        by: i64,
    },
    /// Set when a key expires; exit code 3 if it does not exist.
    Expire {
        #[command(flatten)]
        at: Key,
        /// Time to live [default: no expiry].
        #[arg(value_parser = input::duration)]
        ttl: Option<Duration>,
    },
    /// Remove a key with all its fields.
    Delete(Key),
    /// List the keys.
    Keys(Part),
    /// Print the number of keys.
    Len,
    /// Create a hash with limits, or change the given limits. The hash is then a cache, which evicts keys.
    ///
    /// Prints what has changed.
    Configure(Configure<Limits>),
    /// Print the statistics of a hash. Without limits, it counts only its entries.
    Stats,
    /// Remove all keys.
    Clear,
    /// Create or replace fields from JSON, YAML or CSV with the columns key, field and value.
    Import(Import),
    /// Write all fields as JSON lines, JSON or CSV, for import.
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

/// The arguments that select a key.
#[derive(clap::Args)]
#[group(skip)]
pub(super) struct Key {
    /// The key.
    key: String,
}

fn assignment(text: &str) -> Result<(String, Vec<u8>), String> {
    let parts = text.split_once('=').filter(|(name, _)| !name.is_empty());
    let (name, value) = parts.ok_or_else(|| "use FIELD=VALUE".to_owned())?;
    Ok((name.to_owned(), value.into()))
}

/// A field, for output.
#[derive(Serialize)]
struct Field {
    field: String,
    #[serde(flatten)]
    value: Versioned,
    #[serde(skip)]
    text: String,
}

impl From<HashField> for Field {
    fn from(HashField { name, value, version }: HashField) -> Self {
        let text = Encoding::default().text(&value);
        let value = Encoding::default().versioned(&synod_client::Versioned { value, version });
        Self { field: name, value, text }
    }
}

impl Row for Field {
    const HEADERS: &'static [&'static str] = &["FIELD", "VALUE"];

    fn cells(&self) -> Vec<String> {
        vec![Encoding::default().text(self.field.as_bytes()), self.text.clone()]
    }
}

impl Verbs for Verb {
    const NOUN: &str = "hash";

    async fn run(self, call: Call<'_>) -> Result<Exit, Failure> {
        let (hash, printing) = (call.hash(), call.printing);
        let mut printer = printing.printer();
        match self {
            Self::Import(import) => import.run(Collection::Hash(hash), call).await?,
            Self::Export(export) => export.run(Collection::Hash(hash), call).await?,
            Self::Set { at, fields, if_absent, condition, ttl } => {
                let mut set = hash.set(at.key, fields);
                if if_absent {
                    set = set.if_absent();
                }
                if let Some(version) = condition.if_version {
                    set = set.if_version(version);
                }
                if let Some(ttl) = ttl.ttl {
                    set = set.ttl(ttl);
                }
                printer.result(&Added { added: set.await? }, "")?;
            }
            Self::Get { at, field, show } => {
                let found = hash.get(&*at.key, &*field).await?;
                let found =
                    found.ok_or_else(|| Failure::not_found(format!("field {field:?} does not exist")))?;
                let HashField { value, version, .. } = found;
                Ttls::of(call)
                    .of_key(&at.key)
                    .print(show, &field, &synod_client::Versioned { value, version })
                    .await?;
            }
            Self::Fields { at, part } => {
                let fields = hash.fields_in(&*at.key, part.span()).map_ok(Field::from);
                Ttls::of(call).of_key(&at.key).list(fields, |row| &row.field).await?;
            }
            Self::Remove { at, fields, condition } => {
                let remove =
                    condition.if_version.into_iter().fold(hash.remove(at.key, fields), Remove::if_version);
                printer.result(&Cleared { removed: remove.await? }, "")?;
            }
            Self::Increment { at, field, by } => {
                let value = hash.increment(at.key, field, by).await?;
                printer.result(&Number { value }, &value.to_string())?;
            }
            Self::Expire { at, ttl } => {
                if !hash.expire(&*at.key, ttl).await? {
                    return Err(Failure::not_found(format!("key {:?} does not exist", at.key)));
                }
            }
            Self::Delete(at) => {
                removed::print(hash.delete(at.key).await?, "field", printing)?;
            }
            Self::Keys(part) => records::list(printing, hash.keys_in(part.span()), Text).await?,
            Self::Len => Count::print(hash.len().await?, printing)?,
            Self::Configure(options) => {
                options.apply(call, async |call, limits| call.hash().configure(limits.into()).await).await?
            }
            Self::Stats => {
                caches::print(printing, hash.stored_options().await?, hash.stats(), hash.len()).await?
            }
            Self::Clear => removed::print(hash.clear().await?, "key", printing)?,
            Self::Watch { key, from } => {
                let mut events = hash.events();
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
    key: String,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    fields: Vec<Field>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    names: Vec<String>,
}

fn report(change: Change) -> Report<Record> {
    let (event, key, fields, names) = match change {
        Change::Updated { key, fields } => ("updated", key, fields, Vec::new()),
        Change::Removed { key, names, expired: true } => ("expired", key, Vec::new(), names),
        Change::Removed { key, names, expired: false } => ("removed", key, Vec::new(), names),
        Change::Deleted { key, expired: true, .. } => ("expired", key, Vec::new(), Vec::new()),
        Change::Deleted { key, evicted: true, .. } => ("evicted", key, Vec::new(), Vec::new()),
        Change::Deleted { key, .. } => ("deleted", key, Vec::new(), Vec::new()),
        _ => ("cleared", String::new(), Vec::new(), Vec::new()),
    };
    let fields: Vec<_> = fields.into_iter().map(Field::from).collect();
    let mut text = event.to_owned();
    if event != "cleared" {
        text.extend([" ", &quoted(&key)]);
    }
    fields.iter().for_each(|field| text.extend([" ", &quoted(&field.field), "=", &quoted(&field.text)]));
    names.iter().for_each(|name| text.extend([" ", &quoted(name)]));
    Report { text, record: Record { event, key, fields, names } }
}

#[cfg(test)]
mod tests {
    use synod_client::Version;

    use super::*;

    #[test]
    fn change_is_printed_as_one_line() {
        let field = HashField { name: "role".into(), value: "admin".into(), version: Version(3) };
        let updated = Change::Updated { key: "alice".into(), fields: vec![field] };
        assert_eq!(report(updated).text, "updated alice role=admin");
        let removed = Change::Removed { key: "alice".into(), names: vec!["role".into()], expired: true };
        assert_eq!(report(removed).text, "expired alice role");
        assert_eq!(report(Change::Cleared).text, "cleared");
    }

    #[test]
    fn field_needs_a_name_and_can_have_an_empty_value() {
        assert_eq!(assignment("a=b=c"), Ok(("a".into(), "b=c".into())));
        assert_eq!(assignment("a="), Ok(("a".into(), Vec::new())));
        assert!(assignment("a").is_err() && assignment("=b").is_err());
    }
}
