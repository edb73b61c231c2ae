//! Client for the controller: lists, watches, creates and deletes groups and primitives.

use std::time::Duration;

use futures::stream::BoxStream;
use futures::{StreamExt as _, TryStreamExt as _};
use synod_proto::controller::v1 as wire;
use synod_proto::controller::v1::controller_client::ControllerClient;
use synod_proto::types::v1::Error as WireError;
use synod_types::ErrorCode;
use tonic::service::interceptor::{InterceptedService, Interceptor};
use tonic::transport::Channel;
use tonic::{Code, Request, Status};

use crate::connection::credentials::Credentials;
use crate::connection::pool;
use crate::connection::resolver::Grant;
use crate::connection::runtime::Runtime;
use crate::connection::trust::Trust;
use crate::error::{Error, Result};

pub use crate::connection::controller_tls::{ApiServer, ControllerCa};
pub use synod_proto::controller::v1::{
    Group, Member, MovedSlot, Partition, Placement, Primitive, Role, Sets, WatchGroupsResponse as GroupChange,
};
pub use synod_proto::primitive::v1::Options;

/// Maximum size of a response, enough for many groups with many partitions.
const RESPONSE_BYTES_MAX: usize = 64 << 20;

/// Client for the controller of a cluster or of `synod dev`. Clones are cheap and share the connection.
#[derive(Clone, Debug)]
pub struct Controller {
    client: ControllerClient<InterceptedService<Channel, Authenticated>>,
}

/// Adds the credentials to each request. Rejects requests if the runtime of the connection has shut down.
#[derive(Clone, Debug)]
struct Authenticated {
    credentials: Credentials,
    runtime: Runtime,
}

impl Interceptor for Authenticated {
    fn call(&mut self, request: Request<()>) -> Result<Request<()>, Status> {
        self.runtime
            .check()
            .map_err(|error| Status::from(WireError::from(synod_types::Error::from(error))))?;
        self.credentials.call(request)
    }
}

/// Identifies a primitive in a cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PrimitiveAddress {
    /// Namespace of the group. If empty, `default`.
    pub namespace: String,
    /// Name of the group. Can be empty if the namespace has only one.
    pub group: String,
    /// Application. If empty, `default`.
    pub application: String,
    /// Primitive type, as returned by [`synod_types::PrimitiveKind::as_str`].
    pub kind: String,
    /// Name of the primitive.
    pub name: String,
}

impl Controller {
    /// A controller at `http://host:port`, or from a pod at `https://synod-controller.NAMESPACE:port`.
    ///
    /// It connects on first use, and works until the Tokio runtime of the caller shuts down.
    ///
    /// # Errors
    /// [`ErrorCode::Invalid`] if the address or the credentials are malformed, or if
    /// no CA certificate is known for an `https` address.
    pub fn new(address: &str, credentials: Credentials) -> Result<Self> {
        Self::over(pool::channel_to_controller(address, None)?, credentials)
    }

    /// A controller at `https://host:port` whose certificate is signed by a CA of `ca`.
    ///
    /// # Errors
    /// As [`Controller::new`].
    pub fn with_ca(ca: ControllerCa, address: &str, credentials: Credentials) -> Result<Self> {
        Self::over(pool::channel_to_controller(address, Some(ca))?, credentials)
    }

    fn over(channel: Channel, credentials: Credentials) -> Result<Self> {
        credentials.check()?;
        let authenticated = Authenticated { credentials, runtime: Runtime::current() };
        let client = ControllerClient::with_interceptor(channel, authenticated);
        Ok(Self { client: client.max_decoding_message_size(RESPONSE_BYTES_MAX) })
    }

    /// Lists the groups of a namespace, or of all namespaces if `namespace` is empty.
    ///
    /// # Errors
    /// The error of the controller, or a retryable error if it cannot be reached.
    pub async fn groups(&self, namespace: &str) -> Result<Vec<Group>> {
        let request = wire::ListGroupsRequest { namespace: namespace.to_owned() };
        let response = self.client.clone().list_groups(request).await.map_err(read_error)?;
        Ok(response.into_inner().groups)
    }

    /// Returns a group. An empty `namespace` means `default`; `name` can be empty if the namespace has only one group.
    ///
    /// # Errors
    /// As [`Controller::groups`].
    pub async fn group(&self, namespace: &str, name: &str) -> Result<Group> {
        let request = wire::GetGroupRequest { namespace: namespace.to_owned(), name: name.to_owned() };
        Ok(self.client.clone().get_group(request).await.map_err(read_error)?.into_inner())
    }

    /// Returns how to connect to the [admin service](crate::admin::Admin) of a group's replicas, with the client
    /// certificate for its administration if they use TLS. The certificate expires after one hour.
    ///
    /// # Errors
    /// As [`Controller::groups`]. [`ErrorCode::Forbidden`] if the caller cannot
    /// administer the group.
    pub async fn admin_trust(&self, group: &Group) -> Result<Trust> {
        let trust = Trust::ca_or_plain_text(&group.ca_pem)?;
        if trust.ca_pem().is_none() {
            return Ok(trust);
        }
        let (namespace, name) = (group.namespace.clone(), group.name.clone());
        let request = wire::GetAdminCertificateRequest { namespace, name };
        let response = self.client.clone().get_admin_certificate(request).await.map_err(read_error)?;
        let wire::GetAdminCertificateResponse { certificate_pem, key_pem } = response.into_inner();
        Ok(trust.with_certificate(&certificate_pem, &key_pem))
    }

    /// Returns the permissions of the caller for the data of a group, with those for `applications`. `None` if the
    /// replicas accept all clients.
    ///
    /// # Errors
    /// As [`Controller::groups`]. [`ErrorCode::Forbidden`] if the caller has no
    /// permission for the group.
    pub async fn grant(
        &self,
        namespace: &str,
        name: &str,
        applications: Vec<String>,
    ) -> Result<Option<Grant>> {
        let (namespace, name) = (namespace.to_owned(), name.to_owned());
        let request = wire::GetGrantRequest { namespace, name, applications };
        let response = self.client.clone().get_grant(request).await.map_err(read_error)?.into_inner();
        let wire::GetGrantResponse { grant: signed, lifetime_ms } = response;
        let lifetime = Duration::from_millis(lifetime_ms);
        Ok(Some(Grant { signed, lifetime }).filter(|grant| !grant.signed.is_empty()))
    }

    /// Streams the groups of a namespace, or only the group `name`: first their current state, then each change.
    ///
    /// The stream ends with the connection. Call this again to continue.
    ///
    /// # Errors
    /// As [`Controller::groups`].
    pub async fn watch_groups(
        &self,
        namespace: &str,
        name: &str,
    ) -> Result<BoxStream<'static, Result<GroupChange>>> {
        let request = wire::WatchGroupsRequest { namespace: namespace.to_owned(), name: name.to_owned() };
        let changes = self.client.clone().watch_groups(request).await.map_err(read_error)?.into_inner();
        Ok(changes.map_err(read_error).boxed())
    }

    /// Creates a group from a `PartitionGroup` manifest in YAML or JSON.
    ///
    /// # Errors
    /// As [`Controller::groups`].
    pub async fn create_group(&self, manifest: impl Into<String>) -> Result<Group> {
        let request = wire::CreateGroupRequest { manifest: manifest.into() };
        Ok(self.client.clone().create_group(request).await.map_err(write_error)?.into_inner())
    }

    /// Deletes a group and all its data.
    ///
    /// # Errors
    /// As [`Controller::groups`].
    pub async fn delete_group(&self, namespace: &str, name: &str) -> Result<()> {
        let request = wire::DeleteGroupRequest { namespace: namespace.to_owned(), name: name.to_owned() };
        self.client.clone().delete_group(request).await.map_err(write_error)?;
        Ok(())
    }

    /// Lists the primitives of a group, or only those of one application if `application` is not empty.
    ///
    /// # Errors
    /// As [`Controller::groups`].
    pub async fn primitives(
        &self,
        namespace: &str,
        group: &str,
        application: &str,
    ) -> Result<Vec<Primitive>> {
        let request = wire::ListPrimitivesRequest {
            namespace: namespace.to_owned(),
            group: group.to_owned(),
            application: application.to_owned(),
        };
        let response = self.client.clone().list_primitives(request).await.map_err(read_error)?;
        Ok(response.into_inner().primitives)
    }

    /// Returns a primitive.
    ///
    /// # Errors
    /// As [`Controller::groups`].
    pub async fn primitive(&self, address: PrimitiveAddress) -> Result<Primitive> {
        let PrimitiveAddress { namespace, group, application, kind, name } = address;
        let request = wire::GetPrimitiveRequest { namespace, group, application, kind, name };
        Ok(self.client.clone().get_primitive(request).await.map_err(read_error)?.into_inner())
    }

    /// Creates a primitive from a `Primitive` manifest in YAML or JSON.
    ///
    /// # Errors
    /// As [`Controller::groups`].
    pub async fn create_primitive(&self, manifest: impl Into<String>) -> Result<Primitive> {
        let request = wire::CreatePrimitiveRequest { manifest: manifest.into() };
        Ok(self.client.clone().create_primitive(request).await.map_err(write_error)?.into_inner())
    }

    /// Deletes a primitive and all its data.
    ///
    /// # Errors
    /// As [`Controller::groups`].
    pub async fn delete_primitive(&self, address: PrimitiveAddress) -> Result<()> {
        let PrimitiveAddress { namespace, group, application, kind, name } = address;
        let request = wire::DeletePrimitiveRequest { namespace, group, application, kind, name };
        self.client.clone().delete_primitive(request).await.map_err(write_error)?;
        Ok(())
    }
}

fn write_error(status: Status) -> Error {
    // A gRPC server sends this for a service that it does not have.
    if status.code() == Code::Unimplemented && status.message().is_empty() {
        let message = "the server at this address is not a controller, or is too old for this call: use the address \
                       of the controller (by default port 5679), not that of a node";
        return Error::new(ErrorCode::NotSupported, message).context("controller");
    }
    Error::from_status(&status).context("controller")
}

/// A failed read never leaves a write in doubt.
fn read_error(status: Status) -> Error {
    write_error(status).into_unambiguous()
}
