//! `synod value`.

use serde::Serialize;
use synod_client::Versioned;
use synod_client::value::Change as ValueChange;

use super::records::{Condition, Done, Gone};
use super::show::Show;
use super::ttls::Ttls;
use super::verbs::{Call, Verbs};
use super::watching::{Report, Since};
use crate::exit::{Exit, Failure};
use crate::input::{TimeToLive, ValueArgument};
use crate::output::{self, Encoding};

/// Read and change values.
///
/// A value is one byte string with a version. It does not exist until it is set.
#[derive(clap::Subcommand)]
pub(super) enum Verb {
    /// Print the value; exit code 3 if it does not exist.
    Get(Show),
    /// Create or replace the value.
    Set {
        #[command(flatten)]
        value: ValueArgument,
        #[command(flatten)]
        ttl: TimeToLive,
        #[command(flatten)]
        condition: Condition,
    },
    /// Create the value; exit code 4 if it exists.
    Insert {
        #[command(flatten)]
        value: ValueArgument,
        #[command(flatten)]
        ttl: TimeToLive,
    },
    /// Replace the value; exit code 3 if it does not exist.
    Update {
        #[command(flatten)]
        value: ValueArgument,
        #[command(flatten)]
        ttl: TimeToLive,
        #[command(flatten)]
        condition: Condition,
    },
    /// Delete the value, if it exists.
    Delete(Condition),
    /// Print every change until Ctrl-C.
    Watch {
        #[command(flatten)]
        from: Since,
        #[command(flatten)]
        encoding: Encoding,
    },
}

impl Verbs for Verb {
    const NOUN: &str = "value";

    async fn run(self, call: Call<'_>) -> Result<Exit, Failure> {
        let Call { name, printing, .. } = call;
        let handle = call.value();
        let mut printer = printing.printer();
        match self {
            Self::Get(show) => {
                let found = handle.get().await?;
                let found =
                    found.ok_or_else(|| Failure::not_found(format!("value {name:?} does not exist")))?;
                Ttls::of(call).print(show, "", &found).await?;
            }
            Self::Set { value, ttl, condition } => {
                let mut set = handle.set(value.read()?);
                if let Some(ttl) = ttl.ttl {
                    set = set.ttl(ttl);
                }
                if let Some(version) = condition.if_version {
                    set = set.if_version(version);
                }
                printer.result(&Done::new(&set.await?), "")?;
            }
            Self::Insert { value, ttl } => {
                let mut insert = handle.insert(value.read()?);
                if let Some(ttl) = ttl.ttl {
                    insert = insert.ttl(ttl);
                }
                printer.result(&Done::created(insert.await?), "")?;
            }
            Self::Update { value, ttl, condition } => {
                let mut update = handle.update(value.read()?);
                if let Some(ttl) = ttl.ttl {
                    update = update.ttl(ttl);
                }
                if let Some(version) = condition.if_version {
                    update = update.if_version(version);
                }
                printer.result(&Done::new(&update.await?), "")?;
            }
            Self::Delete(condition) => {
                let mut delete = handle.delete();
                if let Some(version) = condition.if_version {
                    delete = delete.if_version(version);
                }
                printer.result(&Gone::new(delete.await?.as_ref()), "")?;
            }
            Self::Watch { from, encoding } => {
                let report = |change| report(change, encoding);
                from.watch(handle.events(), printing, report).await?;
            }
        }
        Ok(Exit::SUCCESS)
    }
}

#[derive(Serialize)]
struct Record {
    event: &'static str,
    #[serde(flatten)]
    value: output::Versioned,
    #[serde(skip_serializing_if = "Option::is_none")]
    previous: Option<output::Versioned>,
}

fn report(change: ValueChange, encoding: Encoding) -> Report<Record> {
    let (event, value, previous): (_, Versioned, Option<Versioned>) = match change {
        ValueChange::Created { value } => ("created", value, None),
        ValueChange::Updated { value, previous } => ("updated", value, Some(previous)),
        ValueChange::Deleted { value, expired: true } => ("expired", value, None),
        ValueChange::Deleted { value, expired: false } => ("deleted", value, None),
    };
    let mut text = format!("{event} {}", encoding.word(&value.value));
    if let Some(previous) = &previous {
        text.push_str(&format!(" (was {})", encoding.word(&previous.value)));
    }
    let previous = previous.map(|previous| encoding.versioned(&previous));
    Report { text, record: Record { event, value: encoding.versioned(&value), previous } }
}

#[cfg(test)]
mod tests {
    use synod_client::Version;

    use super::*;

    #[test]
    fn change_is_printed_as_one_line() {
        let versioned =
            |value: &'static str, version| Versioned { value: value.into(), version: Version(version) };
        let line = |change| report(change, Encoding::default()).text;
        assert_eq!(line(ValueChange::Created { value: versioned("1", 4) }), "created 1");
        let updated = ValueChange::Updated { value: versioned("2", 5), previous: versioned("1", 4) };
        assert_eq!(line(updated), "updated 2 (was 1)");
        assert_eq!(line(ValueChange::Deleted { value: versioned("2", 5), expired: false }), "deleted 2");
        assert_eq!(line(ValueChange::Deleted { value: versioned("2", 5), expired: true }), "expired 2");
    }
}
