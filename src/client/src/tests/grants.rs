//! Grants: the client gets, sends and renews them by itself.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};
use std::time::{Duration, SystemTime};

use futures::future::BoxFuture;
use futures::stream::BoxStream;
use synod_grants::{CLOCK_SKEW, Signer};
use synod_harness::{DEADLINE, GROUP, Pair, check, eventually, soon};
use synod_node::ClientAccess;
use synod_proto::access::v1 as wire;
use synod_types::{AccessLevel, Application, Error, ErrorCode};
use tokio::time::Instant;

use super::tls::{TlsNode, increment, rejection};
use crate::connection::resolver::{FixedResolver, Grant, Resolver, Topology};
use crate::{Client, Result};

/// A controller that signs grants with the permissions in a table.
#[derive(Clone, Debug)]
struct Issuer {
    replicas: FixedResolver,
    operator: Pair,
    permissions: Arc<Mutex<BTreeMap<&'static str, AccessLevel>>>,
    lifetime: Duration,
    issued: Arc<Mutex<Vec<Instant>>>,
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
            etcd_level: 0,
        };
        let Pair { certificate, key } = &self.operator;
        let signed = Signer::from_pem(certificate, key).unwrap().sign(&grant).unwrap().into();
        self.issued.lock().unwrap().push(Instant::now());
        Ok(Some(Grant { signed, lifetime: self.lifetime }))
    }

    async fn client(&self) -> Client {
        // A call that waits for its timeout fails the test.
        let timeout = 2 * DEADLINE;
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
    eventually("the client renews grants before they expire", async || {
        hits.increment(1).await.unwrap();
        let issued = issuer.issued.lock().unwrap();
        // The expiry of a grant is rounded down to a second.
        let is_early = |pair: &&[Instant]| pair[1] - pair[0] < issuer.lifetime - Duration::from_secs(1);
        check(issued.windows(2).filter(is_early).count(), |early| {
            *early >= 3 && started.elapsed() > issuer.lifetime
        })
    })
    .await;
    guard.release().await.unwrap();
}

#[tokio::test]
async fn client_reports_missing_permissions_immediately() {
    let node = TlsNode::start(ClientAccess::Restricted).await;
    let issuer = Issuer::new(&node, Duration::from_secs(60), &[("shop", AccessLevel::Write)]);
    let group = issuer.client().await.default_group().await.unwrap();
    let denied = soon("the denial", group.counter("hits").increment(1)).await.unwrap_err();
    assert_eq!((denied.code(), denied.may_have_happened()), (ErrorCode::Forbidden, false), "{denied}");
    let shop = group.with_application("shop").unwrap();
    assert_eq!(shop.counter("hits").increment(1).await, Ok(1));
    let bank = group.with_application("bank").unwrap();
    let denied = soon("the denial", bank.counter("hits").increment(1)).await.unwrap_err();
    assert_eq!(denied.code(), ErrorCode::Forbidden, "{denied}");
    assert!(denied.message().contains("create role"), "{denied}");

    issuer.permissions.lock().unwrap().insert("shop", AccessLevel::Read);
    let reader = issuer.client().await.default_group().await.unwrap().with_application("shop").unwrap();
    assert_eq!(reader.counter("hits").get().await, Ok(1));
    let denied = soon("the denial", reader.counter("hits").increment(1)).await.unwrap_err();
    assert_eq!(denied.code(), ErrorCode::Forbidden, "{denied}");
}

#[tokio::test]
async fn client_without_a_grant_is_rejected() {
    let node = TlsNode::start(ClientAccess::Restricted).await;
    rejection(|| node.builder(node.trust.clone()), "neither a grant nor a client certificate").await;
    let certified = node.trust.clone().with_certificate(&node.operator.certificate, &node.operator.key);
    assert_eq!(increment(node.builder(certified)).await, Ok(1));
}
