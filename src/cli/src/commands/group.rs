//! `synod group`.

use std::hash::{BuildHasher as _, RandomState};

use super::backup::leaders::Leaders;
use super::description::Group;
use super::machines::GroupVerb;
use super::removed;
use crate::exit::{Exit, Failure};
use crate::manifests::ManifestArgument;
use crate::output::Printing;
use crate::target::Target;

/// List, inspect, create and delete partition groups.
#[derive(clap::Args)]
pub(crate) struct Arguments {
    #[command(flatten)]
    target: Target,
    #[command(flatten)]
    printing: Printing,
    #[command(subcommand)]
    verb: Verb,
}

#[derive(clap::Subcommand)]
enum Verb {
    /// List the groups of the namespace.
    List {
        /// List the groups of all namespaces.
        #[arg(long, short = 'A')]
        all_namespaces: bool,
    },
    /// Print the status of a group.
    Get {
        /// Name of the group [default: the value of --group, or the only group of the namespace].
        name: Option<String>,
    },
    /// Print the status of every member of a group; exit code 5 if the group is not ready.
    Status {
        /// Name of the group [default: the value of --group, or the only group of the namespace].
        name: Option<String>,
    },
    /// Create groups in `synod dev` from PartitionGroup manifests. On Kubernetes, use `kubectl apply`.
    Create {
        #[command(flatten)]
        manifest: ManifestArgument,
    },
    /// Delete a group of `synod dev`. On Kubernetes, use `kubectl delete`.
    ///
    /// The data is kept for `synod dev --restore`, unless spec.storage.whenDeleted is Delete.
    Delete {
        /// Name of the group.
        name: String,
    },
    /// Declare that a group has started from copied or older volumes, so that its revisions and sequence numbers rise.
    ///
    /// Watches must then read again, and etcd clients see a new cluster ID. Data, sessions and locks stay. A group does this by itself
    /// if its backup has later writes, or if a tool has restored its volume claims.
    BeginEpoch,
    #[command(flatten)]
    OnMachines(GroupVerb),
}

impl Arguments {
    pub(crate) async fn run(self) -> Result<Exit, Failure> {
        let Self { target, printing, verb } = self;
        let mut printer = printing.printer();
        match verb {
            Verb::List { all_namespaces } => {
                let groups = target.groups(all_namespaces).await?;
                let groups: Vec<_> = groups.into_iter().map(Group::from).collect();
                printer.table(&groups, &groups)?;
            }
            Verb::Get { name } => {
                let group = Group::from(target.with_group_name(name).describe().await?);
                printer.table(&group, std::slice::from_ref(&group))?;
            }
            Verb::Status { name } => {
                let target = target.with_group_name(name);
                let group = Group::from(tokio::join!(target.describe(), super::machines::warn(&target)).0?);
                group.print_members(&mut printer, &group)?;
                group.outage().iter().for_each(|line| crate::progress::notice(line));
                return Ok(if group.ready { Exit::SUCCESS } else { Exit::UNAVAILABLE });
            }
            Verb::Create { manifest } => {
                let manifests = manifest.groups(&target.namespace_name())?;
                let is_single = manifests.len() == 1;
                for manifest in manifests {
                    let created =
                        target.query(async |controller, _| controller.create_group(manifest).await).await?;
                    let created = Group::from(created);
                    if is_single || printing.is_text() {
                        printer.result(&created, "")?;
                    } else {
                        printer.event(&created, "")?;
                    }
                }
            }
            Verb::Delete { name } => {
                let target = target.with_group_name(Some(name));
                let name = target.group_name();
                let delete = async |controller: &synod_client::controller::Controller, namespace: &str| {
                    let what = removed::describe_group(controller, namespace, &name, target.timeout()).await;
                    controller.delete_group(namespace, &name).await.map(|()| what)
                };
                removed::report(&target.query(delete).await?);
            }
            Verb::BeginEpoch => {
                let leaders = Leaders::of(&target).await?;
                let epoch = RandomState::new().hash_one(()) | 1;
                leaders.call(async |admin, replica| admin.begin_epoch(replica, epoch).await).await?;
                let text = format!("{} has begun an epoch", leaders.name);
                printer.result(&serde_json::json!({"group": leaders.name}), &text)?;
            }
            Verb::OnMachines(verb) => verb.run(&target, printing).await?,
        }
        Ok(Exit::SUCCESS)
    }
}
