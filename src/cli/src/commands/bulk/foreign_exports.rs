//! The JSON of `consul kv export` and of `etcdctl get --write-out json`. Both have base64 without marking it.

use bytes::Bytes;
use serde::Deserialize;
use serde::de::IgnoredAny;

use super::entry::{LEASE, Row, pair};
use super::format::Syntax;
use crate::{input, progress};

/// The HTTP API of Consul has the capitalized names, and null for an empty value.
#[derive(Deserialize)]
struct ConsulEntry {
    #[serde(alias = "Key")]
    key: String,
    #[serde(alias = "Flags")]
    flags: u64,
    #[serde(alias = "Value", deserialize_with = "Option::deserialize")]
    value: Option<String>,
}

/// etcdctl leaves out empty fields.
#[derive(Deserialize)]
struct Range {
    header: Header,
    #[serde(default)]
    kvs: Vec<EtcdEntry>,
    #[serde(default)]
    more: bool,
}

#[derive(Deserialize)]
struct Header {
    revision: Option<IgnoredAny>,
}

#[derive(Deserialize)]
struct EtcdEntry {
    key: String,
    #[serde(default)]
    value: String,
    lease: Option<IgnoredAny>,
}

/// Returns the format of an export, from its first object.
pub(super) fn recognize(object: &str) -> Option<Syntax> {
    if serde_json::from_str::<ConsulEntry>(object).is_ok() {
        return Some(Syntax::Consul);
    }
    serde_json::from_str::<Range>(object).ok()?.header.revision.map(|_| Syntax::Etcdctl)
}

fn decode(number: usize, text: &str) -> Result<Bytes, String> {
    input::base64(text.as_bytes()).map_err(|error| format!("item {number}: invalid base64: {error}"))
}

pub(super) fn consul(text: &str) -> Result<Vec<Row>, String> {
    let entries: Vec<ConsulEntry> = serde_json::from_str(text)
        .map_err(|error| format!("expected the output of `consul kv export`: {error}"))?;
    if entries.iter().any(|entry| entry.flags != 0) {
        progress::notice("warning: some keys have flags, which are not imported");
    }
    (1..)
        .zip(entries)
        .map(|(number, it)| Ok(pair(it.key, decode(number, &it.value.unwrap_or_default())?)))
        .collect()
}

pub(super) fn etcdctl(text: &str) -> Result<Vec<Row>, String> {
    let Range { kvs, more, .. } = serde_json::from_str(text)
        .map_err(|error| format!("expected the output of `etcdctl get --write-out json`: {error}"))?;
    if more {
        progress::notice(
            "warning: the file has only the first keys of its range: export them without --limit",
        );
    }
    let row = |(number, entry): (usize, EtcdEntry)| {
        let mut row = pair(decode(number, &entry.key)?, decode(number, &entry.value)?);
        row.extend(entry.lease.map(|_| (LEASE.to_owned(), Bytes::from("yes"))));
        Ok(row)
    };
    (1..).zip(kvs).map(row).collect()
}
