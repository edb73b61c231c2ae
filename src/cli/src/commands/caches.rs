//! What the commands `configure` and `stats` of maps and hashes share.

use std::time::Duration;

use serde::Serialize;
use synod_client::controller;
use synod_client::map::{Eviction, Options, Policy, Stats};
use synod_proto::primitive::v1::options::OfType;

use crate::exit::Failure;
use crate::output::{Printing, Row};
use crate::{input, progress};

/// The limits of a cache.
#[derive(Clone, Copy, clap::Args)]
#[group(required = true, multiple = true)]
pub(super) struct Limits {
    /// Maximum number of entries. Each partition enforces an equal share [default: no limit].
    #[arg(long, value_name = "NUMBER", value_parser = clap::value_parser!(u64).range(1..))]
    max_entries: Option<u64>,
    /// Maximum total size of keys and values, for example 100Mi. Each partition enforces an equal share [default: no limit].
    #[arg(long, value_name = "BYTES", value_parser = input::size::<u64>(1..=u64::MAX))]
    max_bytes: Option<u64>,
    /// Eviction policy [default: least-recently-used].
    #[arg(long, value_name = "POLICY")]
    policy: Option<Order>,
    /// Time to live of writes that have none, for example 5m [default: no expiry].
    #[arg(long, value_name = "DURATION", value_parser = input::default_ttl)]
    default_ttl: Option<Duration>,
    /// Remove the limits. The entries stay.
    #[arg(long, conflicts_with_all = ["max_entries", "max_bytes", "policy", "default_ttl"])]
    no_eviction: bool,
}

#[derive(Clone, Copy, clap::ValueEnum)]
enum Order {
    /// The entry whose last read or write is the longest ago.
    LeastRecentlyUsed,
    /// The entry with the fewest reads.
    LeastFrequentlyUsed,
    /// The entry whose last write is the longest ago.
    Oldest,
}

impl From<Limits> for Options {
    fn from(limits: Limits) -> Self {
        let Limits { max_entries, max_bytes, policy, default_ttl, no_eviction } = limits;
        let is_cache = !no_eviction
            && (max_entries.or(max_bytes).is_some() || policy.is_some() || default_ttl.is_some());
        let policy = match policy {
            None | Some(Order::LeastRecentlyUsed) => Policy::LeastRecentlyUsed,
            Some(Order::LeastFrequentlyUsed) => Policy::LeastFrequentlyUsed,
            Some(Order::Oldest) => Policy::Oldest,
        };
        let eviction = Eviction { max_entries, max_bytes, policy, default_ttl };
        Self { eviction: is_cache.then_some(eviction) }
    }
}

/// Statistics, for output. Without limits, a primitive counts only its entries.
#[derive(Default, Serialize)]
struct Shown {
    entries: u64,
    bytes: u64,
    hits: u64,
    misses: u64,
    evictions: u64,
    expirations: u64,
    has_limits: bool,
}

impl Row for Shown {
    const HEADERS: &'static [&'static str] =
        &["ENTRIES", "BYTES", "HITS", "MISSES", "EVICTIONS", "EXPIRATIONS"];

    fn cells(&self) -> Vec<String> {
        let Self { entries, bytes, hits, misses, evictions, expirations, has_limits } = *self;
        let cell = |count: u64| if has_limits { count.to_string() } else { "-".to_owned() };
        [entries.to_string()]
            .into_iter()
            .chain([bytes, hits, misses, evictions, expirations].map(cell))
            .collect()
    }
}

/// Prints statistics as a list with one row. Awaits `stats` if the options have limits, and otherwise `len`.
pub(super) async fn print(
    printing: Printing,
    options: Option<controller::Options>,
    stats: impl Future<Output = synod_client::Result<Stats>>,
    len: impl Future<Output = synod_client::Result<u64>>,
) -> Result<(), Failure> {
    let is_cache = match options.and_then(|options| options.of_type) {
        Some(OfType::Map(options)) => options.eviction.is_some(),
        Some(OfType::Hash(options)) => options.eviction.is_some(),
        _ => false,
    };
    let shown = if is_cache {
        let Stats { entries, bytes, hits, misses, evictions, expirations, .. } = stats.await?;
        Shown { entries, bytes, hits, misses, evictions, expirations, has_limits: true }
    } else {
        Shown { entries: len.await?, ..Shown::default() }
    };
    let mut printer = printing.printer();
    let mut rows = printer.rows()?;
    rows.push(&shown)?;
    rows.end()?;
    if !is_cache && printing.is_text() {
        progress::notice("note: only entries are counted without limits: set limits with `configure`");
    }
    Ok(())
}
