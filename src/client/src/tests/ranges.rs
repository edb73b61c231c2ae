//! Tests of listings by range.

use std::ops::Bound::{self, Excluded, Included, Unbounded};
use std::ops::RangeBounds as _;

use futures::StreamExt as _;
use futures::stream::BoxStream;

use crate::{Client, Result, Span};

/// Sorted. Contains the closest neighbors of "b", and the characters on both sides of the surrogates.
const KEYS: [&str; 9] = ["a", "a\u{10ffff}z", "b", "b\0", "ba", "c", "d", "\u{d7ff}", "\u{e000}"];

async fn all<T>(items: BoxStream<'static, Result<T>>) -> Vec<T> {
    items.map(|item| item.unwrap()).collect().await
}

#[tokio::test]
async fn collections_list_exactly_the_keys_in_a_range_in_order() {
    let client = Client::embedded().partitions(3).await.unwrap();
    let group = client.default_group().await.unwrap();
    let (map, set, objects) = (group.map("map"), group.set("set"), group.objects("objects"));
    let (multimap, hash) = (group.multimap("multimap"), group.hash("hash"));
    for key in KEYS {
        map.put(key, "").await.unwrap();
        set.add(key).await.unwrap();
        multimap.add(key, KEYS).await.unwrap();
        hash.set(key, KEYS.map(|name| (name, "1"))).await.unwrap();
    }
    let ranges: [(Bound<&str>, Bound<&str>); 7] = [
        (Unbounded, Unbounded),
        (Included("b"), Excluded("c")),
        (Excluded("b"), Included("c")),
        (Unbounded, Included("b")),
        (Included("bb"), Unbounded),
        (Included("\u{e000}"), Unbounded),
        (Included("d"), Excluded("a")),
    ];
    for range in ranges {
        let expected: Vec<&str> = KEYS.into_iter().filter(|key| is_in(range, key)).collect();
        let keys: Vec<_> = all(map.entries_in(range)).await.into_iter().map(|entry| entry.key).collect();
        assert_eq!(keys, expected, "{range:?}");
        let names: Vec<_> =
            all(hash.fields_in("a", range)).await.into_iter().map(|field| field.name).collect();
        assert_eq!(names, expected, "{range:?}");
        for keys in [
            set.elements_in(range),
            multimap.keys_in(range),
            multimap.get_in("a", range),
            hash.keys_in(range),
        ] {
            assert_eq!(all(keys).await, expected, "{range:?}");
        }
    }
    assert_eq!(all(hash.keys_in("ba"..).take(2).boxed()).await, ["ba", "c"]);
    let spans: [(Span, &[&str]); 6] = [
        (Span::from("b"..).limit(2), &["b", "b\0"]),
        (Span::from(..).limit(0), &[]),
        (Span::from(..""), &[]),
        (Span::from(.."ba").prefix("b"), &["b", "b\0"]),
        (Span::from(..).prefix("a\u{10ffff}"), &["a\u{10ffff}z"]),
        (Span::from(..).prefix("\u{d7ff}"), &["\u{d7ff}"]),
    ];
    for (span, expected) in spans {
        for keys in
            [set.elements_in(span.clone()), hash.keys_in(span.clone()), multimap.get_in("a", span.clone())]
        {
            assert_eq!(all(keys).await, expected, "{span:?}");
        }
    }

    for name in ["a", "b", "c", "d"] {
        objects.put(name, &b"content"[..]).await.unwrap();
    }
    let names: Vec<_> = all(objects.list_in("b".."d")).await.into_iter().map(|object| object.name).collect();
    assert_eq!(names, ["b", "c"]);
}

#[tokio::test]
async fn span_keeps_its_end_and_limit_across_pages() {
    let client = Client::embedded().partitions(1).await.unwrap();
    let multimap = client.default_group().await.unwrap().multimap("multimap");
    let values: Vec<_> = (0..1_200).map(|number| format!("{number:04}")).collect();
    for some in values.chunks(100) {
        multimap.add("a", some.to_vec()).await.unwrap();
    }
    assert_eq!(all(multimap.get_in("a", "0010".."1100")).await, values[10..1_100]);
    assert_eq!(all(multimap.get_in("a", Span::from(..).limit(1_001))).await, values[..1_001]);
}

fn is_in((start, end): (Bound<&str>, Bound<&str>), key: &str) -> bool {
    let range = (start.map(str::to_owned), end.map(str::to_owned));
    range.contains(&key.to_owned())
}

#[tokio::test]
async fn sequences_list_exactly_the_positions_in_a_range() {
    let client = Client::embedded().partitions(1).await.unwrap();
    let group = client.default_group().await.unwrap();
    let (list, map, stream) = (group.list("list"), group.indexed_map("map"), group.stream("stream"));
    for value in ["a", "b", "c", "d", "e"] {
        list.append([value]).await.unwrap();
        map.append(value, value).await.unwrap();
        stream.publish("subject", value).await.unwrap();
    }
    assert_eq!(all(list.values_in(1..3)).await, ["b", "c"]);
    assert_eq!(all(list.values_in(4..9)).await, ["e"]);
    let indexes: Vec<_> = all(map.entries_in(2..4, None)).await.iter().map(|entry| entry.index).collect();
    assert_eq!(indexes, [2, 3]);
    let indexes: Vec<_> = all(map.entries_in(3..9, Some(2))).await.iter().map(|entry| entry.index).collect();
    assert_eq!(indexes, [3, 4]);
    assert!(all(list.values_in(2..2)).await.is_empty());
    assert!(stream.remove(3).await.unwrap());
    let sequences: Vec<_> =
        all(stream.messages_in(2..5)).await.iter().map(|message| message.sequence).collect();
    assert_eq!(sequences, [2, 4]);
}
