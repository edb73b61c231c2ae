//! `synod counter`.

use std::time::Duration;

use serde::Serialize;
use synod_client::counter::Options;

use super::configure::Configure;
use super::ttls::Ttls;
use super::verbs::{Call, Verbs};
use super::watching::{Report, Since};
use crate::exit::{Exit, Failure};
use crate::input;

/// Read and change counters.
///
/// A counter is a signed 64-bit integer that starts at 0.
#[derive(clap::Subcommand)]
pub(super) enum Verb {
    /// Print the value.
    Get,
    /// Set the value.
    Set {
        /// New value.
        #[arg(allow_negative_numbers = true)]
        value: i64,
        /// Set the value only if the current value is this one; otherwise exit with code 4.
        #[arg(long, value_name = "NUMBER", allow_negative_numbers = true)]
        if_value: Option<i64>,
    },
    /// Add to the value and print the result; fails on overflow.
    Increment {
        /// Number to add.
        #[arg(long, value_name = "NUMBER", default_value_t = 1, allow_negative_numbers = true)]
        by: i64,
    },
    /// Subtract from the value and print the result; fails on overflow.
    Decrement {
        /// Number to subtract.
        #[arg(long, value_name = "NUMBER", default_value_t = 1, allow_negative_numbers = true)]
        by: i64,
    },
    /// Set the time after which the value becomes 0.
    Expire {
        /// Time to live [default: no expiry].
        #[arg(value_parser = input::duration)]
        ttl: Option<Duration>,
    },
    /// Create the counter with options, or change the given options.
    Configure(Configure<Settings>),
    /// Print every change until Ctrl-C.
    Watch(Since),
}

/// The options of `configure`.
#[derive(clap::Args)]
#[group(skip)]
pub(super) struct Settings {
    /// Time after a change from 0 until the value becomes 0 again; a running TTL does not restart [default: no expiry].
    #[arg(long, value_name = "DURATION", value_parser = input::default_ttl)]
    default_ttl: Option<Duration>,
}

/// The value of a counter, for output.
#[derive(Debug, Serialize)]
struct Number {
    value: i64,
    #[serde(skip_serializing_if = "Option::is_none")]
    previous: Option<i64>,
}

impl Verbs for Verb {
    const NOUN: &str = "counter";

    async fn run(self, call: Call<'_>) -> Result<Exit, Failure> {
        let (counter, printing) = (call.counter(), call.printing);
        let print =
            |value: i64| printing.printer().result(&Number { value, previous: None }, &value.to_string());
        match self {
            Self::Get => {
                let value = counter.get().await?;
                let record = Ttls::of(call).add("", Number { value, previous: None }).await?;
                printing.printer().result(&record, &value.to_string())?;
            }
            Self::Set { value, if_value: None } => {
                let previous = Some(counter.set(value).await?);
                printing.printer().result(&Number { value, previous }, "")?;
            }
            Self::Set { value, if_value: Some(expected) } => {
                counter.compare_and_set(expected, value).await?;
                printing.printer().result(&Number { value, previous: Some(expected) }, "")?;
            }
            Self::Increment { by } => print(counter.increment(by).await?)?,
            Self::Decrement { by } => print(counter.decrement(by).await?)?,
            Self::Expire { ttl } => counter.expire(ttl).await?,
            Self::Configure(options) => {
                options
                    .apply(call, async |call, Settings { default_ttl }| {
                        call.counter().configure(Options { default_ttl }).await
                    })
                    .await?;
            }
            Self::Watch(from) => {
                let report = |change: synod_client::counter::Change| Report {
                    text: format!("{} (was {})", change.value, change.previous),
                    record: Number { value: change.value, previous: Some(change.previous) },
                };
                from.watch(counter.events(), printing, report).await?;
            }
        }
        Ok(Exit::SUCCESS)
    }
}
