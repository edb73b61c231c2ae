//! A pod that writes constantly while a test changes its group, and checks the result at the end.

use serde_json::Value;

use crate::kubectl::{Namespace, wait_until};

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
