//! Which permissions a grant contains.

use std::sync::Arc;

use prost::Message as _;
use synod_harness::{Certificates, Pair};
use synod_proto::access::v1::{Grant, SignedGrant};
use synod_proto::controller::v1::GetGrantRequest;
use synod_types::AccessLevel;
use tonic::Request;

use super::*;
use crate::service::ClientCertificate;
use crate::service::access::{Permission, Resource, Reviews, User, Verb};

/// Groups whose replicas require grants.
struct Secured(Catalog);

impl Directory for Secured {
    fn groups(&self) -> watch::Receiver<Groups> {
        self.0.subscribe()
    }

    async fn create_group(&self, _: PartitionGroup) -> Result<(), Error> {
        Ok(())
    }

    async fn delete_group(&self, _: &str, _: &str) -> Result<(), Error> {
        Ok(())
    }

    async fn operator_certificate(&self, _: &str, _: &str) -> Result<ClientCertificate, Error> {
        let Pair { certificate, key } = Certificates::default().issue(&[]);
        Ok(ClientCertificate { certificate, key })
    }
}

/// A user that can find all groups, and has these permissions for data. The name `etcd` stands for the etcd permission.
#[derive(Clone)]
struct Bob(&'static [(Verb, &'static str)]);

#[tonic::async_trait]
impl Reviews for Bob {
    async fn identify(&self, _: &str) -> Result<Option<User>, Error> {
        Ok(Some(User { name: "bob".into(), ..User::default() }))
    }

    async fn allows(&self, _: &User, permission: &Permission) -> Result<bool, Error> {
        let name = match permission.resource {
            Resource::GroupData => permission.name.as_str(),
            Resource::GroupEtcd if permission.name == "orders" => "etcd",
            other => return Ok(matches!(other, Resource::PartitionGroups | Resource::Primitives)),
        };
        Ok(self.0.contains(&(permission.verb, name)))
    }
}

/// The level for all applications, and those for "cart" and "till".
async fn granted(
    permissions: &'static [(Verb, &'static str)],
    requires_grant: bool,
) -> Result<Option<Grant>, Status> {
    let catalog = Catalog::new(0);
    catalog.publish(Group { requires_grant, ..named("shop", "orders") });
    let service = ControllerService::server(Arc::new(Secured(catalog)), Access::reviewed(Bob(permissions)));
    let mut client = ControllerClient::new(service);
    let applications = vec!["cart".into(), "till".into()];
    let mut request =
        Request::new(GetGrantRequest { namespace: "shop".into(), name: "orders".into(), applications });
    request.metadata_mut().insert("authorization", "Bearer token".parse().unwrap());
    let response = client.get_grant(request).await?.into_inner();
    assert_eq!(response.lifetime_ms > 0, requires_grant);
    let signed = SignedGrant::decode(response.grant).unwrap();
    Ok(requires_grant.then(|| Grant::decode(signed.grant).unwrap()))
}

#[tokio::test]
async fn grant_contains_the_highest_level_that_rbac_allows() {
    use AccessLevel::{Administer, Read, Write};
    type Case<'a> = (&'a [(Verb, &'a str)], Option<AccessLevel>, &'a [(&'a str, AccessLevel)]);
    let cases: [Case<'_>; 5] = [
        (&[(Verb::Get, "orders")], Some(Read), &[]),
        (&[(Verb::Get, "orders"), (Verb::Update, "orders")], Some(Write), &[]),
        (&[(Verb::Delete, "orders"), (Verb::Update, "orders/cart")], Some(Administer), &[]),
        (&[(Verb::Get, "orders"), (Verb::Update, "orders/till")], Some(Read), &[("till", Write)]),
        (
            &[(Verb::Get, "orders/cart"), (Verb::Delete, "orders/till")],
            None,
            &[("cart", Read), ("till", Administer)],
        ),
    ];
    for (permissions, level, applications) in cases {
        let grant = granted(permissions, true).await.unwrap().unwrap();
        assert_eq!((&*grant.group, &*grant.user), ("shop/orders", "bob"));
        assert_eq!(AccessLevel::from_number(grant.level), level, "{permissions:?}");
        let found = grant.applications.iter().map(|it| (&*it.application, it.level));
        let expected = applications.iter().map(|(application, level)| (*application, level.number()));
        assert!(found.eq(expected), "{permissions:?}: {grant:?}");
    }
}

#[tokio::test]
async fn no_permission_for_data_includes_the_etcd_permission() {
    let all_data = granted(&[(Verb::Delete, "orders")], true).await.unwrap().unwrap();
    assert_eq!(all_data.etcd_level, 0);
    let both = granted(&[(Verb::Get, "orders"), (Verb::Update, "etcd")], true).await.unwrap().unwrap();
    assert_eq!((both.level, both.etcd_level), (AccessLevel::Read.number(), AccessLevel::Write.number()));
}

#[tokio::test]
async fn deletion_of_a_primitive_requires_the_permission_for_its_application() {
    let catalog = Catalog::new(0);
    catalog.publish(named("shop", "orders"));
    let bob = Bob(&[(Verb::Update, "orders"), (Verb::Delete, "orders/cart")]);
    let mut client =
        ControllerClient::new(ControllerService::server(Arc::new(Secured(catalog)), Access::reviewed(bob)));
    for (application, is_denied) in [("till", true), ("cart", false)] {
        let mut request = Request::new(synod_proto::controller::v1::DeletePrimitiveRequest {
            namespace: "shop".into(),
            group: "orders".into(),
            application: application.into(),
            kind: "map".into(),
            name: "users".into(),
        });
        request.metadata_mut().insert("authorization", "Bearer token".parse().unwrap());
        // The group has no partitions, so an allowed call fails, too.
        let (code, message) = rejection(client.delete_primitive(request).await);
        assert_eq!(code == ErrorCode::Forbidden, is_denied, "{message}");
        assert_eq!(message.contains("--verb=delete --resource=partitiongroups.synod.dev/data"), is_denied);
    }
}

#[tokio::test]
async fn user_without_permission_gets_no_grant_but_the_command_that_helps() {
    let (code, message) =
        rejection(granted(&[(Verb::Get, "other"), (Verb::Get, "orders/other")], true).await);
    assert_eq!(code, ErrorCode::Forbidden);
    assert!(message.contains("--verb=get --resource=partitiongroups.synod.dev/data"), "{message}");
    assert_eq!(granted(&[], false).await.unwrap(), None, "replicas with open access need no grant");
}
