//! The directory of the controller service, and the conversion of observed groups to its format.

use synod_api::{PartitionGroup, v1alpha1};
use synod_proto::controller::v1::{self as wire, GetAdminCertificateResponse};
use synod_types::{Error, ErrorCode};
use tokio::sync::watch;

use super::membership::{Observation, Step};
use crate::internal;
use crate::message::Problem;
use crate::service::directory::without_tls;
use crate::service::{ClientCertificate, Groups};

/// Manages groups. The service rejects a new group with fields that [`PartitionGroup`] lacks.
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

    /// Issues a client certificate for the admin service of a group whose replicas use TLS. Callers of the controller
    /// get it. So it must expire soon, give no access to data, and not sign grants.
    ///
    /// # Errors
    /// [`NotSupported`](synod_types::ErrorCode::NotSupported) if no group uses TLS, or a retryable error.
    fn admin_certificate(
        &self,
        _namespace: &str,
        _name: &str,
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

impl<D: Directory> internal::Directory for D {
    fn groups(&self) -> watch::Receiver<Groups> {
        Directory::groups(self)
    }

    async fn create_group(&self, group: v1alpha1::PartitionGroup) -> Result<(), Error> {
        let earlier = PartitionGroup::from(group.clone());
        if group != earlier.clone().into() {
            let message = "this controller cannot create a group with later fields, such as spec.sets";
            return Err(Error::new(ErrorCode::NotSupported, message));
        }
        Directory::create_group(self, earlier).await
    }

    async fn delete_group(&self, namespace: &str, name: &str) -> Result<(), Error> {
        Directory::delete_group(self, namespace, name).await
    }

    async fn admin_certificate(
        &self,
        namespace: &str,
        name: &str,
        _user: &str,
    ) -> Result<GetAdminCertificateResponse, Error> {
        Directory::admin_certificate(self, namespace, name).await
    }

    async fn operator_certificate(&self, namespace: &str, name: &str) -> Result<ClientCertificate, Error> {
        Directory::operator_certificate(self, namespace, name).await
    }
}

/// The observed state of a group.
pub struct GroupView<'a> {
    /// The namespace.
    pub namespace: &'a str,
    /// The name.
    pub name: &'a str,
    /// The protocol, as in manifests.
    pub protocol: String,
    /// The desired number of replicas per partition.
    pub replicas: u32,
    /// The number of hash slots.
    pub slots: u32,
    /// The partitions, ordered by ID.
    pub partitions: Vec<PartitionView<'a>>,
}

/// The observed state of a partition.
pub struct PartitionView<'a> {
    /// The state of the nodes.
    pub observation: &'a Observation,
    /// The next planned step.
    pub step: &'a Step,
}

impl GroupView<'_> {
    /// Converts the group. The revision is not set.
    pub fn describe(&self) -> wire::Group {
        self.with_working(|view| view.describe())
    }

    /// The problems of partitions that are not ready. `partitions` is the result of the conversion.
    pub fn problems(&self, partitions: &[wire::Partition]) -> Vec<Problem> {
        self.with_working(|view| view.problems(partitions))
    }

    fn with_working<T>(&self, call: impl FnOnce(internal::GroupView<'_>) -> T) -> T {
        let Self { namespace, name, replicas, slots, .. } = *self;
        let all: Vec<_> =
            self.partitions.iter().map(|it| (it.observation.working(), it.step.clone().into())).collect();
        let partitions =
            all.iter().map(|(observation, step)| internal::PartitionView { observation, step }).collect();
        call(internal::GroupView {
            namespace,
            name,
            protocol: self.protocol.clone(),
            replicas,
            slots,
            partitions,
        })
    }
}
