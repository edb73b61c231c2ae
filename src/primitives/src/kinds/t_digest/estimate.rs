//! Estimates from centroids: half of the values of a centroid are below its mean, and between two means they are spread evenly.

use synod_types::ErrorCode;

use super::centroids::Centroid;
use crate::engine::context::{Failure, Outcome};

/// The means of the centroids, each with the number of values below it.
fn points(centroids: &[Centroid]) -> impl Iterator<Item = (f64, f64)> {
    let mut before = 0;
    centroids.iter().map(move |centroid| {
        let below = before as f64 + centroid.weight as f64 / 2.0;
        before += centroid.weight;
        (below, centroid.mean)
    })
}

/// The number of values.
pub(super) fn count(centroids: &[Centroid]) -> u64 {
    centroids.iter().map(|centroid| centroid.weight).sum()
}

/// Checks a quantile.
pub(super) fn check(quantile: f64) -> Outcome<()> {
    if (0.0..=1.0).contains(&quantile) {
        return Ok(());
    }
    let message = format!("a quantile is {quantile}: use 0 to 1");
    Err(Failure::rejected(ErrorCode::Invalid, message))
}

/// The value at a quantile. `None` if there are no values.
pub(super) fn quantile(centroids: &[Centroid], quantile: f64) -> Option<f64> {
    value_at(centroids, quantile * count(centroids) as f64)
}

/// The value that has `rank` values below it. `None` if there are no values.
pub(super) fn value_at(centroids: &[Centroid], rank: f64) -> Option<f64> {
    let mut previous = None;
    for (below, mean) in points(centroids) {
        if rank < below {
            return Some(previous.map_or(mean, |(below_previous, smaller): (f64, f64)| {
                let share = (rank - below_previous) / (below - below_previous);
                (smaller + (mean - smaller) * share).max(smaller).min(mean)
            }));
        }
        previous = Some((below, mean));
    }
    previous.map(|(_, max)| max)
}

/// The number of values that are at most `value`. `None` if there are no values.
pub(super) fn rank(centroids: &[Centroid], value: f64) -> Option<f64> {
    let (min, max) = (centroids.first()?.mean, centroids.last()?.mean);
    if value < min {
        return Some(0.0);
    }
    let mut smaller = (0.0, min);
    for (below, mean) in points(centroids).take_while(|_| value < max) {
        if value < mean {
            let (below_smaller, smaller) = smaller;
            return Some(below_smaller + (below - below_smaller) * ((value - smaller) / (mean - smaller)));
        }
        smaller = (below, mean);
    }
    Some(count(centroids) as f64)
}

/// The mean of the values between two quantiles. `None` if there are no values.
pub(super) fn trimmed_mean(centroids: &[Centroid], from: f64, to: f64) -> Option<f64> {
    let count = count(centroids) as f64;
    let (from, to) = (from * count, to * count);
    let (mut mean, mut included, mut before) = (None, 0.0, 0);
    for centroid in centroids {
        let start = before as f64;
        before += centroid.weight;
        let weight = (before as f64).min(to) - start.max(from);
        if weight > 0.0 {
            included += weight;
            let so_far = mean.unwrap_or(centroid.mean);
            mean = Some(so_far + (centroid.mean - so_far) * (weight / included));
        }
    }
    mean
}
