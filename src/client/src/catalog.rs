//! Listing, creating and deleting the primitives of a group.

use std::collections::BTreeMap;

use futures::TryFutureExt as _;
use futures::future::try_join_all;
use prost::Message as _;
pub use synod_proto::primitive::v1::Usage as PrimitiveUsage;
use synod_proto::primitive::v1::command::Operation as Write;
pub use synod_proto::primitive::v1::options::OfType as PrimitiveOptions;
use synod_proto::primitive::v1::query::Operation as Read;
use synod_proto::primitive::v1::{Delete, DeleteResponse, Describe, DescribeResponse, Query};
use synod_types::{PartitionId, PrimitiveId, PrimitiveKind};

use crate::clock;
use crate::error::Result;
use crate::group::Group;
use crate::handle::{Handle, decode, sum_of_changes};
use crate::partition::Consistency;

/// An existing primitive.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct PrimitiveDescription {
    /// The application that the primitive belongs to.
    pub application: String,
    /// The name of the primitive.
    pub name: String,
    /// The primitive type.
    pub kind: PrimitiveKind,
    /// The partitions that hold data of the primitive, in ascending order.
    pub partitions: Vec<PartitionId>,
    /// The options, with one variant for each primitive type. `None` if the primitive was never configured.
    pub options: Option<PrimitiveOptions>,
    /// The size and the backlog, summed over all partitions. `None` if a partition reports none.
    pub usage: Option<PrimitiveUsage>,
}

impl Group {
    /// Lists the primitives of the group with their sizes, sorted by application and name.
    ///
    /// With `application`, only those of this application; with `None`, those of all applications. A long list
    /// is read in pages, so it can lack primitives that are created or deleted during the call.
    ///
    /// # Errors
    /// Fails if a partition does not respond within the request timeout.
    pub async fn primitives(&self, application: Option<&str>) -> Result<Vec<PrimitiveDescription>> {
        self.describe(application, None).await
    }

    /// Returns one primitive of this application, if it exists.
    ///
    /// # Errors
    /// As [`Group::primitives`].
    pub async fn primitive(&self, kind: PrimitiveKind, name: &str) -> Result<Option<PrimitiveDescription>> {
        let id = PrimitiveId::of(self.application(), kind, name);
        Ok(self.describe(Some(self.application()), Some(id)).await?.pop())
    }

    async fn describe(
        &self,
        application: Option<&str>,
        only: Option<PrimitiveId>,
    ) -> Result<Vec<PrimitiveDescription>> {
        let deadline = clock::now() + self.request_timeout();
        self.authorized(deadline).await?;
        let application = application.unwrap_or_default();
        let queries = self.partition_ids().map(|id| async move {
            let partition = self.partition(id)?;
            let mut primitives = Vec::new();
            let mut page = 0;
            loop {
                let describe = Describe {
                    application: application.to_owned(),
                    name: String::new(),
                    page,
                    with_usage: true,
                };
                let primitive = only.unwrap_or_default().get();
                let operation = Some(Read::Describe(describe));
                let query = Query { primitive, operation, ..Default::default() }.encode_to_vec();
                let answer = partition.read(query.into(), Consistency::Linearizable, deadline).await?;
                let described: DescribeResponse = decode(answer.result)?;
                primitives.extend(described.primitives);
                if described.next_page <= page {
                    return Ok::<_, crate::Error>((id, primitives));
                }
                page = described.next_page;
            }
        });
        let mut found: BTreeMap<PrimitiveId, PrimitiveDescription> = BTreeMap::new();
        for (partition, described) in try_join_all(queries).await? {
            for primitive in described {
                // Skip primitive types that only newer versions know.
                let Some(kind) = PrimitiveKind::from_number(primitive.kind) else { continue };
                let description = found
                    .entry(PrimitiveId(primitive.primitive))
                    .and_modify(|found| found.usage = PrimitiveUsage::sum(found.usage, primitive.usage))
                    .or_insert_with(|| PrimitiveDescription {
                        application: primitive.application,
                        name: primitive.name,
                        kind,
                        partitions: Vec::new(),
                        options: None,
                        usage: primitive.usage,
                    });
                // A change of the options reaches the name partition first.
                if partition == self.partition_of(description.name.as_bytes()) {
                    description.options = primitive.options.and_then(|options| options.of_type);
                }
                description.partitions.push(partition);
            }
        }
        let mut found: Vec<_> = found.into_values().collect();
        found.sort_by(|a, b| (&a.application, &a.name, a.kind).cmp(&(&b.application, &b.name, b.kind)));
        Ok(found)
    }

    /// Creates a primitive in the application of this group handle. Does nothing if the primitive exists.
    ///
    /// Calling this is optional: the first write creates a primitive. A lock, election or value that was created by a
    /// write disappears when it is no longer in use. One that was created with this function stays until it is deleted.
    ///
    /// # Errors
    /// [`ErrorCode::Forbidden`](synod_types::ErrorCode::Forbidden) if the name belongs to another primitive type.
    pub async fn create(&self, kind: PrimitiveKind, name: impl Into<String>) -> Result<()> {
        Handle::new(self, kind, name.into()).ensure().await
    }

    /// Deletes a primitive and its data. Returns whether the primitive existed.
    ///
    /// Watchers receive the removal of its data as events.
    ///
    /// # Errors
    /// Fails if a partition does not respond within the request timeout. The primitive might then be deleted on other
    /// partitions only. Call `delete` again to finish.
    pub async fn delete(&self, kind: PrimitiveKind, name: impl Into<String>) -> Result<bool> {
        let handle = Handle::new(self, kind, name.into());
        let name_partition = handle.name_partition();
        let delete = |partition| {
            handle
                .write(partition, Write::Delete(Delete {}))
                .map_ok(|response: DeleteResponse| u64::from(response.deleted))
        };
        // The name partition comes last: the primitive exists for as long as its name partition knows it.
        let others = self.partition_ids().filter(|id| kind.is_keyed() && *id != name_partition);
        let elsewhere = sum_of_changes(others.map(delete)).await? > 0;
        self.set_known(handle.id(), false);
        let here = delete(name_partition)
            .await
            .map_err(|error| if elsewhere { error.into_ambiguous() } else { error })?;
        Ok(elsewhere || here > 0)
    }
}
