//! Random collections of every type go through `export` and `import` in every format. The Rust client compares the copies.

use std::collections::BTreeSet;
use std::time::Duration;

use bytes::Bytes;
use futures::TryStreamExt as _;
use futures::future::join_all;
use futures::stream::BoxStream;
use rand::rngs::SmallRng;
use rand::seq::IndexedRandom as _;
use rand::{RngExt as _, SeedableRng as _};
use synod_client::keyspace::Keys;
use synod_client::queue::JobState;
use synod_client::stream::NewMessage;
use synod_client::{Group, PrimitiveKind};
use synod_effort::by_effort;

use super::synod::{Synod, words};

/// The types, and options that must not change the entries that have no TTL.
const KINDS: [(PrimitiveKind, &str); 9] = [
    (PrimitiveKind::Map, "--max-entries 9000 --policy oldest --default-ttl 99h"),
    (PrimitiveKind::Set, "--default-ttl 99h"),
    (PrimitiveKind::Hash, "--max-bytes 9Mi --default-ttl 99h"),
    (PrimitiveKind::MultiMap, "--max-len 900 --default-ttl 99h"),
    (PrimitiveKind::List, "--max-len 900 --default-ttl 99h"),
    (PrimitiveKind::IndexedMap, "--max-len 900 --default-ttl 99h"),
    (PrimitiveKind::Keyspace, "--history 3 --max-age 1h"),
    (PrimitiveKind::Queue, "--max-deliveries 7 --max-rate 5 --default-ttl 99h"),
    (PrimitiveKind::Stream, "--subject s.> --max-messages 900 --reject-new"),
];

/// The names of the files, and the options of their exports.
const FORMATS: [(&str, &str); 4] =
    [("a.jsonl", ""), ("b.json", "--format json"), ("c.csv", ""), ("d.tsv", "--verbatim")];

/// What is special in some format.
const PIECES: [&str; 20] = [
    "a",
    "é",
    "😀",
    "\u{feff}",
    "\u{202e}",
    " ",
    ",",
    ";",
    "\t",
    "\n",
    "\r\n",
    "\"",
    "'",
    "\\",
    "=1+1",
    "-",
    "1.10",
    "null",
    "value",
    "{\"a\": [1]}",
];

const HOUR: Duration = Duration::from_hours(1);

struct Random(SmallRng);

impl Random {
    fn text(&mut self) -> String {
        (0..self.0.random_range(0..4)).map(|_| *PIECES.choose(&mut self.0).unwrap()).collect()
    }

    fn bytes(&mut self) -> Bytes {
        if self.0.random_bool(0.2) { self.0.random::<[u8; 3]>().to_vec().into() } else { self.text().into() }
    }

    /// Whole hours, so that the time of the test does not matter.
    fn ttl(&mut self) -> Option<Duration> {
        self.0.random_bool(0.5).then(|| HOUR * self.0.random_range(3..9))
    }
}

fn hours(left: Option<Duration>) -> Option<u64> {
    left.map(|left| (left + HOUR / 2).as_secs() / HOUR.as_secs())
}

fn with<T>(request: T, ttl: Option<Duration>, set: fn(T, Duration) -> T) -> T {
    ttl.into_iter().fold(request, set)
}

async fn fill(group: &Group, kind: PrimitiveKind, name: &str, random: &mut Random, count: usize) {
    let keys = BTreeSet::from_iter((0..count).map(|number| format!("{}{number}", random.text())));
    for (number, key) in keys.into_iter().enumerate() {
        let (value, ttl) = (random.bytes(), random.ttl());
        // Hashes and multimaps have several entries under a key.
        let parent = format!("={}", number % 4);
        match kind {
            PrimitiveKind::Map => {
                with(group.map(name).put(key, value), ttl, |it, ttl| it.ttl(ttl)).await.map(drop)
            }
            PrimitiveKind::Set => with(group.set(name).add(key), ttl, |it, ttl| it.ttl(ttl)).await.map(drop),
            PrimitiveKind::Hash => {
                let set = with(group.hash(name).set(parent, [(key, value)]), ttl, |it, ttl| it.ttl(ttl));
                with(set, number.is_multiple_of(2).then_some(HOUR * 20), |it, ttl| it.key_ttl(ttl))
                    .await
                    .map(drop)
            }
            PrimitiveKind::MultiMap => {
                group.multimap(name).add(&parent, [key]).await.unwrap();
                group.multimap(name).expire(parent, ttl).await.map(drop)
            }
            PrimitiveKind::List => {
                group.list(name).append([value]).await.unwrap();
                group.list(name).expire(ttl).await
            }
            PrimitiveKind::IndexedMap => {
                with(group.indexed_map(name).append(key, value), ttl, |it, ttl| it.ttl(ttl)).await.map(drop)
            }
            PrimitiveKind::Keyspace => {
                group.keyspace(name).put([&value[..], key.as_bytes()].concat(), value).await.map(drop)
            }
            PrimitiveKind::Stream => {
                let message = NewMessage::new(format!("s.{}", number % 3), value).header("h", random.text());
                group.stream(name).publish_all([message]).await.map(drop)
            }
            _ => add_job(group, name, random, number, number < count / 2).await,
        }
        .unwrap();
    }
}

/// Adds a message in a state that depends on its number. Ready ones must come last.
async fn add_job(
    group: &Group,
    name: &str,
    random: &mut Random,
    number: usize,
    is_received: bool,
) -> synod_client::Result<()> {
    let queue = group.queue(name);
    let push = queue.push([random.bytes()]).priority(random.0.random_range(0..3)).header("h", random.text());
    let push = with(push, random.ttl(), |it, ttl| it.ttl(ttl));
    let push = if random.0.random() { push.id(format!("job-{number}")).duplicate_window(HOUR) } else { push };
    if !is_received {
        return with(push, number.is_multiple_of(2).then_some(HOUR * 2), |it, delay| it.delay(delay)).await;
    }
    push.await?;
    let delivery = queue.receive().visibility(HOUR).await?.remove(0);
    match number % 5 {
        0 => delivery.reject(Some(HOUR), &random.text()).await,
        1 => delivery.terminate(&random.text()).await,
        2 => delivery.postpone(HOUR * 2).await,
        3 => delivery.acknowledge().await,
        _ => Ok(true),
    }
    .map(drop)
}

async fn all<T>(stream: BoxStream<'static, synod_client::Result<T>>) -> Vec<T> {
    stream.try_collect().await.unwrap()
}

/// Returns the options and the entries of a collection, without what the group assigns.
async fn content(group: &Group, kind: PrimitiveKind, name: &str) -> Vec<String> {
    let ttl = async |key: &str| hours(group.ttls_left(kind, name, [key]).await.unwrap().remove(key));
    let mut lines = Vec::new();
    let options = match kind {
        PrimitiveKind::Map => {
            for entry in all(group.map(name).entries()).await {
                lines.push(format!("{:?}", (&entry.key, entry.value, ttl(&entry.key).await)));
            }
            group.map(name).stored_options().await
        }
        PrimitiveKind::Set => {
            for element in all(group.set(name).elements()).await {
                lines.push(format!("{:?}", (&element, ttl(&element).await)));
            }
            group.set(name).stored_options().await
        }
        PrimitiveKind::Hash => {
            let hash = group.hash(name);
            for key in all(hash.keys()).await {
                lines.push(format!("{:?}", (&key, ttl(&key).await)));
                // A field reports the TTL of its key, too. Under a longer one, only its own stays.
                hash.expire(&key, Some(HOUR * 50)).await.unwrap();
                for field in all(hash.fields(&key)).await {
                    let left = hash.ttls_left(&key, [&field.name]).await.unwrap().remove(&field.name);
                    lines.push(format!("{:?}", (field.name, field.value, hours(left))));
                }
            }
            hash.stored_options().await
        }
        PrimitiveKind::MultiMap => {
            for key in all(group.multimap(name).keys()).await {
                lines.push(format!(
                    "{:?}",
                    (&key, all(group.multimap(name).get(&key)).await, ttl(&key).await)
                ));
            }
            group.multimap(name).stored_options().await
        }
        PrimitiveKind::List => {
            lines.push(format!("{:?}", (all(group.list(name).values(0)).await, ttl("").await)));
            group.list(name).stored_options().await
        }
        PrimitiveKind::IndexedMap => {
            for entry in all(group.indexed_map(name).entries(0)).await {
                lines.push(format!("{:?}", (&entry.key, entry.value, ttl(&entry.key).await)));
            }
            group.indexed_map(name).stored_options().await
        }
        PrimitiveKind::Keyspace => {
            let entries = all(group.keyspace(name).range(Keys::all())).await;
            lines.extend(entries.iter().map(|entry| format!("{:?}", (&entry.key, &entry.value))));
            group.keyspace(name).stored_options().await
        }
        PrimitiveKind::Stream => {
            let messages = all(group.stream(name).messages(0)).await;
            lines.extend(messages.iter().map(|it| format!("{:?}", (&it.subject, &it.headers, &it.payload))));
            group.stream(name).stored_options().await
        }
        _ => {
            lines = jobs(group, name).await;
            group.queue(name).stored_options().await
        }
    };
    lines.push(format!("{:?}", options.unwrap().unwrap()));
    lines
}

/// A running message is described as the ready one that its copy must be.
async fn jobs(group: &Group, name: &str) -> Vec<String> {
    let queue = group.queue(name);
    let mut ready = all(queue.jobs(JobState::Running)).await;
    for job in &mut ready {
        (job.state, job.due_in) = (JobState::Ready, None);
        job.record.excused += 1;
    }
    ready.extend(all(queue.jobs(JobState::Ready)).await);
    ready.sort_by_key(|job| std::cmp::Reverse(job.priority));
    let mut others = Vec::new();
    for state in [JobState::Delayed, JobState::Retrying, JobState::Dead] {
        others.extend(all(queue.jobs(state)).await);
    }
    others.sort_by_key(|job| job.record.id.clone());
    let lines = ready.into_iter().chain(others).map(|it| {
        format!("{:?}", (it.state, it.value, it.priority, it.record, hours(it.due_in), hours(it.ttl_left)))
    });
    let windows = all(synod_client::internal::duplicate_windows(&queue)).await.into_iter();
    let windows = windows.map(|it| format!("{:?}", (it.id, hours(Some(Duration::from_millis(it.left_ms))))));
    lines.chain(windows).chain([format!("paused: {}", queue.status().await.unwrap().paused)]).collect()
}

async fn check(synod: &Synod, group: &Group, (kind, options): (PrimitiveKind, &str), seed: u64) {
    let name = format!("{kind}-{seed}");
    let mut random = Random(SmallRng::seed_from_u64(seed));
    // At full effort, a collection has several pages of TTLs.
    fill(group, kind, &name, &mut random, by_effort(20, 300)).await;
    synod.line(&format!("{kind} configure {name} {options}")).await;
    if kind == PrimitiveKind::Queue && random.0.random() {
        group.queue(&name).pause().await.unwrap();
    }
    let mut copies = Vec::new();
    for (format, options) in FORMATS {
        let copy = format!("{name}-{format}");
        let file = synod.dir.path().join(&copy);
        let file = file.to_str().unwrap();
        synod.ok(&[&[kind.as_str(), "export", &name, file], &words(options)[..]].concat()).await;
        let imported = synod.run(&[kind.as_str(), "import", &copy, file]).await;
        assert!(imported.code == 0 && !imported.err.contains("warning"), "{copy}: {imported:?}");
        copies.push(copy);
    }
    let original = content(group, kind, &name).await;
    for copy in copies {
        assert_eq!(content(group, kind, &copy).await, original, "{copy}");
    }
}

#[tokio::test]
async fn import_of_an_export_equals_the_original_for_every_type_and_format() {
    let synod = Synod::start(2, 1).await;
    let group = synod.dev.client().await.default_group().await.unwrap();
    for seed in 0..by_effort(1, 10) {
        join_all(KINDS.map(|kind| check(&synod, &group, kind, seed))).await;
    }
}

#[tokio::test]
async fn entry_that_expires_during_an_export_does_not_become_permanent() {
    let synod = Synod::start(1, 1).await;
    let map = synod.dev.client().await.default_group().await.unwrap().map("logins");
    let longest_key = "z".repeat(4_096);
    map.put(&longest_key, "permanent").await.unwrap();
    let churn = async {
        for round in 0..u64::MAX {
            let puts = (0..32).fold(map.transaction(), |puts, number| {
                puts.put(format!("{round}-{number}"), "").ttl(Duration::from_millis(1 + 3 * number))
            });
            puts.commit().await.unwrap();
        }
    };
    let exports = async {
        for _ in 0..by_effort(3, 50) {
            let file = synod.line("map export logins").await;
            let permanent = Vec::from_iter(file.lines().filter(|line| !line.contains("expires_at")));
            assert_eq!(permanent, [format!(r#"{{"key":"{longest_key}","value":"permanent"}}"#)]);
        }
    };
    tokio::select! {
        () = churn => {}
        () = exports => {}
    }
}
