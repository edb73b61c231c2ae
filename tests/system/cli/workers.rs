//! `queue run` and `stream run`, failed messages, and commands that are stopped while they wait.

use std::time::Duration;

use rustix::process::Signal;
use serde_json::{Value, json};
use synod_client::Client;
use synod_harness::DEADLINE;
use tokio::io::{AsyncBufReadExt as _, BufReader};
use tokio::time::timeout;

use super::synod::{Synod, end_with, words};

/// Runs a worker with a script, and returns the sorted lines of its output.
async fn work(synod: &Synod, worker: &str, script: &str) -> Vec<String> {
    let output =
        synod.run(&[&words(worker)[..], &["--until-empty", "--", "sh", "-c", script]].concat()).await;
    assert_eq!(output.code, 0, "{output:?}");
    let mut lines: Vec<_> = output.out.lines().map(str::to_owned).collect();
    lines.sort();
    lines
}

#[tokio::test]
async fn workers_retry_until_a_message_has_failed_and_redrive_returns_one() {
    let synod = Synod::start(1, 1).await;
    let script = r#"message=$(cat); echo "$message $SYNOD_DELIVERIES"; test "$message" = good"#;
    let attempts = ["bad 1", "bad 2", "good 1", "worse 1", "worse 2"];
    synod.line("queue push jobs good bad worse").await;
    assert_eq!(
        work(&synod, "queue run jobs -j 2 --max-deliveries 2 --retry-delay 10ms", script).await,
        attempts
    );
    let failed = synod.json(&words("queue failed jobs")).await;
    let id = failed.as_array().unwrap().iter().find(|dead| dead["value"] == "worse").unwrap()["id"]
        .as_str()
        .unwrap();
    synod.line(&format!("queue redrive jobs {id}")).await;
    assert_eq!(synod.run(&["queue", "redrive", "jobs", id]).await.code, 3);
    assert_eq!(work(&synod, "queue run jobs", "cat").await, ["worse"]);

    for message in ["old early", "a good", "b bad", "c other", "b worse"] {
        synod.line(&format!("stream publish log {message}")).await;
    }
    synod
        .line("stream create-consumer log c --filter old --filter a --filter b --from 2 --max-deliveries 2")
        .await;
    assert_eq!(synod.json(&words("stream consumers log")).await[0]["backlog"], 3);
    assert_eq!(work(&synod, "stream run log c --prefetch 5 --retry-delay 10ms", script).await, attempts);
    synod.line("stream redrive log c 5").await;
    let script = r#"echo "$SYNOD_STREAM $SYNOD_CONSUMER $SYNOD_SUBJECT $SYNOD_SEQUENCE""#;
    assert_eq!(work(&synod, "stream run log c", script).await, ["log c b 5"]);
    let mut failed = synod.json(&words("stream failed log c")).await;
    for field in ["failed_at", "time", "last_error"] {
        assert!(failed[0].as_object_mut().unwrap().remove(field).unwrap().is_string());
    }
    assert_eq!(
        failed,
        json!([{ "sequence": 3, "subject": "b", "value": "bad", "deliveries": 2, "cause": "rejected" }])
    );

    synod.line("queue push mail letter card").await;
    let worker = synod.run(&words("queue run mail --max-deliveries 1 --until-empty -- grep -q card")).await;
    assert!(worker.err.contains("the command failed with exit code 1"), "{worker:?}");
    let dead = synod.json(&words("queue list mail --all")).await;
    assert!(worker.err.contains(dead[0]["message_id"].as_str().unwrap()), "{worker:?} {dead}");
    assert!(!format!("{} {}", worker.err, dead[0]["last_error"]).contains("letter"), "{worker:?} {dead}");
    assert!(worker.err.contains("commands: 1 succeeded, 1 failed, 0 stopped\n"), "{worker:?}");
    synod.line("queue push private secret").await;
    let worker =
        synod.run(&words("queue run private --max-deliveries 1 --until-empty --hide-payload -- false")).await;
    assert!(worker.err.contains("exit code 1") && !worker.err.contains("secret"), "{worker:?}");

    synod.line("queue push jobs unstarted").await;
    assert_eq!(synod.run(&words("queue run jobs -- /no/such/program")).await.code, 127);
    assert_eq!(synod.line("queue pop jobs").await, "unstarted\n");
}

#[tokio::test]
async fn killed_worker_leaves_no_command_running() {
    let synod = Synod::start(1, 1).await;
    synod.line("stream create-consumer log c").await;
    for line in ["queue push jobs a b", "stream publish log s a", "stream publish log s b"] {
        synod.line(line).await;
    }
    // The input ends only after the watchdog knows the command. Its child ignores SIGTERM, too.
    let script = "trap '' TERM; cat >/dev/null; sleep 600 & echo started; wait";
    for worker in ["queue run jobs -j 2", "stream run log c -j 2"] {
        let mut child =
            synod.command(&[&words(worker)[..], &["--", "sh", "-c", script]].concat()).spawn().unwrap();
        let mut lines = BufReader::new(child.stdout.take().unwrap()).lines();
        for _ in 0..2 {
            assert_eq!(timeout(DEADLINE, lines.next_line()).await.unwrap().unwrap().unwrap(), "started");
        }
        child.kill().await.unwrap();
        // Each process of a command keeps the output open.
        assert_eq!(timeout(DEADLINE, lines.next_line()).await.expect(worker).unwrap(), None);
    }
}

#[tokio::test]
async fn worker_extends_its_message_and_stops_cleanly() {
    let synod = Synod::start(1, 1).await;
    synod.line("queue push jobs slow").await;
    assert_eq!(
        work(&synod, "queue run jobs -j 2 --visibility 3s", "echo $SYNOD_DELIVERIES; sleep 3.5").await,
        ["1"]
    );

    // The first command signals its worker and then finishes. The second one never finishes.
    for (grace, script, ready) in [
        ("60s", "kill $PPID; sleep 0.5", 1),
        ("0s", "kill $PPID; sleep 600", 2),
        ("unlimited", "kill $PPID; sleep 0.5", 1),
    ] {
        synod.line("queue push stopped a b").await;
        let worker =
            synod.run(&["queue", "run", "stopped", "--grace", grace, "--", "sh", "-c", script]).await;
        assert_eq!(worker.code, 0, "{worker:?}");
        let status = synod.json(&words("queue status stopped")).await;
        assert_eq!((&status["ready"], &status["received"]), (&json!(ready), &json!(0)));
        synod.line("queue clear stopped").await;
    }
}

#[tokio::test]
async fn signal_for_all_processes_is_no_failure_but_a_time_limit_is() {
    let synod = Synod::start(1, 1).await;
    for (options, script, dead) in [
        ("", "kill $PPID $$", 0),
        ("", "kill $PPID; exit 130", 0),
        ("", "kill $$", 1),
        ("--time-limit 100ms", "exec sleep 600", 1),
    ] {
        synod.line("queue push jobs work").await;
        let worker = format!("queue run jobs --until-empty --max-deliveries 1 {options} -- sh -c");
        let output = synod.run(&[&words(&worker)[..], &[script]].concat()).await;
        assert!(output.err.contains(&format!("{dead} failed, {} stopped", 1 - dead)), "{script}: {output:?}");
        let status = synod.json(&words("queue status jobs")).await;
        assert_eq!((&status["ready"], &status["dead"]), (&json!(1 - dead), &json!(dead)), "{script}");
        synod.line("queue clear jobs").await;
    }
}

#[tokio::test]
async fn stopped_command_takes_no_message() {
    let synod = Synod::start(1, 1).await;
    synod.line("stream create-consumer log c").await;
    let waiting = |status: &Value| status.get(0).unwrap_or(status)["waiting"].clone();
    for (command, status) in [
        ("queue receive jobs", "queue status jobs"),
        ("queue pop jobs", "queue status jobs"),
        ("stream fetch log c", "stream consumers log"),
    ] {
        for signal in [Some(Signal::TERM), None] {
            let mut child = synod.command(&words(&format!("{command} --wait 10m"))).spawn().unwrap();
            synod.wait_until(status, |status| waiting(status) == 1).await;
            let ended = match signal {
                Some(signal) => end_with(child, signal).await.status,
                None => {
                    drop(child.stdout.take());
                    timeout(DEADLINE, child.wait()).await.unwrap().unwrap()
                }
            };
            assert!(!ended.success());
            assert_eq!(waiting(&synod.json(&words(status)).await), 0, "{command} {signal:?}");
        }
    }

    // The pipe is full while the second message is written.
    synod.line("queue push jobs first").await;
    synod.run_with_input(&words("queue push jobs - third"), &[b'x'; 500_000]).await;
    let mut child = synod.command(&words("queue receive jobs --max 3")).spawn().unwrap();
    let mut output = BufReader::new(child.stdout.take().unwrap()).lines();
    assert_eq!(output.next_line().await.unwrap().unwrap(), "first");
    assert_eq!(end_with(child, Signal::TERM).await.status.code(), Some(143));
    let full = synod.shell("synod queue pop jobs --back > /dev/full").output().await.unwrap();
    assert_eq!(full.status.code(), Some(1), "{full:?}");
    let status = synod.json(&words("queue status jobs")).await;
    assert_eq!((&status["ready"], &status["received"]), (&json!(2), &json!(0)));
}

#[tokio::test]
async fn leader_withdraws_the_waits_of_a_connection_that_has_ended() {
    let synod = Synod::start(1, 1).await;
    synod.line("stream create-consumer log c").await;
    let (hour, (crash, crashed)) = (Duration::from_secs(3_600), tokio::sync::oneshot::channel::<()>());
    let builder = Client::builder().controller(synod.dev.controller_address()).session_timeout(hour);
    // The end of the runtime closes the connections, as the end of a process does. The session stays.
    let process = std::thread::spawn(move || {
        tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap().block_on(async {
            let group = builder.build().await.unwrap().default_group().await.unwrap();
            tokio::spawn(group.queue("jobs").receive().wait(hour).into_future());
            tokio::spawn(group.stream("log").existing_consumer("c").fetch().wait(hour).into_future());
            crashed.await.unwrap();
        });
    });
    let wait_for = async |waiting: u64| {
        synod.wait_until("queue status jobs", |status| status["waiting"] == waiting).await;
        synod.wait_until("stream consumers log", |consumers| consumers[0]["waiting"] == waiting).await;
    };
    wait_for(1).await;
    crash.send(()).unwrap();
    process.join().unwrap();
    wait_for(0).await;
}

#[tokio::test]
async fn messages_that_no_command_has_started_do_not_count_as_delivered() {
    let synod = Synod::start(1, 1).await;
    synod.line("queue configure jobs --max-deliveries 1").await;
    synod.line("queue push jobs 1 2 3 4 5").await;
    let mistyped = synod.run(&words("queue run jobs -j 3 -- ./no-such-command")).await;
    assert_ne!(mistyped.code, 0, "{mistyped:?}");
    let status = synod.json(&words("queue status jobs")).await;
    assert_eq!([&status["ready"], &status["dead"]], [5, 0], "{status}");

    let script = "echo started; exec sleep 600";
    let arguments = [&words("queue run jobs --prefetch 4 --grace 100ms -- sh -c")[..], &[script]].concat();
    let mut worker = synod.command(&arguments).spawn().unwrap();
    let mut lines = BufReader::new(worker.stdout.take().unwrap()).lines();
    timeout(DEADLINE, lines.next_line()).await.unwrap().unwrap();
    end_with(worker, Signal::TERM).await;
    assert_eq!(lines.next_line().await.unwrap(), None);
    let status = synod.json(&words("queue status jobs")).await;
    assert_eq!([&status["ready"], &status["dead"]], [5, 0], "{status}");
    let listed = synod.json(&words("queue list jobs")).await;
    let deliveries = listed.as_array().unwrap().iter().map(|job| job["deliveries"].as_u64().unwrap());
    assert_eq!(deliveries.sum::<u64>(), 1, "only the stopped command has started: {listed}");
}
