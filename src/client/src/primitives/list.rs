//! The list: a sequence of byte strings.

use std::ops::Range;
use std::time::Duration;

use bytes::Bytes;
use futures::stream::BoxStream;
use synod_proto::list::v1 as wire;
use synod_proto::list::v1::event::Event as WireChange;
use synod_proto::primitive::v1::command::Operation as Write;
use synod_proto::primitive::v1::event::Event as WireEvent;
use synod_proto::primitive::v1::options::OfType;
use synod_proto::primitive::v1::query::Operation as Read;
use synod_types::Version;

pub use super::moves::End;
pub use super::options::Options;
use super::pages;
use super::versions::versioned;
use crate::error::Result;
use crate::events::Events;
use crate::handle::handle;

handle! {
    /// A replicated sequence of byte strings. Positions start at 0. Reading, inserting and removing take logarithmic time at
    /// any position.
    ///
    /// Another client can shift positions between two calls. [`List::if_version`] makes writes fail if the list has changed.
    /// One call inserts at most 128 values by default.
    ///
    /// ```
    /// # async fn example(group: synod_client::Group) -> synod_client::Result<()> {
    /// let steps = group.list("steps");
    /// steps.append(["build", "deploy"]).await?;
    /// steps.insert(1, ["test"]).await?;
    /// assert_eq!(steps.get(1).await?.unwrap(), "test");
    /// # Ok(())
    /// # }
    /// ```
    List, List
}

/// A change of a [`List`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Change {
    /// Values were inserted.
    Inserted {
        /// Position of the first value.
        position: u64,
        /// The values.
        values: Vec<Bytes>,
    },
    /// A value was replaced.
    Updated {
        /// The position.
        position: u64,
        /// The new value.
        value: Bytes,
        /// The previous value.
        previous: Bytes,
    },
    /// Values were removed.
    Removed {
        /// Position of the first value.
        position: u64,
        /// The values.
        values: Vec<Bytes>,
    },
    /// All values outside of a range were removed.
    Trimmed {
        /// The previous positions of the remaining values.
        kept: Range<u64>,
    },
    /// All values were removed.
    Cleared,
}

versioned!(List);

impl List {
    /// Inserts values before a position, which can be the length of the list.
    ///
    /// # Errors
    /// [`ErrorCode::Invalid`](synod_types::ErrorCode::Invalid) if the position is greater than the length. See also
    /// [`Error`](crate::Error).
    pub async fn insert<V: Into<Bytes>>(
        &self,
        position: u64,
        values: impl IntoIterator<Item = V>,
    ) -> Result<()> {
        self.insert_at(Some(position), values).await.map(drop)
    }

    /// Appends values. Returns the position of the first one.
    ///
    /// # Errors
    /// See [`Error`](crate::Error).
    pub async fn append<V: Into<Bytes>>(&self, values: impl IntoIterator<Item = V>) -> Result<u64> {
        self.insert_at(None, values).await
    }

    async fn insert_at<V: Into<Bytes>>(
        &self,
        position: Option<u64>,
        values: impl IntoIterator<Item = V>,
    ) -> Result<u64> {
        let values = values.into_iter().map(Into::into).collect();
        let insert = wire::InsertRequest { primitive: None, position, values, expected_version: None };
        let response: wire::InsertResponse =
            self.handle.write(self.handle.name_partition(), Write::ListInsert(insert)).await?;
        Ok(response.position)
    }

    /// Replaces the value at a position and returns the previous one.
    ///
    /// # Errors
    /// [`ErrorCode::Invalid`](synod_types::ErrorCode::Invalid) if there is no value at the position. See also
    /// [`Error`](crate::Error).
    pub async fn set(&self, position: u64, value: impl Into<Bytes>) -> Result<Bytes> {
        let set = wire::SetRequest { position, value: value.into(), ..Default::default() };
        let response: wire::SetResponse =
            self.handle.write(self.handle.name_partition(), Write::ListSet(set)).await?;
        Ok(response.previous)
    }

    /// Removes the value at a position and returns it.
    ///
    /// # Errors
    /// [`ErrorCode::Invalid`](synod_types::ErrorCode::Invalid) if there is no value at the position. See also
    /// [`Error`](crate::Error).
    pub async fn remove(&self, position: u64) -> Result<Bytes> {
        let remove = Write::ListRemove(wire::RemoveRequest { position, ..Default::default() });
        let mut response: wire::RemoveResponse =
            self.handle.write(self.handle.name_partition(), remove).await?;
        Ok(response.values.pop().unwrap_or_default())
    }

    /// Removes all values outside of a range, atomically. Returns their number.
    ///
    /// # Errors
    /// See [`Error`](crate::Error).
    pub async fn trim(&self, range: Range<u64>) -> Result<u64> {
        let trim =
            Write::ListTrim(wire::TrimRequest { primitive: None, start: range.start, end: Some(range.end) });
        let response: Option<wire::TrimResponse> =
            self.handle.write_if_exists(self.handle.name_partition(), trim).await?;
        Ok(response.unwrap_or_default().removed)
    }

    /// Removes all values after this time, 1 millisecond to 10 years, or never. The last call counts. The TTL ends when the last
    /// value is removed.
    ///
    /// # Errors
    /// See [`Error`](crate::Error).
    pub async fn expire(&self, ttl: Option<Duration>) -> Result<()> {
        super::sketch::expire(&self.handle, Write::ListExpire, ttl).await
    }

    /// Returns the value at a position, or `None` if there is none.
    ///
    /// # Errors
    /// See [`Error`](crate::Error).
    pub async fn get(&self, position: u64) -> Result<Option<Bytes>> {
        Ok(self.read(position, 1).await?.values.pop())
    }

    async fn read(&self, position: u64, limit: u32) -> Result<wire::GetResponse> {
        let get = Read::ListGet(wire::GetRequest { primitive: None, position, limit });
        Ok(self.handle.read(self.handle.name_partition(), get).await?.unwrap_or_default())
    }

    /// Streams the values from a position on. The stream ends after an error.
    ///
    /// Up to 1,000 values reflect a single point in time. If the list changes in between, the stream can repeat or omit
    /// values.
    pub fn values(&self, from: u64) -> BoxStream<'static, Result<Bytes>> {
        self.values_in(from..u64::MAX)
    }

    /// As [`List::values`], for the positions in a range.
    pub fn values_in(&self, range: Range<u64>) -> BoxStream<'static, Result<Bytes>> {
        let (list, end) = (self.clone(), range.end);
        pages::pages::<Bytes, u64>(range.start, move |position| {
            let list = list.clone();
            Box::pin(async move {
                if position >= end {
                    return Ok((Vec::new(), None));
                }
                let limit = u32::try_from(end - position).unwrap_or(0);
                let wire::GetResponse { values, len, .. } = list.read(position, limit).await?;
                let next = position + values.len() as u64;
                Ok((values, Some(next).filter(|next| *next < len)))
            })
        })
    }

    /// Returns the number of values.
    ///
    /// # Errors
    /// See [`Error`](crate::Error).
    pub async fn len(&self) -> Result<u64> {
        Ok(self.read(u64::MAX, 1).await?.len)
    }

    /// Returns the version of the list, which every change increases, or 0 if the list is empty.
    ///
    /// # Errors
    /// See [`Error`](crate::Error).
    pub async fn version(&self) -> Result<Version> {
        Ok(Version(self.read(u64::MAX, 1).await?.version))
    }

    /// Removes all values and returns their number.
    ///
    /// # Errors
    /// See [`Error`](crate::Error).
    pub async fn clear(&self) -> Result<u64> {
        let clear = Write::ListClear(wire::ClearRequest::default());
        let response: Option<wire::ClearResponse> =
            self.handle.write_if_exists(self.handle.name_partition(), clear).await?;
        Ok(response.unwrap_or_default().removed)
    }

    /// Creates the primitive with these options, or replaces its options.
    ///
    /// # Errors
    /// See [`Error`](crate::Error).
    pub async fn configure(&self, options: Options) -> Result<()> {
        self.handle.configure(OfType::List(options.into_wire())).await
    }

    /// Moves a value to another list of this application. Returns it, or `None` if there is none.
    ///
    /// On one partition, this is atomic. If the two names belong to different partitions, the value is in neither list for a moment,
    /// but it is never lost or duplicated.
    ///
    /// # Errors
    /// See [`Error`](crate::Error).
    pub async fn move_to(&self, destination: &str, from: End, to: End) -> Result<Option<Bytes>> {
        super::moves::send(&self.handle, Write::ListMove, destination, (from, to)).await
    }

    /// Subscribes to all changes from now on.
    pub fn events(&self) -> Events<Change> {
        Events::new(&self.handle, change)
    }
}

fn change(event: WireEvent) -> Option<Change> {
    let WireEvent::List(wire::Event { event: Some(change) }) = event else { return None };
    Some(match change {
        WireChange::Inserted(wire::event::Inserted { position, values }) => {
            Change::Inserted { position, values }
        }
        WireChange::Updated(wire::event::Updated { position, value, previous }) => {
            Change::Updated { position, value, previous }
        }
        WireChange::Removed(wire::event::Removed { position, values }) => {
            Change::Removed { position, values }
        }
        WireChange::Trimmed(wire::event::Trimmed { start, end }) => Change::Trimmed { kept: start..end },
        WireChange::Cleared(wire::event::Cleared {}) => Change::Cleared,
    })
}
