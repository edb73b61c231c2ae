//! Centroids: how close values are combined.

use synod_proto::t_digest::v1::Digest;
use synod_types::ErrorCode;

use crate::engine::context::{Failure, Outcome};

/// Maximum absolute value. Differences and means of such numbers are finite.
const VALUE_MAX: f64 = 1e300;

/// Maximum number of values: up to this one, a floating-point number is exact.
pub(super) const COUNT_MAX: u64 = 1 << 53;

/// Maximum number of centroids. The highest compression with the maximum number of values needs fewer.
const CENTROIDS_MAX: usize = 20_000;

/// Several close values.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct Centroid {
    pub(super) mean: f64,
    /// The number of values.
    pub(super) weight: u64,
}

impl Centroid {
    /// Combines two centroids. `next` has the same or a greater mean.
    fn join(&mut self, next: Self) {
        let weight = self.weight + next.weight;
        let mean = self.mean + (next.mean - self.mean) * (next.weight as f64 / weight as f64);
        // Rounding must not change the order.
        *self = Self { mean: mean.max(self.mean).min(next.mean) + 0.0, weight };
    }
}

/// Checks how often values are added.
pub(super) fn check_counts(counts: &[u64]) -> Outcome<()> {
    let total = counts.iter().try_fold(0_u64, |sum, count| sum.checked_add(*count));
    if total.is_some_and(|total| total <= COUNT_MAX) {
        return Ok(());
    }
    let message = format!("the sum of the counts is too high: use at most {COUNT_MAX}");
    Err(Failure::rejected(ErrorCode::Invalid, message))
}

/// The centroids of one value that is added several times. The first and the last one have one value, as in every digest.
pub(super) fn repeated(value: f64, count: u64) -> impl Iterator<Item = Centroid> {
    let weights = [count.min(1), count.saturating_sub(2), u64::from(count > 1)];
    // Adding 0 removes the sign of 0.
    let centroids = weights.into_iter().map(move |weight| Centroid { mean: value + 0.0, weight });
    centroids.filter(|centroid| centroid.weight > 0)
}

/// Checks a value.
pub(super) fn check(value: f64) -> Outcome<()> {
    if value.abs() <= VALUE_MAX {
        return Ok(());
    }
    let message = format!("a value is {value}: use numbers from -1e300 to 1e300");
    Err(Failure::rejected(ErrorCode::Invalid, message))
}

/// Sorts centroids and combines close ones. Rejects more than `count_max` values with `ResourceExhausted`.
pub(super) fn combine(
    mut centroids: Vec<Centroid>,
    compression: u32,
    count_max: u64,
) -> Outcome<Vec<Centroid>> {
    let total = centroids.iter().map(|centroid| centroid.weight).sum();
    if total > count_max {
        let message = format!("the digest has {total} values: use at most {count_max}");
        return Err(Failure::rejected(ErrorCode::ResourceExhausted, message));
    }
    centroids.sort_by(|one, other| one.mean.total_cmp(&other.mean));
    let mut combined: Vec<Centroid> = Vec::new();
    let mut before = 0;
    for next in centroids {
        match combined.last_mut() {
            Some(last) if is_small(before, last.weight + next.weight, total, compression) => last.join(next),
            last => {
                before += last.map_or(0, |last| last.weight);
                combined.push(next);
            }
        }
    }
    Ok(combined)
}

/// Whether a centroid that follows `before` values can have this weight: at most total * 4 q (1 - q) / compression, where q is
/// the quantile of its start or its end.
fn is_small(before: u64, weight: u64, total: u64, compression: u32) -> bool {
    let spread = |rank: u64| u128::from(rank) * u128::from(total - rank);
    let max = 4 * spread(before).min(spread(before + weight));
    u128::from(weight) * u128::from(compression) * u128::from(total) <= max
}

pub(super) fn encode(centroids: &[Centroid]) -> Digest {
    Digest {
        means: centroids.iter().map(|centroid| centroid.mean).collect(),
        weights: centroids.iter().map(|centroid| centroid.weight).collect(),
    }
}

pub(super) fn decode(digest: &Digest) -> Vec<Centroid> {
    let pairs = digest.means.iter().zip(&digest.weights);
    pairs.map(|(mean, weight)| Centroid { mean: *mean, weight: *weight }).collect()
}

/// Decodes the digest of a client. Rejects with `Invalid` what no export returns.
pub(super) fn import(digest: &Digest) -> Outcome<Vec<Centroid>> {
    let Digest { means, weights } = digest;
    means.iter().try_for_each(|mean| check(*mean))?;
    let count = weights.iter().try_fold(0_u64, |sum, weight| sum.checked_add(*weight));
    let is_valid = means.len() == weights.len()
        && means.len() <= CENTROIDS_MAX
        && means.is_sorted()
        && weights.iter().all(|weight| *weight > 0)
        && weights.first().is_none_or(|first| *first == 1)
        && weights.last().is_none_or(|last| *last == 1)
        && count.is_some_and(|count| count <= COUNT_MAX);
    if !is_valid {
        let message = "invalid digest: use one as exported, with ascending means and a weight for each";
        return Err(Failure::rejected(ErrorCode::Invalid, message));
    }
    let mut centroids = decode(digest);
    centroids.iter_mut().for_each(|centroid| centroid.mean += 0.0);
    Ok(centroids)
}
