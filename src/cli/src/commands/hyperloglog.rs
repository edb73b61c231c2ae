//! `synod hyperloglog`.

use synod_client::hyperloglog::Options;
use synod_client::{Group, HyperLogLog};

use super::configure::Configure;
use super::records::Count;
use super::sketches::{self, Removal};
use super::versions::{self, Expected};
use super::watching::{self, Since};
use crate::exit::{Exit, Failure};
use crate::output::Printing;
use crate::target::{Access, Target};

/// Estimate the number of different items, with HyperLogLogs.
///
/// The standard error is 0.8% by default. Adding an item again changes nothing.
#[derive(clap::Args)]
pub(crate) struct Arguments {
    #[command(flatten)]
    target: Target,
    #[command(flatten)]
    access: Access,
    #[command(flatten)]
    expected: Expected,
    #[command(flatten)]
    printing: Printing,
    #[command(subcommand)]
    verb: Verb,
}

#[derive(clap::Subcommand)]
enum Verb {
    /// Add items.
    Add {
        /// Name of the HyperLogLog.
        name: String,
        /// The items, at most 1,000.
        #[arg(required = true)]
        items: Vec<String>,
    },
    /// Print the estimated number of different items.
    Count {
        /// Name of the HyperLogLog.
        name: String,
    },
    /// Add all items of another HyperLogLog, which does not change.
    Merge {
        /// Name of the HyperLogLog that changes.
        name: String,
        /// Name of the HyperLogLog to add.
        other: String,
    },
    #[command(flatten)]
    Removal(Removal),
    /// Print the version for --if-version: 0 if there is no data.
    Version {
        /// Name of the primitive.
        name: String,
    },
    /// Create the HyperLogLog with options. They cannot change after the first item.
    Configure {
        /// Name of the HyperLogLog.
        name: String,
        #[command(flatten)]
        options: Configure<Settings>,
    },
    /// Print every change until Ctrl-C.
    Watch {
        /// Name of the HyperLogLog.
        name: String,
        #[command(flatten)]
        from: Since,
    },
}

/// The options of `configure`.
#[derive(clap::Args)]
#[group(skip)]
struct Settings {
    /// Base-2 logarithm of the size, 10 (1 KiB, standard error 3.3%) to 16 (64 KiB, 0.4%).
    #[arg(long, value_name = "NUMBER", default_value_t = 14)]
    precision: u32,
}

impl Verb {
    const fn name(&self) -> &String {
        match self {
            Self::Add { name, .. }
            | Self::Count { name }
            | Self::Merge { name, .. }
            | Self::Removal(Removal::Expire { name, .. } | Removal::Reset { name })
            | Self::Version { name, .. }
            | Self::Configure { name, .. }
            | Self::Watch { name, .. } => name,
        }
    }
}

impl Arguments {
    pub(crate) async fn run(self) -> Result<Exit, Failure> {
        let Self { target, access, expected, printing, verb } = self;
        let run = async |group| run(&access, &group, expected, verb, printing).await;
        target.with_group(&access.owner, None, run).await
    }
}

async fn run(
    access: &Access,
    group: &Group,
    expected: Expected,
    verb: Verb,
    printing: Printing,
) -> Result<Exit, Failure> {
    let sketch = expected.apply(access.hyperloglog(group, verb.name().clone()), HyperLogLog::if_version);
    match verb {
        Verb::Add { items, .. } => {
            sketch.add(items).await?;
        }
        Verb::Count { .. } => {
            let count = sketch.count().await?;
            printing.printer().result(&Count { count }, &count.to_string())?;
        }
        Verb::Merge { other, .. } => sketch.merge(&access.hyperloglog(group, other)).await?,
        Verb::Removal(Removal::Expire { ttl, .. }) => sketch.expire(ttl).await?,
        Verb::Removal(Removal::Reset { .. }) => sketch.reset().await?,
        Verb::Version { .. } => versions::print(sketch.version().await?, printing)?,
        Verb::Configure { options, .. } => {
            options
                .apply(
                    async || sketch.stored_options().await,
                    async |Settings { precision }| sketch.configure(Options { precision }).await,
                    printing,
                )
                .await?
        }
        Verb::Watch { from, .. } => {
            watching::changes(from.apply(sketch.events()), printing, sketches::report).await?;
        }
    }
    Ok(Exit::SUCCESS)
}
