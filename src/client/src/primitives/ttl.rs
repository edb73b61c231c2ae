//! Internal: the remaining times to live, which the command line shows.

use std::collections::BTreeMap;
use std::time::Duration;

use futures::future::try_join_all;
use synod_proto::primitive::v1::query::Operation as Read;
use synod_proto::primitive::v1::{TtlRequest, TtlResponse};
use synod_types::{PartitionId, PrimitiveKind};

use crate::Group;
use crate::error::Result;
use crate::handle::Handle;

impl Group {
    /// Internal: how long those of up to 1,000 keys that expire have left. The empty key stands for the whole primitive. With
    /// `of_key`, the keys are fields of a hash.
    ///
    /// # Errors
    /// [`ErrorCode::NotSupported`](synod_types::ErrorCode::NotSupported) if a replica is too old.
    #[doc(hidden)]
    pub async fn ttls(
        &self,
        kind: PrimitiveKind,
        name: &str,
        of_key: Option<&str>,
        keys: Vec<String>,
    ) -> Result<BTreeMap<String, Duration>> {
        let handle = Handle::new(self, kind, name.to_owned());
        let mut parts = BTreeMap::<PartitionId, Vec<String>>::new();
        for key in keys {
            let place = if kind.is_keyed() { of_key.unwrap_or(&key) } else { name };
            parts.entry(handle.partition_of(place)).or_default().push(key);
        }
        let reads = parts.into_iter().map(|(partition, keys)| {
            handle.read::<TtlResponse>(
                partition,
                Read::Ttl(TtlRequest { keys, of_key: of_key.map(str::to_owned) }),
            )
        });
        let ttls = try_join_all(reads).await?.into_iter().flatten().flat_map(|part| part.ttls);
        Ok(ttls.map(|ttl| (ttl.key, Duration::from_millis(ttl.left_ms))).collect())
    }
}
