//! The field `revoked` of the file. Unlike the other settings of nodes, it applies without a restart.

use futures::future::join_all;
use synod_controller::internal::revocations::{check, entries, send, wanted_list};
use synod_proto::access::v1::{CallerKind, Revocation, RevocationList};
use synod_types::{Error, shortened};

use crate::file::GroupFile;
use crate::init::now_ms;
use crate::invalid;
use crate::steps::Pace;
use crate::survey::{Machines, Survey};

const TOO_OLD: &str = "runs an earlier release, which ignores `revoked`: upgrade it";

impl Machines {
    /// Sends the revocations of a file to each node that responds. That needs no majority, and the other nodes get them from
    /// these. Returns whether there was anything to do.
    ///
    /// # Errors
    /// If a node rejects the list, or cannot store it.
    pub async fn revoke(&mut self, file: &GroupFile, pace: Pace) -> Result<bool, Error> {
        let wanted = entries(&file.spec.security.revoked);
        check(&wanted)?;
        // Each node protects only its own certificate.
        let mut certificates =
            wanted.iter().filter(|it| it.kind() == CallerKind::Certificate).map(|it| &it.name);
        if let Some(node) = certificates.find(|name| file.nodes.contains_key(*name)) {
            return Err(invalid(format!(
                "revoked: \"{node}\" is a node of the group: replace the node first, or replace the CA"
            )));
        }
        let survey = self.survey().await?;
        let reported = || survey.revocations.values().flatten();
        let list = wanted_list(wanted, reported(), now_ms());
        let mut outdated = Vec::new();
        for (name, address) in &file.nodes {
            match survey.revocations.get(name) {
                Some(Some(own)) if *own != list => outdated.push((name, self.channel(address)?)),
                Some(None) if !list.entries.is_empty() => {
                    (pace.report)(&format!("warning: node {name} {TOO_OLD}"))
                }
                None if list.version > 0 => (pace.report)(&format!(
                    "warning: node {name} does not respond, and gets the revocations when it reaches another node"
                )),
                _ => {}
            }
        }
        let sent = join_all(outdated.iter().map(|(_, node)| send(node, &list))).await;
        for ((name, _), sent) in outdated.iter().zip(sent) {
            sent.map_err(|error| error.context(format!("revoked: node {name}")))?;
        }
        let before = reported().max_by_key(|list| list.version).map_or(&[][..], |list| &list.entries);
        for (verb, these, others) in
            [("revoked", &list.entries[..], before), ("no longer revoked", before, &list.entries)]
        {
            for Revocation { name, .. } in these.iter().filter(|entry| !others.contains(entry)) {
                (pace.report)(&format!("{verb}: \"{}\"", shortened(name)));
            }
        }
        for Revocation { name, .. } in
            list.entries.iter().filter(|it| !before.contains(it) && file.lacks_client(&it.name))
        {
            (pace.report)(&format!(
                "note: no directory next to the file is for \"{}\": check the name",
                shortened(name)
            ));
        }
        Ok(!outdated.is_empty())
    }

    /// The warning of a node whose revocations are not those of the file.
    pub(crate) fn revocation_warning(&self, survey: &Survey, node: &str) -> Option<String> {
        let wanted = wanted_list(self.revoked.clone()?, [], 0).entries;
        match survey.revocations.get(node)? {
            None => (!wanted.is_empty()).then(|| format!("the node {TOO_OLD}")),
            Some(RevocationList { entries, .. }) => (*entries != wanted)
                .then(|| "the node has other revocations than the file: run `synod group apply`".to_owned()),
        }
    }
}
