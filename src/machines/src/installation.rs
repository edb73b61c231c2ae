//! What `synod validate` finds in the directories of a group, and what a node of 0.1.3 did differently. It asks no node.
//!
//! An error stops a node from starting or from joining its peers, and a warning stops a command. A note depends on callers that the files do not show.

use std::path::PathBuf;

use synod_api::v1alpha1::manifest::Severity;
use synod_grants::ClientIdentity;
use synod_grants::tls_files::TlsFiles;
use synod_types::DEFAULT_APPLICATION;

use crate::certificates::{Holder, scope_in};
use crate::file::GroupFile;

const PRIVATE_NODE: &str = "unlike 0.1.3, a node serves port 9090 only on loopback, and its data directory has the mode 0700: for \
                            remote scrapes or probes, set SYNOD_METRICS_LISTEN when you replace the program. Run the node, and programs that read its \
                            data, as the owner of the directory";

const OWN_REVOCATIONS: &str = "revoked: unlike 0.1.3, a node also applies the entries of its own file: copy the current file to \
                               each machine before you restart its node";

const NO_ORIGINS: &str = "etcd.allowedOrigins: unlike 0.1.3, the etcd port rejects all web pages by default: list the origins \
                          that use it, or set []";

const WHILE_AUTH: &str = "while `etcdctl auth status` reports that Auth is enabled";

impl GroupFile {
    /// Checks the directories next to the file, and the further TLS directories of a node.
    pub fn check_installation(&self, node_tls_dirs: &[PathBuf]) -> Vec<(Severity, String)> {
        let mut tls_dirs = Vec::from_iter(self.tls_dir().filter(|dir| dir.exists()));
        let of_nodes = self.nodes.keys().map(|name| self.dir_of(Holder::Node, name));
        tls_dirs.extend(of_nodes.filter(|dir| self.has_tls && dir.exists()));
        tls_dirs.extend_from_slice(node_tls_dirs);
        let errors = tls_dirs
            .iter()
            .filter_map(|dir| TlsFiles::read(dir).and_then(|files| files.check_for_peers()).err());
        let mut found = Vec::from_iter(errors.map(|error| (Severity::Error, error.to_string())));
        for name in self.issued(Holder::UnscopedClient) {
            found.push((Severity::Warning, self.replacing_unscoped(&name)));
        }
        found.extend(self.level_warning().map(|warning| (Severity::Warning, warning)));
        // With TLS, no node runs before there are certificates.
        if !self.has_tls || !tls_dirs.is_empty() {
            found.extend(self.notes().into_iter().map(|note| (Severity::Note, note)));
        }
        found
    }

    fn notes(&self) -> Vec<String> {
        let mut notes = vec![PRIVATE_NODE.to_owned()];
        if !self.revocations().is_empty() {
            notes.push(OWN_REVOCATIONS.to_owned());
        }
        let Some(etcd) = &self.spec.etcd else { return notes };
        if etcd.allowed_origins.is_none() {
            notes.push(NO_ORIGINS.to_owned());
        }
        if self.is_open {
            notes.push(format!(
                "{WHILE_AUTH}, Synod clients without a certificate cannot use the keyspace: use the etcd port with a password"
            ));
        }
        let clients = self.issued(Holder::Client);
        let clients = clients.iter().filter_map(|name| scope_in(&self.dir_of(Holder::Client, name)).ok());
        notes.extend(clients.filter_map(|client| lacking_etcd_permission(&client)));
        notes
    }
}

/// The advice for a client that has a permission for the application of the keyspace, but none for etcd's keys.
fn lacking_etcd_permission(client: &ClientIdentity) -> Option<String> {
    let level = client.level.max(client.applications.get(DEFAULT_APPLICATION).copied())?;
    if client.etcd.is_some() {
        return None;
    }
    let mut allowed = Vec::from_iter(client.level.map(|level| ClientIdentity::word(level).to_owned()));
    allowed.extend(
        client.applications.iter().map(|(name, level)| format!("{}={name}", ClientIdentity::word(*level))),
    );
    Some(format!(
        "{WHILE_AUTH}, client \"{0}\" can use the keyspace only through the etcd port: if it needs more, run `synod group \
         certificates --client {0} --allow {1} --allow-etcd {2}`, and copy the files",
        client.name,
        allowed.join(" --allow "),
        ClientIdentity::word(level)
    ))
}
