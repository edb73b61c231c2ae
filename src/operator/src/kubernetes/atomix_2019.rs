//! The controller service for Atomix clients of 2019, in plain text and without access control.
//!
//! Unlike the clients of Synod, these clients can create and delete groups.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use kube::api::{DeleteParams, PostParams};
use kube::{Api, Client};
use synod_api::v1alpha1::PartitionGroup;
use synod_types::{Error, ErrorCode};
use tokio::sync::watch;
use tokio::time::timeout;
use tonic::transport::server::TcpIncoming;

use super::directory::{ClusterDirectory, namespace_of};
use super::{OperatorError, listen};
use synod_controller::service::{Atomix2019Controller, Directory, GroupKey, Groups};

/// Maximum time until the cache contains a change.
const CACHE_TIMEOUT: Duration = Duration::from_secs(30);

/// The groups of the cluster, for callers that can change them.
struct WritableDirectory {
    client: Client,
    directory: Arc<ClusterDirectory>,
}

impl WritableDirectory {
    fn api(&self, namespace: &str) -> Api<PartitionGroup> {
        Api::namespaced(self.client.clone(), namespace)
    }

    /// Waits until the cache has a group, or no longer has it.
    async fn wait(&self, key: GroupKey, exists: bool) -> Result<(), Error> {
        let mut groups = self.directory.groups();
        let changed = groups.wait_for(|groups| groups.contains_key(&key) == exists);
        match timeout(CACHE_TIMEOUT, changed).await {
            Ok(Ok(_)) => Ok(()),
            _ => {
                Err(Error::new(ErrorCode::Unavailable, "the operator has not processed the group yet: retry"))
            }
        }
    }
}

/// The error of a request about a group.
fn error_of(name: &str, error: &kube::Error) -> Error {
    let code = match error {
        kube::Error::Api(status) => match status.code {
            403 => ErrorCode::Forbidden,
            404 => ErrorCode::NotFound,
            409 => ErrorCode::AlreadyExists,
            400 | 422 => ErrorCode::Invalid,
            _ => ErrorCode::Unavailable,
        },
        _ => ErrorCode::Unavailable,
    };
    Error::new(code, format!("group \"{name}\": {error}"))
}

impl Directory for WritableDirectory {
    fn groups(&self) -> watch::Receiver<Groups> {
        self.directory.groups()
    }

    async fn create_group(&self, group: PartitionGroup) -> Result<(), Error> {
        let (namespace, name) = (namespace_of(&group), group.metadata.name.clone().unwrap_or_default());
        let created = self.api(&namespace).create(&PostParams::default(), &group).await;
        created.map_err(|error| error_of(&name, &error))?;
        self.wait((namespace, name), true).await
    }

    async fn delete_group(&self, namespace: &str, name: &str) -> Result<(), Error> {
        let deleted = self.api(namespace).delete(name, &DeleteParams::default()).await;
        deleted.map_err(|error| error_of(name, &error))?;
        self.wait((namespace.to_owned(), name.to_owned()), false).await
    }
}

/// Runs the service, if it has an address. Returns only if it fails.
pub(super) async fn serve(
    address: Option<SocketAddr>,
    client: Client,
    directory: Arc<ClusterDirectory>,
) -> OperatorError {
    let Some(address) = address else { return std::future::pending().await };
    let listener = match listen(address).await {
        Ok(listener) => listener,
        Err(error) => return error,
    };
    let incoming = TcpIncoming::from(listener).with_nodelay(Some(true));
    let service = Atomix2019Controller::server(Arc::new(WritableDirectory { client, directory }));
    let ended = synod_controller::service::serve(
        synod_controller::service::grpc_server().add_service(service),
        incoming,
    )
    .await;
    OperatorError::Serve(ended.err().map_or_else(|| "controller for Atomix clients".into(), Into::into))
}
