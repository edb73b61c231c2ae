//! The requests with which `synod import etcd` copies a whole keyspace. They are not part of the stable API.

use synod_proto::keyspace::v1::{ExportRequest, ExportResponse, ImportRequest, ImportResponse};
use synod_proto::primitive::v1::command::Operation as Write;
use synod_proto::primitive::v1::query::Operation as Read;

use super::Keyspace;
use crate::error::Result;

impl Keyspace {
    /// Executes a step of an import.
    ///
    /// # Errors
    /// See [`Error`](crate::Error).
    #[doc(hidden)]
    pub async fn import_step(&self, request: ImportRequest) -> Result<ImportResponse> {
        self.handle.write(self.handle.name_partition(), Write::KeyspaceImport(request)).await
    }

    /// Reads a page of an export.
    ///
    /// # Errors
    /// See [`Error`](crate::Error).
    #[doc(hidden)]
    pub async fn export_page(&self, request: ExportRequest) -> Result<ExportResponse> {
        let page = self.handle.read(self.handle.name_partition(), Read::KeyspaceExport(request)).await?;
        Ok(page.unwrap_or_default())
    }
}
