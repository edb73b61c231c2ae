//! The remaining times to live.

use std::collections::BTreeMap;
use std::time::Duration;

use futures::future::try_join_all;
use synod_proto::primitive::v1::query::Operation as Read;
use synod_proto::primitive::v1::{TtlRequest, TtlResponse};
use synod_types::{PartitionId, PrimitiveKind};

use crate::error::Result;
use crate::handle::Handle;
use crate::{Group, Hash};

impl Group {
    /// Returns the remaining times to live of up to 1,000 keys, elements of a set, or names of objects. The result has only
    /// those that exist and expire. The empty key stands for a whole value, counter, list or sketch.
    ///
    /// # Errors
    /// See [`Error`](crate::Error).
    pub async fn ttls_left<K: Into<String>>(
        &self,
        kind: PrimitiveKind,
        name: impl Into<String>,
        keys: impl IntoIterator<Item = K>,
    ) -> Result<BTreeMap<String, Duration>> {
        let keys = keys.into_iter().map(Into::into).collect();
        Handle::new(self, kind, name.into()).ttls(None, keys).await
    }
}

impl Hash {
    /// Returns the remaining times to live of up to 1,000 fields of a key. The result has only those that exist and expire.
    ///
    /// # Errors
    /// As [`Group::ttls_left`].
    pub async fn ttls_left<F: Into<String>>(
        &self,
        key: impl Into<String>,
        fields: impl IntoIterator<Item = F>,
    ) -> Result<BTreeMap<String, Duration>> {
        let fields = fields.into_iter().map(Into::into).collect();
        self.handle.ttls(Some(&key.into()), fields).await
    }
}

impl Handle {
    /// With `of_key`, the keys are fields of a hash.
    async fn ttls(&self, of_key: Option<&str>, keys: Vec<String>) -> Result<BTreeMap<String, Duration>> {
        let mut parts = BTreeMap::<PartitionId, Vec<String>>::new();
        for key in keys {
            let place = if self.kind().is_keyed() { of_key.unwrap_or(&key) } else { self.name() };
            parts.entry(self.partition_of(place)).or_default().push(key);
        }
        let reads = parts.into_iter().map(|(partition, keys)| {
            self.read::<TtlResponse>(
                partition,
                Read::Ttl(TtlRequest { keys, of_key: of_key.map(str::to_owned) }),
            )
        });
        let ttls = try_join_all(reads).await?.into_iter().flatten().flat_map(|part| part.ttls);
        Ok(ttls.map(|ttl| (ttl.key, Duration::from_millis(ttl.left_ms))).collect())
    }
}
