//! Finds out whether an import would make a cache evict entries, a stream discard messages, or stored entries expire.

use std::collections::{HashMap, HashSet};

use bytes::Bytes;
use futures::{StreamExt as _, TryStreamExt as _, future, stream};
use synod_client::Result;
use synod_client::internal::partition_count;
use synod_proto::primitive::v1::Eviction;
use synod_proto::primitive::v1::options::OfType;
use synod_proto::stream::v1::{Options, Retention};

use super::entry::{Entry, text};
use super::{Collection, excerpt};
use crate::commands::verbs::Call;

/// What a message of a stream takes in addition to its subject, headers and payload.
const MESSAGE_BYTES: usize = 64;

/// Describes the loss, if there would be one. `options` are those after the import.
pub(super) async fn loss(
    collection: &Collection,
    call: Call<'_>,
    options: Option<&OfType>,
    new: impl Iterator<Item = Entry>,
) -> Result<Option<String>> {
    let eviction = match (options, collection) {
        (Some(OfType::Map(options)), _) => options.eviction,
        (Some(OfType::Hash(options)), _) => options.eviction,
        (Some(OfType::Stream(options)), Collection::Stream(stream)) => {
            return of_stream(stream, options, new).await;
        }
        _ => None,
    };
    let Some(Eviction { max_entries, max_bytes, .. }) =
        eviction.filter(|it| it.max_entries > 0 || it.max_bytes > 0)
    else {
        return Ok(None);
    };
    // The size of each field of each key. A new entry replaces a stored one.
    let mut keys = HashMap::<Vec<u8>, HashMap<Vec<u8>, usize>>::new();
    let all = collection.entries().chain(stream::iter(new.map(Ok)));
    all.try_for_each(|Entry { cells: [key, second, third], .. }| {
        let field = if matches!(collection, Collection::Hash(_)) { second.to_vec() } else { Vec::new() };
        keys.entry(key.to_vec()).or_default().insert(field, second.len() + third.len());
        future::ok(())
    })
    .await?;
    // A key has the same partition in all types.
    let (map, mut usage) = (call.map(), HashMap::<_, [u64; 2]>::new());
    for (key, fields) in keys {
        let [entries, bytes] = usage.entry(map.partition_of(&text(&key))).or_default();
        *entries += 1;
        *bytes += (key.len() + fields.values().sum::<usize>()) as u64;
    }
    let share = |limit: u64| limit.div_ceil(partition_count(call.group));
    Ok(usage.into_values().find_map(|[entries, bytes]| {
        let excess = exceeded("--max-entries", entries, share(max_entries)).or(exceeded(
            "--max-bytes",
            bytes,
            share(max_bytes),
        ))?;
        Some(format!("the cache would evict entries, because one partition exceeds its share: {excess}"))
    }))
}

/// The TTL of a whole key or list also ends the stored entries that the file does not replace.
pub(super) async fn loss_by_ttl(
    collection: &Collection,
    new: impl Iterator<Item = Entry>,
) -> Result<Option<String>> {
    if collection.entries().try_next().await?.is_none() {
        return Ok(None);
    } else if matches!(collection, Collection::List(_)) {
        return Ok(Some(
            "the values that the list has already would expire with those of the file".to_owned(),
        ));
    }
    let mut stored = collection.entries();
    let mut expiring = HashMap::<Bytes, HashSet<Bytes>>::new();
    for Entry { cells: [key, second, _], .. } in new.filter(|entry| entry.parent_expires_at.is_some()) {
        expiring.entry(key).or_default().insert(second);
    }
    while let Some(Entry { cells: [key, second, _], .. }) = stored.try_next().await? {
        if expiring.get(&key).is_some_and(|replaced| !replaced.contains(&second)) {
            return Ok(Some(format!(
                "the key {} has other entries, which would expire with those of the file",
                excerpt(key)
            )));
        }
    }
    Ok(None)
}

fn exceeded(option: &str, needed: u64, limit: u64) -> Option<String> {
    (limit > 0 && needed > limit).then(|| format!("{option} allows {limit}, but {needed} are needed"))
}

async fn of_stream(
    stream: &synod_client::Stream,
    options: &Options,
    new: impl Iterator<Item = Entry>,
) -> Result<Option<String>> {
    let mut info = stream.info().await?;
    let mut new = new.peekable();
    if options.retention() == Retention::Interest && info.consumers == 0 && new.peek().is_some() {
        return Ok(Some(
            "the stream would discard all messages, because it has no consumers: set its options with `stream configure --retention interest`, and then create them"
                .to_owned(),
        ));
    }
    let mut subjects = HashMap::<Bytes, u64>::new();
    for entry in new {
        let headers = entry.headers.iter().map(|(name, value)| name.len() + value.len()).sum::<usize>();
        info.messages += 1;
        info.bytes += (entry.bytes() + headers + MESSAGE_BYTES) as u64;
        *subjects.entry(Bytes::copy_from_slice(&entry.cells[0])).or_default() += 1;
    }
    if options.max_messages_per_subject > 0 {
        let mut stored = stream.messages(0);
        while let Some(message) = stored.try_next().await? {
            subjects.entry(message.subject.into()).and_modify(|count| *count += 1);
        }
    }
    let of_subject = subjects.into_values().max().unwrap_or(0);
    let excess = exceeded("--max-messages", info.messages, options.max_messages)
        .or(exceeded("--max-bytes", info.bytes, options.max_bytes))
        .or(exceeded("--max-messages-per-subject", of_subject, options.max_messages_per_subject));
    Ok(excess.map(|excess| format!("the stream cannot keep all messages: {excess}")))
}
