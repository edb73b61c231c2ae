//! Stores backups. A backup that was interrupted continues where it stopped.

use std::io::Cursor;

use bytes::Bytes;
use synod_client::objects::Info;
use synod_client::{Client, Group, Result};
use synod_harness::{eventually, soon};
use tokio::io::{AsyncRead, AsyncWriteExt as _, duplex};

use super::process;

const DAY: &str = "2026-12-22";

/// Stores the backup of a day, and replaces the previous one when it is complete.
async fn back_up(group: &Group, day: &str, content: impl AsyncRead + Send + Unpin + 'static) -> Result<Info> {
    group.objects("backups").put("latest", content).upload_id(day).chunk_bytes(10_000).await
}

async fn restore(group: &Group) -> Result<Option<Bytes>> {
    match group.objects("backups").get("latest").await? {
        Some(backup) => backup.into_bytes().await.map(Some),
        None => Ok(None),
    }
}

#[tokio::test]
async fn interrupted_backup_continues_and_the_old_one_stays_until_the_end() {
    let client = Client::embedded().await.unwrap();
    let group = client.default_group().await.unwrap();
    let old = back_up(&group, "2026-12-21", &b"old"[..]).await.unwrap();
    let content: Vec<u8> = (0..200_000_u32).map(|number| (number / 7) as u8).collect();

    // This process ends after it has sent the first half.
    let (failing, other) = process(&client).await;
    let (mut disk, half) = duplex(10_000);
    let upload = tokio::spawn(async move { back_up(&other, DAY, half).await });
    disk.write_all(&content[..100_000]).await.unwrap();
    let backups = group.objects("backups");
    eventually("half of the backup", async || backups.uploaded(DAY).await.unwrap() == 100_000).await;
    upload.abort();
    failing.close().await;
    assert_eq!(restore(&group).await.unwrap().unwrap(), "old");

    let stored = soon("the rest", back_up(&group, DAY, Cursor::new(content.clone()))).await.unwrap();
    assert!(stored.size == 200_000 && stored.version > old.version);
    assert!(restore(&group).await.unwrap().unwrap() == content, "the content is complete and in order");
    assert_eq!(backups.uploaded(DAY).await.unwrap(), 0);
}
