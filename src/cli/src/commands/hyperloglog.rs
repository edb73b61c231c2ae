//! `synod hyperloglog`.

use synod_client::HyperLogLog;
use synod_client::hyperloglog::Options;

use super::configure::Configure;
use super::records::Count;
use super::sketches::{self, Removal};
use super::verbs::{Call, Verbs};
use super::versions;
use super::watching::Since;
use crate::exit::{Exit, Failure};

/// Estimate the number of different items, with HyperLogLogs.
///
/// The standard error is 0.8% by default. Adding an item again changes nothing.
#[derive(clap::Subcommand)]
pub(super) enum Verb {
    /// Add items.
    Add {
        /// The items, at most 1,000.
        #[arg(required = true)]
        items: Vec<String>,
    },
    /// Print the estimated number of different items.
    Count,
    /// Add all items of another HyperLogLog, which does not change.
    Merge {
        /// Name of the HyperLogLog that changes.
        name: String,
        /// Name of the HyperLogLog to add.
        other: String,
    },
    #[command(flatten)]
    Removal(Removal),
    Version(versions::Arguments),
    /// Create the HyperLogLog with options. They cannot change after the first item.
    Configure(Configure<Settings>),
    /// Print every change until Ctrl-C.
    Watch(Since),
}

/// The options of `configure`.
#[derive(clap::Args)]
#[group(skip)]
pub(super) struct Settings {
    /// Base-2 logarithm of the size, 10 (1 KiB, standard error 3.3%) to 16 (64 KiB, 0.4%).
    #[arg(long, value_name = "NUMBER", default_value_t = 14)]
    precision: u32,
}

impl Verbs for Verb {
    const NOUN: &str = "HyperLogLog";
    const HAS_VERSION: bool = true;

    async fn run(self, call: Call<'_>) -> Result<Exit, Failure> {
        let Call { expected, printing, .. } = call;
        let sketch = expected.apply(call.hyperloglog(), HyperLogLog::if_version);
        match self {
            Self::Add { items } => {
                sketch.add(items).await?;
            }
            Self::Count => Count::print(sketch.count().await?, printing)?,
            Self::Merge { other, .. } => sketch.merge(&call.named(&other).hyperloglog()).await?,
            Self::Removal(Removal::Expire { ttl, .. }) => sketch.expire(ttl).await?,
            Self::Removal(Removal::Reset { .. }) => sketches::reset(call, sketch.reset()).await?,
            Self::Version(_) => versions::print(sketch.version().await?, printing)?,
            Self::Configure(options) => {
                options
                    .apply(call, async |call, Settings { precision }| {
                        call.hyperloglog().configure(Options { precision }).await
                    })
                    .await?;
            }
            Self::Watch(from) => from.watch(sketch.events(), printing, sketches::report).await?,
        }
        Ok(Exit::SUCCESS)
    }
}
