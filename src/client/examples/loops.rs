//! The two loops of a service: the leader adds jobs, and every process works them off. Start several against `synod dev`, each with a
//! name as its argument.

use std::error::Error;
use std::time::Duration;

use synod_client::queue::JobState;
use synod_client::worker::Job;
use synod_client::{Client, Group, Result};

#[tokio::main]
async fn main() -> Result<()> {
    let name = std::env::args().nth(1).unwrap_or_else(|| "pod-0".to_owned());
    let client = Client::builder().build().await?;
    let group = client.default_group().await?;
    invoice(&group).await?;
    let ended = tokio::select! {
        ended = lead(&group, &name) => ended,
        ended = work(&group, tokio::signal::ctrl_c()) => ended,
    };
    client.close().await;
    ended
}

/// Adds a job once, even if several processes start together. Returns its state, unless it is done.
pub(crate) async fn invoice(group: &Group) -> Result<Option<JobState>> {
    let jobs = group.queue("jobs");
    jobs.push(["send invoice"]).id("order-17").header("tenant", "acme").await?;
    let job = jobs.job("order-17").await?;
    Ok(job.map(|job| job.state))
}

/// Adds a job every second, while this process leads.
pub(crate) async fn lead(group: &Group, name: &str) -> Result<()> {
    let election = &group.election("scheduler");
    let schedule = |term| async move {
        let jobs = group.queue("jobs").if_term(election, term);
        loop {
            jobs.push([format!("report of term {term}")]).await?;
            tokio::time::sleep(Duration::from_secs(1)).await;
        }
    };
    election.run_while_leader(name, schedule).await
}

/// Counts the jobs by their text, until `stop` completes.
pub(crate) async fn work(group: &Group, stop: impl Future) -> Result<()> {
    let done = &group.map("done");
    let count = |job: Job| async move {
        done.increment(std::str::from_utf8(&job.value)?, 1).await?;
        Ok::<_, Box<dyn Error + Send + Sync>>(())
    };
    group.queue("jobs").worker().concurrency(8).run(stop, count).await
}
