//! The metrics of a group at one time, and the rates and quantiles between two such samples.

use std::collections::BTreeMap;
use std::time::{Instant, SystemTime};

use serde::Serialize;

/// The counters that the console shows, without their prefix.
const REQUESTS: &str = "requests_total";
const ERRORS: &str = "errors_total";
const EVENTS: &str = "events_total";
const COMMIT: &str = "commit_seconds_bucket";
const SYNC: &str = "log_sync_seconds_bucket";

/// Sums of counters, by name and upper bound of the bucket. The bound is the bits of a positive float, which have its order.
type Counters = BTreeMap<(&'static str, u64), f64>;

/// The metrics of the replicas of a group on one node.
#[derive(Debug, Default)]
pub(super) struct Totals {
    counters: Counters,
    sizes: BTreeMap<u32, Size>,
}

/// The state of a partition.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize)]
pub(super) struct Size {
    bytes: f64,
    /// With what the other partitions of its set take of the limit.
    shared: f64,
    limit: f64,
}

impl Totals {
    /// Reads a page in OpenMetrics format.
    pub(super) fn parse(page: &str, group: &str) -> Self {
        let mut totals = Self::default();
        for line in page.lines() {
            totals.add(line, group);
        }
        totals
    }

    /// Returns `None` for a line that is not needed.
    fn add(&mut self, line: &str, group: &str) -> Option<()> {
        let (name, rest) = line.strip_prefix("synod_replica_")?.split_once('{')?;
        let counter = [REQUESTS, ERRORS, EVENTS, COMMIT, SYNC].into_iter().find(|known| *known == name);
        if counter.is_none() && !name.contains("state_") {
            return None;
        }
        let (labels, value) = rest.split_once("} ")?;
        let label = |name| {
            labels.split(',').find_map(|it| it.strip_prefix(name)?.strip_prefix("=\"")?.strip_suffix('"'))
        };
        let value = value.parse::<f64>().ok().filter(|_| label("group") == Some(group))?;
        if let Some(counter) = counter {
            let bound = label("le").map_or(Some(0.0), |bound| bound.parse::<f64>().ok())?;
            *self.counters.entry((counter, bound.to_bits())).or_default() += value;
            return Some(());
        }
        let size = self.sizes.entry(label("partition")?.parse().ok()?).or_default();
        match name {
            "state_bytes" => size.bytes = value,
            "shared_state_bytes" => size.shared = value,
            "state_limit_bytes" => size.limit = value,
            _ => return None,
        }
        Some(())
    }
}

/// The totals of the nodes that have responded.
pub(super) struct Sample {
    taken: Instant,
    nodes: BTreeMap<String, Totals>,
}

/// Rates per second, and latencies in seconds. A missing value was not measured.
#[derive(Debug, PartialEq, Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Point {
    /// Seconds since 1970.
    time: f64,
    requests: Option<f64>,
    errors: Option<f64>,
    events: Option<f64>,
    commit_median: Option<f64>,
    commit_tail: Option<f64>,
    sync_median: Option<f64>,
    sync_tail: Option<f64>,
}

impl Sample {
    pub(super) fn new(nodes: BTreeMap<String, Totals>) -> Self {
        Self { taken: Instant::now(), nodes }
    }

    pub(super) fn responding(&self) -> usize {
        self.nodes.len()
    }

    /// The largest size that a replica of each partition reports.
    pub(super) fn sizes(&self) -> BTreeMap<u32, Size> {
        let mut sizes = BTreeMap::<u32, Size>::new();
        for (partition, size) in self.nodes.values().flat_map(|totals| &totals.sizes) {
            let largest = sizes.entry(*partition).or_default();
            *largest = Size {
                bytes: largest.bytes.max(size.bytes),
                shared: largest.shared.max(size.shared).max(size.bytes),
                limit: largest.limit.max(size.limit),
            };
        }
        sizes
    }

    /// Counts only nodes that are in both samples, and were not restarted between them.
    pub(super) fn since(&self, before: &Self) -> Point {
        let mut growth = Counters::new();
        for (address, now) in &self.nodes {
            let Some(before) = before.nodes.get(address).map(|totals| &totals.counters) else { continue };
            if before.iter().all(|(key, before)| now.counters.get(key).is_some_and(|now| now >= before)) {
                for (key, now) in &now.counters {
                    *growth.entry(*key).or_default() += now - before.get(key).unwrap_or(&0.0);
                }
            }
        }
        let seconds = self.taken.duration_since(before.taken).as_secs_f64();
        let rate = |name| (!growth.is_empty()).then(|| growth.get(&(name, 0)).unwrap_or(&0.0) / seconds);
        Point {
            time: SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default().as_secs_f64(),
            requests: rate(REQUESTS),
            errors: rate(ERRORS),
            events: rate(EVENTS),
            commit_median: quantile(&growth, COMMIT, 0.5),
            commit_tail: quantile(&growth, COMMIT, 0.99),
            sync_median: quantile(&growth, SYNC, 0.5),
            sync_tail: quantile(&growth, SYNC, 0.99),
        }
    }
}

/// Interpolates within the bucket, as Prometheus does. Above the last finite bound, it is that bound.
fn quantile(counters: &Counters, name: &'static str, share: f64) -> Option<f64> {
    let buckets = counters.range((name, 0)..=(name, u64::MAX));
    let rank = share * buckets.clone().next_back().map(|(_, all)| *all).filter(|all| *all > 0.0)?;
    let (mut lower, mut below) = (0.0, 0.0);
    for ((_, bound), count) in buckets {
        let upper = f64::from_bits(*bound);
        if upper.is_infinite() {
            break;
        }
        if *count >= rank {
            return Some(lower + (upper - lower) * (rank - below) / (count - below));
        }
        (lower, below) = (upper, *count);
    }
    Some(lower)
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    /// `commits` are the cumulative counts of the buckets up to 1, 2 and all seconds.
    fn node(requests: u32, commits: [u32; 3]) -> Totals {
        let labels = "group=\"a/b\",partition=\"0\"";
        let mut lines = vec![
            format!("synod_replica_requests_total{{{labels}}} {requests}"),
            format!("synod_replica_requests_total{{group=\"a/other\",partition=\"0\"}} {requests}"),
            format!("synod_replica_state_bytes{{{labels}}} {requests}"),
        ];
        let buckets = ["1.0", "2.0", "+Inf"].into_iter().zip(commits);
        lines.extend(
            buckets.map(|(le, count)| format!("synod_replica_{COMMIT}{{le=\"{le}\",{labels}}} {count}")),
        );
        Totals::parse(&lines.join("\n"), "a/b")
    }

    fn point<const A: usize, const B: usize>(before: [(&str, Totals); A], now: [(&str, Totals); B]) -> Point {
        let named = |(name, totals): (&str, Totals)| (name.to_owned(), totals);
        let before = Sample::new(before.map(named).into());
        Sample { taken: before.taken + Duration::from_secs(2), nodes: now.map(named).into() }.since(&before)
    }

    #[test]
    fn point_has_the_rates_and_quantiles_between_two_samples() {
        let found = point([("a", node(10, [7, 7, 7]))], [("a", node(30, [7, 17, 17]))]);
        assert_eq!((found.requests, found.errors), (Some(10.0), Some(0.0)));
        assert_eq!((found.commit_median, found.sync_median), (Some(1.5), None));
        let slow = point([("a", node(0, [0, 0, 0]))], [("a", node(0, [0, 0, 5]))]);
        assert_eq!(slow.commit_tail, Some(2.0));
    }

    #[test]
    fn size_includes_the_other_partitions_of_a_set_if_the_node_reports_them() {
        let line = |name: &str, value: u32| {
            format!("synod_replica_{name}_bytes{{group=\"a/b\",partition=\"0\"}} {value}\n")
        };
        for (more, shared) in [(String::new(), 8.0), (line("shared_state", 32), 32.0)] {
            let page = [line("state", 8), line("state_limit", 32), more].concat();
            let sample = Sample::new([("a".to_owned(), Totals::parse(&page, "a/b"))].into());
            assert_eq!(sample.sizes()[&0], Size { bytes: 8.0, shared, limit: 32.0 });
        }
    }

    #[test]
    fn restarted_new_and_missing_nodes_do_not_count() {
        let idle = |requests| node(requests, [0; 3]);
        let before = [("same", idle(10)), ("restarted", idle(900)), ("missing", idle(5))];
        let now = [("same", idle(14)), ("restarted", idle(3)), ("new", idle(700))];
        assert_eq!(point(before, now).requests, Some(2.0));
        assert_eq!(point([("a", idle(1))], []).requests, None);
    }
}
