//! The value: a single versioned byte string.

use bytes::Bytes;
use futures::FutureExt as _;
use futures::future::BoxFuture;
use synod_proto::primitive::v1::command::Operation as Write;
use synod_proto::primitive::v1::event::Event as WireEvent;
use synod_proto::primitive::v1::query::Operation as Read;
use synod_proto::value::v1 as wire;
use synod_proto::value::v1::event::Event as WireChange;
use synod_types::Version;

use super::{ABSENT, Versioned, Written, expected};
use crate::error::Result;
use crate::events::Events;
use crate::handle::declare::ttl;
use crate::handle::{Handle, handle};

handle! {
    /// A single byte string that all clients of the application share, for example a configuration document.
    ///
    /// A value is unset until it is first written. Each write assigns a new, higher [`Version`], so `if_version` can
    /// prevent lost updates. Values have up to 1 MiB by default.
    ///
    /// ```
    /// # async fn example(group: synod_client::Group) -> synod_client::Result<()> {
    /// let config = group.value("config");
    /// let first = config.set("v1").await?;
    /// // Fails with `Conflict` if another client has written since.
    /// config.update("v2").if_version(first.version).await?;
    /// # Ok(())
    /// # }
    /// ```
    Value, Value
}

/// A change of a [`Value`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Change {
    /// The value was unset and is now set.
    Created {
        /// The new value.
        value: Versioned,
    },
    /// The value was overwritten.
    Updated {
        /// The new value.
        value: Versioned,
        /// The previous value.
        previous: Versioned,
    },
    /// The value was deleted, or its TTL expired.
    Deleted {
        /// The last value.
        value: Versioned,
        /// Whether the TTL expired.
        expired: bool,
    },
}

impl Value {
    /// Returns the value and its version, or `None` if it is unset.
    ///
    /// # Errors
    /// See [`Error`](crate::Error).
    pub async fn get(&self) -> Result<Option<Versioned>> {
        let get = Read::ValueGet(wire::GetRequest::default());
        let response = self.handle.read(self.handle.name_partition(), get).await?;
        Ok(response
            .map(|wire::GetResponse { value, version }| Versioned { value, version: Version(version) }))
    }

    /// Sets the value, whether or not it is set. Returns the previous one. Awaiting the result sends the write.
    pub fn set(&self, value: impl Into<Bytes>) -> Set {
        let request = wire::SetRequest { value: value.into(), ..Default::default() };
        Set { handle: self.handle.clone(), request, expected: None }
    }

    /// Sets the value only if it is unset. Otherwise fails with
    /// [`ErrorCode::AlreadyExists`](synod_types::ErrorCode::AlreadyExists).
    pub fn insert(&self, value: impl Into<Bytes>) -> Insert {
        let request = wire::InsertRequest { value: value.into(), ..Default::default() };
        Insert { handle: self.handle.clone(), request }
    }

    /// Sets the value only if it is already set. Otherwise fails with
    /// [`ErrorCode::NotFound`](synod_types::ErrorCode::NotFound).
    pub fn update(&self, value: impl Into<Bytes>) -> Update {
        let request = wire::UpdateRequest { value: value.into(), ..Default::default() };
        Update { handle: self.handle.clone(), request, expected: None }
    }

    /// Deletes the value. Returns the deleted value, or `None` if it was unset.
    pub fn delete(&self) -> Delete {
        Delete { handle: self.handle.clone(), expected: None }
    }

    /// Subscribes to all changes from now on.
    pub fn events(&self) -> Events<Change> {
        Events::new(&self.handle, |event| match event {
            WireEvent::Value(event) => event.event.map(change),
            _ => None,
        })
    }
}

fn change(change: WireChange) -> Change {
    match change {
        WireChange::Created(wire::event::Created { value }) => {
            Change::Created { value: value.unwrap_or_default().into() }
        }
        WireChange::Updated(wire::event::Updated { value, previous }) => Change::Updated {
            value: value.unwrap_or_default().into(),
            previous: previous.unwrap_or_default().into(),
        },
        WireChange::Deleted(wire::event::Deleted { value, expired }) => {
            Change::Deleted { value: value.unwrap_or_default().into(), expired }
        }
    }
}

impl From<wire::Versioned> for Versioned {
    fn from(versioned: wire::Versioned) -> Self {
        Self { value: versioned.value, version: Version(versioned.version) }
    }
}

fn written(version: u64, previous: Option<wire::Versioned>) -> Written {
    Written { version: Version(version), previous: previous.map(Versioned::from) }
}

ttl!("value": Set, Insert, Update);

/// A pending [`Value::set`]. Awaiting it sends the write.
#[derive(Clone, Debug)]
#[must_use = "nothing is written until it is awaited"]
pub struct Set {
    handle: Handle,
    request: wire::SetRequest,
    expected: Option<Version>,
}

impl Set {
    /// Writes only if the value has this version. Otherwise fails with
    /// [`ErrorCode::Conflict`](synod_types::ErrorCode::Conflict), also if it is unset. 0: it must be unset.
    pub const fn if_version(mut self, version: Version) -> Self {
        self.expected = Some(version);
        self
    }

    async fn conditional(self) -> Result<Written> {
        let Self { handle, request: wire::SetRequest { value, ttl_ms, .. }, expected } = self;
        if expected == ABSENT {
            let request = wire::InsertRequest { primitive: None, value, ttl_ms };
            let inserted = Insert { handle, request }.await;
            let version =
                inserted.map_err(|error| error.conflict_if(synod_types::ErrorCode::AlreadyExists))?;
            return Ok(Written { version, previous: None });
        }
        let request = wire::UpdateRequest { value, ttl_ms, ..Default::default() };
        let updated = Update { handle, request, expected }.await;
        updated.map_err(|error| error.conflict_if(synod_types::ErrorCode::NotFound))
    }
}

impl IntoFuture for Set {
    type Output = Result<Written>;
    type IntoFuture = BoxFuture<'static, Self::Output>;

    fn into_future(self) -> Self::IntoFuture {
        if self.expected.is_some() {
            return self.conditional().boxed();
        }
        async move {
            let set = Write::ValueSet(self.request);
            let response: wire::SetResponse = self.handle.write(self.handle.name_partition(), set).await?;
            Ok(written(response.version, response.previous))
        }
        .boxed()
    }
}

/// A pending [`Value::insert`]. Awaiting it sends the write.
#[derive(Clone, Debug)]
#[must_use = "nothing is written until it is awaited"]
pub struct Insert {
    handle: Handle,
    request: wire::InsertRequest,
}

impl IntoFuture for Insert {
    type Output = Result<Version>;
    type IntoFuture = BoxFuture<'static, Self::Output>;

    fn into_future(self) -> Self::IntoFuture {
        async move {
            let insert = Write::ValueInsert(self.request);
            let response: wire::InsertResponse =
                self.handle.write(self.handle.name_partition(), insert).await?;
            Ok(Version(response.version))
        }
        .boxed()
    }
}

/// A pending [`Value::update`]. Awaiting it sends the write.
#[derive(Clone, Debug)]
#[must_use = "nothing is written until it is awaited"]
pub struct Update {
    handle: Handle,
    request: wire::UpdateRequest,
    expected: Option<Version>,
}

impl Update {
    /// Writes only if the value has this version. Otherwise fails with
    /// [`ErrorCode::Conflict`](synod_types::ErrorCode::Conflict).
    pub const fn if_version(mut self, version: Version) -> Self {
        self.expected = Some(version);
        self
    }
}

impl IntoFuture for Update {
    type Output = Result<Written>;
    type IntoFuture = BoxFuture<'static, Self::Output>;

    fn into_future(self) -> Self::IntoFuture {
        async move {
            let expected_version = expected(self.expected)?;
            let update = Write::ValueUpdate(wire::UpdateRequest { expected_version, ..self.request });
            let response: wire::UpdateResponse =
                self.handle.write(self.handle.name_partition(), update).await?;
            Ok(written(response.version, response.previous))
        }
        .boxed()
    }
}

/// A pending [`Value::delete`]. Awaiting it sends the write.
#[derive(Clone, Debug)]
#[must_use = "nothing is deleted until it is awaited"]
pub struct Delete {
    handle: Handle,
    expected: Option<Version>,
}

impl Delete {
    /// Deletes the value only if it has this version. Otherwise fails with
    /// [`ErrorCode::Conflict`](synod_types::ErrorCode::Conflict), or with
    /// [`ErrorCode::NotFound`](synod_types::ErrorCode::NotFound) if the value is unset.
    pub const fn if_version(mut self, version: Version) -> Self {
        self.expected = Some(version);
        self
    }
}

impl IntoFuture for Delete {
    type Output = Result<Option<Versioned>>;
    type IntoFuture = BoxFuture<'static, Self::Output>;

    fn into_future(self) -> Self::IntoFuture {
        async move {
            let expected_version = expected(self.expected)?;
            let delete = Write::ValueDelete(wire::DeleteRequest { primitive: None, expected_version });
            let name_partition = self.handle.name_partition();
            let response: Option<wire::DeleteResponse> = match self.expected {
                Some(_) => Some(self.handle.write(name_partition, delete).await?),
                None => self.handle.write_if_exists(name_partition, delete).await?,
            };
            Ok(response.and_then(|response| response.previous).map(Versioned::from))
        }
        .boxed()
    }
}
