//! The recipes of the guide to queues. Start several against `synod dev`, each with a name as its argument.

use std::error::Error;
use std::future::pending;
use std::time::{Duration, UNIX_EPOCH};

use synod_client::map::{Eviction, Options};
use synod_client::worker::Job;
use synod_client::{Client, ErrorCode, Group, Map, Result};

const MINUTE: Duration = Duration::from_secs(60);
const WEEK: Duration = Duration::from_secs(7 * 86_400);

pub(crate) type Failure = Box<dyn Error + Send + Sync>;

#[tokio::main]
async fn main() -> Result<()> {
    let name = std::env::args().nth(1).unwrap_or_else(|| "pod-0".to_owned());
    let client = Client::builder().build().await?;
    let group = client.default_group().await?;
    let (account, counts) = (&group.map("account"), &counts_for(&group, MINUTE).await?);
    let pay = |job: Job| async move {
        if admit(counts, &job, 100, MINUTE).await? {
            deposit(account, &job, 5).await?;
        }
        Ok::<_, Failure>(())
    };
    let worker = group.queue("payments").worker();
    tokio::select! {
        ended = schedule(&group, &name, MINUTE) => ended,
        ended = worker.run(pending::<()>(), pay) => ended,
    }
}

/// The number of the current period since 1970, and the time until the next one.
pub(crate) fn current(period: Duration) -> (u128, Duration) {
    let (now, length) = (UNIX_EPOCH.elapsed().unwrap_or_default().as_millis(), period.as_millis());
    (now / length, Duration::from_millis((length - now % length) as u64))
}

/// Adds one job in each period.
pub(crate) async fn schedule(group: &Group, name: &str, period: Duration) -> Result<()> {
    let election = &group.election("scheduler");
    let push = |term| async move {
        let payments = group.queue("payments").if_term(election, term);
        loop {
            let (number, _) = current(period);
            let id = format!("interest/{number}");
            payments.push([number.to_string()]).id(id).duplicate_window(period * 2).await?;
            let (now, rest) = current(period);
            if now <= number {
                tokio::time::sleep(rest).await;
            }
        }
    };
    election.run_while_leader(name, push).await
}

/// Adds to the balance once for each job, however often it runs.
pub(crate) async fn deposit(account: &Map, job: &Job, amount: i64) -> Result<(), Failure> {
    let marker = format!("done/{}", job.record.id);
    while account.get(&marker).await?.is_none() {
        let both = account.transaction().insert(&marker, "").ttl(WEEK);
        let both = match account.get("balance").await? {
            None => both.insert("balance", amount.to_string()),
            Some(old) => {
                let balance: i64 = std::str::from_utf8(&old.value)?.parse()?;
                both.put("balance", (balance + amount).to_string()).if_version(old.version)
            }
        };
        match both.commit().await {
            Ok(_) => break,
            // Another worker was faster, with this job or another one.
            Err(error) if matches!(error.code(), ErrorCode::AlreadyExists | ErrorCode::Conflict) => {}
            Err(error) => return Err(error.into()),
        }
    }
    Ok(())
}

/// A map that forgets the counts of past periods.
pub(crate) async fn counts_for(group: &Group, period: Duration) -> Result<Map> {
    let counts = group.map("counts");
    let eviction = Eviction { default_ttl: Some(period + MINUTE), ..Eviction::default() };
    counts.configure(Options { eviction: Some(eviction) }).await?;
    Ok(counts)
}

/// Returns whether the job can run now. Otherwise, postpones it to the next period.
pub(crate) async fn admit(counts: &Map, job: &Job, limit: i64, period: Duration) -> Result<bool> {
    let (number, rest) = current(period);
    let is_admitted = counts.increment(number.to_string(), 1).await? <= limit;
    if !is_admitted {
        job.later(rest);
    }
    Ok(is_admitted)
}
