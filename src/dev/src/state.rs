//! The persistent state of the supervisor: the file `state.yaml` in the data directory.
//!
//! The file contains the accepted specs of the groups, the ports of their nodes, and the bootstrap configurations of
//! their partitions. Except for metrics, the ports must not change, because they are in the addresses of the members. A partition is
//! bootstrapped only once. Every change replaces the whole file durably before it takes effect.
//!
//! PERSISTED: fields can be added, but not renamed.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, anyhow, bail};
use parking_lot::{Mutex, MutexGuard};
use serde::{Deserialize, Serialize};
use synod_api::v1alpha1::{Configuration, PartitionGroup};
use synod_controller::backup::Restore;
use synod_controller::membership::BootstrapConfiguration;
use synod_controller::service::GroupKey;
use synod_controller::sets::Sets;
use synod_storage::disk::{RealDisk, replace_file};
use synod_types::DEFAULT_NAMESPACE;

use super::ports::{self, NodePorts, Scheme};

/// Name of the state file. It contains a dot, so it is not a valid name of a namespace.
const FILE: &str = "state.yaml";

/// Version of the file format.
const VERSION: u32 = 1;

/// The content of the state file.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(crate) struct State {
    version: u32,
    /// The IP address of the nodes, as members and clients use it.
    pub(crate) host: IpAddr,
    pub(crate) ports: Scheme,
    pub(crate) controller_port: u16,
    pub(crate) groups: Vec<GroupState>,
}

/// The part that all versions of the file have in common.
#[derive(Deserialize)]
struct Header {
    version: u32,
}

/// One group.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(crate) struct GroupState {
    pub(crate) origin: Origin,
    /// Time of creation, in milliseconds since 1970.
    pub(crate) created_ms: u64,
    /// The last accepted manifest.
    #[serde(deserialize_with = "synod_api::v1alpha1::manifest::deserialize")]
    pub(crate) manifest: PartitionGroup,
    pub(crate) nodes: Vec<NodeState>,
    /// The port of each partition for Atomix clients of 2019. All nodes listen on it.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) atomix_2019_ports: Vec<u16>,
    /// The bootstrap configurations of the partitions that have been bootstrapped.
    #[serde(default, alias = "born")]
    pub(crate) bootstrapped: BTreeMap<u32, BootstrapConfiguration>,
    /// With protocol `Log`: the primary and the backups of each partition.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) configurations: Vec<Configuration>,
}

/// The source of a group.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) enum Origin {
    /// A file. The group runs only if the file is given.
    File,
    /// The controller service. The group runs until the service deletes it.
    Api,
}

/// A node of a group.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(crate) struct NodeState {
    pub(crate) name: String,
    pub(crate) ports: NodePorts,
    /// The node is being removed, which ends when no partition needs it. It is never reused: a new node with its name
    /// would find the data of a removed member.
    #[serde(default)]
    pub(crate) leaving: bool,
    #[serde(default, skip_serializing_if = "is_first")]
    pub(crate) set: u32,
}

const fn is_first(set: &u32) -> bool {
    *set == 0
}

/// Returns the namespace and name of a group.
pub(crate) fn key_of(group: &PartitionGroup) -> GroupKey {
    let namespace = group.metadata.namespace.as_deref().unwrap_or(DEFAULT_NAMESPACE);
    (namespace.to_owned(), group.metadata.name.clone().unwrap_or_default())
}

impl GroupState {
    pub(crate) fn key(&self) -> GroupKey {
        key_of(&self.manifest)
    }

    /// Returns what the group restores, once that is decided.
    pub(crate) fn restore(&self) -> Option<&Restore> {
        self.bootstrapped.values().find_map(|configuration| configuration.restore.as_ref())
    }

    /// Returns the partitions that serve Atomix clients of 2019, with their ports.
    pub(crate) fn atomix_2019_ports(&self) -> impl Iterator<Item = (u32, u16)> {
        let is_enabled = self.manifest.spec.atomix_2019.is_some();
        (0..).zip(self.atomix_2019_ports.iter().copied()).filter(move |_| is_enabled)
    }

    /// The desired sets, if the manifest has some, or the group has nodes of more than one.
    pub(crate) fn sets(&self) -> Option<Sets> {
        let count = self.manifest.spec.sets.or(self.nodes.iter().any(|node| node.set > 0).then_some(1))?;
        Some(Sets::numbered(&self.manifest.spec, count))
    }

    /// Whether a node serves etcd clients: their keyspace is on the first set.
    pub(crate) const fn has_etcd(&self, node: &NodeState) -> bool {
        self.manifest.spec.etcd.is_some() && node.set == 0
    }

    /// Adapts the nodes to the numbers of sets and replicas: marks surplus nodes as leaving, and adds missing nodes with the
    /// ports that `allocate` returns. The nodes of a surplus set stay until its partitions have moved.
    pub(crate) fn scale(
        &mut self,
        mut allocate: impl FnMut() -> anyhow::Result<NodePorts>,
    ) -> anyhow::Result<()> {
        let replicas = usize::try_from(self.manifest.spec.replicas).unwrap_or(usize::MAX);
        let sets: BTreeSet<_> =
            (0..self.manifest.spec.sets.unwrap_or(1)).chain(self.nodes.iter().map(|it| it.set)).collect();
        for set in sets {
            let mut staying: Vec<_> =
                self.nodes.iter_mut().filter(|node| node.set == set && !node.leaving).collect();
            staying.iter_mut().skip(replicas).for_each(|node| node.leaving = true);
            for _ in staying.len()..replicas {
                let names: BTreeSet<_> = self.nodes.iter().map(|node| node.name.clone()).collect();
                let mut free =
                    (0..).map(|number| format!("node-{number}")).filter(|name| !names.contains(name));
                let name = free.next().unwrap_or_default();
                self.nodes.push(NodeState { name, ports: allocate()?, leaving: false, set });
            }
        }
        Ok(())
    }
}

impl State {
    /// Returns a state without groups.
    pub(crate) const fn new(host: IpAddr, ports: Scheme, controller_port: u16) -> Self {
        Self { version: VERSION, host, ports, controller_port, groups: Vec::new() }
    }

    pub(crate) fn group(&self, key: &GroupKey) -> Option<&GroupState> {
        self.groups.iter().find(|group| group.key() == *key)
    }

    pub(crate) fn group_mut(&mut self, key: &GroupKey) -> Option<&mut GroupState> {
        self.groups.iter_mut().find(|group| group.key() == *key)
    }

    /// Returns all ports in use.
    pub(crate) fn taken(&self) -> BTreeSet<u16> {
        let nodes = self.groups.iter().flat_map(|group| &group.nodes);
        let of_partitions = self.groups.iter().flat_map(|group| group.atomix_2019_ports.iter().copied());
        nodes.flat_map(|node| node.ports.all()).chain(of_partitions).chain([self.controller_port]).collect()
    }

    /// Moves the metrics ports of a stopped group that are in use, for example by Prometheus. No member has them in its address.
    /// Returns a message for each.
    pub(crate) fn move_metrics_ports(
        &mut self,
        listen: IpAddr,
        key: &GroupKey,
    ) -> anyhow::Result<Vec<String>> {
        let mut taken = self.taken();
        let mut notes = Vec::new();
        for node in self.group_mut(key).into_iter().flat_map(|group| &mut group.nodes) {
            if let Some(port) = ports::replacement(listen, node.ports.metrics, &taken)? {
                taken.insert(port);
                let old = std::mem::replace(&mut node.ports.metrics, port);
                let (namespace, name) = key;
                notes.push(format!(
                    "port {old} is in use: {} of {namespace}/{name} serves metrics on port {port}",
                    node.name
                ));
            }
        }
        Ok(notes)
    }

    /// Reads the state file of a directory, if it exists. `shown` is the path of the directory for messages.
    pub(crate) fn read(dir: &Path, shown: &str) -> anyhow::Result<Option<Self>> {
        let path = dir.join(FILE);
        let text = match std::fs::read_to_string(&path) {
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => return Ok(None),
            read => read.with_context(|| format!("cannot read \"{}\"", path.display()))?,
        };
        let damaged = |error: serde_yaml::Error| {
            if let Some(newer) = newer_content(&path, &text, &error) {
                return newer;
            }
            anyhow!(
                "\"{}\" is damaged ({error}), and the data of the groups cannot be used without it: to start with \
                 empty groups, move \"{shown}\" away or use another directory with --data-dir",
                path.display()
            )
        };
        let Header { version } = serde_yaml::from_str(&text).map_err(damaged)?;
        if version != VERSION {
            bail!(
                "\"{}\" has format version {version}, which this version of Synod cannot read: use a newer version \
                 of Synod",
                path.display()
            );
        }
        let mut state: Self = serde_yaml::from_str(&text).map_err(damaged)?;
        state.add_missing_ports()?;
        Ok(Some(state))
    }

    /// Chooses the ports that the nodes of release `cd5f0c6` did not have.
    fn add_missing_ports(&mut self) -> anyhow::Result<()> {
        let mut taken = self.taken();
        for node in self.groups.iter_mut().flat_map(|group| &mut group.nodes) {
            self.ports.complete(&mut node.ports, self.host, &mut taken)?;
        }
        Ok(())
    }
}

/// The error for a file with a field or value that a newer version has added, if that is why it cannot be read.
pub(crate) fn newer_content(path: &Path, content: &str, error: &serde_yaml::Error) -> Option<anyhow::Error> {
    let text = error.to_string();
    let is_unknown = ["unknown field", "unknown variant"].iter().any(|unknown| text.contains(unknown));
    // A truncated file can end in the middle of a known word.
    (is_unknown && content.ends_with('\n')).then(|| {
        anyhow!("\"{}\" has content that this version of Synod does not know ({text}): use a newer version of Synod", path.display())
    })
}

/// The state and the file that contains it.
#[derive(Debug)]
pub(crate) struct StateFile {
    dir: PathBuf,
    state: Mutex<State>,
}

impl StateFile {
    /// Writes the state to a new file, or replaces the existing file.
    ///
    /// # Errors
    /// If the file cannot be written.
    pub(crate) fn create(dir: &Path, state: State) -> anyhow::Result<Self> {
        write(dir, &state)?;
        Ok(Self { dir: dir.to_owned(), state: Mutex::new(state) })
    }

    /// Returns a copy of the state.
    pub(crate) fn get(&self) -> State {
        self.lock().clone()
    }

    /// Changes the state. The change is on disk when this returns.
    ///
    /// # Errors
    /// If `change` fails, or the file cannot be written. The state is then unchanged.
    pub(crate) fn update<T>(
        &self,
        change: impl FnOnce(&mut State) -> anyhow::Result<T>,
    ) -> anyhow::Result<T> {
        let mut state = self.lock();
        let mut changed = state.clone();
        let result = change(&mut changed)?;
        if changed != *state {
            write(&self.dir, &changed)?;
            *state = changed;
        }
        Ok(result)
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock()
    }
}

fn write(dir: &Path, state: &State) -> anyhow::Result<()> {
    let cannot = || format!("cannot write \"{}\"", dir.join(FILE).display());
    let text = serde_yaml::to_string(state).with_context(cannot)?;
    replace_file(&RealDisk, dir, FILE, text.as_bytes()).with_context(cannot)
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;

    use synod_controller::membership::NewMember;
    use synod_types::{Limits, MemberId};

    use super::*;

    const HOST: IpAddr = IpAddr::V4(Ipv4Addr::LOCALHOST);

    fn sample() -> GroupState {
        let text = super::super::manifests::SAMPLE;
        let manifest = synod_api::v1alpha1::manifest::read("sample", text.as_bytes()).unwrap().remove(0);
        let manifest = manifest.object.into_group().unwrap();
        GroupState {
            origin: Origin::File,
            created_ms: 1,
            manifest,
            nodes: Vec::new(),
            atomix_2019_ports: Vec::new(),
            bootstrapped: BTreeMap::new(),
            configurations: Vec::new(),
        }
    }

    fn names(group: &GroupState) -> Vec<(&str, bool)> {
        group.nodes.iter().map(|node| (node.name.as_str(), node.leaving)).collect()
    }

    #[test]
    fn state_is_read_back() {
        let dir = tempfile::tempdir().unwrap();
        assert!(State::read(dir.path(), "x").unwrap().is_none());
        let file = StateFile::create(dir.path(), State::new(HOST, Scheme::From(7_000), 7_001)).unwrap();
        let mut group = sample();
        group.scale(|| Ok(NodePorts { client: 1, peer: 2, admin: 3, metrics: 4, etcd: 5 })).unwrap();
        let new_member = NewMember {
            id: MemberId(9_007_199_254_740_991),
            node: "node-0".into(),
            peer_address: "127.0.0.1:2".into(),
            client_address: "127.0.0.1:1".into(),
        };
        group
            .bootstrapped
            .insert(2, BootstrapConfiguration::new(vec![new_member], 3, &Limits::default(), 7).unwrap());
        let change = |state: &mut State| {
            state.groups.push(group.clone());
            Ok(())
        };
        file.update(change).unwrap();
        let read = State::read(dir.path(), "x").unwrap().unwrap();
        assert_eq!(read, file.get());
        assert_eq!(read.group(&("default".into(), "sample".into())), Some(&group));
        assert_eq!(read.taken(), BTreeSet::from([1, 2, 3, 4, 5, 7_001]));
    }

    #[test]
    fn failed_update_leaves_state_unchanged() {
        let dir = tempfile::tempdir().unwrap();
        let file = StateFile::create(dir.path(), State::new(HOST, Scheme::Standard, 5_679)).unwrap();
        let result: anyhow::Result<()> = file.update(|state| {
            state.controller_port = 1;
            bail!("no")
        });
        assert!(result.is_err());
        assert_eq!(file.get().controller_port, 5_679);
        std::fs::remove_dir_all(dir.path()).unwrap();
        let result = file.update(|state| {
            state.controller_port = 1;
            Ok(())
        });
        assert!(result.unwrap_err().to_string().contains("cannot write"));
        assert_eq!(file.get().controller_port, 5_679);
    }

    #[test]
    fn damaged_or_newer_file_is_an_error() {
        let dir = tempfile::tempdir().unwrap();
        for (text, expected) in [
            ("version: 1\nhost: [", "the data of the groups cannot be used without it"),
            ("version: 1\n", "is damaged"),
            ("", "is damaged"),
        ] {
            std::fs::write(dir.path().join(FILE), text).unwrap();
            let error = format!("{:#}", State::read(dir.path(), ".synod").unwrap_err());
            assert!(error.contains(expected), "{text}: {error}");
        }
        std::fs::write(dir.path().join(FILE), "version: 2\nsomething: new\n").unwrap();
        let error = State::read(dir.path(), ".synod").unwrap_err().to_string();
        assert!(error.contains("use a newer version of Synod"), "{error}");
    }

    #[test]
    fn scale_adds_and_removes_nodes_without_reusing_names() {
        let mut group = sample();
        let mut scale = |replicas| {
            group.manifest.spec.replicas = replicas;
            group.scale(|| Ok(NodePorts { client: 1, peer: 2, admin: 3, metrics: 4, etcd: 5 })).unwrap();
            group.clone()
        };
        assert_eq!(names(&scale(3)), [("node-0", false), ("node-1", false), ("node-2", false)]);
        assert_eq!(names(&scale(1)), [("node-0", false), ("node-1", true), ("node-2", true)]);
        assert_eq!(
            names(&scale(3)),
            [("node-0", false), ("node-1", true), ("node-2", true), ("node-3", false), ("node-4", false)]
        );
    }
}
