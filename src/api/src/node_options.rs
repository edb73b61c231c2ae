//! The options of `synod node` that follow from a spec. The operator, `synod dev` and plain machines all get them here.
//!
//! Invariants:
//! - No pattern has `..`, so a new field of the spec does not compile until it is an option or is listed as none.
//! - A field that is not set has no option, and the order never changes. Otherwise, an upgrade of the operator would restart all pods.

use std::fmt;

use crate::v1alpha1::{
    AccessType, EtcdSpec, PartitionGroupSpec, ProtocolOptions, ProtocolSpec, SecuritySpec,
};

/// An option of `synod node`. It displays as an argument of that command.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NodeOption {
    /// The long name, without the dashes in front.
    pub name: &'static str,
    /// `None` for a flag.
    pub value: Option<String>,
}

impl NodeOption {
    /// The name and the value of the environment variable with the same effect.
    pub fn variable(&self) -> (String, &str) {
        (
            format!("SYNOD_{}", self.name.to_uppercase().replace('-', "_")),
            self.value.as_deref().unwrap_or("true"),
        )
    }
}

impl fmt::Display for NodeOption {
    fn fmt(&self, to: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.value {
            Some(value) => write!(to, "--{}={value}", self.name),
            None => write!(to, "--{}", self.name),
        }
    }
}

/// The addresses, paths and choices of the program that starts a node. Each is the value of the option with its name.
#[derive(Clone, Debug, Default)]
#[expect(missing_docs)]
pub struct Host {
    pub log_format: Option<String>,
    pub tls_dir: Option<String>,
    pub plain_text: bool,
    /// `None` if this node does not serve etcd clients. It then gets no option of `spec.etcd`.
    pub etcd_listen: Option<String>,
    pub etcd_tls_dir: Option<String>,
    pub atomix_2019_listen: Option<String>,
}

/// The options of a node of a group.
pub fn node_options(spec: &PartitionGroupSpec, host: Host) -> Vec<NodeOption> {
    let PartitionGroupSpec {
        protocol,
        security,
        etcd,
        // The host decides these: they depend on its addresses, its paths, or the sets that the group has at present.
        atomix_2019: _,
        backup: _,
        bootstrap: _,
        sets: _,
        balance_leaders: _,
        // These reach the nodes through their admin port.
        partitions: _,
        replicas: _,
        limits: _,
        feature_level: _,
        recovery: _,
        // These do not concern a node.
        durability: _,
        storage: _,
        pod: _,
        service: _,
        update_policy: _,
        paused: _,
        max_sets: _,
        common_metadata: _,
        hibernated: _,
        disruption_budgets: _,
    } = spec;
    // The accept quorum is a part of the bootstrap configuration.
    let ProtocolSpec { protocol: kind, reads, raft: _, log: _, paxos: _, accept_quorum: _ } = protocol;
    let SecuritySpec { access, audit, tls: _, clients: _, network_policy: _, revoked: _ } = security;
    let Host { log_format, tls_dir, plain_text, etcd_listen, etcd_tls_dir, atomix_2019_listen } = host;

    let mut options = Options::default();
    if let Some(ProtocolOptions { heartbeat_ms, election_timeout_ms, snapshot_log_bytes, log_tail_bytes }) =
        protocol.options()
    {
        options.value("heartbeat-ms", heartbeat_ms);
        options.value("election-timeout-ms", election_timeout_ms);
        options.value("snapshot-log-bytes", snapshot_log_bytes);
        options.value("log-tail-bytes", log_tail_bytes);
    }
    options.optional("log-format", log_format);
    options.value("protocol", kind.as_str());
    options.optional("reads", reads.map(|reads| reads.as_str()));
    options.optional("tls-dir", tls_dir);
    options.flag("plain-text", plain_text);
    options.value("client-access", if *access == AccessType::Open { "open" } else { "restricted" });
    if let Some((etcd, listen)) = etcd.as_ref().zip(etcd_listen) {
        options.value("etcd-listen", listen);
        options.etcd(etcd, etcd_tls_dir);
    }
    options.optional("atomix-2019-listen", atomix_2019_listen);
    options.value("audit", audit.as_str());
    options.0
}

#[derive(Default)]
struct Options(Vec<NodeOption>);

impl Options {
    fn value(&mut self, name: &'static str, value: impl fmt::Display) {
        self.optional(name, Some(value));
    }

    fn optional(&mut self, name: &'static str, value: Option<impl fmt::Display>) {
        self.0.extend(value.map(|value| NodeOption { name, value: Some(value.to_string()) }));
    }

    fn flag(&mut self, name: &'static str, is_set: bool) {
        self.0.extend(is_set.then_some(NodeOption { name, value: None }));
    }

    fn etcd(&mut self, etcd: &EtcdSpec, tls_dir: Option<String>) {
        let EtcdSpec {
            keyspace,
            history_hours,
            progress_interval_ms,
            allowed_origins,
            access,
            plain_text,
            advertise_urls,
            public_member_list,
            await_import,
            revisions_by_clock,
            // The host mounts it as `tls_dir`.
            tls_secret_name: _,
        } = etcd;
        self.value("etcd-keyspace", keyspace);
        self.value("etcd-history-hours", history_hours);
        self.optional("etcd-progress-interval-ms", *progress_interval_ms);
        self.optional("etcd-allowed-origins", allowed_origins.as_ref().map(|all| all.join(",")));
        self.optional("etcd-access", access.map(|access| access.as_str()));
        self.optional("etcd-tls-dir", tls_dir);
        self.flag("etcd-plain-text", *plain_text);
        self.optional("etcd-advertise-urls", Some(advertise_urls.join(",")).filter(|all| !all.is_empty()));
        self.flag("etcd-public-member-list", *public_member_list);
        self.flag("etcd-await-import", *await_import);
        match revisions_by_clock {
            Some(true) => self.flag("etcd-revisions-by-clock", true),
            other => self.optional("etcd-revisions-by-clock", *other),
        }
    }
}
