//! The JSON of `consul kv export` and of `etcdctl get --write-out json`. Both have base64 without marking it.

use std::io::Read;
use std::sync::Once;

use bytes::Bytes;
use serde::Deserialize;
use serde::de::IgnoredAny;

use super::lines::Lines;
use super::{BadLine, Cells, Record};
use crate::{input, progress};

/// How much of a file is searched for the fields of an export.
const START_BYTES: usize = 1 << 10;

/// The output of etcdctl is one object, which is kept in memory.
const ETCDCTL_BYTES_MAX: usize = 64 << 20;

/// Returns a warning if a file starts like an export. Scripts rely on what it stores without `--format`.
pub(super) fn warning(start: &[u8]) -> Option<&'static str> {
    let start = start.iter().take(START_BYTES).filter(|byte| !byte.is_ascii_whitespace());
    let start = String::from_iter(start.map(|byte| char::from(byte.to_ascii_lowercase())));
    let has_flags = start
        .split_once(r#""flags":"#)
        .is_some_and(|(_, rest)| rest.starts_with(|it: char| it.is_ascii_digit()));
    let has = |field| start.contains(field);
    if start.starts_with("[{") && has_flags && has(r#""key":"#) {
        Some(
            "warning: the file looks like an export of Consul: to decode its values from base64, use --format consul",
        )
    } else if start.starts_with('{') && has(r#""header":{"#) && has(r#""revision":"#) && has(r#""kvs":["#) {
        Some(
            "warning: the file looks like the output of etcdctl: to import its keys instead of the fields header, kvs and count, use --format etcdctl",
        )
    } else {
        None
    }
}

fn decode(field: &str, text: &str) -> Result<Bytes, String> {
    input::base64(text.as_bytes()).map_err(|error| format!("invalid base64 in field {field:?}: {error}"))
}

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

/// Returns the cells of an item of Consul's array.
pub(super) fn consul(item: &[u8]) -> Result<Cells, String> {
    static FLAGS: Once = Once::new();
    let ConsulEntry { key, flags, value } = serde_json::from_slice(item)
        .map_err(|error| format!("expected the output of `consul kv export`: {error}"))?;
    if flags != 0 {
        FLAGS.call_once(|| progress::notice("warning: some keys have flags, which are not imported"));
    }
    Ok([key.into(), decode("value", &value.unwrap_or_default())?, Bytes::new()])
}

/// etcdctl leaves out empty fields.
#[derive(Deserialize)]
struct Range {
    #[serde(rename = "header")]
    _header: IgnoredAny,
    #[serde(default)]
    kvs: Vec<EtcdEntry>,
    #[serde(default)]
    more: bool,
}

#[derive(Deserialize)]
struct EtcdEntry {
    key: String,
    #[serde(default)]
    value: String,
    lease: Option<IgnoredAny>,
}

pub(super) fn etcdctl(lines: &mut Lines<impl Read>) -> Result<Vec<Record>, BadLine> {
    let bad = |problem| BadLine { line: 1, problem };
    let too_large = || {
        bad("the file is larger than 64 MiB: export each prefix alone, or use `synod import etcd`".to_owned())
    };
    let Range { kvs, more, .. } =
        serde_json::from_slice(&lines.rest(ETCDCTL_BYTES_MAX)?.ok_or_else(too_large)?).map_err(|error| {
            bad(format!("expected the output of `etcdctl get --write-out json`: {error}"))
        })?;
    if more {
        progress::notice(
            "warning: the file has only the first keys of its range: export them without --limit",
        );
    }
    let leased = kvs.iter().filter(|entry| entry.lease.is_some()).count();
    if leased > 0 {
        progress::notice(&format!(
            "warning: keys that had a lease will not expire ({leased} in this file); `synod import etcd` keeps leases"
        ));
    }
    let record = |(number, entry): (u64, EtcdEntry)| {
        let decode =
            |field, text| decode(field, text).map_err(|problem| bad(format!("item {number}: {problem}")));
        Ok(Record::of_key(number, decode("key", &entry.key)?, decode("value", &entry.value)?))
    };
    (1..).zip(kvs).map(record).collect()
}
