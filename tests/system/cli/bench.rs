//! `synod bench`.

use super::synod::Synod;

/// An operation that fails halfway looks fast.
#[tokio::test]
async fn every_operation_succeeds() {
    let synod = Synod::start(1, 1).await;
    let rejected = synod.run(&["bench", "--mix=unknown"]).await.err;
    let names = rejected.lines().next().unwrap().split_once(": use ").unwrap().1.replace(' ', "");
    let report = synod
        .json(&["bench", "-q", "--mix", &names, "--clients=128", "--warmup-s=0", "--duration-s=3"])
        .await;
    assert_eq!(report["optimized"], !synod.run(&["--version"]).await.out.contains("unoptimized"));
    let operations = report["operations"].as_array().unwrap();
    assert_eq!(operations.len(), names.split(',').count());
    for operation in operations {
        assert_eq!(operation["failed"], 0, "{report:#}");
    }
    assert!(operations.iter().any(|operation| operation["perSecond"].as_f64().unwrap() > 0.0));
}
