//! Writes of a single key.

use bytes::Bytes;
use futures::future::BoxFuture;
use futures::{FutureExt as _, TryFutureExt as _};
use synod_proto::map::v1 as wire;
use synod_proto::primitive::v1::command::Operation as Write;
use synod_types::{ErrorCode, Version};

use super::written;
use crate::error::Result;
use crate::handle::Handle;
use crate::handle::declare::ttl;
use crate::primitives::{ABSENT, Versioned, Written, expected};

ttl!("entry": Put, Insert, Update);

/// A pending [`Map::put`](super::Map::put). Awaiting it sends the write.
///
/// Storing the same bytes again creates a new version and an event, too. See [`Put::skip_if_equal`].
#[derive(Clone, Debug)]
#[must_use = "nothing is written until it is awaited"]
pub struct Put {
    handle: Handle,
    request: wire::PutRequest,
    expected: Option<Version>,
    keeps_ttl: bool,
}

impl Put {
    pub(super) fn new(handle: Handle, key: String, value: Bytes) -> Self {
        Self {
            handle,
            request: wire::PutRequest { key, value, ..Default::default() },
            expected: None,
            keeps_ttl: false,
        }
    }

    /// Writes only if the entry has this version. Otherwise fails with
    /// [`ErrorCode::Conflict`], also if the key does not exist. 0: the key must not exist.
    pub const fn if_version(mut self, version: Version) -> Self {
        self.expected = Some(version);
        self
    }

    /// Changes nothing if the entry has this value, and neither the entry nor the put has a TTL: the entry keeps its version,
    /// and there is no event. So several such puts with the same [`Put::if_version`] can succeed. With [`Put::keep_ttl`], an equal
    /// value is enough.
    pub const fn skip_if_equal(mut self) -> Self {
        self.request.skip_if_equal = true;
        self
    }

    /// Leaves the TTL of an existing entry as it is. [`Put::ttl`] then applies only to a new entry.
    pub const fn keep_ttl(mut self) -> Self {
        self.keeps_ttl = true;
        self
    }

    /// Returns no [previous value](Written::previous), which makes the put faster.
    pub const fn omit_previous(mut self) -> Self {
        self.request.omit_previous = true;
        self
    }
}

impl IntoFuture for Put {
    type Output = Result<Written>;
    type IntoFuture = BoxFuture<'static, Self::Output>;

    fn into_future(self) -> Self::IntoFuture {
        if self.expected == ABSENT {
            // In a put of the protocol, the version 0 means that there is no condition. An insert has the wanted one.
            let wire::PutRequest { key, value, ttl_ms, .. } = self.request;
            let request = wire::InsertRequest { primitive: None, key, value, ttl_ms };
            let insert = Insert { handle: self.handle, request }.into_future();
            return insert
                .map_ok(|version| Written { version, previous: None })
                .map_err(|error| error.conflict_if(ErrorCode::AlreadyExists))
                .boxed();
        }
        async move {
            let expected_version = expected(self.expected)?;
            let partition = self.handle.partition_of(&self.request.key);
            let request = wire::PutRequest { expected_version, ..self.request };
            let put = if self.keeps_ttl { Write::MapPutKeepTtl(request) } else { Write::MapPut(request) };
            let response: wire::PutResponse = self.handle.write(partition, put).await?;
            Ok(written(response.version, response.previous))
        }
        .boxed()
    }
}

/// A pending [`Map::insert`](super::Map::insert). Awaiting it sends the write.
#[derive(Clone, Debug)]
#[must_use = "nothing is written until it is awaited"]
pub struct Insert {
    handle: Handle,
    request: wire::InsertRequest,
}

impl Insert {
    pub(super) fn new(handle: Handle, key: String, value: Bytes) -> Self {
        Self { handle, request: wire::InsertRequest { key, value, ..Default::default() } }
    }
}

impl IntoFuture for Insert {
    type Output = Result<Version>;
    type IntoFuture = BoxFuture<'static, Self::Output>;

    fn into_future(self) -> Self::IntoFuture {
        async move {
            let partition = self.handle.partition_of(&self.request.key);
            let insert = Write::MapInsert(self.request);
            let response: wire::InsertResponse = self.handle.write(partition, insert).await?;
            Ok(Version(response.version))
        }
        .boxed()
    }
}

/// A pending [`Map::update`](super::Map::update). Awaiting it sends the write.
#[derive(Clone, Debug)]
#[must_use = "nothing is written until it is awaited"]
pub struct Update {
    handle: Handle,
    request: wire::UpdateRequest,
    expected: Option<Version>,
    keeps_ttl: bool,
}

impl Update {
    pub(super) fn new(handle: Handle, key: String, value: Bytes) -> Self {
        Self {
            handle,
            request: wire::UpdateRequest { key, value, ..Default::default() },
            expected: None,
            keeps_ttl: false,
        }
    }

    /// Writes only if the entry has this version. Otherwise fails with
    /// [`ErrorCode::Conflict`].
    pub const fn if_version(mut self, version: Version) -> Self {
        self.expected = Some(version);
        self
    }

    /// Leaves the TTL of the entry as it is. Fails with [`ErrorCode::Invalid`] together with [`Update::ttl`].
    pub const fn keep_ttl(mut self) -> Self {
        self.keeps_ttl = true;
        self
    }
}

impl IntoFuture for Update {
    type Output = Result<Written>;
    type IntoFuture = BoxFuture<'static, Self::Output>;

    fn into_future(self) -> Self::IntoFuture {
        async move {
            let expected_version = expected(self.expected)?;
            let partition = self.handle.partition_of(&self.request.key);
            let request = wire::UpdateRequest { expected_version, ..self.request };
            let update =
                if self.keeps_ttl { Write::MapUpdateKeepTtl(request) } else { Write::MapUpdate(request) };
            let response: wire::UpdateResponse = self.handle.write(partition, update).await?;
            Ok(written(response.version, response.previous))
        }
        .boxed()
    }
}

/// A pending [`Map::remove`](super::Map::remove). Awaiting it sends the write.
#[derive(Clone, Debug)]
#[must_use = "nothing is removed until it is awaited"]
pub struct Remove {
    handle: Handle,
    key: String,
    expected: Option<Version>,
}

impl Remove {
    pub(super) const fn new(handle: Handle, key: String) -> Self {
        Self { handle, key, expected: None }
    }

    /// Removes the entry only if it has this version. Otherwise fails with
    /// [`ErrorCode::Conflict`], or with
    /// [`ErrorCode::NotFound`] if the key does not exist.
    pub const fn if_version(mut self, version: Version) -> Self {
        self.expected = Some(version);
        self
    }
}

impl IntoFuture for Remove {
    type Output = Result<Option<Versioned>>;
    type IntoFuture = BoxFuture<'static, Self::Output>;

    fn into_future(self) -> Self::IntoFuture {
        async move {
            let expected_version = expected(self.expected)?;
            let partition = self.handle.partition_of(&self.key);
            let request = wire::RemoveRequest { primitive: None, key: self.key, expected_version };
            let remove = Write::MapRemove(request);
            // A missing key is an error only if the caller expects a version of it.
            let response: Option<wire::RemoveResponse> = match self.expected {
                Some(_) => Some(self.handle.write(partition, remove).await?),
                None => self.handle.write_if_exists(partition, remove).await?,
            };
            Ok(response.and_then(|response| response.removed).map(Versioned::from))
        }
        .boxed()
    }
}
