//! `synod status`.

use std::time::Duration;

use synod_client::controller;
use tokio::time::{Instant, sleep};

use super::description::{Group, PartitionRow, PlacementRow};
use crate::exit::{Exit, Failure};
use crate::output::Printing;
use crate::target::Target;
use crate::{input, progress};

/// Interval between checks whether all groups are ready.
const INTERVAL: Duration = Duration::from_millis(200);

/// Show the leader, term and lag of every partition; exit code 5 if a group is not ready.
#[derive(clap::Args)]
pub(crate) struct Arguments {
    /// Show the groups of all namespaces.
    #[arg(long, short = 'A', conflicts_with = "group")]
    all_namespaces: bool,

    /// Wait until all groups are ready, at most for this time.
    #[arg(long, value_name = "DURATION", value_parser = input::duration)]
    wait: Option<Duration>,

    // After the other options, which would otherwise be listed under the heading of these.
    #[command(flatten)]
    target: Target,
    #[command(flatten)]
    printing: Printing,
}

impl Arguments {
    pub(crate) async fn run(self) -> Result<Exit, Failure> {
        let warning = super::machines::warn(&self.target);
        let groups = match self.wait {
            // The nodes might start during the wait.
            Some(wait) => (self.ready_within(wait).await, warning.await).0?,
            None => tokio::join!(self.groups(), warning).0?,
        };
        let ready = groups.iter().all(|group| group.ready);
        let rows: Vec<_> = groups.iter().flat_map(PartitionRow::all).collect();
        if groups.iter().any(|group| group.sets.is_some()) {
            self.printing.printer().table(&groups, &Vec::from_iter(rows.into_iter().map(PlacementRow)))?;
        } else {
            self.printing.printer().table(&groups, &rows)?;
        }
        for group in &groups {
            if let Some(sets) = group.sets.as_ref().filter(|sets| !sets.message.is_empty()) {
                progress::notice(&format!("{}/{}: {}", group.namespace, group.name, sets.message));
            }
        }
        groups.iter().flat_map(Group::outage).for_each(|line| progress::notice(&line));
        if groups.is_empty() {
            return Err(Failure::not_found("no group found")
                .hint("create a group, or search all namespaces with --all-namespaces"));
        }
        Ok(if ready { Exit::SUCCESS } else { Exit::UNAVAILABLE })
    }

    async fn groups(&self) -> Result<Vec<Group>, Failure> {
        let Self { target, all_namespaces, .. } = self;
        if !target.group_name().is_empty() {
            return Ok(vec![target.describe().await?.into()]);
        }
        let groups = target.groups(*all_namespaces).await?;
        Ok(groups.into_iter().map(|group: controller::Group| group.into()).collect())
    }

    async fn ready_within(&self, wait: Duration) -> Result<Vec<Group>, Failure> {
        let deadline = Instant::now() + wait;
        let waiting = async || "waiting for the groups to become ready".to_owned();
        progress::with_messages(waiting, async {
            loop {
                let groups = self.groups().await;
                let is_ready = |groups: &Vec<Group>| groups.iter().all(|group| group.ready);
                let is_over = Instant::now() + INTERVAL >= deadline;
                match groups {
                    Ok(groups) if is_over || (!groups.is_empty() && is_ready(&groups)) => return Ok(groups),
                    Err(failure) if is_over || failure.exit != Exit::UNAVAILABLE => return Err(failure),
                    _ => sleep(INTERVAL).await,
                }
            }
        })
        .await
    }
}
