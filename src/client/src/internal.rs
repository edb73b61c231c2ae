//! The requests with which `synod import etcd` copies a whole keyspace. They are not part of the API.

use synod_proto::keyspace::v1::{ExportRequest, ExportResponse, ImportRequest, ImportResponse};
use synod_proto::primitive::v1::command::Operation as Write;
use synod_proto::primitive::v1::query::Operation as Read;

use crate::{Keyspace, Result};

/// Executes a step of an import.
pub async fn import_step(Keyspace { handle }: &Keyspace, request: ImportRequest) -> Result<ImportResponse> {
    handle.write(handle.name_partition(), Write::KeyspaceImport(request)).await
}

/// Reads a page of an export.
pub async fn export_page(Keyspace { handle }: &Keyspace, request: ExportRequest) -> Result<ExportResponse> {
    Ok(handle.read(handle.name_partition(), Read::KeyspaceExport(request)).await?.unwrap_or_default())
}
