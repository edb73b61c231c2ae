//! Resizes photos. Workers take the photos from a queue, and a photo that no worker can resize is set aside.

use std::time::Duration;

use futures::TryStreamExt as _;
use synod_client::queue::JobState;
use synod_client::{Client, Group, Queue, Result};
use synod_harness::{check, eventually, soon};

use super::process;

/// How long a worker has for one photo.
const VISIBILITY: Duration = Duration::from_secs(600);

const MOMENT: Duration = Duration::from_millis(300);

/// Resizes photos until there are none for `wait`.
async fn work(photos: &Queue, resized: &synod_client::Set, wait: Duration) -> Result<()> {
    loop {
        let received = photos.receive().visibility(VISIBILITY).max_deliveries(2).wait(wait).await?;
        let Some(photo) = received.into_iter().next() else { return Ok(()) };
        match std::str::from_utf8(&photo.value) {
            Ok(name) => {
                resized.add(name).await?;
                photo.acknowledge().await?;
            }
            Err(_) => {
                photo.reject(None, "the name is not UTF-8").await?;
            }
        }
    }
}

async fn resized(group: &Group) -> Vec<String> {
    group.set("resized").elements().try_collect().await.unwrap()
}

#[tokio::test]
async fn photo_of_a_slow_worker_is_resized_by_another_one() {
    let client = Client::embedded().await.unwrap();
    let group = client.default_group().await.unwrap();
    let photos = group.queue("photos");
    photos.push(["1.jpg", "2.jpg"]).await.unwrap();
    photos.push(["urgent.jpg"]).priority(9).await.unwrap();

    // This worker takes a photo, and is then too slow.
    let (_slow, other) = process(&client).await;
    let taken = other.queue("photos").receive().visibility(MOMENT).await.unwrap();
    assert_eq!(taken[0].value, "urgent.jpg");

    let set = group.set("resized");
    eventually("all photos are resized", async || {
        work(&photos, &set, MOMENT).await.unwrap();
        check(resized(&group).await, |names| *names == ["1.jpg", "2.jpg", "urgent.jpg"])
    })
    .await;
    assert!(!taken[0].acknowledge().await.unwrap(), "the photo belongs to another worker now");
}

#[tokio::test]
async fn photo_that_cannot_be_resized_is_set_aside() {
    let client = Client::embedded().await.unwrap();
    let group = client.default_group().await.unwrap();
    let photos = group.queue("photos");
    photos.push([&b"\xff.jpg"[..], b"1.jpg"]).await.unwrap();
    let set = group.set("resized");
    soon("the other photo", work(&photos, &set, MOMENT)).await.unwrap();
    assert_eq!(resized(&group).await, ["1.jpg"]);
    let dead: Vec<_> = photos.jobs(JobState::Dead).try_collect().await.unwrap();
    assert_eq!((dead.len(), &*dead[0].value, dead[0].record.deliveries), (1, &b"\xff.jpg"[..], 2));
    // After the workers were repaired, the photo gets another chance.
    assert_eq!((photos.redrive().await.unwrap(), photos.status().await.unwrap().ready), (1, 1));
}
