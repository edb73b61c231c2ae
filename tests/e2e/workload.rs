//! A pod that writes constantly while a test changes its group, and checks the result at the end.

use serde_json::Value;
use synod_harness::eventually_blocking_within;

use crate::kubectl::{Namespace, TIMEOUT, get, wait_until};

const POD: &str = "workload";

/// Runs a workload that writes before, during and after a change. Panics if a write was lost, executed twice or failed.
pub(crate) fn under_load(namespace: &Namespace, what: &str, change: impl FnOnce()) {
    namespace.start_pod(POD, "localhost/endurance:e2e", &["-"]);
    let pod = format!("pod/{POD}");
    namespace.wait(&pod, |pod| pod["status"]["phase"] != "Pending");
    wait_until("the first write", || {
        let (_, log) = namespace.try_kubectl(&["logs", POD], None);
        if log.contains("is writing") { Ok(()) } else { Err(log) }
    });
    change();
    assert_eq!(namespace.get(&pod)["status"]["phase"], "Running", "the workload ended too early: {what}");
    let (is_stopped, output) = namespace.try_kubectl(&["attach", "--stdin", POD], Some("\n"));
    assert!(is_stopped, "{output}");
    let log = namespace.finish_pod(POD);
    namespace.kubectl(&["delete", &pod]);
    let result: Value = log.lines().find_map(|line| serde_json::from_str(line).ok()).expect(&log);
    println!("{what}: {result}");
    assert!(result["acknowledged"].as_u64() > Some(0), "{result}");
    assert!(["lost", "doubled", "failed"].iter().all(|count| result[count] == 0), "{what}: {log}");
}

/// Puts keys with 100 kB each into a map that spans all partitions.
pub(crate) fn fill(namespace: &Namespace, keys: usize) {
    let operator = get("synod-system", "deployment/synod-operator");
    let image = operator["spec"]["template"]["spec"]["containers"][0]["image"].as_str().unwrap();
    // The command fails unless an operation ends during its measurement.
    let measurement = "--mix=get=1 --rate=10 --warmup-s=0 --duration-s=3";
    let command =
        format!("bench --fill --keys={keys} --value-bytes=100000 --clients=4 --timeout=60s {measurement}");
    namespace.run_pod("fill", image, &Vec::from_iter(command.split(' ')));
    namespace.kubectl(&["delete", "pod/fill"]);
}

/// The number of keys in that map. DNS can have the previous address of a pod for 30 seconds.
pub(crate) fn filled_keys(namespace: &Namespace) -> usize {
    let count = eventually_blocking_within(TIMEOUT, "the length of the map", || {
        let (succeeded, output) = namespace.try_synod(&["map", "len", "bench", "--application=synod-bench"]);
        if succeeded { Ok(output) } else { Err(output) }
    });
    count.trim().parse().expect(&count)
}
