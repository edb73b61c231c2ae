//! The verbs of `synod group` and `synod member` for groups on plain machines.

use std::time::Duration;

use serde::Serialize;
use synod_machines::{Issuing, Pace};

use crate::exit::Failure;
use crate::output::Printing;
use crate::target::Target;
use crate::target::direct::failure;
use crate::{input, progress};

#[derive(clap::Subcommand)]
pub(super) enum GroupVerb {
    /// Issue or renew all certificates of a group on plain machines, in directories next to its file.
    ///
    /// The first run creates the CA in ca. Copy nodes/NAME to the directory tls of each node, and credentials/NAME to each client.
    Certificates {
        /// Name of a new client, which gets the permissions in --allow. Its directory is credentials/NAME.
        #[arg(long, value_name = "NAME")]
        client: Vec<String>,
        /// Permission of the clients in --client: read, write or delete, for all applications or for one, as in write=orders.
        /// Repeat it for several applications.
        #[arg(long, value_name = "LEVEL[=APPLICATION]", requires = "client")]
        allow: Vec<String>,
        /// Permission of the clients in --client for the keys that etcd's Auth protects: read, write or delete. They need it in addition to --allow.
        #[arg(long, value_name = "LEVEL", requires = "client")]
        allow_etcd: Option<String>,
        /// Name of a new administrator, with all permissions for the data and the members. Its directory is admins/NAME.
        #[arg(long, value_name = "NAME")]
        admin: Vec<String>,
        /// Name of a new client that can only use the API of etcd. Its directory is etcd-clients/NAME.
        #[arg(long, value_name = "NAME")]
        etcd_client: Vec<String>,
        /// Validity of the certificates, 1h to 3650d.
        #[arg(long, value_name = "DURATION", default_value = "365d", value_parser = input::duration)]
        valid_for: Duration,
        /// Take the next of the 3 steps to a new CA. Copy the files to all nodes and clients after each step.
        #[arg(long)]
        rotate_ca: bool,
    },
    /// Form a new group on plain machines, empty or from the backup in its file; exit code 4 if a node has data, or an earlier group has left a backup.
    ///
    /// All nodes of the file must be running. Run this once, and never as part of the start of a node.
    Init {
        #[command(flatten)]
        waiting: Waiting,
    },
    /// Make the nodes, revocations, limits and feature level of a group on plain machines match its file.
    ///
    /// A revocation ends only by `liftedAt` in its entry. If the file lacks one, nothing changes, and the exit code is 4.
    Apply {
        /// Name of a node that the file no longer has, and that must leave the group.
        #[arg(long, value_name = "NODE", value_delimiter = ',')]
        remove: Vec<String>,
        #[command(flatten)]
        waiting: Waiting,
    },
}

#[derive(clap::Subcommand)]
pub(super) enum MemberVerb {
    /// Replace a lost node of a group on plain machines, in all partitions.
    ///
    /// First start the node again without data, or put another node in its place in the file and start that. A replica that has
    /// stopped with a full disk needs neither: it drops its data, and joins again.
    Replace {
        /// Name of the lost node.
        #[arg(value_name = "NODE", required = true)]
        nodes: Vec<String>,
        #[command(flatten)]
        waiting: Waiting,
    },
    /// Continue a group on plain machines that has lost its majority, from the node with the newest data.
    ///
    /// All nodes of the file must be running, the new ones without data.
    Recover {
        /// Confirm that acknowledged writes are lost if only the lost nodes had them.
        #[arg(long, required = true)]
        accept_data_loss: bool,
        /// Name of a node that the file no longer has, and that will never run again.
        #[arg(long, value_name = "NODE", value_delimiter = ',')]
        lost: Vec<String>,
        #[command(flatten)]
        waiting: Waiting,
    },
}

/// The option `--wait`.
#[derive(Clone, Copy, clap::Args)]
#[group(skip)]
pub(super) struct Waiting {
    /// Maximum time for the whole change. Run the command again to continue.
    #[arg(long, value_name = "DURATION", default_value = "30m", value_parser = input::duration)]
    wait: Duration,
}

impl Waiting {
    fn pace(self, target: &Target) -> Pace {
        Pace::new(target.timeout(), self.wait, progress::notice)
    }
}

#[derive(Serialize)]
struct Changed {
    changed: bool,
}

fn print(printing: Printing, changed: Result<bool, synod_types::Error>) -> Result<(), Failure> {
    let changed = changed.map_err(failure)?;
    printing.printer().result(&Changed { changed }, if changed { "done" } else { "nothing to change" })
}

/// Prints the warnings about the settings that the nodes on plain machines run with. The command itself reports failures.
pub(super) async fn warn(target: &Target) {
    if target.is_direct()
        && let Ok(mut machines) = target.machines().await
    {
        for warning in machines.warnings(target.group_file().ok()).await {
            progress::notice(&format!("warning: {warning}"));
        }
    }
}

impl GroupVerb {
    pub(super) async fn run(self, target: &Target, printing: Printing) -> Result<(), Failure> {
        let file = target.group_file()?;
        let uses_nodes = !matches!(self, Self::Certificates { .. });
        let changed = match self {
            Self::Certificates { client, allow, allow_etcd, admin, etcd_client, valid_for, rotate_ca } => {
                let done = file.issue_certificates(&Issuing {
                    validity: valid_for,
                    clients: client,
                    allowed: allow,
                    allowed_etcd: allow_etcd,
                    admins: admin,
                    etcd_clients: etcd_client,
                    rotates: rotate_ca,
                });
                done.map(|lines| lines.iter().for_each(|line| progress::notice(line))).map(|()| true)
            }
            Self::Init { waiting } => {
                let mut machines = target.machines().await?;
                machines.revoke(file, waiting.pace(target)).await.map_err(failure)?;
                machines.init(file, waiting.pace(target)).await.map_err(failure)?;
                // For nodes that have started meanwhile.
                machines.revoke(file, waiting.pace(target)).await.map(|_| true)
            }
            Self::Apply { remove, waiting } => {
                let mut machines = target.machines().await?;
                let has_revoked = machines.revoke(file, waiting.pace(target)).await.map_err(failure)?;
                machines
                    .apply(file, &remove, waiting.pace(target))
                    .await
                    .map(|has_acted| has_acted || has_revoked)
            }
        };
        if uses_nodes {
            warn(target).await;
        }
        print(printing, changed)
    }
}

impl MemberVerb {
    pub(super) async fn run(self, target: &Target, printing: Printing) -> Result<(), Failure> {
        target.group_file()?;
        let mut machines = target.machines().await?;
        let changed = match self {
            Self::Replace { nodes, waiting } => machines.replace(&nodes, waiting.pace(target)).await,
            Self::Recover { lost, waiting, accept_data_loss: _ } => {
                machines.recover(&lost, waiting.pace(target)).await
            }
        };
        print(printing, changed)
    }
}
