//! Compares the settings of etcd that do not decide [who is admitted](super::admission). A difference might affect no client.

use std::collections::BTreeSet;
use std::time::Duration;

use synod_proto::group::v1::EtcdPort;
use synod_proto::types::v1::Limits;
use tokio::time::timeout;

use super::Mover;
use super::difference::{Class, Difference, Moment};
use super::findings::{Findings, note};
use super::flags::{self, Flags};
use super::link::Link;
use super::source::ATTEMPT;
use crate::output::{duration, quoted};

/// The greatest `requestBytes`.
const REQUEST_BYTES_MAX: u64 = 6 << 20;

/// The search for the limit of a transaction ends here.
const OPERATIONS_MAX: u64 = 1 << 14;

/// The defaults of etcd.
const QUOTA_BYTES: u64 = 2 << 30;
const PROGRESS_INTERVAL: Duration = Duration::from_secs(600);

/// A setting of etcd.
#[derive(Debug, PartialEq)]
struct Setting {
    flag: &'static str,
    value: String,
    /// What the group needs, unless it matches.
    change: Option<String>,
}

fn setting(flag: &'static str, value: impl ToString, matches: bool, change: impl Into<String>) -> Setting {
    Setting { flag, value: value.to_string(), change: (!matches).then(|| change.into()) }
}

impl From<Setting> for Difference {
    fn from(Setting { flag, value, change }: Setting) -> Self {
        match change {
            None => Self::remark(Class::None, format!("etcd has --{flag} {value}, and the group matches")),
            Some(change) => Self::remark(Class::Harmless, format!("etcd has --{flag} {value}: {change}")),
        }
    }
}

/// Compares the flags of a member with an etcd port.
pub(super) fn differences(flags: &Flags, port: &EtcdPort) -> impl Iterator<Item = Difference> {
    of_port(flags, port).into_iter().map(Difference::from)
}

impl Mover<'_> {
    /// `quota_bytes` is 0 if etcd does not report it.
    pub(super) async fn compare_limits(&self, quota_bytes: u64, findings: &mut Findings) {
        let quota_bytes = if quota_bytes > 0 { Some(quota_bytes) } else { self.quota_of_flags().await };
        let request_bytes = self.probe(|link: Link| link.request_bytes_max(REQUEST_BYTES_MAX)).await;
        let settings = of_limits(&self.group.limits, request_bytes, self.operations_max().await, quota_bytes);
        self.judge(Moment::Start, settings.into_iter().map(Difference::from), findings);
    }

    async fn quota_of_flags(&self) -> Option<u64> {
        let (members, _) = self.protections(false).await;
        let flags = members.into_iter().find_map(|member| member.flags)?;
        let bytes = flags.get("quota-backend-bytes").and_then(|bytes| bytes.parse().ok());
        Some(bytes.filter(|bytes| *bytes > 0).unwrap_or(QUOTA_BYTES))
    }

    async fn probe<T, F>(&self, call: impl Fn(Link) -> F + Copy) -> Option<T>
    where
        F: Future<Output = Result<T, tonic::Status>>,
    {
        match timeout(5 * ATTEMPT, self.etcd.call(call)).await {
            Ok(Ok(found)) => return Some(found),
            Ok(Err(failure)) => note(&format!("cannot find a limit of etcd: {}", failure.message)),
            Err(_) => note("cannot find a limit of etcd: no response in time"),
        }
        None
    }

    async fn operations_max(&self) -> Option<u64> {
        let mut accepted = 0;
        let mut rejected = OPERATIONS_MAX + 1;
        while accepted + 1 < rejected {
            let count = accepted.midpoint(rejected);
            if self.probe(move |link: Link| link.accepts_operations(count)).await? {
                accepted = count;
            } else {
                rejected = count;
            }
        }
        Some(accepted)
    }
}

fn of_limits(
    limits: &Limits,
    request_bytes: Option<u64>,
    operations: Option<u64>,
    quota_bytes: Option<u64>,
) -> Vec<Setting> {
    let request = request_bytes.map(|bytes| {
        if bytes > REQUEST_BYTES_MAX {
            let change = format!("the group rejects requests above limits.requestBytes, which can be at most {REQUEST_BYTES_MAX}");
            return setting("max-request-bytes", format!("above {REQUEST_BYTES_MAX}"), false, change);
        }
        let change = format!("set limits.requestBytes to {bytes}, because the group rejects requests above {}", limits.request_bytes);
        setting("max-request-bytes", bytes, bytes <= limits.request_bytes, change)
    });
    let transaction = operations.map(|count| {
        let own = limits.transaction_operations;
        let change = format!("raise limits.transactionOperations, because the group rejects more than {own}");
        setting("max-txn-ops", count, count <= own, change)
    });
    let quota = quota_bytes.map(|bytes| {
        let change = format!("raise limits.stateBytes if the data can grow above {}", limits.state_bytes);
        setting("quota-backend-bytes", bytes, bytes <= limits.state_bytes, change)
    });
    [request, transaction, quota].into_iter().flatten().collect()
}

fn of_port(flags: &Flags, port: &EtcdPort) -> Vec<Setting> {
    let interval =
        flags.get("watch-progress-notify-interval").and_then(flags::duration).filter(|it| !it.is_zero());
    let interval = interval.unwrap_or(PROGRESS_INTERVAL);
    let mut settings = vec![
        compaction(flags, Duration::from_millis(port.history_ms)),
        setting(
            "watch-progress-notify-interval",
            duration(interval),
            Duration::from_millis(port.progress_interval_ms) <= interval,
            format!("set etcd.progressIntervalMs to {}", interval.as_millis()),
        ),
    ];
    if let Some(urls) = flags.get("listen-client-urls") {
        let ports: BTreeSet<_> =
            urls.split(',').map(|url| (url.split(':').next(), url.rsplit(':').next())).collect();
        let change = "a node has one etcd port with one scheme, so move the clients of the others to the URLs of --from";
        settings.push(setting("listen-client-urls", quoted(urls), ports.len() == 1, change));
    }
    if let Some(urls) = flags.get("listen-metrics-urls") {
        let change = "point its scrapers and probes at /metrics and /health of the etcd port";
        settings.push(setting("listen-metrics-urls", quoted(urls), false, change));
    }
    settings
}

/// The group keeps `history`, or everything if that is 0.
fn compaction(flags: &Flags, history: Duration) -> Setting {
    const FLAG: &str = "auto-compaction-retention";
    let Some(retention) = flags.get(FLAG).filter(|retention| *retention != "0") else {
        let change = format!(
            "the group compacts revisions after {}, unless you set etcd.historyHours to 0",
            duration(history)
        );
        return setting(FLAG, 0, history.is_zero(), change);
    };
    let hours = retention.parse().ok().map(|hours: u32| Duration::from_secs(3_600) * hours);
    let age = hours
        .or_else(|| flags::duration(retention))
        .filter(|_| flags.get("auto-compaction-mode") != Some("revision"));
    let shown = age.map_or_else(|| "AGE".to_owned(), duration);
    let change = format!(
        "the group keeps other revisions: after the move, run `synod keyspace configure NAME --max-age {shown}`"
    );
    match age {
        Some(age) if !history.is_zero() && age > history => setting(
            FLAG,
            quoted(retention),
            false,
            format!("set etcd.historyHours to {}", age.as_secs().div_ceil(3_600)),
        ),
        _ => setting(FLAG, quoted(retention), age == Some(history), change),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn changes(arguments: &str) -> Vec<(&'static str, String)> {
        let mut flags = Flags::default();
        flags.add_arguments(arguments.split(' '));
        let port = EtcdPort { history_ms: 86_400_000, progress_interval_ms: 600_000, ..Default::default() };
        of_port(&flags, &port)
            .into_iter()
            .filter_map(|setting| Some((setting.flag, setting.change?)))
            .collect()
    }

    #[test]
    fn each_difference_names_its_change() {
        let same = "--auto-compaction-retention 24 --listen-client-urls https://a:2379,https://[::1]:2379";
        assert_eq!(changes(same), []);
        for (flag, value, change) in [
            ("auto-compaction-retention", "0", "etcd.historyHours to 0"),
            ("auto-compaction-retention", "5m", "--max-age 5m"),
            ("auto-compaction-retention", "72", "etcd.historyHours to 72"),
            ("auto-compaction-retention", "24 --auto-compaction-mode revision", "--max-age AGE"),
            ("watch-progress-notify-interval", "5s", "etcd.progressIntervalMs to 5000"),
            ("listen-client-urls", "https://a:2379,http://localhost:2379", "one scheme"),
            ("listen-metrics-urls", "http://a:2381", "/metrics"),
        ] {
            let found = changes(&format!("{same} --{flag} {value}"));
            assert!(
                matches!(&*found, [(name, text)] if *name == flag && text.contains(change)),
                "{flag} {value}: {found:?}"
            );
        }
    }
}
