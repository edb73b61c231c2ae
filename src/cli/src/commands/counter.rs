//! `synod counter`.

use std::time::Duration;

use serde::Serialize;
use synod_client::counter::Options;
use synod_client::{Counter, PrimitiveKind};

use super::configure::Configure;
use super::ttls::Ttls;
use super::watching::{self, Report, Since};
use crate::exit::{Exit, Failure};
use crate::input;
use crate::output::Printing;
use crate::target::{Access, Target};

/// Read and change counters.
///
/// A counter is a signed 64-bit integer that starts at 0.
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
    /// Print the value.
    Get {
        /// Name of the counter.
        name: String,
    },
    /// Set the value.
    Set {
        /// Name of the counter.
        name: String,
        /// New value.
        #[arg(allow_negative_numbers = true)]
        value: i64,
        /// Set the value only if the current value is this one; otherwise exit with code 4.
        #[arg(long, value_name = "NUMBER", allow_negative_numbers = true)]
        if_value: Option<i64>,
    },
    /// Add to the value and print the result, which wraps around on overflow.
    Increment {
        /// Name of the counter.
        name: String,
        /// Number to add.
        #[arg(long, value_name = "NUMBER", default_value_t = 1, allow_negative_numbers = true)]
        by: i64,
    },
    /// Subtract from the value and print the result, which wraps around on overflow.
    Decrement {
        /// Name of the counter.
        name: String,
        /// Number to subtract.
        #[arg(long, value_name = "NUMBER", default_value_t = 1, allow_negative_numbers = true)]
        by: i64,
    },
    /// Set the time after which the value becomes 0.
    Expire {
        /// Name of the counter.
        name: String,
        /// Time to live [default: no expiry].
        #[arg(value_parser = input::duration)]
        ttl: Option<Duration>,
    },
    /// Create the counter with options, or replace its options.
    Configure {
        /// Name of the counter.
        name: String,
        #[command(flatten)]
        options: Configure<Settings>,
    },
    /// Print every change until Ctrl-C.
    Watch {
        /// Name of the counter.
        name: String,
        #[command(flatten)]
        from: Since,
    },
}

/// The options of `configure`.
#[derive(clap::Args)]
#[group(skip)]
struct Settings {
    /// Time after a change from 0 until the value becomes 0 again; a running TTL does not restart [default: no expiry].
    #[arg(long, value_name = "DURATION", value_parser = input::duration)]
    default_ttl: Option<Duration>,
}

impl Verb {
    const fn name(&self) -> &String {
        match self {
            Self::Get { name }
            | Self::Set { name, .. }
            | Self::Increment { name, .. }
            | Self::Decrement { name, .. }
            | Self::Expire { name, .. }
            | Self::Configure { name, .. }
            | Self::Watch { name, .. } => name,
        }
    }
}

/// The value of a counter, for output.
#[derive(Debug, Serialize)]
struct Number {
    value: i64,
    #[serde(skip_serializing_if = "Option::is_none")]
    previous: Option<i64>,
}

impl Arguments {
    pub(crate) async fn run(self) -> Result<Exit, Failure> {
        let Self { target, access, printing, verb } = self;
        let run = async |group| {
            let counter = access.counter(&group, verb.name().clone());
            let ttls = Ttls::new(&group, PrimitiveKind::Counter, verb.name(), printing);
            run(counter, ttls, verb, printing).await
        };
        target.with_group(&access.owner, None, run).await
    }
}

async fn run(counter: Counter, ttls: Ttls, verb: Verb, printing: Printing) -> Result<Exit, Failure> {
    let number = match verb {
        Verb::Get { .. } => {
            let value = counter.get().await?;
            printing
                .printer()
                .result(&ttls.add("", Number { value, previous: None }).await?, &value.to_string())?;
            return Ok(Exit::SUCCESS);
        }
        Verb::Set { value, if_value: None, .. } => {
            let previous = Some(counter.set(value).await?);
            printing.printer().result(&Number { value, previous }, "")?;
            return Ok(Exit::SUCCESS);
        }
        Verb::Set { value, if_value: Some(expected), .. } => {
            counter.compare_and_set(expected, value).await?;
            printing.printer().result(&Number { value, previous: Some(expected) }, "")?;
            return Ok(Exit::SUCCESS);
        }
        Verb::Increment { by, .. } => Number { value: counter.increment(by).await?, previous: None },
        Verb::Decrement { by, .. } => Number { value: counter.decrement(by).await?, previous: None },
        Verb::Expire { ttl, .. } => {
            counter.expire(ttl).await?;
            return Ok(Exit::SUCCESS);
        }
        Verb::Configure { options, .. } => {
            options
                .apply(
                    async || counter.stored_options().await,
                    async |Settings { default_ttl }| counter.configure(Options { default_ttl }).await,
                    printing,
                )
                .await?;
            return Ok(Exit::SUCCESS);
        }
        Verb::Watch { from, .. } => {
            let report = |change: synod_client::counter::Change| Report {
                text: format!("{} (was {})", change.value, change.previous),
                record: Number { value: change.value, previous: Some(change.previous) },
            };
            watching::changes(from.apply(counter.events()), printing, report).await?;
            return Ok(Exit::SUCCESS);
        }
    };
    printing.printer().result(&number, &number.value.to_string())?;
    Ok(Exit::SUCCESS)
}
