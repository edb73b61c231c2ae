//! The settings of a service: each server follows them, and a change can be reverted.

use bytes::Bytes;
use futures::{StreamExt as _, TryStreamExt as _};
use synod_client::keyspace::Keys;
use synod_client::{Client, ErrorCode, Keyspace, Result};
use synod_harness::soon;

use super::process;

/// Sets the previous value of a setting again. Returns `false` if there is none, or another client has changed the setting in
/// the meantime.
async fn revert(settings: &Keyspace, name: &'static str) -> Result<bool> {
    let versions: Vec<_> = settings.history(name).take(2).try_collect().await?;
    let [Some(current), Some(previous)] = [0, 1].map(|at| versions.get(at)?.entry.clone()) else {
        return Ok(false);
    };
    match settings.put(name, previous.value).if_revision(current.revision).await {
        Err(error) if error.code() == ErrorCode::Conflict => Ok(false),
        reverted => reverted.map(|_| true),
    }
}

#[tokio::test]
async fn servers_see_every_change_in_order_also_after_a_restart() {
    let client = Client::embedded().await.unwrap();
    let settings = client.default_group().await.unwrap().keyspace("settings");
    let first = settings.put("log/level", "info").await.unwrap();
    settings.put("log/level", "debug").await.unwrap();
    settings.put("other", "1").await.unwrap();
    assert!(revert(&settings, "log/level").await.unwrap());
    assert!(!revert(&settings, "missing").await.unwrap());

    // The server has seen the first revision before its restart.
    let (_server, server) = process(&client).await;
    let changes = server.keyspace("settings").watch(Keys::prefix("log/"), Some(first));
    let seen: Vec<_> = soon("the changes", changes.take(2).try_collect::<Vec<_>>()).await.unwrap();
    let values: Vec<_> = seen.into_iter().map(|change| change.entry.unwrap().value).collect();
    assert_eq!(values, [Bytes::from("debug"), Bytes::from("info")]);
}
