//! The hash: string keys with small maps.

use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use futures::stream::BoxStream;
use futures::{FutureExt as _, TryFutureExt as _};
use synod_proto::hash::v1 as wire;
use synod_proto::hash::v1::event::Event as WireChange;
use synod_proto::primitive::v1::command::Operation as Write;
use synod_proto::primitive::v1::event::Event as WireEvent;
use synod_proto::primitive::v1::options::OfType;
use synod_proto::primitive::v1::query::Operation as Read;
use synod_proto::primitive::v1::{LenRequest, LenResponse};
use synod_types::Version;

pub use super::cache::{Eviction, Options, Policy, Stats};
use super::span::Span;
use super::{ABSENT, cache, expected, number, pages};
use crate::clock::millis;
use crate::error::Result;
use crate::events::{Events, Filter};
use crate::handle::{Handle, handle};

handle! {
    /// A replicated map whose values are small maps: each key has fields, and each field has a value. Spread over all
    /// partitions of the group by key.
    ///
    /// Several fields of one key change atomically, at most 128 in one call by default. Each field has a version and an
    /// optional TTL. A key without fields does not exist.
    ///
    /// ```
    /// # async fn example(group: synod_client::Group) -> synod_client::Result<()> {
    /// let users = group.hash("users");
    /// users.set("alice", [("role", "admin"), ("city", "Bern")]).await?;
    /// users.increment("alice", "logins", 1).await?;
    /// let role = users.get("alice", "role").await?;
    /// # Ok(())
    /// # }
    /// ```
    Hash, Hash
}

/// A field of a [`Hash`](struct@Hash).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Field {
    /// The name.
    pub name: String,
    /// The value.
    pub value: Bytes,
    /// The version, assigned by the last write.
    pub version: Version,
}

/// A change of a [`Hash`](struct@Hash).
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Change {
    /// Fields were set.
    Updated {
        /// The key.
        key: String,
        /// The fields.
        fields: Vec<Field>,
    },
    /// Fields were removed, or the TTL of a field expired.
    Removed {
        /// The key.
        key: String,
        /// The names of the fields.
        names: Vec<String>,
        /// Whether the TTL expired.
        expired: bool,
    },
    /// A key was removed or evicted with all its fields, or its TTL expired.
    Deleted {
        /// The key.
        key: String,
        /// Whether the TTL expired.
        expired: bool,
        /// Whether the key was evicted, because the hash exceeded a limit of its [`Options`].
        evicted: bool,
    },
    /// All keys of a partition were removed.
    Cleared,
}

impl Field {
    /// The number that [`Hash::increment`] has stored. `None` if the value is not a number.
    pub fn number(&self) -> Option<i64> {
        number(&self.value)
    }
}

impl From<wire::Field> for Field {
    fn from(wire::Field { name, value, version }: wire::Field) -> Self {
        Self { name, value, version: Version(version) }
    }
}

impl Hash {
    /// Creates the hash with these options, or changes those of an existing one, as [`Map::configure`](crate::Map::configure)
    /// does.
    ///
    /// # Errors
    /// As [`Map::configure`](crate::Map::configure).
    pub async fn configure(&self, options: Options) -> Result<()> {
        self.handle.configure(OfType::Hash(wire::Options { eviction: options.into_wire() })).await
    }

    /// Returns statistics, if the hash is a cache.
    ///
    /// # Errors
    /// See [`Error`](crate::Error).
    pub async fn stats(&self) -> Result<Stats> {
        cache::stats(&self.handle, Read::HashStats).await
    }

    /// Sets fields of a key. Returns how many of them did not exist. Awaiting the result sends the write.
    pub fn set<N: Into<String>, V: Into<Bytes>>(
        &self,
        key: impl Into<String>,
        fields: impl IntoIterator<Item = (N, V)>,
    ) -> Set {
        let field =
            |(name, value): (N, V)| wire::Field { name: name.into(), value: value.into(), version: 0 };
        let fields = fields.into_iter().map(field).collect();
        let request = wire::SetRequest { key: key.into(), fields, ..Default::default() };
        Set { handle: self.handle.clone(), request, expected: None }
    }

    /// Returns a field, or `None` if it does not exist.
    ///
    /// # Errors
    /// See [`Error`](crate::Error).
    pub async fn get(&self, key: impl Into<String>, name: impl Into<String>) -> Result<Option<Field>> {
        Ok(self.get_all(key, [name]).await?.pop())
    }

    /// Returns those of the fields that exist, in the given order.
    ///
    /// # Errors
    /// See [`Error`](crate::Error).
    pub async fn get_all<N: Into<String>>(
        &self,
        key: impl Into<String>,
        names: impl IntoIterator<Item = N>,
    ) -> Result<Vec<Field>> {
        let names = names.into_iter().map(Into::into).collect();
        let request = wire::GetRequest { primitive: None, key: key.into(), names };
        let partition = self.handle.partition_of(&request.key);
        let found: Option<wire::GetResponse> = self.handle.read(partition, Read::HashGet(request)).await?;
        Ok(found.unwrap_or_default().fields.into_iter().map(Field::from).collect())
    }

    /// Streams the fields of a key in ascending order. The stream ends after an error.
    ///
    /// Up to 1,000 fields reflect a single point in time. Later ones can be newer.
    pub fn fields(&self, key: impl Into<String>) -> BoxStream<'static, Result<Field>> {
        self.fields_in(key, ..)
    }

    /// As [`Hash::fields`], for the field names in a range such as `"a".."n"`, or in a [`Span`].
    pub fn fields_in(
        &self,
        key: impl Into<String>,
        range: impl Into<Span>,
    ) -> BoxStream<'static, Result<Field>> {
        let (handle, key): (_, String) = (self.handle.clone(), key.into());
        pages::in_span::<Field>(
            range.into(),
            |field| field.name.as_str(),
            move |start, end, limit| {
                let (handle, key) = (handle.clone(), key.clone());
                Box::pin(async move {
                    let partition = handle.partition_of(&key);
                    let request = wire::FieldsRequest { key, start, end, limit, ..Default::default() };
                    let page: Option<wire::FieldsResponse> =
                        handle.read(partition, Read::HashFields(request)).await?;
                    let wire::FieldsResponse { fields, more, .. } = page.unwrap_or_default();
                    Ok((fields.into_iter().map(Field::from).collect(), more))
                })
            },
        )
    }

    /// Removes fields of a key. Returns how many of them existed. Awaiting the result sends the write.
    pub fn remove<N: Into<String>>(
        &self,
        key: impl Into<String>,
        names: impl IntoIterator<Item = N>,
    ) -> Remove {
        let names = names.into_iter().map(Into::into).collect();
        let request = wire::RemoveRequest { key: key.into(), names, ..Default::default() };
        Remove { handle: self.handle.clone(), request, expected: None }
    }

    /// Adds to the number in a field and returns the sum. Numbers are stored as by [`Map::increment`](crate::Map::increment).
    ///
    /// # Errors
    /// [`ErrorCode::Invalid`](synod_types::ErrorCode::Invalid) if the value is not a number, or the sum overflows. See also
    /// [`Error`](crate::Error).
    pub async fn increment(
        &self,
        key: impl Into<String>,
        name: impl Into<String>,
        delta: i64,
    ) -> Result<i64> {
        let request = wire::IncrementRequest { primitive: None, key: key.into(), name: name.into(), delta };
        let partition = self.handle.partition_of(&request.key);
        let response: wire::IncrementResponse =
            self.handle.write(partition, Write::HashIncrement(request)).await?;
        Ok(response.value)
    }

    /// Removes a key with all its fields after this time, or never. Returns whether the key exists.
    ///
    /// # Errors
    /// See [`Error`](crate::Error).
    pub async fn expire(&self, key: impl Into<String>, ttl: Option<Duration>) -> Result<bool> {
        let request = wire::ExpireRequest { primitive: None, key: key.into(), ttl_ms: ttl.map(millis) };
        let partition = self.handle.partition_of(&request.key);
        let expire = Write::HashExpire(request);
        let response: Option<wire::ExpireResponse> = self.handle.write_if_exists(partition, expire).await?;
        Ok(response.is_some())
    }

    /// Removes a key with all its fields. Returns how many there were.
    ///
    /// # Errors
    /// See [`Error`](crate::Error).
    pub async fn delete(&self, key: impl Into<String>) -> Result<u64> {
        let request = wire::DeleteRequest { primitive: None, key: key.into() };
        let partition = self.handle.partition_of(&request.key);
        let delete = Write::HashDelete(request);
        let response: Option<wire::DeleteResponse> = self.handle.write_if_exists(partition, delete).await?;
        Ok(response.unwrap_or_default().removed)
    }

    /// Streams all keys in ascending order. The stream ends after an error.
    pub fn keys(&self) -> BoxStream<'static, Result<String>> {
        self.keys_in(..)
    }

    /// As [`Hash::keys`], for the keys in a range such as `"a".."n"`, or in a [`Span`].
    pub fn keys_in(&self, range: impl Into<Span>) -> BoxStream<'static, Result<String>> {
        pages::keys(&self.handle, Read::HashKeys, range.into())
    }

    /// Returns the number of keys.
    ///
    /// # Errors
    /// See [`Error`](crate::Error).
    pub async fn len(&self) -> Result<u64> {
        let len = || Read::HashLen(LenRequest::default());
        self.handle.sum_of_reads(len, |response: LenResponse| response.keys).await
    }

    /// Removes all keys and returns their number. Each partition reports one [`Change::Cleared`].
    ///
    /// # Errors
    /// See [`Error`](crate::Error). After an error, some partitions might already be cleared.
    pub async fn clear(&self) -> Result<u64> {
        let clear = || Write::HashClear(wire::ClearRequest::default());
        self.handle.sum_of_writes(clear, |response: wire::ClearResponse| response.removed).await
    }

    /// Subscribes to all changes from now on.
    pub fn events(&self) -> Events<Change> {
        Events::new(&self.handle, change)
    }
}

impl Events<Change> {
    /// Only changes of this key, and [`Change::Cleared`].
    pub fn key(self, key: impl Into<String>) -> Self {
        self.filter(Filter::Key(key.into()))
    }
}

fn change(event: WireEvent) -> Option<Change> {
    let WireEvent::Hash(wire::Event { key, event: Some(change) }) = event else { return None };
    Some(match change {
        WireChange::Updated(wire::event::Updated { fields }) => {
            Change::Updated { key, fields: fields.into_iter().map(Field::from).collect() }
        }
        WireChange::Removed(wire::event::Removed { names, expired }) => {
            Change::Removed { key, names, expired }
        }
        WireChange::Deleted(wire::event::Deleted { expired, evicted }) => {
            Change::Deleted { key, expired, evicted }
        }
        WireChange::Cleared(wire::event::Cleared {}) => Change::Cleared,
    })
}

/// A pending [`Hash::set`]. Awaiting it sends the write.
#[derive(Clone, Debug)]
#[must_use = "nothing is written until it is awaited"]
pub struct Set {
    handle: Handle,
    request: wire::SetRequest,
    expected: Option<Version>,
}

impl Set {
    /// Removes the fields after this time: 1 millisecond to 10 years [default: never]. Each later write of a field replaces
    /// its TTL.
    pub fn ttl(mut self, ttl: Duration) -> Self {
        self.request.ttl_ms = Some(millis(ttl));
        self
    }

    /// Removes the key with all its fields after this time, as [`Hash::expire`] does [default: the TTL of the key does not
    /// change].
    pub fn key_ttl(mut self, ttl: Duration) -> Self {
        self.request.key_ttl_ms = Some(millis(ttl));
        self
    }

    /// Writes only if none of the fields exists. Otherwise fails with
    /// [`ErrorCode::AlreadyExists`](synod_types::ErrorCode::AlreadyExists).
    pub const fn if_absent(mut self) -> Self {
        self.request.if_absent = true;
        self
    }

    /// Writes only if the field has this version. Otherwise fails with
    /// [`ErrorCode::Conflict`](synod_types::ErrorCode::Conflict). Allowed only with one field, except for 0: none of the fields must exist.
    pub const fn if_version(mut self, version: Version) -> Self {
        self.expected = Some(version);
        self
    }
}

impl IntoFuture for Set {
    type Output = Result<u64>;
    type IntoFuture = BoxFuture<'static, Self::Output>;

    fn into_future(self) -> Self::IntoFuture {
        if self.expected == ABSENT {
            return Self { expected: None, ..self }
                .if_absent()
                .into_future()
                .map_err(|error| error.conflict_if(synod_types::ErrorCode::AlreadyExists))
                .boxed();
        }
        async move {
            let partition = self.handle.partition_of(&self.request.key);
            let expected_version = expected(self.expected)?;
            let set = Write::HashSet(wire::SetRequest { expected_version, ..self.request });
            let response: wire::SetResponse = self.handle.write(partition, set).await?;
            Ok(response.added)
        }
        .boxed()
    }
}

/// A pending [`Hash::remove`]. Awaiting it sends the write.
#[derive(Clone, Debug)]
#[must_use = "nothing is removed until it is awaited"]
pub struct Remove {
    handle: Handle,
    request: wire::RemoveRequest,
    expected: Option<Version>,
}

impl Remove {
    /// Removes the field only if it has this version. Otherwise fails with
    /// [`ErrorCode::Conflict`](synod_types::ErrorCode::Conflict), also if it does not exist. Allowed only with one field.
    pub const fn if_version(mut self, version: Version) -> Self {
        self.expected = Some(version);
        self
    }
}

impl IntoFuture for Remove {
    type Output = Result<u64>;
    type IntoFuture = BoxFuture<'static, Self::Output>;

    fn into_future(self) -> Self::IntoFuture {
        async move {
            let partition = self.handle.partition_of(&self.request.key);
            let expected_version = expected(self.expected)?;
            let remove = Write::HashRemove(wire::RemoveRequest { expected_version, ..self.request });
            let response: Option<wire::RemoveResponse> = match self.expected {
                Some(_) => Some(self.handle.write(partition, remove).await?),
                None => self.handle.write_if_exists(partition, remove).await?,
            };
            Ok(response.unwrap_or_default().removed)
        }
        .boxed()
    }
}
