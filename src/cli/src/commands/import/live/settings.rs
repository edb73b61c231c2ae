//! Compares the settings of etcd with those of the group. A difference is a note, because it might affect no client.

use std::collections::BTreeSet;
use std::time::Duration;

use synod_proto::group::v1::EtcdPort;
use synod_proto::types::v1::Limits;
use tokio::time::timeout;

use super::Mover;
use super::findings::note;
use super::flags::{self, Flags};
use super::link::Link;
use super::source::ATTEMPT;
use crate::output::{duration, quoted};
use crate::progress::notice;

/// The greatest `requestBytes`.
const REQUEST_BYTES_MAX: u64 = 6 << 20;

/// The search for the limit of a transaction ends here.
const OPERATIONS_MAX: u64 = 1 << 14;

/// The defaults of etcd.
const QUOTA_BYTES: u64 = 2 << 30;
const PROGRESS_INTERVAL: Duration = Duration::from_secs(600);

const CRL_FLAG: &str = "client-crl-file";
const CRL_CHANGE: &str = "copy that list as ca.crl next to the ca.crt of the etcd port on each node, or the group admits the revoked certificates";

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

impl Mover<'_> {
    /// `quota_bytes` is 0 if etcd does not report it.
    pub(super) async fn compare_settings(&self, port: Option<&EtcdPort>, quota_bytes: u64) {
        let flags = self.flags().await;
        let number = |name| flags.as_ref()?.get(name)?.parse().ok().filter(|number| *number > 0);
        let quota_bytes =
            Some(quota_bytes).filter(|bytes| *bytes > 0).or_else(|| number("quota-backend-bytes"));
        let quota_bytes = quota_bytes.or(flags.as_ref().map(|_| QUOTA_BYTES));
        let request_bytes = self.probe(|link: Link| link.request_bytes_max(REQUEST_BYTES_MAX)).await;
        let mut settings =
            of_limits(&self.group.limits, request_bytes, self.operations_max().await, quota_bytes);
        // A node of an earlier release does not report its settings.
        if let Some((flags, port)) = flags.as_ref().zip(port.filter(|port| port.progress_interval_ms > 0)) {
            settings.extend(of_port(flags, port));
        }
        // Only a file with the configuration shows that no variable sets it.
        let is_crl_known = settings.iter().any(|setting| setting.flag == CRL_FLAG)
            || self.options.from_settings.is_some() && flags.is_some_and(|it| it.get(CRL_FLAG).is_none());
        if !is_crl_known && self.options.from.iter().any(|url| url.starts_with("https:")) {
            note(&format!("not checked: if etcd has --{CRL_FLAG}, {CRL_CHANGE}"));
        }
        for Setting { flag, value, change } in settings {
            match change {
                None => notice(&format!("ok: etcd has --{flag} {value}, and the group matches")),
                Some(change) => note(&format!("etcd has --{flag} {value}: {change}")),
            }
        }
    }

    /// `None` if they are not known.
    async fn flags(&self) -> Option<Flags> {
        let mut flags = Flags::default();
        self.options.from_settings.iter().for_each(|text| flags.add_file(text));
        let mut is_known = self.options.from_settings.is_some();
        for url in &self.options.from {
            if let Ok(Some(arguments)) = timeout(ATTEMPT, flags::command_line(url, self.options)).await {
                flags.add_arguments(arguments.iter().map(String::as_str));
                // Otherwise, variables or a file configure it.
                is_known |= flags.get("listen-client-urls").is_some() && flags.get("config-file").is_none();
                break;
            }
        }
        if !is_known {
            note(
                "etcd does not show all its settings: to compare them, name its configuration with --from-settings",
            );
        } else if self.options.from_settings.is_none() {
            note(
                "the check has read the command line of etcd: if variables set more, name their file with --from-settings",
            );
        }
        is_known.then_some(flags)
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
    let text = |name| flags.get(name).map_or_else(|| "unset".to_owned(), quoted);
    let interval =
        flags.get("watch-progress-notify-interval").and_then(flags::duration).filter(|it| !it.is_zero());
    let interval = interval.unwrap_or(PROGRESS_INTERVAL);
    let origins: BTreeSet<&str> = flags.get("cors").unwrap_or("*").split(',').collect();
    // A CA for clients is enough.
    let requires_certificate =
        flags.get("client-cert-auth") == Some("true") || flags.get("trusted-ca-file").is_some();
    let mut settings = vec![
        compaction(flags, Duration::from_millis(port.history_ms)),
        setting(
            "watch-progress-notify-interval",
            duration(interval),
            Duration::from_millis(port.progress_interval_ms) <= interval,
            format!("set etcd.progressIntervalMs to {}", interval.as_millis()),
        ),
        setting(
            "cors",
            text("cors"),
            origins == port.allowed_origins.iter().map(String::as_str).collect(),
            format!("set etcd.allowedOrigins to {:?}", Vec::from_iter(&origins)),
        ),
        setting(
            "client-cert-auth",
            requires_certificate,
            port.requires_certificate == requires_certificate,
            if requires_certificate {
                "set etcd.access to Certificate, because the group admits clients without one"
            } else {
                "set etcd.access to Open, because the group rejects clients without a certificate"
            },
        ),
    ];
    if let Some(urls) = flags.get("listen-client-urls") {
        let ports: BTreeSet<_> =
            urls.split(',').map(|url| (url.split(':').next(), url.rsplit(':').next())).collect();
        let change = "a node has one etcd port with one scheme, so move the clients of the others to the URLs of --from";
        settings.push(setting("listen-client-urls", quoted(urls), ports.len() == 1, change));
    }
    for (flag, change) in [
        ("listen-metrics-urls", "point its scrapers and probes at /metrics and /health of the etcd port"),
        (CRL_FLAG, CRL_CHANGE),
        ("client-cert-allowed-hostname", "the group admits every certificate of the CA"),
    ] {
        settings.extend(flags.get(flag).map(|value| setting(flag, quoted(value), false, change)));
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
        let allowed_origins = vec!["*".to_owned()];
        let port = EtcdPort {
            history_ms: 86_400_000,
            progress_interval_ms: 600_000,
            allowed_origins,
            ..Default::default()
        };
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
            ("cors", "https://a", r#"etcd.allowedOrigins to ["https://a"]"#),
            ("client-cert-auth", "true", "etcd.access"),
            ("listen-client-urls", "https://a:2379,http://localhost:2379", "one scheme"),
            ("listen-metrics-urls", "http://a:2381", "/metrics"),
            ("client-crl-file", "crl", "revoked"),
            ("client-crl-file", "list.der", "as ca.crl"),
        ] {
            let found = changes(&format!("{same} --{flag} {value}"));
            assert!(
                matches!(&*found, [(name, text)] if *name == flag && text.contains(change)),
                "{flag} {value}: {found:?}"
            );
        }
    }
}
