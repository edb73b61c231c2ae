//! The examples of release cd5f0c6 compile with this client, and its tour runs. Never edit these files.

#![allow(deprecated)]

use synod_tests::running::Dev;

#[rustfmt::skip]
#[expect(dead_code, reason = "only compiled")]
#[path = "cd5f0c6/examples/endurance.rs"]
mod endurance;

#[rustfmt::skip]
#[expect(dead_code, reason = "only compiled")]
#[path = "cd5f0c6/examples/readme.rs"]
mod readme;

#[rustfmt::skip]
#[expect(dead_code, reason = "the test replaces `main`")]
#[path = "cd5f0c6/examples/tour.rs"]
mod tour;

#[tokio::test]
#[cfg_attr(short_effort, ignore = "needs the full effort")]
async fn tour_of_cd5f0c6_runs_with_this_client() {
    let dir = tempfile::tempdir().unwrap();
    let dev = Dev::ready(dir.path(), &[]).await;
    let mut out = Vec::new();
    tour::tour(&dev.client().await.default_group().await.unwrap(), &mut out).await.unwrap();
    let out = String::from_utf8(out).unwrap();
    for text in [
        "you are visitor 1",
        "100 increments at once make 100",
        "a late update is refused",
        " went, at position",
        "in order: blue, green",
        "Held under fence",
        "nobody else gets it",
        "ben takes over",
    ] {
        assert!(out.contains(text), "\"{text}\" is missing:\n{out}");
    }
    assert!(dev.stop().await.status.success());
}
