//! `synod top-k`.

use serde::Serialize;
use synod_client::top_k::{Counted as CountedItem, Options};
use synod_client::{Group, TopK};

use super::configure::Configure;
use super::records::Count;
use super::sketches::{self, Removal};
use super::versions::{self, Expected};
use super::watching::{self, Since};
use crate::exit::{Exit, Failure};
use crate::output::{Encoding, Printing, RecordValue, Row};
use crate::target::{Access, Target};

/// List the most frequent items.
///
/// The counts are estimates. The size does not depend on the number of items.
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
    /// Count items.
    Add {
        /// Name of the list.
        name: String,
        /// The items, at most 1,000. An item can be repeated.
        #[arg(required = true)]
        items: Vec<String>,
        /// Number of times to add each item.
        #[arg(long, value_name = "NUMBER", default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..))]
        count: u32,
    },
    /// Print the estimated count of an item; exit code 3 if it is not in the list.
    Count {
        /// Name of the list.
        name: String,
        /// The item.
        item: String,
    },
    /// List the most frequent items, the highest count first.
    List {
        /// Name of the list.
        name: String,
    },
    /// Create a list with options. They cannot change after the first item.
    Configure {
        /// Name of the list.
        name: String,
        #[command(flatten)]
        options: Configure<Settings>,
    },
    #[command(flatten)]
    Removal(Removal),
    /// Add the counts of another list, which does not change.
    Merge {
        /// Name of the list that changes.
        name: String,
        /// Name of the list to add.
        other: String,
    },
    /// Print the version for --if-version: 0 if there is no data.
    Version {
        /// Name of the primitive.
        name: String,
    },
    /// Print every change until Ctrl-C.
    Watch {
        /// Name of the list.
        name: String,
        #[command(flatten)]
        from: Since,
    },
}

/// The options of `configure`.
#[derive(clap::Args)]
#[group(skip)]
struct Settings {
    /// Length of the list: 1 to 1,000.
    #[arg(long, value_name = "NUMBER", default_value_t = Options::default().k)]
    k: u32,
    /// Cells in each row. More cells give better counts. Width x depth is at most 65,536 [default: 16 x k, at least 256].
    #[arg(long, value_name = "NUMBER")]
    width: Option<u32>,
    /// Rows of cells: 1 to 16.
    #[arg(long, value_name = "NUMBER", default_value_t = Options::default().depth)]
    depth: u32,
    /// Decay of counts: 50 to 95. With a higher value, new items replace old ones sooner.
    #[arg(long, value_name = "NUMBER", default_value_t = Options::default().decay_percent)]
    decay_percent: u32,
}

impl Verb {
    const fn name(&self) -> &String {
        match self {
            Self::Add { name, .. }
            | Self::Count { name, .. }
            | Self::List { name }
            | Self::Configure { name, .. }
            | Self::Removal(Removal::Expire { name, .. } | Removal::Reset { name })
            | Self::Merge { name, .. }
            | Self::Version { name, .. }
            | Self::Watch { name, .. } => name,
        }
    }
}

/// An item in the list, for output.
#[derive(Serialize)]
struct Counted {
    #[serde(flatten)]
    item: RecordValue,
    count: u32,
    #[serde(skip)]
    text: String,
}

impl From<CountedItem> for Counted {
    fn from(CountedItem { item, count }: CountedItem) -> Self {
        Self { item: Encoding::default().shown(&item), count, text: Encoding::default().text(&item) }
    }
}

impl Row for Counted {
    const HEADERS: &'static [&'static str] = &["ITEM", "COUNT"];

    fn cells(&self) -> Vec<String> {
        vec![self.text.clone(), self.count.to_string()]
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
    let top = expected.apply(access.top_k(group, verb.name().clone()), TopK::if_version);
    match verb {
        Verb::Add { items, count, .. } => {
            top.increment(items.into_iter().map(|item| (item, count))).await?;
        }
        Verb::Count { name, item } => {
            let missing = Failure::not_found(format!("item {item:?} not found in top-k {name:?}"));
            Count::print(top.count(item).await?.ok_or(missing)?.into(), printing)?;
        }
        Verb::List { .. } => {
            let items: Vec<_> = top.list().await?.into_iter().map(Counted::from).collect();
            printing.printer().table(&items, &items)?;
        }
        Verb::Configure { options, .. } => {
            options
                .apply(
                    async || top.stored_options().await,
                    async |Settings { k, width, depth, decay_percent }| {
                        top.configure(Options { k, width, depth, decay_percent }).await
                    },
                    printing,
                )
                .await?;
        }
        Verb::Removal(Removal::Expire { ttl, .. }) => top.expire(ttl).await?,
        Verb::Removal(Removal::Reset { .. }) => top.reset().await?,
        Verb::Merge { other, .. } => top.merge(&access.top_k(group, other)).await?,
        Verb::Version { .. } => versions::print(top.version().await?, printing)?,
        Verb::Watch { from, .. } => {
            watching::changes(from.apply(top.events()), printing, sketches::report).await?;
        }
    }
    Ok(Exit::SUCCESS)
}
