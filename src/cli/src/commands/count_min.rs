//! `synod count-min`.

use synod_client::CountMin;
use synod_client::count_min::Options;

use super::configure::Configure;
use super::records::Count;
use super::sketches::{self, Removal};
use super::verbs::{Call, Verbs};
use super::versions;
use super::watching::Since;
use crate::exit::{Exit, Failure};

/// Estimate the count of each item, with count-min sketches.
///
/// An estimate is never too low. The size does not depend on the number of items.
#[derive(clap::Subcommand)]
pub(super) enum Verb {
    /// Add to the count of an item and print the estimated result.
    Increment {
        /// The item.
        item: String,
        /// Number to add.
        #[arg(long, value_name = "NUMBER", default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..))]
        by: u32,
    },
    /// Print the estimated count of an item.
    Count {
        /// The item [default: the sum of all counts].
        item: Option<String>,
    },
    /// Add all counts of another sketch, which does not change. Both must have the same options.
    Merge {
        /// Name of the sketch that changes.
        name: String,
        /// Name of the sketch to add.
        other: String,
    },
    /// Create a sketch with options. They cannot change after the first item.
    Configure(Configure<Settings>),
    #[command(flatten)]
    Removal(Removal),
    Version(versions::Arguments),
    /// Print every change until Ctrl-C.
    Watch(Since),
}

/// The options of `configure`.
#[derive(clap::Args)]
#[group(skip)]
pub(super) struct Settings {
    /// Cells in each row. The error bound is 2 / width of the sum of all counts. Width x depth is at most 262,144.
    #[arg(long, value_name = "NUMBER", default_value_t = Options::default().width)]
    width: u32,
    /// Number of rows: 1 to 32. An estimate exceeds the error bound with a probability of 1 / 2^depth.
    #[arg(long, value_name = "NUMBER", default_value_t = Options::default().depth)]
    depth: u32,
}

impl Verbs for Verb {
    const NOUN: &str = "sketch";
    const HAS_VERSION: bool = true;

    async fn run(self, call: Call<'_>) -> Result<Exit, Failure> {
        let Call { expected, printing, .. } = call;
        let sketch = expected.apply(call.count_min(), CountMin::if_version);
        match self {
            Self::Increment { item, by } => {
                let counts = sketch.increment([(item, by)]).await?;
                Count::print(counts.first().copied().unwrap_or(0).into(), printing)?;
            }
            Self::Count { item: Some(item) } => Count::print(sketch.count(item).await?.into(), printing)?,
            Self::Count { item: None } => Count::print(sketch.total().await?, printing)?,
            Self::Merge { other, .. } => sketch.merge(&call.named(&other).count_min()).await?,
            Self::Configure(options) => {
                options
                    .apply(call, async |call, Settings { width, depth }| {
                        call.count_min().configure(Options { width, depth }).await
                    })
                    .await?;
            }
            Self::Removal(Removal::Expire { ttl, .. }) => sketch.expire(ttl).await?,
            Self::Removal(Removal::Reset { .. }) => sketches::reset(call, sketch.reset()).await?,
            Self::Version(_) => versions::print(sketch.version().await?, printing)?,
            Self::Watch(from) => from.watch(sketch.events(), printing, sketches::report).await?,
        }
        Ok(Exit::SUCCESS)
    }
}
