//! The field `ttl_left_ms` of data that expires. Text output has no TTLs, and so needs no request for them.

use std::collections::BTreeMap;
use std::time::Duration;

use futures::{Stream, StreamExt as _, TryStreamExt as _};
use serde::Serialize;
use synod_client::Result;

use super::records;
use super::show::Show;
use super::verbs::Call;
use crate::exit::Failure;
use crate::output::{self, Row};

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
pub(super) struct Ttls<'a> {
    call: Call<'a>,
    of_key: Option<&'a str>,
}

impl<'a> Ttls<'a> {
    pub(super) const fn of(call: Call<'a>) -> Self {
        Self { call, of_key: None }
    }

    /// The TTLs of the fields of a key of a hash.
    pub(super) const fn of_key(self, key: &'a str) -> Self {
        Self { of_key: Some(key), ..self }
    }

    async fn read(&self, keys: Vec<String>) -> Result<BTreeMap<String, Duration>> {
        let Call { group, kind, name, printing, .. } = self.call;
        if printing.is_text() {
            return Ok(BTreeMap::new());
        }
        match self.of_key {
            Some(key) => group.hash(name).ttls_left(key, keys).await,
            None => group.ttls_left(kind, name, keys).await,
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
        show.print_record(self.call.printing, &found.value, &record)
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
        records::list(
            self.call.printing,
            std::pin::pin!(pages.buffered(REQUESTS_AT_ONCE).try_flatten()),
            |row| row,
        )
        .await
    }
}
