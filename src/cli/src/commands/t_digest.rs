//! `synod t-digest`.

use serde::Serialize;
use synod_client::t_digest::{Info as DigestInfo, Options};
use synod_client::{Group, TDigest};

use super::configure::Configure;
use super::sketches::{self, Removal};
use super::versions::{self, Expected};
use super::watching::{self, Since};
use crate::exit::{Exit, Failure};
use crate::output::{Printing, Row};
use crate::target::{Access, Target};

/// Estimate the distribution of numbers, for example latencies, with t-digests.
///
/// The smallest and the largest number are exact, and quantiles close to them are the most precise ones.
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
    /// Add numbers.
    Add {
        /// Name of the digest.
        name: String,
        /// The numbers, at most 1,000.
        #[arg(required = true, allow_negative_numbers = true)]
        values: Vec<f64>,
        /// Number of times to add each number.
        #[arg(long, value_name = "NUMBER", default_value_t = 1, value_parser = clap::value_parser!(u64).range(1..))]
        count: u64,
    },
    /// Print the number at a quantile; exit code 3 if the digest is empty.
    Quantile {
        /// Name of the digest.
        name: String,
        /// 0 is the smallest number, 0.5 the median and 1 the largest number.
        quantile: f64,
    },
    /// Print how many numbers are at most as large as a given one.
    Rank {
        /// Name of the digest.
        name: String,
        /// The number.
        #[arg(allow_negative_numbers = true)]
        value: f64,
    },
    /// Print the mean of the numbers between two quantiles; exit code 3 if the digest is empty.
    Mean {
        /// Name of the digest.
        name: String,
        /// The lower quantile.
        #[arg(long, value_name = "QUANTILE", default_value_t = 0.0)]
        from: f64,
        /// The upper quantile.
        #[arg(long, value_name = "QUANTILE", default_value_t = 1.0)]
        to: f64,
    },
    /// Print how many numbers there are, the smallest and the largest one.
    Info {
        /// Name of the digest.
        name: String,
    },
    /// Add all numbers of another digest, which does not change.
    Merge {
        /// Name of the digest that changes.
        name: String,
        /// Name of the digest to add.
        other: String,
    },
    /// Create a digest with options. They cannot change after the first number.
    Configure {
        /// Name of the digest.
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
        /// Name of the digest.
        name: String,
        #[command(flatten)]
        from: Since,
    },
}

/// The options of `configure`.
#[derive(clap::Args)]
#[group(skip)]
struct Settings {
    /// Accuracy of the digest: 20 to 500. Twice the value halves the errors and doubles the size.
    #[arg(long, value_name = "NUMBER", default_value_t = Options::default().compression)]
    compression: u32,
}

impl Verb {
    const fn name(&self) -> &String {
        match self {
            Self::Add { name, .. }
            | Self::Quantile { name, .. }
            | Self::Rank { name, .. }
            | Self::Mean { name, .. }
            | Self::Info { name }
            | Self::Merge { name, .. }
            | Self::Configure { name, .. }
            | Self::Removal(Removal::Expire { name, .. } | Removal::Reset { name })
            | Self::Version { name, .. }
            | Self::Watch { name, .. } => name,
        }
    }
}

#[derive(Serialize)]
struct Value {
    value: f64,
}

#[derive(Serialize)]
struct Rank {
    rank: u64,
}

/// The number and the range of the numbers, for output.
#[derive(Serialize)]
struct Info {
    count: u64,
    min: Option<f64>,
    max: Option<f64>,
}

impl Row for Info {
    const HEADERS: &'static [&'static str] = &["COUNT", "MIN", "MAX"];

    fn cells(&self) -> Vec<String> {
        let text = |number: Option<f64>| number.map_or("-".to_owned(), |number| number.to_string());
        vec![self.count.to_string(), text(self.min), text(self.max)]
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
    let digest = expected.apply(access.t_digest(group, verb.name().clone()), TDigest::if_version);
    let mut printer = printing.printer();
    let empty = || Failure::not_found(format!("t-digest {:?} has no numbers", digest.name()));
    match verb {
        Verb::Add { values, count, .. } => {
            digest.add_repeated(values.into_iter().map(|value| (value, count))).await?
        }
        Verb::Quantile { quantile, .. } => {
            let value = digest.quantile(quantile).await?.ok_or_else(empty)?;
            printer.result(&Value { value }, &value.to_string())?;
        }
        Verb::Rank { value, .. } => {
            let rank = digest.rank(value).await?;
            printer.result(&Rank { rank }, &rank.to_string())?;
        }
        Verb::Mean { from, to, .. } => {
            let value = digest.trimmed_mean(from, to).await?.ok_or_else(empty)?;
            printer.result(&Value { value }, &value.to_string())?;
        }
        Verb::Info { .. } => {
            let DigestInfo { count, min, max } = digest.info().await?;
            let info = Info { count, min, max };
            printer.table(&info, std::slice::from_ref(&info))?;
        }
        Verb::Merge { other, .. } => digest.merge(&access.t_digest(group, other)).await?,
        Verb::Configure { options, .. } => {
            options
                .apply(
                    async || digest.stored_options().await,
                    async |Settings { compression }| digest.configure(Options { compression }).await,
                    printing,
                )
                .await?
        }
        Verb::Removal(Removal::Expire { ttl, .. }) => digest.expire(ttl).await?,
        Verb::Removal(Removal::Reset { .. }) => digest.reset().await?,
        Verb::Version { .. } => versions::print(digest.version().await?, printing)?,
        Verb::Watch { from, .. } => {
            watching::changes(from.apply(digest.events()), printing, sketches::report).await?;
        }
    }
    Ok(Exit::SUCCESS)
}
