//! `synod bloom`.

use serde::Serialize;
use synod_client::Bloom;
use synod_client::bloom::{Info as FilterInfo, Options};

use super::configure::Configure;
use super::records::{Added, Contained};
use super::sketches::{self, Removal};
use super::verbs::{Call, Verbs};
use super::versions;
use super::watching::Since;
use crate::exit::{Exit, Failure};
use crate::output::Row;

/// Check whether an item was seen before, with Bloom filters.
///
/// An item that was added is always reported as present. A few other items are reported as present too: 1% by default.
#[derive(clap::Subcommand)]
pub(super) enum Verb {
    /// Add items and print how many are new.
    Add {
        /// The items, at most 1,000.
        #[arg(required = true)]
        items: Vec<String>,
    },
    /// Print whether an item is present: true, or false with exit code 4.
    Contains {
        /// The item.
        item: String,
    },
    /// Print the size of a filter.
    Info,
    /// Create a filter with options. They cannot change after the first item.
    Configure(Configure<Settings>),
    #[command(flatten)]
    Removal(Removal),
    /// Add all items of another filter with the same options. The capacity must be enough for both.
    ///
    /// A merge is not atomic, but never removes an item. After an error, some items might be missing: repeat the merge.
    Merge {
        /// Name of the filter that changes.
        name: String,
        /// Name of the filter to add.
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
    /// Expected number of items: 1 to 10,000,000. The filter grows when it is full.
    #[arg(long, value_name = "NUMBER", default_value_t = Options::default().capacity)]
    capacity: u64,
    /// Maximum number of false positives per million checks: 1 to 250,000.
    #[arg(long, value_name = "NUMBER", default_value_t = Options::default().errors_per_million)]
    errors_per_million: u32,
}

/// The size of a filter, for output.
#[derive(Serialize)]
struct Info {
    items: u64,
    capacity: u64,
    bytes: u64,
}

impl Row for Info {
    const HEADERS: &'static [&'static str] = &["ITEMS", "CAPACITY", "BYTES"];

    fn cells(&self) -> Vec<String> {
        [self.items, self.capacity, self.bytes].map(|number| number.to_string()).into()
    }
}

impl Verbs for Verb {
    const NOUN: &str = "filter";
    const HAS_VERSION: bool = true;

    async fn run(self, call: Call<'_>) -> Result<Exit, Failure> {
        let Call { expected, printing, .. } = call;
        let bloom = expected.apply(call.bloom(), Bloom::if_version);
        let mut printer = printing.printer();
        match self {
            Self::Add { items } => {
                let added = bloom.add(items).await?.into_iter().filter(|added| *added).count() as u64;
                printer.result(&Added { added }, &added.to_string())?;
            }
            Self::Contains { item } => return Contained::print(bloom.contains(item).await?, printing),
            Self::Info => {
                let FilterInfo { items, capacity, bytes, .. } = bloom.info().await?;
                let info = Info { items, capacity, bytes };
                printer.table(&info, std::slice::from_ref(&info))?;
            }
            Self::Configure(options) => {
                options
                    .apply(call, async |call, Settings { capacity, errors_per_million }| {
                        call.bloom().configure(Options { capacity, errors_per_million }).await
                    })
                    .await?;
            }
            Self::Removal(Removal::Expire { ttl, .. }) => bloom.expire(ttl).await?,
            Self::Removal(Removal::Reset { .. }) => sketches::reset(call, bloom.reset()).await?,
            Self::Merge { other, .. } => bloom.merge(&call.named(&other).bloom()).await?,
            Self::Version(_) => versions::print(bloom.version().await?, printing)?,
            Self::Watch(from) => from.watch(bloom.events(), printing, sketches::report).await?,
        }
        Ok(Exit::SUCCESS)
    }
}
