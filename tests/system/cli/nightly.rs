//! Runs the container of the CronJob in `docs/jobs.md` as the kubelet would.

use std::time::Duration;

use serde_json::json;
use serde_yaml::Value;
use synod_tests::manual::pages::Page;

use super::synod::{Synod, words};

/// The field of a pod that names its Job. Kubernetes derives that name from the scheduled time.
const JOB_NAME: &str = "metadata.labels['batch.kubernetes.io/job-name']";

fn cron_job() -> Value {
    let page = Page::read("docs/jobs.md");
    let mut manifests = page.blocks("yaml").map(|block| serde_yaml::from_str::<Value>(block).unwrap());
    manifests.find(|manifest| manifest["kind"] == "CronJob").unwrap()
}

/// The arguments for the entry point of the image, in a pod of this Job.
fn arguments(container: &Value, job: &str) -> Vec<String> {
    assert!(container["command"].is_null(), "the image has only its entry point, and no shell");
    let [variable] = &container["env"].as_sequence().unwrap()[..] else { panic!("{container:?}") };
    assert_eq!(variable["valueFrom"]["fieldRef"]["fieldPath"], JOB_NAME);
    let reference = format!("$({})", variable["name"].as_str().unwrap());
    let written = container["args"].as_sequence().unwrap().iter().map(|argument| argument.as_str().unwrap());
    written.map(|argument| argument.replace(&reference, job)).collect()
}

#[test]
fn cron_job_has_a_time_zone_and_retries_only_within_the_duplicate_window() {
    let spec = &cron_job()["spec"];
    assert!(spec["timeZone"].as_str().unwrap().contains('/'));
    let job = &spec["jobTemplate"]["spec"];
    let seconds =
        [&spec["startingDeadlineSeconds"], &job["activeDeadlineSeconds"]].map(|it| it.as_u64().unwrap());
    let arguments = arguments(&job["template"]["spec"]["containers"][0], "");
    let window = arguments.iter().find_map(|argument| argument.strip_prefix("--duplicate-window=")).unwrap();
    let window: jiff::SignedDuration = window.parse().unwrap();
    assert!(Duration::from_secs(seconds.iter().sum()) < window.unsigned_abs());
}

#[tokio::test]
async fn retry_of_the_nightly_job_adds_nothing() {
    let (synod, manifest) = (Synod::start(1, 1).await, cron_job());
    let container = &manifest["spec"]["jobTemplate"]["spec"]["template"]["spec"]["containers"][0];
    let ids_after_pod_of = async |job: &str| {
        let arguments = arguments(container, job);
        let output = synod.run(&Vec::from_iter(arguments.iter().map(String::as_str))).await;
        assert_eq!(output.code, 0, "{output:?}");
        let jobs = synod.json(&words("queue list reports --all")).await;
        json!(Vec::from_iter(jobs.as_array().unwrap().iter().map(|job| &job["message_id"])))
    };
    let (tonight, tomorrow) = ("daily-report-29985240", "daily-report-29986680");
    assert_eq!(ids_after_pod_of(tonight).await, json!([tonight]));
    assert_eq!(ids_after_pod_of(tonight).await, json!([tonight]));
    synod.line("queue receive reports").await;
    assert_eq!(ids_after_pod_of(tonight).await, json!([]));
    assert_eq!(ids_after_pod_of(tomorrow).await, json!([tomorrow]));
}
