//! `synod bloom`.

use serde::Serialize;
use synod_client::bloom::{Info as FilterInfo, Options};
use synod_client::{Bloom, Group};

use super::configure::Configure;
use super::sketches::{self, Removal};
use super::versions::{self, Expected};
use super::watching::{self, Since};
use crate::exit::{Exit, Failure};
use crate::output::{Printing, Row};
use crate::target::{Access, Target};

/// Check whether an item was seen before, with Bloom filters.
///
/// An item that was added is always reported as present. A few other items are reported as present too: 1% by default.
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
    /// Add items and print how many are new.
    Add {
        /// Name of the filter.
        name: String,
        /// The items, at most 1,000.
        #[arg(required = true)]
        items: Vec<String>,
    },
    /// Print whether an item is present: true, or false with exit code 4.
    Contains {
        /// Name of the filter.
        name: String,
        /// The item.
        item: String,
    },
    /// Print the size of a filter.
    Info {
        /// Name of the filter.
        name: String,
    },
    /// Create a filter with options. They cannot change after the first item.
    Configure {
        /// Name of the filter.
        name: String,
        #[command(flatten)]
        options: Configure<Settings>,
    },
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
    /// Print the version for --if-version: 0 if there is no data.
    Version {
        /// Name of the primitive.
        name: String,
    },
    /// Print every change until Ctrl-C.
    Watch {
        /// Name of the filter.
        name: String,
        #[command(flatten)]
        from: Since,
    },
}

/// The options of `configure`.
#[derive(clap::Args)]
#[group(skip)]
struct Settings {
    /// Expected number of items: 1 to 10,000,000. The filter grows when it is full.
    #[arg(long, value_name = "NUMBER", default_value_t = Options::default().capacity)]
    capacity: u64,
    /// Maximum number of false positives per million checks: 1 to 250,000.
    #[arg(long, value_name = "NUMBER", default_value_t = Options::default().errors_per_million)]
    errors_per_million: u32,
}

impl Verb {
    const fn name(&self) -> &String {
        match self {
            Self::Add { name, .. }
            | Self::Contains { name, .. }
            | Self::Info { name }
            | Self::Configure { name, .. }
            | Self::Removal(Removal::Expire { name, .. } | Removal::Reset { name })
            | Self::Merge { name, .. }
            | Self::Version { name, .. }
            | Self::Watch { name, .. } => name,
        }
    }
}

#[derive(Serialize)]
struct Added {
    added: usize,
}

#[derive(Serialize)]
struct Contained {
    contained: bool,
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
    let bloom = expected.apply(access.bloom(group, verb.name().clone()), Bloom::if_version);
    let mut printer = printing.printer();
    match verb {
        Verb::Add { items, .. } => {
            let added = bloom.add(items).await?.into_iter().filter(|added| *added).count();
            printer.result(&Added { added }, &added.to_string())?;
        }
        Verb::Contains { item, .. } => {
            let contained = bloom.contains(item).await?;
            printer.result(&Contained { contained }, &contained.to_string())?;
            return Ok(if contained { Exit::SUCCESS } else { Exit::CONDITION });
        }
        Verb::Info { .. } => {
            let FilterInfo { items, capacity, bytes } = bloom.info().await?;
            let info = Info { items, capacity, bytes };
            printer.table(&info, std::slice::from_ref(&info))?;
        }
        Verb::Configure { options, .. } => {
            options
                .apply(
                    async || bloom.stored_options().await,
                    async |Settings { capacity, errors_per_million }| {
                        bloom.configure(Options { capacity, errors_per_million }).await
                    },
                    printing,
                )
                .await?;
        }
        Verb::Removal(Removal::Expire { ttl, .. }) => bloom.expire(ttl).await?,
        Verb::Removal(Removal::Reset { .. }) => bloom.reset().await?,
        Verb::Merge { other, .. } => bloom.merge(&access.bloom(group, other)).await?,
        Verb::Version { .. } => versions::print(bloom.version().await?, printing)?,
        Verb::Watch { from, .. } => {
            watching::changes(from.apply(bloom.events()), printing, sketches::report).await?;
        }
    }
    Ok(Exit::SUCCESS)
}
