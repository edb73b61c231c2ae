//! `synod t-digest`.

use serde::Serialize;
use synod_client::TDigest;
use synod_client::t_digest::{Info as DigestInfo, Options};

use super::configure::Configure;
use super::sketches::{self, Removal};
use super::verbs::{Call, Verbs};
use super::versions;
use super::watching::Since;
use crate::exit::{Exit, Failure};
use crate::output::Row;

/// Estimate the distribution of numbers, for example latencies, with t-digests.
///
/// The smallest and the largest number are exact, and quantiles close to them are the most precise ones.
#[derive(clap::Subcommand)]
pub(super) enum Verb {
    /// Add numbers.
    Add {
        /// The numbers, at most 1,000.
        #[arg(required = true, allow_negative_numbers = true)]
        values: Vec<f64>,
        /// Number of times to add each number.
        #[arg(long, value_name = "NUMBER", default_value_t = 1, value_parser = clap::value_parser!(u64).range(1..))]
        count: u64,
    },
    /// Print the number at a quantile; exit code 3 if the digest is empty.
    Quantile {
        /// 0 is the smallest number, 0.5 the median and 1 the largest number.
        quantile: f64,
    },
    /// Print how many numbers are at most as large as a given one.
    Rank {
        /// The number.
        #[arg(allow_negative_numbers = true)]
        value: f64,
    },
    /// Print the mean of the numbers between two quantiles; exit code 3 if the digest is empty.
    Mean {
        /// The lower quantile.
        #[arg(long, value_name = "QUANTILE", default_value_t = 0.0)]
        from: f64,
        /// The upper quantile.
        #[arg(long, value_name = "QUANTILE", default_value_t = 1.0)]
        to: f64,
    },
    /// Print how many numbers there are, the smallest and the largest one.
    Info,
    /// Add all numbers of another digest, which does not change.
    Merge {
        /// Name of the digest that changes.
        name: String,
        /// Name of the digest to add.
        other: String,
    },
    /// Create a digest with options. They cannot change after the first number.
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
    /// Accuracy of the digest: 20 to 500. Twice the value halves the errors and doubles the size.
    #[arg(long, value_name = "NUMBER", default_value_t = Options::default().compression)]
    compression: u32,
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

impl Verbs for Verb {
    const NOUN: &str = "digest";
    const HAS_VERSION: bool = true;

    async fn run(self, call: Call<'_>) -> Result<Exit, Failure> {
        let Call { expected, printing, .. } = call;
        let digest = expected.apply(call.t_digest(), TDigest::if_version);
        let mut printer = printing.printer();
        let empty = || Failure::not_found(format!("t-digest {:?} has no numbers", digest.name()));
        match self {
            Self::Add { values, count } => {
                digest.add_repeated(values.into_iter().map(|value| (value, count))).await?
            }
            Self::Quantile { quantile } => {
                let value = digest.quantile(quantile).await?.ok_or_else(empty)?;
                printer.result(&Value { value }, &value.to_string())?;
            }
            Self::Rank { value } => {
                let rank = digest.rank(value).await?;
                printer.result(&Rank { rank }, &rank.to_string())?;
            }
            Self::Mean { from, to } => {
                let value = digest.trimmed_mean(from, to).await?.ok_or_else(empty)?;
                printer.result(&Value { value }, &value.to_string())?;
            }
            Self::Info => {
                let DigestInfo { count, min, max, .. } = digest.info().await?;
                let info = Info { count, min, max };
                printer.table(&info, std::slice::from_ref(&info))?;
            }
            Self::Merge { other, .. } => digest.merge(&call.named(&other).t_digest()).await?,
            Self::Configure(options) => {
                options
                    .apply(call, async |call, Settings { compression }| {
                        call.t_digest().configure(Options { compression }).await
                    })
                    .await?;
            }
            Self::Removal(Removal::Expire { ttl, .. }) => digest.expire(ttl).await?,
            Self::Removal(Removal::Reset { .. }) => sketches::reset(call, digest.reset()).await?,
            Self::Version(_) => versions::print(digest.version().await?, printing)?,
            Self::Watch(from) => from.watch(digest.events(), printing, sketches::report).await?,
        }
        Ok(Exit::SUCCESS)
    }
}
