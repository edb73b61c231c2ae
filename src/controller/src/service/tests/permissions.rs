//! Tests of the permission that each call requires. The service is called without sockets, so that time can be
//! simulated.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures::StreamExt as _;
use synod_proto::controller::v1::controller_client::ControllerClient;
use synod_proto::controller::v1::{
    CreateGroupRequest, CreatePrimitiveRequest, DeleteGroupRequest, DeletePrimitiveRequest,
    GetAdminCertificateRequest, GetGrantRequest, GetGroupRequest, GetPrimitiveRequest, ListGroupsRequest,
    ListPrimitivesRequest, WatchGroupsRequest,
};
use synod_types::{Error, ErrorCode};
use tokio::time::timeout;
use tonic::metadata::{Ascii, MetadataValue};
use tonic::{Request, Status};

use super::{List, named, rejection};
use crate::service::access::{Access, Permission, Resource, Reviews, User, Verb};
use crate::service::{Catalog, ControllerService};

/// Reviews for a single user with a list of permissions. Records the last permission that was checked.
#[derive(Clone, Default)]
struct OneUser {
    granted: Arc<Mutex<Vec<Permission>>>,
    last_checked: Arc<Mutex<Option<Permission>>>,
}

#[tonic::async_trait]
impl Reviews for OneUser {
    async fn identify(&self, token: &str) -> Result<Option<User>, Error> {
        Ok((token == "token").then(|| User { name: "bob".into(), ..User::default() }))
    }

    async fn allows(&self, _: &User, permission: &Permission) -> Result<bool, Error> {
        *self.last_checked.lock().unwrap() = Some(permission.clone());
        Ok(self.granted.lock().unwrap().contains(permission))
    }
}

/// A client that sends a token.
macro_rules! client {
    ($list:expr, $reviews:expr, $token:expr) => {{
        let header: MetadataValue<Ascii> = format!("Bearer {}", $token).parse().unwrap();
        let service = ControllerService::server($list.clone(), Access::reviewed($reviews.clone()));
        ControllerClient::with_interceptor(service, move |mut request: Request<()>| {
            request.metadata_mut().insert("authorization", header.clone());
            Ok::<_, Status>(request)
        })
    }};
}

fn list() -> Arc<List> {
    let list = Arc::new(List(Catalog::new(0)));
    list.0.publish(named("shop", "orders"));
    list.0.publish(named("bank", "books"));
    list
}

const GROUP: &str = "\
apiVersion: synod.dev/v1alpha1
kind: PartitionGroup
metadata: {name: stock, namespace: shop}
spec: {partitions: 1}
";
const PRIMITIVE: &str = "\
apiVersion: synod.dev/v1alpha1
kind: Primitive
metadata: {name: users, namespace: shop}
spec: {group: orders, kind: Map}
";

#[tokio::test]
async fn each_call_requires_its_permission() {
    let (list, reviews) = (list(), OneUser::default());
    let mut client = client!(list, reviews, "token");
    let (shop, orders) = (|| "shop".to_owned(), || "orders".to_owned());
    macro_rules! requires {
        ($call:ident($request:expr), $verb:ident $resource:ident in $namespace:expr, $name:expr) => {
            let (code, message) = rejection(client.$call($request).await.map(drop));
            assert_eq!(code, ErrorCode::Forbidden, "{message}");
            assert!(message.starts_with("\"bob\" cannot "), "{message}");
            let permission = Permission::new(Verb::$verb, Resource::$resource, $namespace).named($name);
            assert_eq!(reviews.last_checked.lock().unwrap().take(), Some(permission), stringify!($call));
        };
    }
    let get = |namespace: String, name: String| GetGroupRequest { namespace, name };
    requires!(get_group(get(shop(), orders())), Get PartitionGroups in "shop", "orders");
    requires!(get_group(get(String::new(), String::new())), Get PartitionGroups in "default", "");
    requires!(list_groups(ListGroupsRequest { namespace: shop() }), List PartitionGroups in "shop", "");
    requires!(list_groups(ListGroupsRequest::default()), List PartitionGroups in "", "");
    let watch = WatchGroupsRequest { namespace: shop(), name: orders() };
    requires!(watch_groups(watch), Watch PartitionGroups in "shop", "orders");
    requires!(watch_groups(WatchGroupsRequest::default()), Watch PartitionGroups in "", "");
    let create = CreateGroupRequest { manifest: GROUP.into() };
    requires!(create_group(create), Create PartitionGroups in "shop", "");
    let delete = DeleteGroupRequest { namespace: shop(), name: orders() };
    requires!(delete_group(delete), Delete PartitionGroups in "shop", "orders");
    let administer = GetAdminCertificateRequest { namespace: shop(), name: orders() };
    requires!(get_admin_certificate(administer), Update GroupAdministration in "shop", "orders");
    let grant = GetGrantRequest { namespace: shop(), name: "books".into(), applications: Vec::new() };
    requires!(get_grant(grant), Get PartitionGroups in "shop", "books");

    let primitives =
        ListPrimitivesRequest { namespace: shop(), group: orders(), ..ListPrimitivesRequest::default() };
    requires!(list_primitives(primitives), List Primitives in "shop", "");
    let get = GetPrimitiveRequest { namespace: shop(), kind: "map".into(), ..GetPrimitiveRequest::default() };
    requires!(get_primitive(get), Get Primitives in "shop", "");
    let create = CreatePrimitiveRequest { manifest: PRIMITIVE.into() };
    requires!(create_primitive(create), Create Primitives in "shop", "");
    let delete = DeletePrimitiveRequest { kind: "map".into(), ..DeletePrimitiveRequest::default() };
    requires!(delete_primitive(delete), Delete Primitives in "default", "");
    assert_eq!(list.0.subscribe().borrow().len(), 2, "no call had an effect");
}

#[tokio::test]
async fn caller_gets_no_information_about_other_namespaces() {
    let (list, reviews) = (list(), OneUser::default());
    let groups = |verb, namespace| Permission::new(verb, Resource::PartitionGroups, namespace);
    let permissions = [groups(Verb::List, "shop"), groups(Verb::Get, "shop"), groups(Verb::Get, "default")];
    reviews.granted.lock().unwrap().extend(permissions);
    let mut client = client!(list, reviews, "token");
    let listed = client.list_groups(ListGroupsRequest { namespace: "shop".into() }).await.unwrap();
    assert_eq!(listed.into_inner().groups.len(), 1);
    let get = |namespace: &str| GetGroupRequest { namespace: namespace.into(), name: String::new() };
    assert_eq!(client.get_group(get("shop")).await.unwrap().into_inner().name, "orders");
    let (code, message) = rejection(client.get_group(get("")).await);
    let nothing = (ErrorCode::NotFound, "no group found in namespace \"default\"".to_owned());
    assert_eq!((code, message), nothing);
    let (code, _) = rejection(client!(list, reviews, "other").get_group(get("shop")).await);
    assert_eq!(code, ErrorCode::Unauthenticated);
}

#[tokio::test(start_paused = true)]
async fn watch_ends_when_the_permission_is_revoked() {
    let (list, reviews) = (list(), OneUser::default());
    let permission = Permission::new(Verb::Watch, Resource::PartitionGroups, "shop");
    reviews.granted.lock().unwrap().push(permission);
    let mut client = client!(list, reviews, "token");
    let request = || WatchGroupsRequest { namespace: "shop".into(), name: String::new() };
    let mut watch = client.watch_groups(request()).await.unwrap().into_inner();
    assert_eq!(watch.next().await.unwrap().unwrap().group.unwrap().name, "orders");
    let limit = Duration::from_secs(300);
    assert!(
        timeout(limit, watch.next()).await.is_err(),
        "the watch must continue while the permission exists"
    );
    reviews.granted.lock().unwrap().clear();
    assert!(timeout(limit, watch.next()).await.unwrap().is_none());
    assert_eq!(rejection(client.watch_groups(request()).await.map(drop)).0, ErrorCode::Forbidden);
}
