//! The field `revoked` of the file. Unlike the other settings of nodes, it applies without a restart.

use futures::future::join_all;
use synod_api::Problem;
use synod_controller::revocations::{Wanted, check, declared, entries, have_same_entries, key, send};
use synod_proto::access::v1::{CallerKind, Revocation, RevocationList};
use synod_types::{Error, shortened};

use crate::conflict;
use crate::file::GroupFile;
use crate::init::now_ms;
use crate::steps::Pace;
use crate::survey::{Machines, Survey};

impl GroupFile {
    /// The entries of `revoked`, except those that it lifts.
    pub fn revocations(&self) -> Vec<Revocation> {
        entries(&self.spec.security.revoked)
    }

    /// A node that starts with the file must not reject the other nodes.
    pub(crate) fn check_revocations(&self) -> Result<(), Problem> {
        let entries = self.revocations();
        check(&entries).map_err(|error| Problem::new("revoked", error.message()))?;
        let is_node = |entry: &&Revocation| {
            entry.kind() == CallerKind::Certificate && self.nodes.contains_key(&entry.name)
        };
        let Some(Revocation { name, .. }) = entries.iter().find(is_node) else { return Ok(()) };
        let message = format!("\"{name}\" is a node of the group: replace the node first, or replace the CA");
        Err(Problem::new("revoked", message))
    }
}

impl Machines {
    /// Sends the revocations of a file to each node that responds. That needs no majority, and the other nodes get them from
    /// these. Returns whether there was anything to do.
    ///
    /// # Errors
    /// If the file lacks a revocation that it does not lift, or if a node rejects the list or cannot store it.
    pub async fn revoke(&mut self, file: &GroupFile, pace: Pace) -> Result<bool, Error> {
        let survey = self.survey().await?;
        let reported = || survey.revocations.values();
        let wanted = Wanted::new(declared(&file.spec.security.revoked), reported(), now_ms());
        if let Some(problem) = wanted.problem("the field `revoked` of the file") {
            return Err(conflict(problem));
        }
        let list = &wanted.list;
        let mut outdated = Vec::new();
        for (name, address) in &file.nodes {
            match survey.revocations.get(name) {
                Some(own) if !wanted.is_on_node(own) => outdated.push((name, self.channel(address)?)),
                None if list.version > 0 => (pace.report)(&format!(
                    "warning: node {name} does not respond, and gets the revocations when it reaches another node"
                )),
                _ => {}
            }
        }
        let sent = join_all(outdated.iter().map(|(_, node)| send(node, list))).await;
        for ((name, _), sent) in outdated.iter().zip(sent) {
            sent.map_err(|error| error.context(format!("revoked: node {name}")))?;
        }
        let before = reported().max_by_key(|list| list.version).map_or(&[][..], |list| &list.entries);
        for Revocation { name, .. } in missing(before, &list.entries) {
            if list.entries.iter().all(|entry| entry.name != *name) {
                (pace.report)(&format!("no longer revoked: \"{}\"", shortened(name)));
            }
        }
        for Revocation { name, .. } in missing(&list.entries, before) {
            (pace.report)(&format!("revoked: \"{}\"", shortened(name)));
            if file.lacks_client(name) {
                (pace.report)(&format!(
                    "note: no directory next to the file is for \"{}\": check the name",
                    shortened(name)
                ));
            }
        }
        Ok(!outdated.is_empty())
    }

    /// The warning of a node whose revocations are not those of the file.
    pub(crate) fn revocation_warning(&self, survey: &Survey, node: &str) -> Option<String> {
        let wanted = self.revoked.as_ref()?;
        match survey.revocations.get(node)? {
            RevocationList { entries, .. } if !have_same_entries(entries, wanted) => {
                Some("the node has other revocations than the file: run `synod group apply`".to_owned())
            }
            _ => survey.revoked_by_file.get(node)?.first().map(|entry| {
                format!(
                    "the node also rejects \"{}\", because it has started with another file: restart it with this file, or \
                     correct the file",
                    shortened(&entry.name)
                )
            }),
        }
    }
}

/// The entries that `others` lacks.
fn missing<'a>(entries: &'a [Revocation], others: &'a [Revocation]) -> impl Iterator<Item = &'a Revocation> {
    entries.iter().filter(move |entry| others.iter().all(|other| key(other) != key(entry)))
}
