//! `synod import`: copies data from other systems, and compares the copies with their sources.

mod atomix;
mod copying;
mod etcd;
mod live;
mod steps;

use crate::exit::{Exit, Failure};
use crate::output::Printing;
use crate::target::{Owner, Target};

/// Copy data from another system to a group.
#[derive(clap::Args)]
pub(crate) struct Arguments {
    #[command(flatten)]
    target: Target,
    #[command(flatten)]
    owner: Owner,
    #[command(flatten)]
    printing: Printing,
    #[command(subcommand)]
    system: System,
}

#[derive(clap::Subcommand)]
enum System {
    Atomix(atomix::Source),
    Etcd(Box<etcd::Source>),
}

impl Arguments {
    pub(crate) async fn run(self) -> Result<Exit, Failure> {
        let Self { target, owner, printing, system } = self;
        match system {
            System::Atomix(source) => {
                let copied = target.with_group(&owner, None, async |group| source.copy(&group).await).await?;
                printing.printer().table(&copied, &copied)?;
            }
            System::Etcd(source) => {
                if let Some(imported) = source.import(&target, &owner).await? {
                    printing.printer().table(&imported, std::slice::from_ref(&imported))?;
                }
            }
        }
        Ok(Exit::SUCCESS)
    }
}
