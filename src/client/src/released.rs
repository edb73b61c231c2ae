//! The methods that were hidden in release 6506583c. Programs that call them still compile.

use std::collections::BTreeMap;
use std::time::Duration;

use futures::stream::BoxStream;
use synod_proto::keyspace::v1::{ExportRequest, ExportResponse, ImportRequest, ImportResponse};
use synod_proto::lock::v1::GetResponse;
use synod_proto::queue::v1::Message;

use crate::handle::Handle;
use crate::{
    Group, Keyspace, Lock, PrimitiveDescription, PrimitiveKind, PrimitiveUsage, Queue, Result, Semaphore,
    internal,
};

impl Group {
    /// As [`Group::primitive_details`], with pairs as the result.
    #[deprecated(note = "use `Group::primitive_details`")]
    pub async fn primitives_with_usage(
        &self,
        application: Option<&str>,
    ) -> Result<Vec<(PrimitiveDescription, Option<PrimitiveUsage>)>> {
        let found = self.primitive_details(application).await?;
        Ok(found.into_iter().map(|found| (found.description, found.usage)).collect())
    }

    /// As [`Group::ttls_left`]. With `of_key`, the keys are fields of a hash.
    #[deprecated(note = "use `Group::ttls_left` or `Hash::ttls_left`")]
    pub async fn ttls(
        &self,
        kind: PrimitiveKind,
        name: &str,
        of_key: Option<&str>,
        keys: Vec<String>,
    ) -> Result<BTreeMap<String, Duration>> {
        Handle::new(self, kind, name.to_owned()).ttls(of_key, keys).await
    }
}

impl Keyspace {
    /// Executes a step of an import.
    #[deprecated(note = "use the command `synod import etcd`")]
    pub async fn import_step(&self, request: ImportRequest) -> Result<ImportResponse> {
        internal::import_step(self, request).await
    }

    /// Reads a page of an export.
    #[deprecated(note = "use `Keyspace::range_at`")]
    pub async fn export_page(&self, request: ExportRequest) -> Result<ExportResponse> {
        internal::export_page(self, request).await
    }
}

impl Lock {
    /// As [`Lock::details`], with the message of the protocol as the result.
    #[deprecated(note = "use `Lock::details`")]
    pub async fn status_with_ages(&self) -> Result<GetResponse> {
        self.wire_status().await
    }
}

impl Queue {
    /// Streams the dead letters or the ready messages, as any type that has their fields.
    #[deprecated(note = "use `Queue::messages_with_ttls` or `Queue::dead_letters_with_ids`")]
    pub fn list<M: From<Message> + Send + 'static>(&self, dead: bool) -> BoxStream<'static, Result<M>> {
        self.listed(dead, M::from)
    }
}

impl Semaphore {
    /// As [`Semaphore::details`], with the message of the protocol as the result.
    #[deprecated(note = "use `Semaphore::details`")]
    pub async fn status_with_ages(&self) -> Result<GetResponse> {
        self.lock().wire_status().await
    }
}
