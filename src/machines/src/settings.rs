//! The settings that a node reads from the file only at its start, and the warnings about those that the nodes run with.
//!
//! Invariants:
//! - A node gets these settings only through [`GroupFile::node_options`], and reports that list. So a new one is compared, too.
//! - A report has digests instead of values, and no path or listen address of one machine.
//! - A node without a report causes no warning: it is down, or was not started with a file.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv6Addr, SocketAddr};
use std::path::PathBuf;

use sha2::{Digest as _, Sha256};
use synod_api::v1alpha1::AccessType;
use synod_api::{Host, node_options};
use synod_proto::admin::v1::{OptionDigest, Phase, Replica, StatusResponse};
use synod_types::FeatureLevel;

use crate::address::Address;
use crate::file::GroupFile;
use crate::survey::Machines;

/// The starts of the names of options, and the fields of the file that set them. The first match applies.
const FIELDS: [(&str, &str); 16] = [
    ("client-access", "access"),
    ("audit", "audit"),
    ("backup-", "backup"),
    ("restore-", BOOTSTRAP),
    ("etcd-listen", ETCD),
    ("balance-leaders", "balanceLeaders"),
    ("in-set", "sets"),
    ("shared-state-limit", "sets"),
    ("protocol", "protocol.type (cannot change)"),
    ("reads", "protocol.reads"),
    ("heartbeat-ms", "protocol"),
    ("election-timeout-ms", "protocol"),
    ("snapshot-log-bytes", "protocol"),
    ("log-tail-bytes", "protocol"),
    ("client-address", "nodes"),
    ("peer-address", "nodes"),
];

const BOOTSTRAP: &str = "bootstrap";
const ETCD: &str = "etcd";

/// The options of each listed node, if it has reported them.
type Reports = BTreeMap<String, Option<Vec<OptionDigest>>>;

impl GroupFile {
    /// The arguments of `synod node` for the node at an address, each as `--name=value` or `--name`. Its ports listen on `ip`.
    pub fn node_options(&self, address: &Address, ip: Option<IpAddr>) -> Vec<String> {
        // No `..`, so a new field does not compile until it is an option or is listed as none.
        let Self {
            spec,
            is_open,
            balances_leaders,
            sets,
            // These are in the options of the backup.
            dir: _,
            backup_id: _,
            // A node does not respond for the group if it disagrees with these.
            namespace: _,
            name: _,
            has_tls: _,
            // These need no restart.
            nodes: _,
            zones: _,
            certificate_hosts: _,
        } = self;
        let listen = |port| SocketAddr::new(ip.unwrap_or(Ipv6Addr::UNSPECIFIED.into()), port);
        let mut spec = spec.clone();
        spec.security.access = if *is_open { AccessType::Open } else { AccessType::Rbac };
        let host = Host { etcd_listen: Some(listen(address.etcd_port()).to_string()), ..Host::default() };
        let mut options: Vec<_> = node_options(&spec, host).iter().map(ToString::to_string).collect();
        options.extend(self.backup_options());
        options.extend([
            format!("--client-listen={}", listen(address.client_port())),
            format!("--peer-listen={}", listen(address.peer_port())),
            format!("--admin-listen={}", listen(address.admin_port())),
            format!("--metrics-listen={}", listen(address.metrics_port())),
            format!("--client-address={address}"),
            format!("--peer-address={}", address.with_port(address.peer_port())),
            format!("--balance-leaders={balances_leaders}"),
        ]);
        if !sets.is_empty() {
            options.extend(["--in-set", "--shared-state-limit"].map(str::to_owned));
        }
        options
    }

    /// Set if `featureLevel` is too low to hold its level.
    pub(crate) fn level_warning(&self) -> Option<String> {
        self.spec.feature_level_warning().map(|warning| format!("featureLevel: {warning}"))
    }

    /// What the node at an address reports if it has started with this file, in any directory of any machine.
    pub fn option_digests(&self, address: &Address) -> Vec<OptionDigest> {
        let anywhere = Self { dir: PathBuf::new(), ..self.clone() };
        anywhere.node_options(address, None).iter().map(|option| digest(option)).collect()
    }
}

fn digest(option: &str) -> OptionDigest {
    let (name, value) = option.split_once('=').unwrap_or((option, ""));
    OptionDigest {
        name: name.trim_start_matches('-').to_owned(),
        sha256: Sha256::digest(value).to_vec().into(),
    }
}

impl Machines {
    /// Asks the nodes for their settings, and warns of those that are unsafe or differ from a file.
    pub async fn warnings(&mut self, file: Option<&GroupFile>) -> Vec<String> {
        let listed = self.listed.clone();
        // The command itself reports an invalid certificate, and nodes that do not respond.
        let statuses = self.ask(listed.values()).await.unwrap_or_default();
        let mut found = level_warnings(statuses.iter().flatten(), file);
        let mut statuses = statuses.into_iter();
        let reports = listed.into_keys().map(|name| {
            let status = statuses.next().and_then(Result::ok).filter(|status| status.node == name);
            (name, status.map(|status| status.option_digests).filter(|options| !options.is_empty()))
        });
        found.extend(warnings(&reports.collect(), file, self.tls.is_some()));
        found
    }
}

/// The warnings about nodes and a file that are below the lowest feature level at which a partition serves.
fn level_warnings<'a>(
    statuses: impl Iterator<Item = &'a StatusResponse>,
    file: Option<&GroupFile>,
) -> Vec<String> {
    let is_old = |replica: &Replica| {
        replica.phase() == Phase::Running
            && FeatureLevel(replica.supported_feature_level) < FeatureLevel::OLDEST_SERVED
    };
    let old = statuses.filter(|status| status.replicas.iter().any(is_old));
    let old: Vec<_> = old.map(|status| status.node.as_str()).collect();
    let mut warnings = Vec::from_iter(file.and_then(GroupFile::level_warning));
    if !old.is_empty() {
        warnings.push(format!(
            "a leader of this version would stop the nodes with a version before 0.1.3 ({}): upgrade them to 0.1.3 first, or \
             stop all nodes before you start this version",
            old.join(", ")
        ));
    }
    warnings
}

fn warnings(reports: &Reports, file: Option<&GroupFile>, has_tls: bool) -> Vec<String> {
    let mut warnings = file.map(|file| differences(reports, file)).unwrap_or_default();
    warnings.extend(etcd_exposure(reports, file).filter(|_| has_tls));
    warnings
}

fn reported(reports: &Reports) -> impl Iterator<Item = (&str, &[OptionDigest])> {
    reports.iter().filter_map(|(name, options)| Some((name.as_str(), options.as_deref()?)))
}

/// One warning for all nodes with the same differences.
fn differences(reports: &Reports, file: &GroupFile) -> Vec<String> {
    let mut nodes = BTreeMap::<Vec<String>, Vec<&str>>::new();
    for (name, running) in reported(reports) {
        let fields = file.nodes.get(name).map(|address| differing(running, &file.option_digests(address)));
        if let Some(fields) = fields.filter(|fields| !fields.is_empty()) {
            nodes.entry(fields).or_default().push(name);
        }
    }
    let warning = |(fields, names): (Vec<String>, Vec<&str>)| {
        let (verb, next) = if names.len() == 1 { ("runs", "it") } else { ("run", "them one at a time") };
        format!(
            "{} {verb} with other settings than the file has: {}; restart {next} with this file, or correct the file",
            named(&names),
            fields.join(", ")
        )
    };
    nodes.into_iter().map(warning).collect()
}

/// The fields of the file whose options differ.
fn differing(running: &[OptionDigest], declared: &[OptionDigest]) -> Vec<String> {
    let changed = declared.iter().filter(|it| !running.contains(it)).map(|it| field(&it.name));
    let removed = running.iter().filter(|it| !declared.contains(it)).map(|it| field(&it.name));
    // It has no effect after `init`, and the manual says to remove it then.
    let mut fields: BTreeSet<_> = changed.chain(removed.filter(|field| field != BOOTSTRAP)).collect();
    if fields.contains(ETCD) {
        fields.retain(|field| !field.starts_with("etcd."));
    }
    fields.into_iter().collect()
}

/// An option without a known field keeps its own name.
fn field(option: &str) -> String {
    if let Some((_, field)) = FIELDS.iter().find(|(start, _)| option.starts_with(start)) {
        (*field).to_owned()
    } else if let Some(rest) = option.strip_prefix("etcd-") {
        let letters = rest.chars().zip(std::iter::once(' ').chain(rest.chars()));
        let camel_case = letters.map(|(it, before)| if before == '-' { it.to_ascii_uppercase() } else { it });
        format!("etcd.{}", camel_case.filter(|it| *it != '-').collect::<String>())
    } else if option.ends_with("-listen") {
        "nodes".to_owned()
    } else {
        format!("--{}", option.escape_debug())
    }
}

/// The warning that the client port bypasses the users of etcd. The file decides for the nodes without a report.
fn etcd_exposure(reports: &Reports, file: Option<&GroupFile>) -> Option<String> {
    let is_exposed = |options: &[OptionDigest]| {
        options.contains(&digest("--client-access=open")) && options.iter().any(|it| it.name == "etcd-listen")
    };
    let exposed: Vec<_> = reported(reports).filter(|it| is_exposed(it.1)).map(|it| it.0).collect();
    let is_in_file = file.is_some_and(|file| file.is_open && file.spec.etcd.is_some());
    let (when, port) = if is_in_file && reports.values().any(Option::is_none) {
        ("", String::new())
    } else if !exposed.is_empty() {
        ("", format!(" of {}", named(&exposed)))
    } else if is_in_file {
        ("after a restart with this file, ", String::new())
    } else {
        return None;
    };
    let next = if is_in_file || file.is_none() {
        "replace `access: Open` with `etcd.access: Open`, and restart the nodes"
    } else {
        "`access: Open` stays in effect until a node restarts"
    };
    Some(format!(
        "{when}every process that can reach the client port{port} can read and change the keys of etcd clients without a \
         password: {next}"
    ))
}

fn named(nodes: &[&str]) -> String {
    format!("{} {}", if nodes.len() == 1 { "node" } else { "nodes" }, nodes.join(", "))
}

#[cfg(test)]
mod tests {
    use super::*;

    const BACKUP: &str = "backup: {id: private-1, encryption: {secretName: private-key}, destination: \
        {url: 's3://private/a', region: eu-1, credentials: {secretName: private-user}}}";
    const RESTORE: &str = "bootstrap: {fromBackup: {source: {url: 'file:///a'}}}";
    const EXPOSED: &str = "access: Open\netcd: {}";

    fn file(dir: &str, fields: &str) -> GroupFile {
        GroupFile::parse(&format!("group: main\nnodes: {{a: a, b: b, c: c}}\n{fields}"), dir.into()).unwrap()
    }

    /// The warnings for nodes that have started with some fields, in another directory.
    fn warned(running: [Option<&str>; 3], declared: Option<&str>) -> Vec<String> {
        let reports = ["a", "b", "c"].into_iter().zip(running).map(|(name, fields)| {
            let file = fields.map(|fields| file("/etc/synod", fields));
            (name.to_owned(), file.map(|file| file.option_digests(&file.nodes[name])))
        });
        warnings(&reports.collect(), declared.map(|fields| file("admin", fields)).as_ref(), true)
    }

    #[test]
    fn node_and_file_below_the_oldest_served_level_get_a_warning_with_the_next_step() {
        let nodes = [("a", Phase::Running, 4), ("b", Phase::Running, 5), ("c", Phase::Uninitialized, 0)];
        let statuses = nodes.map(|(node, phase, supported_feature_level)| StatusResponse {
            node: node.to_owned(),
            replicas: vec![Replica { phase: phase.into(), supported_feature_level, ..Replica::default() }],
            ..StatusResponse::default()
        });
        let found = level_warnings(statuses.iter(), Some(&file("admin", "featureLevel: 4")));
        assert_eq!(found.len(), 2, "{found:?}");
        assert!(found[0].starts_with("featureLevel: level 4 cannot be held"), "{found:?}");
        assert!(found[1].contains("(a): upgrade them to 0.1.3 first"), "{found:?}");
        assert!(level_warnings(statuses[1..].iter(), Some(&file("admin", "featureLevel: 5"))).is_empty());
    }

    #[test]
    fn added_changed_and_removed_settings_are_named_as_in_the_file() {
        for (one, other, expected) in [
            ("", "access: Open", "access"),
            ("audit: Writes", "audit: All\nbalanceLeaders: false", "audit, balanceLeaders"),
            ("", BACKUP, "backup"),
            (BACKUP, &BACKUP.replace("private-key", "next"), "backup"),
            ("", "etcd: {awaitImport: true}", "etcd"),
            (
                "etcd: {}",
                "etcd: {historyHours: 1, publicMemberList: true}",
                "etcd.historyHours, etcd.publicMemberList",
            ),
            ("", "sets: [[a, b, c]]", "sets"),
            (
                "protocol: {raft: {}}",
                "protocol: {raft: {heartbeatMs: 20}, reads: Lease}",
                "protocol, protocol.reads",
            ),
        ] {
            for (running, declared) in [(one, other), (other, one)] {
                let expected = format!(
                    "node b runs with other settings than the file has: {expected}; restart it with this file, or correct the file"
                );
                assert_eq!(warned([Some(declared), Some(running), None], Some(declared)), [expected]);
            }
        }
    }

    #[test]
    fn settings_that_need_no_restart_cause_no_warning() {
        for (running, declared) in [
            (BACKUP, BACKUP),
            (RESTORE, ""),
            ("", "access: Restricted\naudit: None\nbalanceLeaders: true"),
            (
                "",
                "limits: {waiters: 7}\nfeatureLevel: 5\ncertificateHosts: [lb]\nzones: {u: [a], v: [b], w: [c]}",
            ),
        ] {
            assert_eq!(warned([Some(running); 3], Some(declared)), [""; 0], "{running} {declared}");
        }
        assert_eq!(warned([None; 3], Some(BACKUP)), [""; 0]);
        let added = warned([Some(""); 3], Some(RESTORE)).concat();
        assert!(
            added.starts_with("nodes a, b, c run with other settings than the file has: bootstrap;"),
            "{added}"
        );
    }

    #[test]
    fn option_of_a_later_release_is_named() {
        assert_eq!(differing(&[digest("--new-limit=1")], &[]), ["--new-limit"]);
    }

    #[test]
    fn report_has_no_value() {
        let file = file("/private", BACKUP);
        let address = &file.nodes["a"];
        assert!(file.node_options(address, None).concat().contains("private"));
        assert!(!format!("{:?}", file.option_digests(address)).contains("private"));
    }

    #[test]
    fn exposure_follows_the_nodes_and_falls_back_to_the_file() {
        let (open, closed) = (Some(EXPOSED), Some("etcd: {}"));
        for (running, declared, expected) in [
            (
                [closed, open, None],
                closed,
                Some("every process that can reach the client port of node b can"),
            ),
            (
                [open, open, closed],
                None,
                Some("every process that can reach the client port of nodes a, b can"),
            ),
            ([closed, closed, None], open, Some("every process that can reach the client port can")),
            ([closed; 3], open, Some("after a restart with this file, every process")),
            ([closed, None, Some("access: Open")], closed, None),
        ] {
            let found = warned(running, declared).into_iter().find(|it| it.contains("without a password"));
            let is_expected = found.as_deref().zip(expected).is_some_and(|(it, start)| it.starts_with(start));
            assert!(
                is_expected || found.is_none() && expected.is_none(),
                "{running:?} {declared:?}: {found:?}"
            );
        }
    }
}
