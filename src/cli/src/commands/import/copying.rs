//! Copies a primitive, and compares the copy with its source.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash as _, Hasher as _};

use bytes::Bytes;
use futures::stream::BoxStream;
use futures::{StreamExt as _, TryStreamExt as _, stream};
use serde::Serialize;
use synod_client::{ErrorCode, Group, Result as ClientResult};
use synod_types::PrimitiveKind;

use crate::exit::{Exit, Failure};
use crate::output::{Row, quoted};
use crate::progress;

/// Number of items that are written at the same time.
const WRITES: usize = 64;

/// An item of a primitive. A set has no values, and a value or counter has no key.
pub(super) struct Item {
    pub(super) key: String,
    pub(super) value: Bytes,
    /// The position, if the primitive has an order.
    place: u64,
}

impl Item {
    pub(super) const fn new(key: String, value: Bytes) -> Self {
        Self { key, value, place: 0 }
    }

    /// The item at a position.
    pub(super) fn at(self, place: u64) -> Self {
        Self { place, ..self }
    }

    fn hash(&self) -> u64 {
        let mut hasher = DefaultHasher::new();
        (&self.value, self.place).hash(&mut hasher);
        hasher.finish()
    }
}

/// The items of a primitive.
pub(super) type Items = BoxStream<'static, Result<Item, Failure>>;

/// A copied primitive, for output.
#[derive(Serialize)]
pub(super) struct Copied {
    kind: &'static str,
    name: String,
    items: u64,
}

impl Row for Copied {
    const HEADERS: &'static [&'static str] = &["KIND", "NAME", "ITEMS"];

    fn cells(&self) -> Vec<String> {
        vec![self.kind.to_owned(), quoted(&self.name), self.items.to_string()]
    }
}

/// Copies a primitive. `read` lists the items of the source; it is called again for the comparison.
pub(super) async fn copy(
    group: &Group,
    kind: PrimitiveKind,
    name: &str,
    read: impl AsyncFn() -> Result<Items, Failure>,
) -> Result<Copied, Failure> {
    let items = &Cell::new(0_u64);
    let progress = async || format!("copied {} items of {kind} {}", items.get(), quoted(name));
    let writes = if kind == PrimitiveKind::IndexedMap { 1 } else { WRITES };
    let copying = async {
        let writing = read().await?.map_ok(|item| async move {
            write(group, kind, name, item).await?;
            items.set(items.get() + 1);
            Ok::<_, Failure>(())
        });
        writing.try_buffer_unordered(writes).try_collect::<()>().await
    };
    progress::with_messages(progress, copying).await?;
    let comparing = async || format!("comparing {kind} {}", quoted(name));
    let source = async { read().await?.try_fold(BTreeMap::new(), insert).await };
    let source = progress::with_messages(&comparing, source).await?;
    let copy =
        async { listed(group, kind, name).map_err(Failure::from).try_fold(BTreeMap::new(), insert).await };
    let copy = progress::with_messages(&comparing, copy).await?;
    let outdated = source.iter().filter(|(key, hash)| copy.get(*key) != Some(*hash)).count();
    let unknown = copy.keys().filter(|key| !source.contains_key(*key)).count();
    if outdated + unknown == 0 {
        return Ok(Copied { kind: kind.as_str(), name: name.to_owned(), items: items.get() });
    }
    let message = format!(
        "the copy of {kind} {} differs from its source: {outdated} items are missing or different, and {unknown} exist only in \
         the copy",
        quoted(name)
    );
    Err(Failure::new(Exit::CONDITION, message)
        .hint("stop the programs that write to both, clear the copy, and repeat the command"))
}

async fn insert(mut items: BTreeMap<String, u64>, item: Item) -> Result<BTreeMap<String, u64>, Failure> {
    let hash = item.hash();
    items.insert(item.key, hash);
    Ok(items)
}

async fn write(group: &Group, kind: PrimitiveKind, name: &str, item: Item) -> Result<(), Failure> {
    let Item { key, value, .. } = item;
    match kind {
        PrimitiveKind::Map => {
            group.map(name).put(key, value).skip_if_equal().await?;
        }
        PrimitiveKind::Set => {
            group.set(name).add(key).await?;
        }
        PrimitiveKind::Value => {
            group.value(name).set(value).await?;
        }
        PrimitiveKind::Counter => {
            group.counter(name).set(number(&value)?).await?;
        }
        _ => {
            let map = group.indexed_map(name);
            let appended = map.append(key.as_str(), value.clone()).await;
            if appended.as_ref().is_err_and(|error| error.code() == ErrorCode::AlreadyExists) {
                map.update(key, value).await?;
            } else {
                appended?;
            }
        }
    }
    Ok(())
}

fn number(text: &[u8]) -> Result<i64, Failure> {
    let number = str::from_utf8(text).ok().and_then(|text| text.parse().ok());
    number.ok_or_else(|| Failure::new(Exit::FAULT, "the source returned an invalid number"))
}

/// The items of the copy.
fn listed(group: &Group, kind: PrimitiveKind, name: &str) -> BoxStream<'static, ClientResult<Item>> {
    match kind {
        PrimitiveKind::Map => {
            group.map(name).entries().map_ok(|entry| Item::new(entry.key, entry.value)).boxed()
        }
        PrimitiveKind::Set => {
            group.set(name).elements().map_ok(|element| Item::new(element, Bytes::new())).boxed()
        }
        PrimitiveKind::Value => {
            let value = group.value(name);
            let found = stream::once(async move { value.get().await });
            let item = |found: Option<synod_client::Versioned>| {
                found.map(|found| Item::new(String::new(), found.value))
            };
            found.try_filter_map(move |found| std::future::ready(Ok(item(found)))).boxed()
        }
        PrimitiveKind::Counter => {
            let counter = group.counter(name);
            let number = stream::once(async move { counter.get().await });
            number.map_ok(|number| Item::new(String::new(), number.to_string().into())).boxed()
        }
        _ => {
            let entries = stream::iter(0..).zip(group.indexed_map(name).entries(0));
            let item = |(place, entry): (u64, ClientResult<synod_client::indexed_map::Entry>)| {
                entry.map(|entry| Item::new(entry.key, entry.value).at(place))
            };
            entries.map(item).boxed()
        }
    }
}
