//! `synod keyspace`.

use std::time::Duration;

use serde::Serialize;
use synod_client::internal::{freeze_keyspace, keyspace_state};
use synod_client::keyspace::{Change, Entry as KeyEntry, Keys, Options};
use synod_proto::keyspace::v1::StateResponse;

use super::bulk::{Collection, Export, Import};
use super::configure::Configure;
use super::records::{self, Cleared};
use super::removed;
use super::show::Show;
use super::verbs::{Call, Verbs};
use crate::exit::{Exit, Failure};
use crate::input::{self, ValueArgument};
use crate::output::{Encoding, Row, Versioned};
use crate::stop::Stop;

/// Read and change keyspaces, which keep the history of their keys.
///
/// Each write has a revision. If the group has spec.etcd, etcd clients use the keyspace "etcd".
#[derive(clap::Subcommand)]
pub(super) enum Verb {
    /// Set a key and print the new revision.
    Put {
        /// The key.
        key: String,
        #[command(flatten)]
        value: ValueArgument,
        /// Set the key only if this revision wrote it last, or 0 if it does not exist; otherwise exit with code 4.
        #[arg(long, value_name = "REVISION")]
        if_revision: Option<i64>,
    },
    /// Print the value of a key; exit code 3 if it does not exist.
    Get {
        /// The key.
        key: String,
        #[command(flatten)]
        at: Revision,
        #[command(flatten)]
        show: Show,
    },
    /// List keys and their values, sorted.
    List {
        #[command(flatten)]
        keys: Selection,
        #[command(flatten)]
        at: Revision,
        /// Maximum number of keys.
        #[arg(long, value_name = "NUMBER")]
        limit: Option<usize>,
    },
    /// Delete a key, all keys with a prefix, or all keys.
    Delete {
        /// The key.
        #[arg(required_unless_present_any = ["prefix", "all"])]
        key: Option<String>,
        /// Delete all keys with this prefix.
        #[arg(long, conflicts_with = "key")]
        prefix: Option<String>,
        /// Delete all keys.
        #[arg(long, conflicts_with_all = ["key", "prefix"])]
        all: bool,
    },
    /// List the stored versions of a key, the newest first.
    History {
        /// The key.
        key: String,
        /// Maximum number of versions.
        #[arg(long, value_name = "NUMBER")]
        limit: Option<usize>,
    },
    /// Create a keyspace with options, or change the given options.
    Configure(Configure<Settings>),
    /// Forget all revisions before the given one.
    Compact {
        /// The oldest revision to keep.
        revision: i64,
    },
    /// Create or replace keys from JSON, YAML or CSV with the columns key and value, or from a settings file.
    Import(Import),
    /// Write all keys as JSON lines, JSON or CSV, for import.
    Export(Export),
    /// Print every change until Ctrl-C.
    Watch {
        #[command(flatten)]
        keys: Selection,
        /// Start after this revision [default: only new changes].
        #[arg(long, value_name = "REVISION")]
        after: Option<i64>,
    },
    /// Print whether a keyspace is unused, catching up with an etcd, serving or frozen.
    State,
    /// Reject all writes and stop the expiry of leases, and print the final revision. Reads and watches continue.
    Freeze,
    /// Accept writes again, restart the TTLs of all leases, and print the revision.
    Unfreeze,
}

/// The options of `configure`.
#[derive(clap::Args)]
#[group(skip)]
pub(super) struct Settings {
    /// Number of versions of each key that remain after a compaction: 1 to 64. A write removes no versions: add --max-age
    /// to compact automatically [default: unchanged, initially 1].
    #[arg(long, value_name = "NUMBER")]
    history: Option<u32>,
    /// Time from the replacement of a revision until it is compacted, at least 1s [default: unchanged, initially no limit].
    #[arg(long, value_name = "DURATION", value_parser = input::duration)]
    max_age: Option<Duration>,
    /// Remove the maximum age.
    #[arg(long, conflicts_with = "max_age")]
    no_max_age: bool,
}

impl From<Settings> for Options {
    fn from(Settings { history, max_age, no_max_age }: Settings) -> Self {
        Self { history: history.unwrap_or(Self::default().history), max_age: max_age.filter(|_| !no_max_age) }
    }
}

/// The option `--prefix`.
#[derive(clap::Args)]
#[group(skip)]
pub(super) struct Selection {
    /// Only keys with this prefix [default: all].
    #[arg(long, default_value = "", hide_default_value = true)]
    prefix: String,
}

/// The option `--revision`.
#[derive(clap::Args)]
#[group(skip)]
pub(super) struct Revision {
    /// Read the keyspace as of this revision [default: the current one].
    #[arg(long, value_name = "REVISION", default_value_t = 0, hide_default_value = true)]
    revision: i64,
}

/// A key, for output. If it is not UTF-8 text, `key` is escaped and `keyBase64` is exact.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Key {
    key: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    key_base64: Option<String>,
}

impl Key {
    fn new(key: &[u8]) -> Self {
        match std::str::from_utf8(key) {
            Ok(text) => Self { key: text.to_owned(), key_base64: None },
            Err(_) => Self {
                key: Encoding::default().text(key),
                key_base64: Some(Encoding { base64: true }.text(key)),
            },
        }
    }
}

/// An entry, for output.
#[derive(Serialize)]
struct Entry {
    #[serde(flatten)]
    key: Key,
    #[serde(flatten)]
    value: Versioned,
    revision: i64,
    #[serde(skip_serializing_if = "Option::is_none")]
    lease_id: Option<i64>,
    #[serde(skip)]
    text: String,
}

impl Entry {
    fn new(KeyEntry { key, value, revision, version, lease, .. }: KeyEntry, encoding: Encoding) -> Self {
        let (key, text) = (Key::new(&key), encoding.text(&value));
        let version = synod_client::Version(u64::try_from(version).unwrap_or(0));
        Self {
            key,
            value: encoding.versioned(&synod_client::Versioned { value, version }),
            revision,
            lease_id: lease,
            text,
        }
    }
}

impl From<KeyEntry> for Entry {
    fn from(entry: KeyEntry) -> Self {
        Self::new(entry, Encoding::default())
    }
}

impl Row for Entry {
    const HEADERS: &'static [&'static str] = &["KEY", "VALUE", "REVISION"];

    fn cells(&self) -> Vec<String> {
        vec![self.key.key.clone(), self.text.clone(), self.revision.to_string()]
    }
}

/// A version of a key, for output.
#[derive(Serialize)]
struct Version {
    revision: i64,
    /// Not set if the key was deleted.
    #[serde(flatten)]
    value: Option<Versioned>,
    #[serde(skip)]
    text: String,
}

impl From<Change> for Version {
    fn from(Change { revision, entry, .. }: Change) -> Self {
        let entry = entry.map(Entry::from);
        let text = entry.as_ref().map_or("(deleted)".to_owned(), |entry| entry.text.clone());
        Self { revision, value: entry.map(|entry| entry.value), text }
    }
}

impl Row for Version {
    const HEADERS: &'static [&'static str] = &["REVISION", "VALUE"];

    fn cells(&self) -> Vec<String> {
        vec![self.revision.to_string(), self.text.clone()]
    }
}

#[derive(Serialize)]
struct Written {
    revision: i64,
}

/// Where a keyspace is in its life cycle, for output.
#[derive(Serialize)]
struct LifeCycle {
    state: String,
    revision: i64,
    keys: u64,
    /// Set during a move from etcd.
    stage: Option<String>,
}

impl From<StateResponse> for LifeCycle {
    fn from(response: StateResponse) -> Self {
        let word = |name: &str| name.to_ascii_lowercase().replace('_', "-");
        let progress = response.progress.as_ref();
        Self {
            state: word(response.state().as_str_name()),
            revision: progress.map_or(response.revision, |it| it.revision),
            keys: response.keys,
            stage: progress.map(|it| word(it.stage().as_str_name())),
        }
    }
}

impl Row for LifeCycle {
    const HEADERS: &'static [&'static str] = &["STATE", "REVISION", "KEYS", "STAGE"];

    fn cells(&self) -> Vec<String> {
        let stage = self.stage.as_deref().unwrap_or("-").to_owned();
        vec![self.state.clone(), self.revision.to_string(), self.keys.to_string(), stage]
    }
}

impl Verbs for Verb {
    const NOUN: &str = "keyspace";

    async fn run(self, call: Call<'_>) -> Result<Exit, Failure> {
        let (keyspace, printing) = (call.keyspace(), call.printing);
        let mut printer = printing.printer();
        match self {
            Self::Import(import) => import.run(Collection::Keyspace(keyspace), call).await?,
            Self::Export(export) => export.run(Collection::Keyspace(keyspace), call).await?,
            Self::Put { key, value, if_revision } => {
                let mut put = keyspace.put(key, value.read()?);
                if let Some(revision) = if_revision {
                    put = put.if_revision(revision);
                }
                let revision = put.await?;
                printer.result(&Written { revision }, &revision.to_string())?;
            }
            Self::Get { key, at, show } => {
                let mut found = keyspace.range_at(Keys::one(key.clone()), at.revision);
                let missing = || Failure::not_found(format!("key {key:?} does not exist"));
                let found = futures::TryStreamExt::try_next(&mut found).await?.ok_or_else(missing)?;
                show.print_record(printing, &found.value.clone(), &Entry::new(found, show.encoding))?;
            }
            Self::List { keys, at, limit } => {
                let found = keyspace.range_at(Keys::prefix(keys.prefix), at.revision);
                records::list(printing, records::limited(found, limit), Entry::from).await?;
            }
            Self::Delete { key, prefix: None, all: false } => {
                let key = Keys::one(key.unwrap_or_default());
                printer.result(&Cleared { removed: keyspace.delete(key).await? }, "")?;
            }
            Self::Delete { prefix, .. } => {
                removed::print(
                    keyspace.delete(prefix.map_or_else(Keys::all, Keys::prefix)).await?,
                    "key",
                    printing,
                )?;
            }
            Self::History { key, limit } => {
                records::list(printing, records::limited(keyspace.history(key), limit), Version::from)
                    .await?;
            }
            Self::Configure(options) => {
                options
                    .apply(call, async |call, settings| call.keyspace().configure(settings.into()).await)
                    .await?;
            }
            Self::Compact { revision } => {
                keyspace.compact(revision).await?;
                removed::report(&format!("the history before revision {revision}"));
            }
            Self::State => {
                let found = LifeCycle::from(keyspace_state(&keyspace).await?);
                printer.table(&found, std::slice::from_ref(&found))?;
            }
            verb @ (Self::Freeze | Self::Unfreeze) => {
                let revision = freeze_keyspace(&keyspace, matches!(verb, Self::Freeze)).await?;
                printer.result(&Written { revision }, &revision.to_string())?;
            }
            Self::Watch { keys, after } => {
                let (mut stop, mut changes) =
                    (Stop::new()?, keyspace.watch(Keys::prefix(keys.prefix), after));
                while let Some(change) = stop.or_next(&mut changes).await? {
                    let (record, text) = report(change?);
                    printer.event(&record, &text)?;
                }
            }
        }
        Ok(Exit::SUCCESS)
    }
}

#[derive(Serialize)]
struct Record {
    event: &'static str,
    revision: i64,
    #[serde(flatten)]
    key: Key,
    #[serde(flatten)]
    value: Option<Versioned>,
}

fn report(Change { revision, key, entry, .. }: Change) -> (Record, String) {
    let encoding = Encoding::default();
    let shown = encoding.word(&key);
    let (event, text) = match &entry {
        Some(entry) => ("put", format!("{revision} put {shown}={}", encoding.word(&entry.value))),
        None => ("deleted", format!("{revision} deleted {shown}")),
    };
    let value = entry.map(|entry| Entry::from(entry).value);
    (Record { event, revision, key: Key::new(&key), value }, text)
}

#[cfg(test)]
mod tests {
    use synod_proto::keyspace::v1::r#move::Stage;
    use synod_proto::keyspace::v1::{Move, state_response};

    use super::*;

    #[test]
    fn state_has_the_revision_and_stage_of_a_move() {
        let progress = Some(Move { revision: 70, stage: Stage::Following.into(), ..Default::default() });
        let state = state_response::State::CatchingUp.into();
        let response = StateResponse { state, revision: 1, keys: 3, progress, ..Default::default() };
        assert_eq!(LifeCycle::from(response).cells(), ["catching-up", "70", "3", "following"]);
    }

    #[test]
    fn change_is_printed_as_one_line() {
        let entry = KeyEntry { value: "1 2".into(), ..Default::default() };
        let put = Change { revision: 5, key: "a".into(), entry: Some(entry), previous: None };
        assert_eq!(report(put.clone()).1, "5 put a=\"1 2\"");
        assert_eq!(report(Change { entry: None, ..put }).1, "5 deleted a");
    }
}
