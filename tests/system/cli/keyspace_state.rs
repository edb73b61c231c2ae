//! The life cycle of the keyspace of etcd clients, in `synod keyspace` and `synod status`.

use serde_json::json;

use super::synod::{Synod, words};

async fn wait_for_notice(synod: &Synod, expected: Option<&str>) {
    synod
        .wait_until("status", |groups| {
            let text = groups.to_string();
            groups[0]["ready"] == true && expected.map_or(!text.contains("keyspace"), |it| text.contains(it))
        })
        .await;
}

#[tokio::test]
async fn status_stays_ready_and_names_a_keyspace_that_does_not_serve() {
    let synod = Synod::with_spec("partitions: 2, replicas: 1, etcd: {awaitImport: true}").await;
    wait_for_notice(&synod, Some("awaiting an import")).await;
    assert_eq!(synod.line("status").await.matches("keyspace \"etcd\" is awaiting an import").count(), 1);
    assert_eq!(synod.json(&words("keyspace state etcd")).await["state"], "unused");
    assert_eq!(synod.run(&words("keyspace freeze etcd")).await.code, 4);

    synod.line("keyspace put etcd a 1").await;
    wait_for_notice(&synod, None).await;
    for _ in 0..2 {
        assert_eq!(synod.line("keyspace freeze etcd").await, "2\n");
    }
    wait_for_notice(&synod, Some("is frozen")).await;
    let frozen = json!({"state": "frozen", "revision": 2, "keys": 1, "stage": null});
    assert_eq!(synod.json(&words("keyspace state etcd")).await, frozen);
    assert_eq!(synod.run(&words("keyspace put etcd a 2")).await.code, 4);

    synod.line("keyspace unfreeze etcd").await;
    assert_eq!(synod.line("keyspace put etcd a 2").await, "3\n");
    assert_eq!(
        words(&synod.line("keyspace state etcd").await),
        words("STATE REVISION KEYS STAGE serving 3 1 -")
    );
    wait_for_notice(&synod, None).await;
}
