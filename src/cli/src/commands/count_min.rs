//! `synod count-min`.

use synod_client::count_min::Options;
use synod_client::{CountMin, Group};

use super::configure::Configure;
use super::records::Count;
use super::sketches::{self, Removal};
use super::versions::{self, Expected};
use super::watching::{self, Since};
use crate::exit::{Exit, Failure};
use crate::output::Printing;
use crate::target::{Access, Target};

/// Estimate the count of each item, with count-min sketches.
///
/// An estimate is never too low. The size does not depend on the number of items.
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
    /// Add to the count of an item and print the estimated result.
    Increment {
        /// Name of the sketch.
        name: String,
        /// The item.
        item: String,
        /// Number to add.
        #[arg(long, value_name = "NUMBER", default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..))]
        by: u32,
    },
    /// Print the estimated count of an item.
    Count {
        /// Name of the sketch.
        name: String,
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
    Configure {
        /// Name of the sketch.
        name: String,
        #[command(flatten)]
        options: Configure<Settings>,
    },
    #[command(flatten)]
    Removal(Removal),
    /// Print the version for --if-version: 0 if there is no data.
    Version {
        /// Name of the primitive.
        name: String,
    },
    /// Print every change until Ctrl-C.
    Watch {
        /// Name of the sketch.
        name: String,
        #[command(flatten)]
        from: Since,
    },
}

/// The options of `configure`.
#[derive(clap::Args)]
#[group(skip)]
struct Settings {
    /// Cells in each row. The error bound is 2 / width of the sum of all counts. Width x depth is at most 262,144.
    #[arg(long, value_name = "NUMBER", default_value_t = Options::default().width)]
    width: u32,
    /// Number of rows: 1 to 32. An estimate exceeds the error bound with a probability of 1 / 2^depth.
    #[arg(long, value_name = "NUMBER", default_value_t = Options::default().depth)]
    depth: u32,
}

impl Verb {
    const fn name(&self) -> &String {
        match self {
            Self::Increment { name, .. }
            | Self::Count { name, .. }
            | Self::Merge { name, .. }
            | Self::Configure { name, .. }
            | Self::Removal(Removal::Expire { name, .. } | Removal::Reset { name })
            | Self::Version { name, .. }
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
    let sketch = expected.apply(access.count_min(group, verb.name().clone()), CountMin::if_version);
    let count = match verb {
        Verb::Increment { item, by, .. } => {
            sketch.increment([(item, by)]).await?.first().copied().unwrap_or(0).into()
        }
        Verb::Count { item: Some(item), .. } => sketch.count(item).await?.into(),
        Verb::Count { item: None, .. } => sketch.total().await?,
        Verb::Merge { other, .. } => {
            sketch.merge(&access.count_min(group, other)).await?;
            return Ok(Exit::SUCCESS);
        }
        Verb::Configure { options, .. } => {
            options
                .apply(
                    async || sketch.stored_options().await,
                    async |Settings { width, depth }| sketch.configure(Options { width, depth }).await,
                    printing,
                )
                .await?;
            return Ok(Exit::SUCCESS);
        }
        Verb::Removal(Removal::Expire { ttl, .. }) => {
            sketch.expire(ttl).await?;
            return Ok(Exit::SUCCESS);
        }
        Verb::Removal(Removal::Reset { .. }) => {
            sketch.reset().await?;
            return Ok(Exit::SUCCESS);
        }
        Verb::Version { .. } => {
            versions::print(sketch.version().await?, printing)?;
            return Ok(Exit::SUCCESS);
        }
        Verb::Watch { from, .. } => {
            watching::changes(from.apply(sketch.events()), printing, sketches::report).await?;
            return Ok(Exit::SUCCESS);
        }
    };
    printing.printer().result(&Count { count }, &count.to_string())?;
    Ok(Exit::SUCCESS)
}
