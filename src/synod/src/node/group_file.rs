//! `synod node --config`: the options that come from the file of a group on plain machines.

use std::convert::Infallible;
use std::net::{IpAddr, Ipv6Addr, SocketAddr};
use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context as _, anyhow, bail};
use clap::{Args as _, FromArgMatches as _, ValueEnum};
use futures::future::select_all;
use synod_api::v1alpha1::EtcdSpec;
use synod_machines::internal::GroupFile;
use synod_machines::read_tls_dir;
use synod_node::Node;
use synod_signals::SignalReceiver;
use synod_types::{PartitionId, shortened};

use super::{Access, Arguments};
use crate::backup;

/// How often a node of a set reads the file again.
const READ_INTERVAL: Duration = Duration::from_secs(2);

/// The options that the file replaces.
const REPLACED: [&str; 42] = [
    "in_set",
    "shared_state_limit",
    "balance_leaders",
    "client_listen",
    "peer_listen",
    "admin_listen",
    "metrics_listen",
    "etcd_listen",
    "etcd_keyspace",
    "etcd_history_hours",
    "etcd_progress_interval_ms",
    "etcd_allowed_origins",
    "etcd_access",
    "etcd_plain_text",
    "etcd_advertise_urls",
    "etcd_public_member_list",
    "etcd_await_import",
    "etcd_revisions_by_clock",
    "client_address",
    "peer_address",
    "partition_addresses",
    "volume_dir",
    "client_access",
    "audit",
    "protocol",
    "reads",
    "heartbeat_ms",
    "election_timeout_ms",
    "snapshot_log_bytes",
    "log_tail_bytes",
    "backup_url",
    "backup_id",
    "backup_credentials",
    "backup_keys",
    "backup_base_interval_seconds",
    "backup_retention_seconds",
    "backup_upload_interval_seconds",
    "backup_require_encryption",
    "restore_url",
    "restore_credentials",
    "restore_keys",
    "restore_require_encryption",
];

#[derive(clap::Args)]
#[group(skip)]
pub(super) struct Options {
    /// File of a group on plain machines, which sets the addresses and settings of this node.
    ///
    /// The certificates are in the directory tls next to it, unless --tls-dir is set. A node without data waits for
    /// `synod group init` or `synod member replace`.
    #[arg(long, value_name = "FILE", env = "SYNOD_CONFIG", conflicts_with_all = REPLACED)]
    config: Option<PathBuf>,

    /// With --config: the IP address on which all ports listen [default: all addresses].
    #[arg(long, value_name = "IP", env = "SYNOD_NODE_LISTEN", requires = "config")]
    listen: Option<IpAddr>,
}

/// The group of a node that has a file.
pub(super) struct Declared {
    path: PathBuf,
    file: GroupFile,
    has_etcd: bool,
}

impl Arguments {
    /// Reads the file, if there is one, and sets the options from it.
    pub(super) fn read_group_file(&mut self) -> anyhow::Result<Option<Declared>> {
        let Some(path) = self.group_file.config.clone() else { return Ok(None) };
        let file = GroupFile::read(&path).map_err(|error| anyhow!("{}", error.message()));
        let file = file.and_then(|file| self.set_from(&file).map(|()| file));
        Ok(Some(Declared {
            file: file.with_context(|| path.display().to_string())?,
            path,
            has_etcd: self.etcd_listen.is_some(),
        }))
    }

    fn set_from(&mut self, file: &GroupFile) -> anyhow::Result<()> {
        let Some(address) = file.nodes.get(&self.name) else {
            let names = file.nodes.keys().map(String::as_str).collect::<Vec<_>>().join(", ");
            bail!(
                "nodes: there is no node \"{}\": add it, or set --name to one of {names}",
                shortened(&self.name)
            );
        };
        if !file.has_tls && self.tls_dir.is_some() {
            bail!("tls: it is false, but --tls-dir is set: remove one of them");
        }
        self.tls_dir = self.tls_dir.take().or_else(|| file.tls_dir());
        if let Some(dir) = &self.tls_dir {
            read_tls_dir(dir).map_err(|error| anyhow!("tls: {}", error.message()))?;
            synod_node::check_gateway_certificates(dir).context("tls")?;
        }
        let ip = self.group_file.listen.unwrap_or(Ipv6Addr::UNSPECIFIED.into());
        let listen = |port| SocketAddr::new(ip, port);
        self.client_listen = listen(address.client_port());
        self.peer_listen = listen(address.peer_port());
        self.admin_listen = listen(address.admin_port());
        self.metrics_listen = listen(address.metrics_port());
        self.client_address = Some(address.to_string());
        self.peer_address = Some(address.with_port(address.peer_port()));
        (self.in_set, self.shared_state_limit) = (!file.sets.is_empty(), !file.sets.is_empty());
        (self.partition_addresses, self.balance_leaders) =
            (partition_addresses(file), Some(file.balances_leaders));
        let spec = &file.spec;
        self.client_access = if file.is_open { Access::Open } else { Access::Restricted };
        self.audit = value(spec.security.audit.as_str())?;
        self.protocol = value(spec.protocol.protocol.as_str())?;
        if let Some(reads) = spec.protocol.reads {
            self.reads = value(reads.as_str())?;
        }
        if let Some(options) = spec.protocol.options() {
            self.heartbeat_ms = Some(options.heartbeat_ms.into());
            self.election_timeout_ms = Some(options.election_timeout_ms.into());
            self.snapshot_log_bytes = Some(options.snapshot_log_bytes);
            self.log_tail_bytes = Some(options.log_tail_bytes);
        }
        if let Some(etcd) = spec.etcd.clone() {
            self.etcd_listen = Some(listen(address.etcd_port()));
            self.set_etcd(etcd)?;
        }
        let command = backup::Arguments::augment_args(clap::Command::new("node").no_binary_name(true));
        self.backup =
            backup::Arguments::from_arg_matches(&command.try_get_matches_from(file.backup_options())?)?;
        Ok(())
    }

    fn set_etcd(&mut self, etcd: EtcdSpec) -> anyhow::Result<()> {
        if let Some(interval) = etcd.progress_interval_ms {
            self.etcd_progress_interval_ms = interval.into();
        }
        if let Some(origins) = etcd.allowed_origins {
            self.etcd_allowed_origins = origins;
        }
        self.etcd_keyspace = etcd.keyspace;
        self.etcd_history_hours = etcd.history_hours;
        self.etcd_access = etcd.access.map(|access| value(access.as_str())).transpose()?;
        self.etcd_plain_text = etcd.plain_text;
        self.etcd_advertise_urls = etcd.advertise_urls;
        self.etcd_public_member_list = etcd.public_member_list;
        self.etcd_await_import = etcd.await_import;
        self.etcd_revisions_by_clock = etcd.revisions_by_clock;
        Ok(())
    }
}

/// With sets, a partition can be on any node.
fn partition_addresses(file: &GroupFile) -> Vec<String> {
    file.nodes.values().filter(|_| !file.sets.is_empty()).map(ToString::to_string).collect()
}

fn value<T: ValueEnum>(name: &str) -> anyhow::Result<T> {
    T::from_str(name, false).map_err(anyhow::Error::msg)
}

impl Declared {
    /// Tells a node of a set about the nodes that are added to the file. Other changes need a restart.
    pub(super) async fn follow_sets(&self, node: &Node) -> Infallible {
        while !self.file.sets.is_empty() {
            let path = self.path.clone();
            // A file that is being copied is invalid for a moment.
            if let Ok(Ok(file)) = tokio::task::spawn_blocking(move || GroupFile::read(&path)).await
                && file.group() == self.file.group()
                && !file.sets.is_empty()
            {
                node.set_partition_addresses(partition_addresses(&file));
            }
            tokio::time::sleep(READ_INTERVAL).await;
        }
        std::future::pending().await
    }
    /// Checks that the data of the node fits the file. Then waits until the node has data, because the gateways must not start before:
    /// clients of etcd avoid a closed port, but do not retry a rejected write. Returns false after a signal.
    pub(super) async fn wait_for_data(
        &self,
        node: &Node,
        signals: [&mut SignalReceiver; 2],
    ) -> anyhow::Result<bool> {
        let (group, spec) = (self.file.group(), &self.file.spec);
        let reserved = node.reserve(&group, spec.partitions);
        reserved.map_err(|error| anyhow!("{}: {}", self.path.display(), error.message()))?;
        let awaited =
            || (0..spec.partitions).filter(|id| !self.has_etcd || spec.etcd_of(PartitionId(*id)).is_some());
        let running =
            async || drop(select_all(awaited().map(|id| Box::pin(node.until_running(&group, id)))).await);
        tokio::select! {
            biased;
            () = running() => return Ok(true),
            () = std::future::ready(()) => {}
        }
        if self.file.sets.is_empty() {
            tracing::info!(group, "no usable data, waiting for `synod group init` or `synod member replace`");
        } else {
            tracing::info!(
                group,
                "waiting for data; only the node set with the keyspace of etcd opens its port"
            );
        }
        let [terminate, interrupt] = signals;
        Ok(tokio::select! {
            () = running() => true,
            never = self.follow_sets(node) => match never {},
            () = terminate.recv() => false,
            () = interrupt.recv() => false,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_option_is_replaced_by_the_file_or_belongs_to_one_node() {
        let command = Arguments::augment_args(clap::Command::new("node"));
        let ids = command.get_arguments().map(|argument| argument.get_id().as_str());
        let of_one_node = [
            "name",
            "data_dir",
            "config",
            "listen",
            "etcd_tls_dir",
            "atomix_2019_listen",
            "tls_dir",
            "connection_threads",
            "replica_threads",
            "wal_segment_bytes",
            "exit_with_parent",
            "simulated_version",
        ];
        assert_eq!(ids.filter(|id| !REPLACED.contains(id)).collect::<Vec<_>>(), of_one_node);
    }

    #[test]
    fn each_field_of_spec_etcd_reaches_the_node() {
        let version = synod_api::crds().remove(0).spec.versions.remove(0);
        let mut schema = version.schema.unwrap().open_api_v3_schema.unwrap();
        for name in ["spec", "etcd"] {
            schema = schema.properties.unwrap().remove(name).unwrap();
        }
        assert_eq!(
            Vec::from_iter(schema.properties.unwrap().into_keys()),
            [
                "access",
                "advertiseUrls",
                "allowedOrigins",
                "awaitImport",
                "historyHours",
                "keyspace",
                "plainText",
                "progressIntervalMs",
                "publicMemberList",
                "revisionsByClock",
                "tlsSecretName"
            ],
            "copy the new field from the file to the options of the node, or reject it in the file, then add it here"
        );
    }
}
