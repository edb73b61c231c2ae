//! The user who looks at the console, and the checks of the permissions.

use futures::FutureExt as _;
use futures::future::BoxFuture;
use hyper::header::{AUTHORIZATION, HeaderMap};
use prost::bytes::Bytes;
use synod_controller::service::{GroupKey, Permission, Resource, Verb};
use synod_proto::controller::v1::{GetGrantRequest, GetGroupRequest, Group};
use synod_proto::types::v1 as wire;
use synod_types::{Error, ErrorCode};
use tonic::metadata::MetadataMap;
use tonic::{Request, Status};

use crate::Console;

/// An authenticated viewer.
pub(crate) struct Viewer<'a> {
    pub(crate) console: &'a Console,
    /// Has only the token.
    credentials: MetadataMap,
}

/// What a viewer needs to read the data of an application.
pub(crate) struct DataAccess {
    pub(crate) group: Group,
    /// Empty if the replicas accept all clients.
    pub(crate) grant: Bytes,
}

/// Completes when the viewer has lost a permission.
type Revoked = BoxFuture<'static, ()>;

impl<'a> Viewer<'a> {
    pub(crate) async fn identify(console: &'a Console, headers: &HeaderMap) -> Result<Self, Error> {
        let token = headers.get(AUTHORIZATION).map(|token| (AUTHORIZATION, token.clone()));
        let credentials = MetadataMap::from_headers(token.into_iter().collect());
        console.access.identify(&credentials).await?;
        Ok(Self { console, credentials })
    }

    pub(crate) async fn check(&self, permission: &Permission) -> Result<(), Error> {
        self.console.access.identify(&self.credentials).await?.check(permission).await
    }

    /// Checks that the viewer can see a group and its status.
    pub(crate) async fn check_group(&self, (namespace, name): &GroupKey) -> Result<(), Error> {
        self.check(&Permission::new(Verb::Get, Resource::PartitionGroups, namespace).named(name)).await
    }

    /// Gets the addresses and a grant from the controller service, as a client does.
    pub(crate) async fn data(
        &self,
        key: &GroupKey,
        application: &str,
    ) -> Result<(DataAccess, Revoked), Error> {
        let (mut controller, (namespace, name)) = (self.console.controller.clone(), key.clone());
        let request = self.request(GetGroupRequest { namespace: namespace.clone(), name: name.clone() });
        let group = controller.get_group(request).await.map_err(|status| error_of(&status))?.into_inner();
        let permission = self.data_permission(key, application).await?;
        let request =
            self.request(GetGrantRequest { namespace, name, applications: vec![application.into()] });
        let grant =
            controller.get_grant(request).await.map_err(|status| error_of(&status))?.into_inner().grant;
        let caller = self.console.access.identify(&self.credentials).await?;
        Ok((DataAccess { group, grant }, caller.until_revoked(permission).boxed()))
    }

    /// Whether the viewer can read the data of all applications of a group.
    pub(crate) async fn reads_all(&self, (namespace, name): &GroupKey) -> Result<bool, Error> {
        for verb in [Verb::Get, Verb::Update, Verb::Delete] {
            match self.check(&Permission::new(verb, Resource::GroupData, namespace).named(name)).await {
                Err(error) if error.code() == ErrorCode::Forbidden => {}
                checked => return checked.map(|()| true),
            }
        }
        Ok(false)
    }

    /// A permission of the viewer that includes reads. Groups without access control need one, too: only their
    /// NetworkPolicy protects them, and it admits the operator.
    async fn data_permission(
        &self,
        (namespace, name): &GroupKey,
        application: &str,
    ) -> Result<Permission, Error> {
        let of = |verb, object: &str| Permission::new(verb, Resource::GroupData, namespace).named(object);
        let one = format!("{name}/{application}");
        for verb in [Verb::Get, Verb::Update, Verb::Delete] {
            for permission in [of(verb, name), of(verb, &one)] {
                match self.check(&permission).await {
                    Err(error) if error.code() == ErrorCode::Forbidden => {}
                    checked => return checked.map(|()| permission),
                }
            }
        }
        // Its error has the command that grants it.
        let least = of(Verb::Get, &one);
        self.check(&least).await.map(|()| least)
    }

    fn request<T>(&self, message: T) -> Request<T> {
        Request::from_parts(self.credentials.clone(), tonic::Extensions::default(), message)
    }
}

pub(crate) fn error_of(status: &Status) -> Error {
    wire::Error::from_status(status).into()
}
