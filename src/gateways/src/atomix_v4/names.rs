//! The names under which the primitives of clients are stored.

use synod_client::{Error, ErrorCode, Group, PrimitiveKind};
use synod_proto::atomix_v4::v1::PrimitiveId;
use tonic::Status;

use super::errors::status;
use super::{Gateway, topic};
use crate::atomix::names::Catalog;

impl Gateway {
    /// The name of a primitive in the group.
    pub(super) async fn name(&self, kind: PrimitiveKind, id: Option<PrimitiveId>) -> Result<String, Status> {
        self.names.resolve(&self.group, kind, &id.unwrap_or_default().name).await.map_err(status)
    }
}

impl Catalog for Group {
    type Error = Error;

    fn code(error: &Error) -> ErrorCode {
        error.code()
    }

    fn application(&self) -> &str {
        Self::application(self)
    }

    fn partition_of(&self, name: &str) -> Result<u32, Error> {
        Ok(self.topology().slots.partition_of(name.as_bytes()).get())
    }

    async fn exists(&self, kind: PrimitiveKind, name: &str) -> Result<bool, Error> {
        macro_rules! find {
            ($($Kind:ident: $handle:ident),+) => {
                match kind {
                    $(PrimitiveKind::$Kind => self.$handle(name).existing().ensure().await,)+
                    _ => return Ok(false),
                }
            };
        }
        let found = find!(
            Counter: counter, Election: election, IndexedMap: indexed_map, List: list, Lock: lock, Map: map,
            MultiMap: multimap, Set: set, Stream: stream, Value: value
        );
        match found {
            Err(error) if error.code() == ErrorCode::NotFound => Ok(false),
            found => found.map(|()| true),
        }
    }

    async fn create(&self, kind: PrimitiveKind, name: &str) -> Result<(), Error> {
        if kind == PrimitiveKind::Stream && !Catalog::exists(self, kind, name).await? {
            return topic::create(&self.stream(name)).await;
        }
        Self::create(self, kind, name).await
    }
}
