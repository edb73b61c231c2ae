//! `synod node --config`: the options that come from the file of a group on plain machines.

use std::convert::Infallible;
use std::mem::take;
use std::net::IpAddr;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context as _, anyhow, bail};
use clap::{Arg, Args as _, FromArgMatches as _};
use futures::future::select_all;
use synod_cli::signals::SignalReceiver;
use synod_machines::{GroupFile, is_only_for_clients, read_tls_dir};
use synod_node::{Hosting, Node};
use synod_types::{PartitionId, shortened};

use super::Arguments;
use super::listeners::on_loopback;

/// How often a node of a set reads the file again.
const READ_INTERVAL: Duration = Duration::from_secs(2);

/// The options that belong to one node. The file replaces all others.
const OF_ONE_NODE: [&str; 13] = [
    "name",
    "data_dir",
    "config",
    "listen",
    "metrics_listen",
    "etcd_tls_dir",
    "atomix_2019_listen",
    "tls_dir",
    "connection_threads",
    "replica_threads",
    "wal_segment_bytes",
    "exit_with_parent",
    "simulated_version",
];

/// Lets an option conflict with the file if that replaces it.
pub(super) fn exclude_replaced(option: Arg) -> Arg {
    if OF_ONE_NODE.contains(&option.get_id().as_str()) { option } else { option.conflicts_with("config") }
}

#[derive(clap::Args, Default)]
#[group(skip)]
pub(super) struct Options {
    /// File of a group on plain machines, which sets the addresses and settings of this node.
    ///
    /// The certificates are in the directory tls next to it, unless --tls-dir is set. A node without data waits for
    /// `synod group init` or `synod member replace`.
    #[arg(long, value_name = "FILE", env = "SYNOD_CONFIG")]
    config: Option<PathBuf>,

    /// With --config: the IP address on which all ports listen, except that for metrics [default: all addresses].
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
            let tls = read_tls_dir(dir).map_err(|error| anyhow!("tls: {}", error.message()))?;
            if tls.client.is_some_and(|it| is_only_for_clients(&it.certificate)) {
                bail!(
                    "tls: \"{}\" has the certificate of a client: set --tls-dir to a copy of the directory nodes/{}",
                    dir.display(),
                    self.name
                );
            }
            synod_node::check_tls_dir(dir).context("tls")?;
        }
        // Every setting of the file belongs into these options, which the node reports. Only the addresses of partitions need no restart.
        let of_file = parse(file.node_options(address, self.group_file.listen).into_iter())?;
        *self = Self {
            name: take(&mut self.name),
            data_dir: take(&mut self.data_dir),
            group_file: take(&mut self.group_file),
            metrics_listen: self.metrics_listen.or(of_file.metrics_listen.map(on_loopback)),
            plain_text: !file.has_tls,
            etcd_tls_dir: self.etcd_tls_dir.take(),
            atomix_2019_listen: take(&mut self.atomix_2019_listen),
            tls_dir: self.tls_dir.take(),
            connection_threads: self.connection_threads,
            replica_threads: self.replica_threads,
            wal_segment_bytes: self.wal_segment_bytes,
            exit_with_parent: self.exit_with_parent,
            simulated_version: self.simulated_version.take(),
            partition_addresses: partition_addresses(file),
            ..of_file
        };
        Ok(())
    }
}

/// With sets, a partition can be on any node.
fn partition_addresses(file: &GroupFile) -> Vec<String> {
    file.nodes.values().filter(|_| !file.sets.is_empty()).map(ToString::to_string).collect()
}

/// Parses the options of the file, without the environment.
fn parse(options: impl Iterator<Item = String>) -> anyhow::Result<Arguments> {
    let command = Arguments::augment_args(clap::Command::new("node")).mut_args(|option| option.env(None));
    let required = ["node", "--name=unused", "--data-dir=unused"].map(str::to_owned);
    Ok(Arguments::from_arg_matches(&command.try_get_matches_from(required.into_iter().chain(options))?)?)
}

impl Declared {
    /// Makes a node apply the revocations of the file, and report the options that it has from there.
    pub(super) fn configure(&self, node: &str, hosting: &mut Hosting) {
        let digests = self.file.nodes.get(node).map(|address| self.file.option_digests(address));
        hosting.option_digests = digests.unwrap_or_default();
        hosting.revoked = self.file.revocations();
    }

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
    use synod_api::{Host, node_options};

    use super::*;

    #[test]
    fn each_option_of_a_spec_is_one_of_the_node_with_the_same_variable() {
        let spec = "{partitions: 1, protocol: {raft: {}, reads: Lease}, etcd: {keyspace: '--dashes', progressIntervalMs: 100, \
    allowedOrigins: [], access: Open, plainText: true, advertiseUrls: ['http://a:1'], publicMemberList: true, \
    awaitImport: true, revisionsByClock: true}}";
        let host = Host { etcd_listen: Some("[::]:2379".to_owned()), plain_text: true, ..Host::default() };
        let options = node_options(&serde_yaml::from_str(spec).unwrap(), host);
        let command = Arguments::augment_args(clap::Command::new("node"));
        for option in &options {
            let known = command.get_arguments().find(|it| it.get_long() == Some(option.name));
            assert_eq!(known.and_then(Arg::get_env), Some(option.variable().0.as_ref()), "{option}");
        }
        let parsed = parse(options.iter().map(ToString::to_string)).unwrap();
        assert!(
            parsed.etcd_await_import && parsed.etcd_keyspace == "--dashes" && parsed.heartbeat_ms == Some(50)
        );
    }

    #[test]
    fn only_the_options_of_one_node_can_be_used_with_the_file() {
        let conflict = |option| {
            let words = ["node", "--name=a", "--data-dir=data", "--config=group.yaml", option];
            let parsed = Arguments::augment_args(clap::Command::new("node")).try_get_matches_from(words);
            parsed.err().map(|error| error.kind())
        };
        assert_eq!(["--tls-dir=tls", "--listen=::1"].map(conflict), [None; 2]);
        let replaced = ["--audit=all", "--etcd-await-import", "--backup-id=a"];
        assert_eq!(replaced.map(conflict), [Some(clap::error::ErrorKind::ArgumentConflict); 3]);
    }
}
