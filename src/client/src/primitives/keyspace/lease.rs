//! Leases: keys that are deleted when their client is gone.

use std::time::Duration;

use bytes::Bytes;
use futures::stream::BoxStream;
use synod_proto::keyspace::v1 as wire;
use synod_proto::primitive::v1::command::Operation as Write;
use synod_proto::primitive::v1::query::Operation as Read;
use synod_types::ErrorCode;

use super::Keyspace;
use crate::connection::lanes::Lane;
use crate::connection::runtime::Runtime;
use crate::error::{Error, Result};
use crate::handle::Handle;
use crate::primitives::pages;

/// Maximum pause after a failed renewal: the lease might end before the next regular one.
pub(super) const RETRY_PAUSE: Duration = Duration::from_millis(500);

/// A lease. Dropping it does not end it: its keys remain until its TTL has passed.
#[derive(Clone, Debug)]
pub struct Lease {
    handle: Handle,
    id: i64,
    ttl: Duration,
}

/// The state of a lease of any client.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct LeaseStatus {
    /// The full length.
    pub ttl: Duration,
    /// The time until the lease ends, unless it is renewed.
    pub remaining: Duration,
    /// The keys that end with it, in order.
    pub keys: Vec<Bytes>,
}

impl Keyspace {
    /// Streams the IDs of all leases, in order.
    pub fn leases(&self) -> BoxStream<'static, Result<i64>> {
        let handle = self.handle.clone();
        pages::pages(0, move |after_id| {
            let handle = handle.clone();
            Box::pin(async move {
                let list =
                    Read::KeyspaceListLeases(wire::ListLeasesRequest { after_id, ..Default::default() });
                let page = handle.read(handle.name_partition(), list).await?;
                let wire::ListLeasesResponse { ids, more, .. } = page.unwrap_or_default();
                let next = ids.last().copied().filter(|_| more);
                Ok((ids, next))
            })
        })
    }

    /// Returns the state of a lease, or `None` if it has ended.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn lease_status(&self, id: i64) -> Result<Option<LeaseStatus>> {
        let mut keys: Vec<Bytes> = Vec::new();
        loop {
            let after_key = keys.last().cloned().unwrap_or_default();
            let get = Read::KeyspaceGetLease(wire::GetLeaseRequest { id, after_key, ..Default::default() });
            let page: Option<wire::GetLeaseResponse> =
                self.handle.read(self.handle.name_partition(), get).await?;
            let Some(page) = page else { return Ok(None) };
            keys.extend(page.keys);
            if !page.more {
                let [ttl, remaining] = [page.ttl_ms, page.remaining_ms].map(Duration::from_millis);
                return Ok(Some(LeaseStatus { ttl, remaining, keys }));
            }
        }
    }
}

impl Lease {
    pub(super) const fn new(handle: Handle, id: i64, ttl: Duration) -> Self {
        Self { handle, id, ttl }
    }

    /// The same lease over the connections for ownership, and their runtime, which the program cannot block.
    pub(super) fn in_background(&self) -> Result<(Self, Runtime)> {
        let mut lease = self.clone();
        lease.handle.group = self.handle.group.with_lane(Lane::Ownership);
        let runtime = lease.handle.group.runtime()?.clone();
        Ok((lease, runtime))
    }

    /// The ID, with which clients of etcd can also use the lease.
    pub const fn id(&self) -> i64 {
        self.id
    }

    /// Restarts the TTL.
    ///
    /// # Errors
    /// [`ErrorCode::Expired`] if the lease has ended. See also [`Error`].
    pub async fn renew(&self) -> Result<()> {
        let renew =
            Write::KeyspaceRenewLeases(wire::RenewLeasesRequest { ids: vec![self.id], ..Default::default() });
        let renewed: wire::RenewLeasesResponse =
            self.handle.write(self.handle.name_partition(), renew).await?;
        if renewed.ttls_ms.first().is_some_and(|ttl_ms| *ttl_ms > 0) {
            return Ok(());
        }
        Err(Error::new(ErrorCode::Expired, format!("lease {} has ended: create another one", self.id)))
    }

    /// Renews the lease again and again. Run this in a task for keys that live as long as the program.
    ///
    /// Returns when the lease has ended, with the reason.
    pub async fn keep_alive(&self) -> Error {
        loop {
            let pause = match self.renew().await {
                Ok(()) => self.ttl / 3,
                Err(error) if !error.lets_renewal_continue() => return error,
                Err(_) => RETRY_PAUSE.min(self.ttl / 3),
            };
            tokio::time::sleep(pause).await;
        }
    }

    /// Ends the lease and deletes its keys.
    ///
    /// # Errors
    /// [`ErrorCode::NotHeld`] if the lease has ended before. See also [`Error`].
    pub async fn revoke(self) -> Result<()> {
        let revoke =
            Write::KeyspaceRevokeLease(wire::RevokeLeaseRequest { id: self.id, ..Default::default() });
        match self.handle.write::<wire::RevokeLeaseResponse>(self.handle.name_partition(), revoke).await {
            Err(error) if error.code() == ErrorCode::NotFound => {
                Err(Error::lost(format_args!("lease {}", self.id), "it has ended"))
            }
            revoked => revoked.map(drop),
        }
    }
}
