//! Callbacks and temporary keys, which have a task each.

use std::time::Duration;

use bytes::Bytes;
use futures::StreamExt as _;
use tokio::task::JoinSet;

use super::{Change, Keys, Keyspace, Lease, watch};
use crate::error::Result;

/// The watch of [`Keyspace::on_change`].
#[derive(Debug)]
#[must_use = "dropping it stops the watch"]
pub struct Callback(JoinSet<()>);

impl Callback {
    /// Stops the watch. The function is not called after this returns.
    pub async fn cancel(mut self) {
        self.0.shutdown().await;
    }
}

/// The key of [`Keyspace::put_temporary`].
#[derive(Debug)]
#[must_use = "after it is dropped, the key is deleted within its TTL"]
pub struct TemporaryKey {
    lease: Lease,
    renewal: JoinSet<()>,
}

impl TemporaryKey {
    /// The lease, which renews itself. Other keys can use it, too.
    pub const fn lease(&self) -> &Lease {
        &self.lease
    }

    /// Waits until a renewal has failed permanently, for example because the lease has expired.
    pub async fn lost(&mut self) {
        self.renewal.join_next().await;
    }

    /// Deletes the key now.
    ///
    /// # Errors
    /// See [`Lease::revoke`].
    pub async fn delete(self) -> Result<()> {
        self.lease.revoke().await
    }
}

impl Keyspace {
    /// Calls a function for every later change of these keys, until it returns false. An error of the
    /// [watch](Keyspace::watch) is the last call.
    ///
    /// # Errors
    /// See [`Error`](crate::Error).
    pub async fn on_change(
        &self,
        keys: Keys,
        mut function: impl FnMut(Result<Change>) -> bool + Send + 'static,
    ) -> Result<Callback> {
        let mut changes = watch::start(self.clone(), keys).await?;
        let mut task = JoinSet::new();
        task.spawn(async move { while changes.next().await.is_some_and(&mut function) {} });
        Ok(Callback(task))
    }

    /// Sets a key that exists as long as the result. If the program crashes or is cut off, the key is deleted after `ttl`.
    ///
    /// # Errors
    /// See [`Error`](crate::Error).
    pub async fn put_temporary(
        &self,
        key: impl Into<Bytes>,
        value: impl Into<Bytes>,
        ttl: Duration,
    ) -> Result<TemporaryKey> {
        let lease = self.lease(ttl).await?;
        let (renewed, runtime) = lease.in_background()?;
        let mut renewal = JoinSet::new();
        {
            let _current = runtime.enter();
            renewal.spawn(async move { drop(renewed.keep_alive().await) });
        }
        self.put(key, value).lease(&lease).await?;
        Ok(TemporaryKey { lease, renewal })
    }
}
