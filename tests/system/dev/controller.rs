//! The controller service of `synod dev`: list, watch, create and delete groups and primitives.

use futures::StreamExt as _;
use synod_client::ErrorCode;
use synod_client::controller::{GroupChange, PrimitiveAddress, Role};
use synod_harness::DEADLINE;
use synod_tests::running::Dev;
use tokio::time::timeout;

use super::manifests::{group, write};

/// Waits for a change that matches.
async fn change(
    changes: &mut (impl futures::Stream<Item = synod_client::Result<GroupChange>> + Unpin),
    matches: impl Fn(&str, &GroupChange) -> bool,
) {
    let search = async {
        while let Some(change) = changes.next().await {
            let change = change.unwrap();
            if matches(&change.group.as_ref().unwrap().name, &change) {
                return;
            }
        }
        panic!("the watch ended");
    };
    timeout(DEADLINE, search).await.expect("no matching change in time");
}

#[tokio::test]
async fn controller_lists_watches_creates_and_deletes_groups() {
    let dir = tempfile::tempdir().unwrap();
    let file = write(dir.path(), "group.yaml", &group("sample", 2, 3));
    let data = dir.path().join("data");
    let dev = Dev::ready(&data, &[&file]).await;
    let controller = dev.controller();

    let sample = dev.group_is_ready("sample").await;
    assert_eq!((sample.namespace.as_str(), sample.replicas, sample.slots), ("default", 3, 32_768));
    assert_eq!(sample.partitions.len(), 2);
    let nodes = dev.state().groups.remove(0).nodes;
    for partition in &sample.partitions {
        let leaders: Vec<_> =
            partition.members.iter().filter(|member| member.role() == Role::Leader).collect();
        assert!(
            leaders.len() == 1 && leaders[0].id == partition.leader && partition.term > 0,
            "{partition:?}"
        );
        let mut endpoints: Vec<_> = partition.members.iter().map(|member| member.endpoint.clone()).collect();
        endpoints.sort();
        let mut expected: Vec<_> =
            nodes.iter().map(|node| format!("127.0.0.1:{}", node.ports.client)).collect();
        expected.sort();
        assert_eq!(endpoints, expected);
    }

    let mut changes = controller.watch_groups("", "").await.unwrap();
    change(&mut changes, |name, change| name == "sample" && !change.deleted).await;
    let created = controller.create_group(group("other", 1, 1)).await.unwrap();
    assert_eq!((created.name.as_str(), created.ready), ("other", false));
    change(&mut changes, |name, change| name == "other" && change.group.as_ref().unwrap().ready).await;
    let names = |groups: Vec<synod_client::controller::Group>| -> Vec<_> {
        groups.into_iter().map(|group| group.name).collect()
    };
    assert_eq!(names(controller.groups("default").await.unwrap()), ["other", "sample"]);
    let again = controller.create_group(group("other", 1, 1)).await.unwrap_err();
    assert_eq!(again.code(), ErrorCode::AlreadyExists);
    let wrong = controller.create_group(group("wrong", 1, 2)).await.unwrap_err();
    assert!(wrong.message().contains("spec.replicas") && wrong.code() == ErrorCode::Invalid, "{wrong}");

    let client = dev.client().await;
    let other = client.group("other").await.unwrap();
    assert_eq!(other.counter("hits").increment(3).await.unwrap(), 3);
    client.close().await;
    assert!(dev.stop().await.status.success());

    // A group that was created through the service still runs after a restart.
    let dev = Dev::ready(&data, &[&file]).await;
    let controller = dev.controller();
    let mut changes = controller.watch_groups("default", "other").await.unwrap();
    let client = dev.client().await;
    let other = client.group("other").await.unwrap();
    assert_eq!(other.counter("hits").get().await.unwrap(), 3);
    client.close().await;
    controller.delete_group("default", "other").await.unwrap();
    change(&mut changes, |name, change| name == "other" && change.deleted).await;
    assert_eq!(names(controller.groups("").await.unwrap()), ["sample"]);
    let gone = controller.delete_group("default", "other").await.unwrap_err();
    assert_eq!(gone.code(), ErrorCode::NotFound);

    // A new group with the same name is empty.
    controller.create_group(group("other", 1, 1)).await.unwrap();
    let client = dev.client().await;
    let other = client.group("other").await.unwrap();
    assert_eq!(other.counter("hits").increment(1).await.unwrap(), 1);
}

#[tokio::test]
async fn deleted_group_can_be_restored_with_its_data() {
    let dir = tempfile::tempdir().unwrap();
    let file = write(dir.path(), "group.yaml", &group("sample", 1, 1));
    let data = dir.path().join("data");
    let dev = Dev::ready(&data, &[&file]).await;
    dev.controller().create_group(group("other", 2, 3)).await.unwrap();
    let client = dev.client().await;
    assert_eq!(client.group("other").await.unwrap().counter("hits").increment(3).await.unwrap(), 3);
    client.close().await;
    dev.controller().delete_group("default", "other").await.unwrap();
    dev.wait_for_stdout("restart with: synod dev --restore \"").await;
    let stdout = dev.stdout();
    let (_, deleted) = stdout.split_once("--restore \"").unwrap();
    let (deleted, _) = deleted.split_once('"').unwrap();
    dev.stop().await;

    let dev = Dev::ready(&data, &["--restore", deleted, &file]).await;
    let client = dev.client().await;
    assert_eq!(client.group("other").await.unwrap().counter("hits").get().await.unwrap(), 3);
    client.close().await;
    dev.stop().await;
    // The group is back, so its old directory no longer exists.
    let ended = Dev::start(&data, &["--restore", deleted, &file]).ended().await;
    assert_eq!(ended.status.code(), Some(1), "{ended:?}");
    assert!(ended.err.contains("is not the directory of a deleted group"), "{ended:?}");
}

fn primitive(name: &str, kind: &str) -> String {
    format!(
        "apiVersion: synod.dev/v1alpha1\nkind: Primitive\nmetadata: {{name: {name}}}\nspec: {{group: sample, kind: {kind}}}\n"
    )
}

#[tokio::test]
async fn controller_lists_creates_and_deletes_primitives() {
    let dir = tempfile::tempdir().unwrap();
    let text = format!("{}---\n{}", group("sample", 2, 1), primitive("users", "Map"));
    let file = write(dir.path(), "group.yaml", &text);
    let dev = Dev::ready(&dir.path().join("data"), &[&file]).await;
    assert!(dev.stdout().contains("primitives  users (Map)"), "{}", dev.stdout());
    let controller = dev.controller();
    let list = async || {
        let found = controller.primitives("default", "sample", "").await.unwrap();
        found.into_iter().map(|it| format!("{} {}", it.kind, it.name)).collect::<Vec<_>>()
    };
    assert_eq!(list().await, ["map users"]);
    let created = controller.create_primitive(primitive("hits", "Counter")).await.unwrap();
    assert_eq!((created.kind.as_str(), created.partitions.len()), ("counter", 1));
    assert_eq!(list().await, ["counter hits", "map users"]);
    let taken = controller.create_primitive(primitive("hits", "Map")).await.unwrap_err();
    assert!(taken.message().contains("\"hits\" is already used by an existing counter"), "{taken}");
    let hits =
        PrimitiveAddress { kind: "counter".into(), name: "hits".into(), ..PrimitiveAddress::default() };
    assert_eq!(controller.primitive(hits.clone()).await.unwrap().name, "hits");
    controller.delete_primitive(hits.clone()).await.unwrap();
    assert_eq!(controller.primitive(hits).await.unwrap_err().code(), ErrorCode::NotFound);
    assert_eq!(list().await, ["map users"]);
}
