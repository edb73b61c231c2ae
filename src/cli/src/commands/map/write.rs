//! The commands that write one entry of a map.

use synod_client::Map;

use super::EntryArguments;
use crate::commands::records::{Condition, Done, Gone};
use crate::exit::Failure;
use crate::input::{TimeToLive, ValueArgument};
use crate::output::Printing;

#[derive(clap::Subcommand)]
pub(in crate::commands) enum Verb {
    /// Create or replace an entry.
    Put {
        #[command(flatten)]
        entry: EntryArguments,
        #[command(flatten)]
        value: ValueArgument,
        #[command(flatten)]
        ttl: TimeToLive,
        /// Keep the TTL of an existing entry; --ttl then applies only to a new one.
        #[arg(long)]
        keep_ttl: bool,
        #[command(flatten)]
        condition: Condition,
    },
    /// Create an entry; exit code 4 if the key exists.
    Insert {
        #[command(flatten)]
        entry: EntryArguments,
        #[command(flatten)]
        value: ValueArgument,
        #[command(flatten)]
        ttl: TimeToLive,
    },
    /// Replace an entry; exit code 3 if the key does not exist.
    Update {
        #[command(flatten)]
        entry: EntryArguments,
        #[command(flatten)]
        value: ValueArgument,
        #[command(flatten)]
        ttl: TimeToLive,
        /// Keep the TTL of the entry.
        #[arg(long, conflicts_with = "ttl")]
        keep_ttl: bool,
        #[command(flatten)]
        condition: Condition,
    },
    /// Remove an entry, if the key exists.
    Remove {
        #[command(flatten)]
        entry: EntryArguments,
        #[command(flatten)]
        condition: Condition,
    },
}

impl Verb {
    pub(super) async fn run(self, map: Map, printing: Printing) -> Result<(), Failure> {
        let mut printer = printing.printer();
        let result = match self {
            Self::Put { entry, value, ttl, keep_ttl, condition } => {
                let mut put = map.put(entry.key, value.read()?);
                if let Some(ttl) = ttl.ttl {
                    put = put.ttl(ttl);
                }
                if let Some(version) = condition.if_version {
                    put = put.if_version(version);
                }
                if keep_ttl {
                    put = put.keep_ttl();
                }
                Done::new(&put.await?)
            }
            Self::Insert { entry, value, ttl } => {
                let mut insert = map.insert(entry.key, value.read()?);
                if let Some(ttl) = ttl.ttl {
                    insert = insert.ttl(ttl);
                }
                Done::created(insert.await?)
            }
            Self::Update { entry, value, ttl, keep_ttl, condition } => {
                let mut update = map.update(entry.key, value.read()?);
                if let Some(ttl) = ttl.ttl {
                    update = update.ttl(ttl);
                }
                if let Some(version) = condition.if_version {
                    update = update.if_version(version);
                }
                if keep_ttl {
                    update = update.keep_ttl();
                }
                Done::new(&update.await?)
            }
            Self::Remove { entry, condition } => {
                let mut remove = map.remove(entry.key);
                if let Some(version) = condition.if_version {
                    remove = remove.if_version(version);
                }
                return printer.result(&Gone::new(remove.await?.as_ref()), "");
            }
        };
        printer.result(&result, "")
    }
}
