//! The field `ttl_left_ms` of data that expires. Text output has no TTLs, and so needs no request for them.

use std::collections::BTreeMap;
use std::time::Duration;

use futures::{Stream, StreamExt as _, TryStreamExt as _};
use serde::Serialize;
use synod_client::{ErrorCode, Group, PrimitiveKind, Result};

use super::records;
use super::show::Show;
use crate::exit::Failure;
use crate::output::{self, Printing, Row};

/// Number of keys in a request, and of requests in progress.
const KEYS_AT_ONCE: usize = 128;
const REQUESTS_AT_ONCE: usize = 8;

/// A record with its TTL.
#[derive(Serialize)]
pub(super) struct Expiring<R> {
    #[serde(flatten)]
    record: R,
    #[serde(skip_serializing_if = "Option::is_none")]
    ttl_left_ms: Option<u64>,
}

impl<R> Expiring<R> {
    pub(super) const fn new(record: R, ttl_left_ms: Option<u64>) -> Self {
        Self { record, ttl_left_ms }
    }
}

impl<R: Row> Row for Expiring<R> {
    const HEADERS: &'static [&'static str] = R::HEADERS;

    fn cells(&self) -> Vec<String> {
        self.record.cells()
    }
}

/// Reads the TTLs of one primitive.
pub(super) struct Ttls {
    group: Group,
    kind: PrimitiveKind,
    name: String,
    of_key: Option<String>,
    printing: Printing,
}

impl Ttls {
    pub(super) fn new(group: &Group, kind: PrimitiveKind, name: &str, printing: Printing) -> Self {
        Self { group: group.clone(), kind, name: name.to_owned(), of_key: None, printing }
    }

    /// The TTLs of the fields of a key of a hash.
    pub(super) fn of_key(self, key: &str) -> Self {
        Self { of_key: Some(key.to_owned()), ..self }
    }

    async fn read(&self, keys: Vec<String>) -> Result<BTreeMap<String, Duration>> {
        if self.printing.is_text() {
            return Ok(BTreeMap::new());
        }
        let found = match &self.of_key {
            Some(key) => self.group.hash(&self.name).ttls_left(key, keys).await,
            None => self.group.ttls_left(self.kind, &self.name, keys).await,
        };
        match found {
            Err(error) if error.code() == ErrorCode::NotSupported => Ok(BTreeMap::new()),
            found => found,
        }
    }

    /// Adds the TTL of a key to a record. The empty key stands for the whole primitive.
    pub(super) async fn add<R>(&self, key: &str, record: R) -> Result<Expiring<R>> {
        Ok(Expiring::new(record, self.read(vec![key.to_owned()]).await?.remove(key).map(output::millis)))
    }

    /// Prints the value of a key with its version.
    pub(super) async fn print(
        &self,
        show: Show,
        key: &str,
        found: &synod_client::Versioned,
    ) -> Result<(), Failure> {
        let record = self.add(key, show.encoding.versioned(found)).await?;
        show.print_record(self.printing, &found.value, &record)
    }

    /// Prints rows, each of which has a key.
    pub(super) async fn list<R: Row>(
        &self,
        rows: impl Stream<Item = Result<R>>,
        key_of: fn(&R) -> &String,
    ) -> Result<(), Failure> {
        let pages = rows.ready_chunks(KEYS_AT_ONCE).map(|rows| async move {
            let ttls = self.read(rows.iter().flatten().map(key_of).cloned().collect()).await?;
            let add = move |row: R| {
                let left = ttls.get(key_of(&row)).copied();
                Expiring::new(row, left.map(output::millis))
            };
            Ok::<_, synod_client::Error>(futures::stream::iter(rows).map_ok(add))
        });
        records::list(self.printing, std::pin::pin!(pages.buffered(REQUESTS_AT_ONCE).try_flatten()), |row| {
            row
        })
        .await
    }
}
