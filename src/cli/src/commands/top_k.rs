//! `synod top-k`.

use serde::Serialize;
use synod_client::TopK;
use synod_client::top_k::{Counted as CountedItem, Options};

use super::configure::Configure;
use super::records::Count;
use super::sketches::{self, Removal};
use super::verbs::{Call, Verbs};
use super::versions;
use super::watching::Since;
use crate::exit::{Exit, Failure};
use crate::output::{Encoding, RecordValue, Row};

/// List the most frequent items.
///
/// The counts are estimates. The size does not depend on the number of items.
#[derive(clap::Subcommand)]
pub(super) enum Verb {
    /// Count items.
    Add {
        /// The items, at most 1,000. An item can be repeated.
        #[arg(required = true)]
        items: Vec<String>,
        /// Number of times to add each item.
        #[arg(long, value_name = "NUMBER", default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..))]
        count: u32,
    },
    /// Print the estimated count of an item; exit code 3 if it is not in the list.
    Count {
        /// The item.
        item: String,
    },
    /// List the most frequent items, the highest count first.
    List,
    /// Create a list with options. They cannot change after the first item.
    Configure(Configure<Settings>),
    #[command(flatten)]
    Removal(Removal),
    /// Add the counts of another list, which does not change.
    Merge {
        /// Name of the list that changes.
        name: String,
        /// Name of the list to add.
        other: String,
    },
    Version(versions::Arguments),
    /// Print every change until Ctrl-C.
    Watch(Since),
}

/// The options of `configure`.
#[derive(clap::Args)]
#[group(skip)]
pub(super) struct Settings {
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

impl Verbs for Verb {
    const NOUN: &str = "list";
    const HAS_VERSION: bool = true;

    async fn run(self, call: Call<'_>) -> Result<Exit, Failure> {
        let Call { name, expected, printing, .. } = call;
        let top = expected.apply(call.top_k(), TopK::if_version);
        match self {
            Self::Add { items, count } => {
                top.increment(items.into_iter().map(|item| (item, count))).await?;
            }
            Self::Count { item } => {
                let missing = Failure::not_found(format!("item {item:?} not found in top-k {name:?}"));
                Count::print(top.count(item).await?.ok_or(missing)?.into(), printing)?;
            }
            Self::List => {
                let items: Vec<_> = top.list().await?.into_iter().map(Counted::from).collect();
                printing.printer().table(&items, &items)?;
            }
            Self::Configure(options) => {
                options
                    .apply(call, async |call, Settings { k, width, depth, decay_percent }| {
                        call.top_k().configure(Options { k, width, depth, decay_percent }).await
                    })
                    .await?;
            }
            Self::Removal(Removal::Expire { ttl, .. }) => top.expire(ttl).await?,
            Self::Removal(Removal::Reset { .. }) => sketches::reset(call, top.reset()).await?,
            Self::Merge { other, .. } => top.merge(&call.named(&other).top_k()).await?,
            Self::Version(_) => versions::print(top.version().await?, printing)?,
            Self::Watch(from) => from.watch(top.events(), printing, sketches::report).await?,
        }
        Ok(Exit::SUCCESS)
    }
}
