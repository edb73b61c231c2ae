//! The file and the commands of earlier releases, whose spec lacks later fields.
#![expect(deprecated)]

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use synod_api::PartitionGroupSpec;
use synod_controller::internal::backup::variables::Paths;
use synod_proto::controller::v1::Group;
use synod_types::Error;

use crate::{Address, Issuing, NodeTls, Pace, internal};

/// A valid file of a group.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct GroupFile {
    /// The directory of the file.
    pub dir: PathBuf,
    /// The namespace of the group.
    pub namespace: String,
    /// The name of the group.
    pub name: String,
    /// The nodes by their names. Without sets, each has a replica of every partition.
    pub nodes: BTreeMap<String, Address>,
    /// Whether connections use TLS.
    pub has_tls: bool,
    /// Whether clients need no certificate.
    pub is_open: bool,
    /// The settings, with their defaults. Of `security`, only `audit` applies. A change of this field drops the
    /// settings of the file that its type lacks.
    pub spec: PartitionGroupSpec,
    /// The name of the backup in its destination. Set if the spec has `backup`.
    pub backup_id: Option<String>,
    /// The file as it was read, with its later settings.
    read: internal::GroupFile,
}

impl GroupFile {
    /// Reads and validates a file. The message of an error names the field, but not the file.
    pub fn read(path: &Path) -> Result<Self, Error> {
        let read = internal::GroupFile::read(path)?;
        let internal::GroupFile { dir, namespace, name, nodes, has_tls, is_open, spec, backup_id, .. } =
            read.clone();
        Ok(Self { dir, namespace, name, nodes, has_tls, is_open, spec: spec.into(), backup_id, read })
    }

    /// `namespace/name`.
    pub fn group(&self) -> String {
        self.complete().group()
    }

    /// The default directory of the certificates, next to the file. `None` without TLS.
    pub fn tls_dir(&self) -> Option<PathBuf> {
        self.complete().tls_dir()
    }

    /// The options of `synod node` for `backup` and `bootstrap`, each as `--name=value`.
    pub fn backup_options(&self) -> Vec<String> {
        self.complete().backup_options()
    }

    /// Issues or renews the certificates of the group, next to the file.
    pub fn issue_certificates(&self, issuing: &Issuing) -> Result<Vec<String>, Error> {
        self.complete().issue_certificates(issuing)
    }

    fn complete(&self) -> internal::GroupFile {
        let Self { dir, namespace, name, nodes, has_tls, is_open, spec, backup_id, read } = self.clone();
        let spec = if spec == read.spec.clone().into() { read.spec } else { spec.into() };
        internal::GroupFile { dir, namespace, name, nodes, has_tls, is_open, spec, backup_id, ..read }
    }
}

impl Paths for GroupFile {
    fn secret(&self, name: &str) -> String {
        self.complete().secret(name)
    }

    fn directory(&self, path: &str, claim: Option<&str>) -> String {
        self.complete().directory(path, claim)
    }
}

/// The nodes of one group.
#[derive(Debug)]
#[non_exhaustive]
pub struct Machines {
    nodes: internal::Machines,
}

impl Machines {
    /// The nodes that a file lists.
    pub fn of_file(file: &GroupFile, tls: Option<NodeTls>) -> Self {
        Self { nodes: internal::Machines::of_file(&file.complete(), tls) }
    }

    /// Finds the group through some of its nodes.
    pub async fn discover(addresses: &[Address], tls: Option<NodeTls>) -> Result<Self, Error> {
        internal::Machines::discover(addresses, tls).await.map(|nodes| Self { nodes })
    }

    /// The state of the group, as a controller would report it.
    pub async fn describe(&mut self) -> Result<Group, Error> {
        self.nodes.describe().await
    }

    /// Bootstraps a new group, and waits until it is ready.
    pub async fn init(&mut self, file: &GroupFile, pace: Pace) -> Result<(), Error> {
        self.nodes.init(&file.complete(), pace).await
    }

    /// Makes the group match a file. Only the nodes in `removed` can leave. Returns whether there was anything to do.
    pub async fn apply(&mut self, file: &GroupFile, removed: &[String], pace: Pace) -> Result<bool, Error> {
        self.nodes.apply(&file.complete(), removed, pace).await
    }

    /// Replaces the members on the `lost` nodes. Returns whether there was anything to do.
    pub async fn replace(&mut self, lost: &[String], pace: Pace) -> Result<bool, Error> {
        self.nodes.replace(lost, pace).await
    }

    /// Continues without a lost majority, which can lose acknowledged writes. Returns whether there was anything to do.
    pub async fn recover(&mut self, lost: &[String], pace: Pace) -> Result<bool, Error> {
        self.nodes.recover(lost, pace).await
    }
}
