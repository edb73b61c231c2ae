//! The interface between the controller service and the program that manages the groups.

use synod_api::v1alpha1::PartitionGroup;
use synod_proto::controller::v1::GetAdminCertificateResponse;
use synod_types::{Error, ErrorCode};
use tokio::sync::watch;

use super::catalog::{GroupKey, Groups};
use crate::channel::ClientCertificate;

/// Manages groups. Implemented by the supervisor of `synod dev` and by the Kubernetes operator.
pub trait Directory: Send + Sync + 'static {
    /// The current groups, and every change.
    fn groups(&self) -> watch::Receiver<Groups>;

    /// Creates a group that has been validated. Returns when the group is persisted and in [`Directory::groups`]. It
    /// might not be ready yet.
    ///
    /// # Errors
    /// [`AlreadyExists`](synod_types::ErrorCode::AlreadyExists), or the reason why the group cannot be created.
    fn create_group(&self, group: PartitionGroup) -> impl Future<Output = Result<(), Error>> + Send;

    /// Deletes a group. Returns when the group is no longer in [`Directory::groups`]. The group's specification
    /// decides whether its data is deleted.
    ///
    /// # Errors
    /// [`NotFound`](synod_types::ErrorCode::NotFound).
    fn delete_group(&self, namespace: &str, name: &str) -> impl Future<Output = Result<(), Error>> + Send;

    /// Whether a group would reject a new credential of a user.
    fn is_revoked(&self, _group: &GroupKey, _user: &str) -> bool {
        false
    }

    /// Issues a client certificate for the admin service of a group whose replicas use TLS. Callers of the controller
    /// get it. So it must expire soon, give no access to data, and not sign grants. Its common name is the user.
    ///
    /// # Errors
    /// [`NotSupported`](synod_types::ErrorCode::NotSupported) if no group uses TLS, or a retryable error.
    fn admin_certificate(
        &self,
        _namespace: &str,
        _name: &str,
        _user: &str,
    ) -> impl Future<Output = Result<GetAdminCertificateResponse, Error>> + Send {
        futures::future::ready(Err(without_tls()))
    }

    /// The certificate with which the controller signs grants for a group, and accesses its data. Callers of the
    /// controller must never get it.
    ///
    /// # Errors
    /// As [`Directory::admin_certificate`].
    fn operator_certificate(
        &self,
        _namespace: &str,
        _name: &str,
    ) -> impl Future<Output = Result<ClientCertificate, Error>> + Send {
        futures::future::ready(Err(without_tls()))
    }
}

pub(crate) fn without_tls() -> Error {
    Error::new(ErrorCode::NotSupported, "the groups of this controller do not use TLS")
}
