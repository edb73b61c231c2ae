//! The real controller with TLS and tokens, whose grants are signed again so that they expire within seconds.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, SystemTime};

use prost::Message as _;
use synod_api::v1alpha1::PartitionGroup;
use synod_controller::service::{
    Access, Catalog, ClientCertificate, ControllerService, Directory, Groups, Permission, Reviews, User,
};
use synod_grants::{CLOCK_SKEW, Signer};
use synod_proto::access::v1::{Grant, SignedGrant};
use synod_proto::controller::v1::controller_client::ControllerClient;
use synod_proto::controller::v1::controller_server::{Controller, ControllerServer};
use synod_proto::controller::v1::*;
use synod_types::{Error, ErrorCode};
use tokio::net::TcpListener;
use tokio::sync::watch;
use tokio_stream::wrappers::TcpListenerStream;
use tonic::transport::{Identity, Server, ServerTlsConfig};
use tonic::{Request, Response, Status, Streaming};

/// The only valid token.
pub(crate) const TOKEN: &str = "permitted";

pub(crate) const LIFETIME: Duration = Duration::from_secs(6);

/// Shorter than an attempt that waits for a leader.
const BRIEF_LIFETIME: Duration = Duration::from_secs(1);

/// The grants that the controller issues.
#[derive(Default)]
pub(crate) struct Grants {
    pub(crate) issued: AtomicU64,
    /// Whether they claim a long lifetime, and so expire before their client renews them.
    pub(crate) surprise: AtomicBool,
    pub(crate) are_brief: AtomicBool,
}

struct OneGroup {
    catalog: Catalog,
    certificate: ClientCertificate,
}

impl Directory for OneGroup {
    fn groups(&self) -> watch::Receiver<Groups> {
        self.catalog.subscribe()
    }

    async fn create_group(&self, _: PartitionGroup) -> Result<(), Error> {
        Err(Error::new(ErrorCode::NotSupported, "the group is fixed"))
    }

    async fn delete_group(&self, _: &str, _: &str) -> Result<(), Error> {
        Err(Error::new(ErrorCode::NotSupported, "the group is fixed"))
    }

    async fn operator_certificate(&self, _: &str, _: &str) -> Result<ClientCertificate, Error> {
        Ok(self.certificate.clone())
    }
}

struct OneUser;

#[tonic::async_trait]
impl Reviews for OneUser {
    async fn identify(&self, token: &str) -> Result<Option<User>, Error> {
        Ok((token == TOKEN).then(|| User { name: "program".to_owned(), ..User::default() }))
    }

    async fn allows(&self, _: &User, _: &Permission) -> Result<bool, Error> {
        Ok(true)
    }
}

struct ShortGrants {
    real: ControllerClient<ControllerServer<ControllerService<OneGroup>>>,
    signer: Signer,
    grants: Arc<Grants>,
}

macro_rules! controller {
    ($($method:ident: $Request:ty => $Response:ty,)+) => {
        #[tonic::async_trait]
        impl Controller for ShortGrants {
            type WatchGroupsStream = Streaming<WatchGroupsResponse>;

            $(async fn $method(&self, request: Request<$Request>) -> Result<Response<$Response>, Status> {
                self.real.clone().$method(request).await
            })+

            async fn get_grant(&self, request: Request<GetGrantRequest>) -> Result<Response<GetGrantResponse>, Status> {
                Ok(Response::new(self.shorten(self.real.clone().get_grant(request).await?.into_inner())))
            }
        }
    };
}

controller! {
    list_groups: ListGroupsRequest => ListGroupsResponse,
    get_group: GetGroupRequest => Group,
    watch_groups: WatchGroupsRequest => Streaming<WatchGroupsResponse>,
    create_group: CreateGroupRequest => Group,
    delete_group: DeleteGroupRequest => DeleteGroupResponse,
    get_admin_certificate: GetAdminCertificateRequest => GetAdminCertificateResponse,
    list_primitives: ListPrimitivesRequest => ListPrimitivesResponse,
    get_primitive: GetPrimitiveRequest => Primitive,
    create_primitive: CreatePrimitiveRequest => Primitive,
    delete_primitive: DeletePrimitiveRequest => DeletePrimitiveResponse,
}

impl ShortGrants {
    fn shorten(&self, long: GetGrantResponse) -> GetGrantResponse {
        let grant = Grant::decode(SignedGrant::decode(long.grant).unwrap().grant).unwrap();
        let lifetime = if self.grants.are_brief.load(Ordering::SeqCst) { BRIEF_LIFETIME } else { LIFETIME };
        // Replicas accept a grant for some time after its expiry, because clocks differ.
        let expires = SystemTime::UNIX_EPOCH.elapsed().unwrap() + lifetime - CLOCK_SKEW;
        let grant = self.signer.sign(&Grant { expires_s: expires.as_secs() + 1, ..grant }).unwrap().into();
        self.grants.issued.fetch_add(1, Ordering::SeqCst);
        let is_surprise = self.grants.surprise.load(Ordering::SeqCst);
        GetGrantResponse {
            grant,
            lifetime_ms: if is_surprise { long.lifetime_ms } else { lifetime.as_millis() as u64 },
        }
    }
}

/// Serves a group. The certificate is that of the server, and signs the grants.
pub(crate) async fn serve(
    listener: TcpListener,
    group: Group,
    certificate: ClientCertificate,
    grants: Arc<Grants>,
) {
    let ClientCertificate { certificate: pem, key } = certificate.clone();
    let catalog = Catalog::new(0);
    catalog.publish(group);
    let real =
        ControllerService::server(Arc::new(OneGroup { catalog, certificate }), Access::reviewed(OneUser));
    let service = ShortGrants {
        real: ControllerClient::new(real),
        signer: Signer::from_pem(&pem, &key).unwrap(),
        grants,
    };
    let mut server =
        Server::builder().tls_config(ServerTlsConfig::new().identity(Identity::from_pem(pem, key))).unwrap();
    server
        .add_service(ControllerServer::new(service))
        .serve_with_incoming(TcpListenerStream::new(listener))
        .await
        .unwrap();
}
