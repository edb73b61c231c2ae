//! Grants: the client gets, sends and renews them by itself.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, SystemTime};

use futures::future::BoxFuture;
use futures::stream::BoxStream;
use synod_grants::{CLOCK_SKEW, Signer};
use synod_node::ClientAccess;
use synod_proto::access::v1 as wire;
use synod_types::{AccessLevel, Application, Error, ErrorCode};
use tokio::time::Instant;

use super::tls::{GROUP, TlsNode};
use crate::connection::resolver::{FixedResolver, Grant, Resolver, Topology};
use crate::{Client, Result};

/// A controller that signs grants with the permissions in a table.
#[derive(Clone, Debug)]
struct Issuer {
    replicas: FixedResolver,
    operator: (String, String),
    permissions: Arc<Mutex<BTreeMap<&'static str, AccessLevel>>>,
    lifetime: Duration,
    issued: Arc<AtomicUsize>,
}

impl Issuer {
    fn new(node: &TlsNode, lifetime: Duration, permissions: &[(&'static str, AccessLevel)]) -> Self {
        Self {
            replicas: node.resolver(node.trust.clone()),
            operator: node.operator.clone(),
            permissions: Arc::new(Mutex::new(permissions.iter().copied().collect())),
            lifetime,
            issued: Arc::default(),
        }
    }

    fn issue(&self, applications: &BTreeSet<Application>) -> Result<Option<Grant>> {
        let permissions = self.permissions.lock().unwrap();
        let applications: Vec<_> = applications
            .iter()
            .filter_map(|application| {
                let level = permissions.get(application.as_str())?.number();
                Some(wire::ApplicationGrant { application: application.as_str().into(), level })
            })
            .collect();
        if applications.is_empty() {
            return Err(Error::new(ErrorCode::Forbidden, "no permission").into());
        }
        let now = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap();
        let grant = wire::Grant {
            group: GROUP.into(),
            user: "alice".into(),
            not_before_s: 0,
            // Replicas accept grants for longer, but not in this test.
            expires_s: (now + self.lifetime - CLOCK_SKEW).as_secs(),
            level: 0,
            applications,
        };
        let (certificate, key) = &self.operator;
        let signed = Signer::from_pem(certificate, key).unwrap().sign(&grant).unwrap().into();
        self.issued.fetch_add(1, Ordering::Relaxed);
        Ok(Some(Grant { signed, lifetime: self.lifetime }))
    }

    async fn client(&self) -> Client {
        let timeout = Duration::from_secs(5);
        let builder = Client::builder().resolver(self.clone()).group("sample").request_timeout(timeout);
        builder.build().await.unwrap()
    }
}

impl Resolver for Issuer {
    fn watch(&self, namespace: &str, name: Option<&str>) -> BoxStream<'static, Result<Topology>> {
        self.replicas.watch(namespace, name)
    }

    fn grant<'a>(
        &'a self,
        _: &'a str,
        _: &'a str,
        applications: &'a BTreeSet<Application>,
    ) -> BoxFuture<'a, Result<Option<Grant>>> {
        Box::pin(std::future::ready(self.issue(applications)))
    }
}

#[tokio::test]
async fn client_renews_its_grant_and_keeps_its_session() {
    let node = TlsNode::start(ClientAccess::Restricted).await;
    let issuer = Issuer::new(&node, Duration::from_secs(4), &[("default", AccessLevel::Write)]);
    let group = issuer.client().await.default_group().await.unwrap();
    let guard = group.lock("deploy").acquire().await.unwrap();
    let started = Instant::now();
    let hits = group.counter("hits");
    // Two lifetimes.
    while started.elapsed() < Duration::from_secs(8) {
        hits.increment(1).await.unwrap();
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    assert!(issuer.issued.load(Ordering::Relaxed) >= 4, "{issuer:?}");
    guard.release().await.unwrap();
}

#[tokio::test]
async fn client_reports_missing_permissions_immediately() {
    let node = TlsNode::start(ClientAccess::Restricted).await;
    let issuer = Issuer::new(&node, Duration::from_secs(60), &[("shop", AccessLevel::Write)]);
    let group = issuer.client().await.default_group().await.unwrap();
    let started = Instant::now();
    let denied = group.counter("hits").increment(1).await.unwrap_err();
    assert_eq!((denied.code(), denied.may_have_happened()), (ErrorCode::Forbidden, false), "{denied}");
    let shop = group.with_application("shop").unwrap();
    assert_eq!(shop.counter("hits").increment(1).await, Ok(1));
    let bank = group.with_application("bank").unwrap();
    let denied = bank.counter("hits").increment(1).await.unwrap_err();
    assert_eq!(denied.code(), ErrorCode::Forbidden, "{denied}");
    assert!(denied.message().contains("create role"), "{denied}");
    assert!(started.elapsed() < Duration::from_secs(4), "it waited for a permission");

    issuer.permissions.lock().unwrap().insert("shop", AccessLevel::Read);
    let reader = issuer.client().await.default_group().await.unwrap().with_application("shop").unwrap();
    assert_eq!(reader.counter("hits").get().await, Ok(1));
    let denied = reader.counter("hits").increment(1).await.unwrap_err();
    assert_eq!(denied.code(), ErrorCode::Forbidden, "{denied}");
}

#[tokio::test]
async fn client_without_a_grant_is_rejected() {
    let node = TlsNode::start(ClientAccess::Restricted).await;
    let trust = node.trust.clone();
    let timeout = Duration::from_secs(1);
    let client =
        |trust| Client::builder().resolver(node.resolver(trust)).group("sample").request_timeout(timeout);
    let anonymous = client(trust.clone()).build().await.unwrap().default_group().await.unwrap();
    let error = anonymous.counter("hits").increment(1).await.unwrap_err();
    assert!(error.message().contains("neither a grant nor a client certificate"), "{error}");
    let (certificate, key) = &node.operator;
    let certified = client(trust.with_certificate(certificate, key)).build().await.unwrap();
    assert_eq!(certified.default_group().await.unwrap().counter("hits").increment(1).await, Ok(1));
}
