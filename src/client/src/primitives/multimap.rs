//! The multimap: string keys with sets of strings.

use std::collections::BTreeSet;
use std::time::Duration;

use futures::TryStreamExt as _;
use futures::stream::BoxStream;
use synod_proto::hash::v1::{ExpireRequest, ExpireResponse};
use synod_proto::multimap::v1 as wire;
use synod_proto::multimap::v1::event::Event as WireChange;
use synod_proto::primitive::v1::command::Operation as Write;
use synod_proto::primitive::v1::event::Event as WireEvent;
use synod_proto::primitive::v1::options::OfType;
use synod_proto::primitive::v1::query::Operation as Read;
use synod_proto::primitive::v1::{LenRequest, LenResponse};
use synod_types::Version;

pub use super::options::Options;
use super::pages;
use super::span::Span;
use super::versions::versioned;
use crate::clock;
use crate::error::Result;
use crate::events::{Events, Filter};
use crate::handle::handle;

handle! {
    /// A replicated map from string keys to sets of strings, spread over all partitions of the group by key.
    ///
    /// The values of a key are distinct and sorted. A key without values does not exist. A key can have any number of
    /// values, but one call adds or removes at most 128 by default.
    ///
    /// ```
    /// # async fn example(group: synod_client::Group) -> synod_client::Result<()> {
    /// let roles = group.multimap("roles");
    /// roles.add("alice", ["admin", "developer"]).await?;
    /// roles.add("bob", ["developer"]).await?;
    /// let shared = roles.intersection(["alice", "bob"]).await?;
    /// assert!(shared.contains("developer"));
    /// # Ok(())
    /// # }
    /// ```
    MultiMap, MultiMap
}

/// A change of a [`MultiMap`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Change {
    /// Values were added to a key.
    Added {
        /// The key.
        key: String,
        /// The new values.
        values: Vec<String>,
    },
    /// Values were removed from a key.
    Removed {
        /// The key.
        key: String,
        /// The removed values.
        values: Vec<String>,
    },
    /// A key has only these values now. Without values, it was removed or has expired.
    Replaced {
        /// The key.
        key: String,
        /// All values.
        values: Vec<String>,
    },
    /// All keys of a partition were removed.
    Cleared,
}

fn strings<S: Into<String>>(values: impl IntoIterator<Item = S>) -> Vec<String> {
    values.into_iter().map(Into::into).collect()
}

versioned!(MultiMap);

impl MultiMap {
    /// Adds values to a key. Returns how many of them did not exist.
    ///
    /// # Errors
    /// See [`Error`](crate::Error).
    pub async fn add<V: Into<String>>(
        &self,
        key: impl Into<String>,
        values: impl IntoIterator<Item = V>,
    ) -> Result<u64> {
        let request = wire::AddRequest { primitive: None, key: key.into(), values: strings(values) };
        let partition = self.handle.partition_of(&request.key);
        let response: wire::AddResponse = self.handle.write(partition, Write::MultimapAdd(request)).await?;
        Ok(response.added)
    }

    /// Removes values from a key. Returns how many of them existed.
    ///
    /// # Errors
    /// See [`Error`](crate::Error).
    pub async fn remove<V: Into<String>>(
        &self,
        key: impl Into<String>,
        values: impl IntoIterator<Item = V>,
    ) -> Result<u64> {
        let request = wire::RemoveRequest { primitive: None, key: key.into(), values: strings(values) };
        let partition = self.handle.partition_of(&request.key);
        let remove = Write::MultimapRemove(request);
        let response: Option<wire::RemoveResponse> = self.handle.write_if_exists(partition, remove).await?;
        Ok(response.unwrap_or_default().removed)
    }

    /// Replaces all values of a key. Without new values, removes the key. Returns how many values there were before.
    ///
    /// # Errors
    /// See [`Error`](crate::Error).
    pub async fn replace<V: Into<String>>(
        &self,
        key: impl Into<String>,
        values: impl IntoIterator<Item = V>,
    ) -> Result<u64> {
        let request = wire::ReplaceRequest { primitive: None, key: key.into(), values: strings(values) };
        let partition = self.handle.partition_of(&request.key);
        let response: wire::ReplaceResponse =
            self.handle.write(partition, Write::MultimapReplace(request)).await?;
        Ok(response.replaced)
    }

    /// Returns whether a key has a value.
    ///
    /// # Errors
    /// See [`Error`](crate::Error).
    pub async fn contains(&self, key: impl Into<String>, value: impl Into<String>) -> Result<bool> {
        let request = wire::ContainsRequest { primitive: None, key: key.into(), value: value.into() };
        let partition = self.handle.partition_of(&request.key);
        let contains = Read::MultimapContains(request);
        let response: Option<wire::ContainsResponse> = self.handle.read(partition, contains).await?;
        Ok(response.unwrap_or_default().contains)
    }

    /// Streams the values of a key in ascending order. The stream ends after an error.
    ///
    /// Up to 1,000 values reflect a single point in time. Later ones can be newer.
    pub fn get(&self, key: impl Into<String>) -> BoxStream<'static, Result<String>> {
        self.get_in(key, ..)
    }

    /// As [`MultiMap::get`], for the values in a range such as `"a".."n"`, or in a [`Span`].
    pub fn get_in(
        &self,
        key: impl Into<String>,
        range: impl Into<Span>,
    ) -> BoxStream<'static, Result<String>> {
        let (handle, key): (_, String) = (self.handle.clone(), key.into());
        pages::in_span::<String>(range.into(), String::as_str, move |start, end, limit| {
            let (handle, key) = (handle.clone(), key.clone());
            Box::pin(async move {
                let partition = handle.partition_of(&key);
                let request = wire::GetRequest { key, start, end, limit, ..Default::default() };
                let page: Option<wire::GetResponse> =
                    handle.read(partition, Read::MultimapGet(request)).await?;
                let wire::GetResponse { values, more, .. } = page.unwrap_or_default();
                Ok((values, more))
            })
        })
    }

    /// Returns the number of values of a key.
    ///
    /// # Errors
    /// See [`Error`](crate::Error).
    pub async fn count(&self, key: impl Into<String>) -> Result<u64> {
        let request = wire::GetRequest { key: key.into(), limit: 1, ..Default::default() };
        let partition = self.handle.partition_of(&request.key);
        let page: Option<wire::GetResponse> = self.handle.read(partition, Read::MultimapGet(request)).await?;
        Ok(page.unwrap_or_default().total)
    }

    /// Returns a random value of a key, or `None` if the key does not exist.
    ///
    /// # Errors
    /// See [`Error`](crate::Error).
    pub async fn sample(&self, key: impl Into<String>) -> Result<Option<String>> {
        let request = wire::SampleRequest { primitive: None, key: key.into(), random: clock::random() };
        let partition = self.handle.partition_of(&request.key);
        let found: Option<wire::SampleResponse> =
            self.handle.read(partition, Read::MultimapSample(request)).await?;
        Ok(found.map(|found| found.value))
    }

    /// Returns the values that at least one of the keys has. Reads one key after the other, so the result does not reflect a
    /// single point in time.
    ///
    /// # Errors
    /// See [`Error`](crate::Error).
    pub async fn union<K: Into<String>>(
        &self,
        keys: impl IntoIterator<Item = K>,
    ) -> Result<BTreeSet<String>> {
        let mut union = BTreeSet::new();
        for key in strings(keys) {
            union.extend(self.get(key).try_collect::<Vec<_>>().await?);
        }
        Ok(union)
    }

    /// Returns the values that all keys have, as [`MultiMap::union`] does.
    ///
    /// # Errors
    /// See [`Error`](crate::Error).
    pub async fn intersection<K: Into<String>>(
        &self,
        keys: impl IntoIterator<Item = K>,
    ) -> Result<BTreeSet<String>> {
        let mut keys = strings(keys).into_iter();
        let Some(first) = keys.next() else { return Ok(BTreeSet::new()) };
        let mut common: BTreeSet<_> = self.get(first).try_collect().await?;
        for key in keys {
            let other: BTreeSet<_> = self.get(key).try_collect().await?;
            common.retain(|value| other.contains(value));
        }
        Ok(common)
    }

    /// Returns the values that the first key has and no other key, as [`MultiMap::union`] does.
    ///
    /// # Errors
    /// See [`Error`](crate::Error).
    pub async fn difference<K: Into<String>>(
        &self,
        keys: impl IntoIterator<Item = K>,
    ) -> Result<BTreeSet<String>> {
        let mut keys = strings(keys).into_iter();
        let Some(first) = keys.next() else { return Ok(BTreeSet::new()) };
        let mut left: BTreeSet<_> = self.get(first).try_collect().await?;
        for key in keys {
            for value in self.get(key).try_collect::<Vec<_>>().await? {
                left.remove(&value);
            }
        }
        Ok(left)
    }

    /// Streams all keys in ascending order. The stream ends after an error.
    pub fn keys(&self) -> BoxStream<'static, Result<String>> {
        self.keys_in(..)
    }

    /// As [`MultiMap::keys`], for the keys in a range such as `"a".."n"`, or in a [`Span`].
    pub fn keys_in(&self, range: impl Into<Span>) -> BoxStream<'static, Result<String>> {
        pages::keys(&self.handle, Read::MultimapKeys, range.into())
    }

    /// Returns the number of keys.
    ///
    /// # Errors
    /// See [`Error`](crate::Error).
    pub async fn len(&self) -> Result<u64> {
        let len = || Read::MultimapLen(LenRequest::default());
        self.handle.sum_of_reads(len, |response: LenResponse| response.keys).await
    }

    /// Removes all keys and returns their number. Each partition reports one [`Change::Cleared`].
    ///
    /// # Errors
    /// See [`Error`](crate::Error). After an error, some partitions might already be cleared.
    pub async fn clear(&self) -> Result<u64> {
        let clear = || Write::MultimapClear(wire::ClearRequest::default());
        self.handle.sum_of_writes(clear, |response: wire::ClearResponse| response.removed).await
    }

    /// Creates the primitive with these options, or replaces its options.
    ///
    /// # Errors
    /// See [`Error`](crate::Error).
    pub async fn configure(&self, options: Options) -> Result<()> {
        self.handle.configure(OfType::Multimap(options.into_wire())).await
    }

    /// Returns the version of a key, which changes with its values, or 0 if the key does not exist. Read it before the values
    /// on which a write depends.
    ///
    /// # Errors
    /// See [`Error`](crate::Error).
    pub async fn version(&self, key: impl Into<String>) -> Result<Version> {
        super::versions::read(&self.handle, Read::MultimapVersion, key.into()).await
    }

    /// Removes a key after this time, 1 millisecond to 10 years, or never. Returns whether the key exists.
    ///
    /// # Errors
    /// See [`Error`](crate::Error).
    pub async fn expire(&self, key: impl Into<String>, ttl: Option<Duration>) -> Result<bool> {
        let request = ExpireRequest { primitive: None, key: key.into(), ttl_ms: ttl.map(clock::millis) };
        let partition = self.handle.partition_of(&request.key);
        let found: Option<ExpireResponse> =
            self.handle.write_if_exists(partition, Write::MultimapExpire(request)).await?;
        Ok(found.is_some())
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
    let WireEvent::Multimap(wire::Event { key, event: Some(change) }) = event else { return None };
    Some(match change {
        WireChange::Added(wire::event::Added { values }) => Change::Added { key, values },
        WireChange::Removed(wire::event::Removed { values }) => Change::Removed { key, values },
        WireChange::Replaced(wire::event::Replaced { values }) => Change::Replaced { key, values },
        WireChange::Cleared(wire::event::Cleared {}) => Change::Cleared,
    })
}
