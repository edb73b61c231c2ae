//! Writes continuously for some seconds, then checks that every acknowledged write was executed exactly once. Run it
//! while nodes are killed, updated or scaled.
//!
//! ```text
//! cargo run --package synod-client --example endurance -- 30
//! ```
//!
//! With `-` in place of the seconds, it writes until you press Enter.
//!
//! The last line of the output is JSON: the number of acknowledged and failed writes, how many acknowledged ones were
//! lost or counted twice, and the longest time in which a writer had no write acknowledged.

#![expect(clippy::print_stdout, reason = "an example shows what it does")]

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use futures::TryStreamExt as _;
use synod_client::{Client, Group};

/// Number of concurrent writers.
const WRITERS: u64 = 8;

/// Pause of a writer after each write. The example tests availability, not throughput.
const PAUSE: Duration = Duration::from_millis(10);

/// Whether the next write of each writer is its last.
static IS_OVER: AtomicBool = AtomicBool::new(false);

type Result<T = (), E = Box<dyn std::error::Error + Send + Sync>> = std::result::Result<T, E>;

/// The results of one writer.
#[derive(Default)]
struct WriterResult {
    /// The numbers whose writes were acknowledged.
    acknowledged: Vec<u64>,
    failed: u64,
    longest_pause: Duration,
}

#[tokio::main]
async fn main() -> Result {
    let duration = std::env::args().nth(1).ok_or("missing argument: duration in seconds")?;
    let seconds = if duration == "-" { None } else { Some(duration.parse()?) };
    std::thread::spawn(move || {
        match seconds {
            Some(seconds) => std::thread::sleep(Duration::from_secs(seconds)),
            None => drop(std::io::stdin().lines().next()),
        }
        IS_OVER.store(true, Ordering::Relaxed);
    });
    let client = Client::builder().application("load").build().await?;
    let group = client.default_group().await?;
    let run: u64 = u64::try_from(std::time::SystemTime::UNIX_EPOCH.elapsed()?.as_millis())?;
    let writers: Vec<_> =
        (0..WRITERS).map(|writer| tokio::spawn(write(group.clone(), format!("{run}-{writer}")))).collect();
    let (mut acknowledged, mut failed, mut longest_pause) = (0, 0, Duration::ZERO);
    let (mut lost, mut doubled) = (0, 0);
    for (writer, task) in (0_u64..).zip(writers) {
        let seen = task.await??;
        failed += seen.failed;
        longest_pause = longest_pause.max(seen.longest_pause);
        let count = u64::try_from(seen.acknowledged.len())?;
        acknowledged += 2 * count;
        let name = format!("{run}-{writer}");
        let entries: Vec<_> = group.map(name.as_str()).entries().try_collect().await?;
        let mut there: Vec<_> = entries.into_iter().map(|entry| entry.key).collect();
        there.sort_unstable();
        let has = |number: &&u64| there.binary_search(&key(**number)).is_ok();
        lost += count - u64::try_from(seen.acknowledged.iter().filter(has).count())?;
        let counted = u64::try_from(group.counter(counter_name(&name)).get().await?)?;
        lost += count.saturating_sub(counted);
        // A failed increment might have been executed.
        doubled += counted.saturating_sub(count + seen.failed);
    }
    client.close().await;
    println!(
        "{{\"acknowledged\": {acknowledged}, \"failed\": {failed}, \"lost\": {lost}, \"doubled\": {doubled}, \
         \"longest_pause_ms\": {}}}",
        longest_pause.as_millis()
    );
    Ok(())
}

/// The name of a writer's counter. It differs from the name of its map, because a name identifies one primitive.
fn counter_name(name: &str) -> String {
    format!("{name}-count")
}

fn key(number: u64) -> String {
    format!("{number:08}")
}

/// Writes numbers to a map and increments a counter, until the time is over. The map is spread over all partitions.
async fn write(group: Group, name: String) -> Result<WriterResult> {
    let (map, counter) = (group.map(name.as_str()), group.counter(counter_name(&name)));
    let mut seen = WriterResult::default();
    let mut last = None;
    for number in 0.. {
        let is_last = IS_OVER.load(Ordering::Relaxed);
        let done = async {
            map.put(key(number), "there").await?;
            counter.increment(1).await
        };
        match done.await {
            Ok(_) => {
                if last.is_none() {
                    eprintln!("{name} is writing");
                }
                seen.acknowledged.push(number);
                let now = Instant::now();
                let pause = last.map_or(Duration::ZERO, |last| now.duration_since(last));
                seen.longest_pause = seen.longest_pause.max(pause);
                last = Some(now);
            }
            Err(error) => {
                eprintln!("{error}");
                seen.failed += 1;
            }
        }
        if is_last {
            break;
        }
        tokio::time::sleep(PAUSE).await;
    }
    Ok(seen)
}
