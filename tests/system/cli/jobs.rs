//! Runs the three jobs of `docs/jobs.md` and `docs/cli.md`, and kills the leader while each is in progress.

use serde_json::Value;
use synod_harness::DEADLINE;
use tokio::io::{AsyncBufReadExt as _, BufReader};
use tokio::time::timeout;

use super::synod::{Synod, words};

const PAGES: &str = concat!(include_str!("../../../docs/jobs.md"), include_str!("../../../docs/cli.md"));

/// The commands of the first example under a heading, each with its output.
fn example(heading: &str) -> Vec<(&'static str, &'static str)> {
    let section = PAGES.split_once(&format!("\n## {heading}\n")).unwrap().1;
    let block = section.split_once("```console\n$ ").unwrap().1.split_once("\n```").unwrap().0;
    block.split("\n$ ").map(|step| step.split_once('\n').unwrap_or((step, ""))).collect()
}

async fn run(synod: &Synod, (command, shown): (&str, &str)) {
    let output = timeout(DEADLINE, synod.shell(command).output()).await.expect(command).unwrap();
    assert!(output.status.success(), "{command}: {output:?}");
    assert_eq!(String::from_utf8_lossy(&output.stdout).trim(), shown, "{command}");
}

/// Waits until all members are ready, and returns the leader.
async fn leader(synod: &Synod) -> String {
    let found = std::cell::RefCell::new(None);
    let is_ready = |group: &Value| {
        let partition = &group["partitions"][0];
        *found.borrow_mut() = partition["leader"].as_str().map(str::to_owned);
        found.borrow().is_some()
            && partition["members"].as_array().unwrap().iter().all(|member| member["ready"] == true)
    };
    synod.wait_until("group get", is_ready).await;
    found.into_inner().unwrap()
}

/// Runs an example. Kills the leader as soon as `probe` shows that the second command has started.
async fn run_with_failover(synod: &Synod, heading: &str, probe: &str, has_started: fn(&Value) -> bool) {
    let (steps, leader) = (example(heading), leader(synod).await);
    run(synod, steps[0]).await;
    let kill = async {
        synod.wait_until(probe, has_started).await;
        synod.kill_node(&leader).await;
    };
    tokio::join!(run(synod, steps[1]), kill);
    for step in &steps[2..] {
        run(synod, *step).await;
    }
}

#[tokio::test]
async fn jobs_of_the_manual_survive_the_loss_of_the_leader() {
    let synod = Synod::start(1, 3).await;
    run_with_failover(&synod, "Run a pool of workers", "queue status jobs", |status| status["ready"] != 40)
        .await;
    run_with_failover(&synod, "Load and save a collection", "map len accounts", |len| len["count"] != 0)
        .await;

    let (steps, leader) = (example("Follow a stream"), leader(&synod).await);
    run(&synod, steps[0]).await;
    let mut follower = synod.shell(&format!("exec {}", steps[1].0)).spawn().unwrap();
    let mut lines = BufReader::new(follower.stdout.take().unwrap()).lines();
    let mut next = async || timeout(DEADLINE, lines.next_line()).await.unwrap().unwrap().unwrap();
    assert_eq!(next().await + "\n^C", steps[1].1);
    for number in 0..6 {
        if number == 3 {
            synod.kill_node(&leader).await;
        }
        let published =
            synod.run(&words(&format!("stream publish events door.open {number} --timeout 60s"))).await;
        assert_eq!(published.code, 0, "{published:?}");
    }
    for number in 0..6 {
        assert_eq!(next().await, number.to_string());
    }
    drop(lines);
    let ended = timeout(DEADLINE, follower.wait()).await.expect("a closed pipe ends the wait").unwrap();
    assert_eq!(ended.code(), Some(141));
}
