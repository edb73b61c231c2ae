//! The requests with which the command line copies and freezes a whole keyspace. They are not part of the API.

use synod_proto::keyspace::v1::{
    ExportRequest, ExportResponse, FreezeRequest, FreezeResponse, ImportRequest, ImportResponse,
    StateRequest, StateResponse,
};
use synod_proto::primitive::v1::command::Operation as Write;
use synod_proto::primitive::v1::query::Operation as Read;

use crate::partition::Consistency;
use crate::{Keyspace, Result};

/// Executes a step of an import.
pub async fn import_step(Keyspace { handle }: &Keyspace, request: ImportRequest) -> Result<ImportResponse> {
    handle.write(handle.name_partition(), Write::KeyspaceImport(request)).await
}

/// Reads a page of an export.
pub async fn export_page(Keyspace { handle }: &Keyspace, request: ExportRequest) -> Result<ExportResponse> {
    Ok(handle.read(handle.name_partition(), Read::KeyspaceExport(request)).await?.unwrap_or_default())
}

/// Reads the current state of a keyspace. One that does not exist is unused.
pub async fn keyspace_state(Keyspace { handle }: &Keyspace) -> Result<StateResponse> {
    let mut handle = handle.clone();
    (handle.consistency, handle.must_exist) = (Consistency::Linearizable, false);
    Ok(handle.read(handle.name_partition(), Read::KeyspaceState(StateRequest {})).await?.unwrap_or_default())
}

/// Stops or continues all changes of a keyspace. Returns its revision.
pub async fn freeze_keyspace(Keyspace { handle }: &Keyspace, frozen: bool) -> Result<i64> {
    let freeze = Write::KeyspaceFreeze(FreezeRequest { frozen });
    Ok(handle.write::<FreezeResponse>(handle.name_partition(), freeze).await?.revision)
}
