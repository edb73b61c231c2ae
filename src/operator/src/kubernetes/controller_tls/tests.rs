//! Tests with several operators, an in-memory API server and TLS clients.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};

use axum::http::{Method, Request, Response};
use k8s_openapi::api::core::v1::{ConfigMap, Secret};
use kube::Client;
use kube::client::Body;
use serde_json::{Value, json};
use synod_proto::crypto;
use tokio::net::{TcpListener, TcpStream};
use tokio_rustls::TlsConnector;
use tokio_rustls::rustls::pki_types::pem::PemObject as _;
use tokio_rustls::rustls::pki_types::{CertificateDer, ServerName};
use tokio_rustls::rustls::{ClientConfig, RootCertStore};
use tonic::transport::server::TcpIncoming;
use tower::service_fn;

use super::super::certificates::{
    CaBundle, CertificateAuthority, PROPAGATION_SECONDS, Subject as _, TlsCredentials,
};
use super::super::health::Readiness;
use super::names::Names;
use super::*;

const NOW: i64 = 1_800_000_000;
const DAY: i64 = 24 * 3_600;
const NAMESPACE: &str = "synod-system";

/// An in-memory API server: its objects by path, and the number of writes.
#[derive(Clone, Default)]
struct Server(Arc<Mutex<(BTreeMap<String, Value>, u64)>>);

impl Server {
    fn client(&self) -> Client {
        let server = self.clone();
        let service = service_fn(move |request: Request<Body>| {
            let server = server.clone();
            async move {
                let (parts, body) = request.into_parts();
                let body = body.collect_bytes().await.unwrap();
                let (status, body) = server.respond(&parts.method, parts.uri.path(), &body);
                let body = Body::from(serde_json::to_vec(&body).unwrap());
                Ok::<_, Infallible>(Response::builder().status(status).body(body).unwrap())
            }
        });
        Client::new(service, "default")
    }

    fn respond(&self, method: &Method, path: &str, body: &[u8]) -> (u16, Value) {
        let failure = |code: u16, reason: &str| {
            (
                code,
                json!({"kind": "Status", "status": "Failure", "code": code, "message": "", "reason": reason}),
            )
        };
        let mut server = self.0.lock().unwrap();
        let (objects, writes) = &mut *server;
        if method == Method::GET {
            return objects
                .get(path)
                .map_or_else(|| failure(404, "NotFound"), |object| (200, object.clone()));
        }
        let mut object: Value = serde_json::from_slice(body).unwrap();
        let name = object["metadata"]["name"].as_str().unwrap();
        let path = if method == Method::POST { format!("{path}/{name}") } else { path.to_owned() };
        let version = |object: &Value| object["metadata"]["resourceVersion"].as_str().map(str::to_owned);
        if objects.get(&path).and_then(version) != version(&object) {
            return failure(409, "Conflict");
        }
        *writes += 1;
        object["metadata"]["resourceVersion"] = writes.to_string().into();
        objects.insert(path, object.clone());
        (200, object)
    }

    fn path(kind: &str, name: &str) -> String {
        format!("/api/v1/namespaces/{NAMESPACE}/{kind}/{name}")
    }

    fn get(&self, kind: &str, name: &str) -> Value {
        self.0.lock().unwrap().0[&Self::path(kind, name)].clone()
    }

    fn delete(&self, kind: &str, name: &str) {
        assert!(self.0.lock().unwrap().0.remove(&Self::path(kind, name)).is_some());
    }

    fn writes(&self) -> u64 {
        self.0.lock().unwrap().1
    }

    fn credentials(&self) -> TlsCredentials {
        let secret: Secret = serde_json::from_value(self.get("secrets", "synod-controller-tls")).unwrap();
        TlsCredentials::read(&secret).unwrap()
    }

    fn published(&self) -> String {
        let map: ConfigMap = serde_json::from_value(self.get("configmaps", "synod-controller-ca")).unwrap();
        map.data.unwrap()["ca.crt"].clone()
    }
}

/// The certificate management of one operator.
struct Operator {
    renewal: CertificateRenewal,
    server_certificate: Arc<ServerCertificate>,
    is_active: Arc<AtomicBool>,
}

impl Operator {
    fn of(server: &Server) -> Self {
        let (server_certificate, is_active) =
            (Arc::new(ServerCertificate::default()), Arc::new(AtomicBool::new(false)));
        let readiness = Readiness::default();
        let renewal = CertificateRenewal::new(
            &server.client(),
            NAMESPACE,
            server_certificate.clone(),
            readiness,
            is_active.clone(),
        );
        Self { renewal, server_certificate, is_active }
    }

    async fn check(&self, now: i64) {
        self.renewal.check(now).await.unwrap();
    }
}

#[tokio::test]
async fn concurrent_operators_create_one_shared_certificate() {
    let server = Server::default();
    let (first, second) = (Operator::of(&server), Operator::of(&server));
    futures::join!(first.check(NOW), second.check(NOW));
    assert_eq!(server.writes(), 3, "two Secrets and a ConfigMap, although both operators found none");
    let credentials = server.credentials();
    credentials.check(&Names::of(NAMESPACE), NOW).unwrap();
    assert_eq!(server.published(), credentials.ca);
    first.is_active.store(true, Ordering::Relaxed);
    for operator in [&first, &second, &Operator::of(&server)] {
        operator.check(NOW + DAY).await;
    }
    assert_eq!(server.writes(), 3);
}

#[tokio::test]
async fn clients_with_a_published_ca_accept_every_renewed_certificate() {
    let server = Server::default();
    let (active, standby) = (Operator::of(&server), Operator::of(&server));
    active.is_active.store(true, Ordering::Relaxed);
    let (mut published, mut certificates) = (Vec::new(), Vec::new());
    let mut now = NOW;
    while now < NOW + 800 * DAY {
        // The standby operator renews nothing.
        let writes = server.writes();
        if writes > 0 {
            standby.check(now).await;
        }
        assert_eq!(server.writes(), writes);
        active.check(now).await;
        let credentials = server.credentials();
        if server.writes() > writes {
            published.push((now, server.published()));
            certificates.push(credentials.certificate.clone());
        }
        // CA certificates that clients might have read at this time.
        let oldest = published.iter().rposition(|(at, _)| *at <= now - PROPAGATION_SECONDS).unwrap_or(0);
        for (_, ca) in &published[oldest..] {
            let seen = TlsCredentials { ca: ca.clone(), ..credentials.clone() };
            seen.check(&Names::of(NAMESPACE), now).unwrap();
        }
        let is_fresh = published.last().is_some_and(|(at, _)| now - at < 3 * PROPAGATION_SECONDS);
        now += if is_fresh { PROPAGATION_SECONDS / 3 } else { 3 * DAY };
    }
    certificates.sort();
    certificates.dedup();
    assert!((12..=18).contains(&certificates.len()), "{} certificates", certificates.len());
    assert!(CaBundle::of(&server.published()) == CaBundle::of(&server.credentials().ca));
}

#[tokio::test]
async fn active_operator_recreates_deleted_and_corrupt_objects() {
    let server = Server::default();
    let operator = Operator::of(&server);
    operator.is_active.store(true, Ordering::Relaxed);
    operator.check(NOW).await;
    let before = server.credentials();

    server.delete("configmaps", "synod-controller-ca");
    operator.check(NOW).await;
    assert_eq!(server.published(), before.ca);

    server.delete("secrets", "synod-controller-tls");
    operator.check(NOW).await;
    let after = server.credentials();
    assert!(after.certificate != before.certificate && after.ca == before.ca, "the CA is the same");

    let mut corrupt = server.get("secrets", "synod-controller-tls");
    corrupt["data"]["tls.key"] = "cnViYmlzaA==".into();
    let path = Server::path("secrets", "synod-controller-tls");
    assert_eq!(server.respond(&Method::PUT, &path, corrupt.to_string().as_bytes()).0, 200);
    operator.check(NOW).await;
    server.credentials().check(&Names::of(NAMESPACE), NOW).unwrap();

    server.delete("secrets", "synod-controller-authority");
    operator.check(NOW).await;
    assert_eq!(server.published(), server.credentials().ca);
    assert!(
        server.published().starts_with(&before.ca),
        "the old CA stays trusted until clients know the new one"
    );
}

#[test]
fn certificate_has_all_dns_names_of_the_service() {
    let ca = CertificateAuthority::generate("controller", NOW).unwrap();
    let credentials = ca.issue(&Names::of(NAMESPACE), NOW).unwrap();
    credentials.check(&Names::of(NAMESPACE), NOW).unwrap();
    let problem = credentials.check(&Names::of("other"), NOW).unwrap_err();
    assert!(problem.contains("lacks the DNS name synod-controller.other and 2 more"), "{problem}");
    assert!(
        Names::of(NAMESPACE).dns().contains(&"synod-controller.synod-system.svc.cluster.local".to_owned())
    );
}

/// Accepts TLS connections and drops them.
async fn listen(certificate: &Arc<ServerCertificate>) -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    let connections = accept(TcpIncoming::from(listener), config(certificate.clone()).unwrap());
    tokio::spawn(futures::StreamExt::for_each(connections, |connection| async move {
        connection.unwrap();
    }));
    address
}

/// Connects as a client that trusts `ca`, and returns the certificate of the server.
async fn connect(address: SocketAddr, ca: &str) -> std::io::Result<CertificateDer<'static>> {
    let mut roots = RootCertStore::empty();
    roots.add(CertificateDer::from_pem_slice(ca.as_bytes()).unwrap()).unwrap();
    let config = ClientConfig::builder_with_provider(Arc::new(crypto::provider()))
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_root_certificates(roots)
        .with_no_client_auth();
    let stream = TcpStream::connect(address).await?;
    let name = ServerName::try_from("synod-controller.synod-system").unwrap();
    let connection = TlsConnector::from(Arc::new(config)).connect(name, stream).await?;
    Ok(connection.get_ref().1.peer_certificates().unwrap()[0].clone())
}

#[tokio::test]
async fn server_uses_a_renewed_certificate_and_silent_clients_block_no_others() {
    let server = Server::default();
    let operator = Operator::of(&server);
    let address = listen(&operator.server_certificate).await;
    let _silent = TcpStream::connect(address).await.unwrap();
    let now = k8s_openapi::jiff::Timestamp::now().as_second();
    let unrelated = CertificateAuthority::generate("unrelated", now).unwrap().certificate;
    connect(address, &unrelated).await.unwrap_err();

    operator.check(now).await;
    let first = connect(address, &server.published()).await.unwrap();
    connect(address, &unrelated).await.unwrap_err();
    server.delete("secrets", "synod-controller-tls");
    operator.check(now).await;
    let second = connect(address, &server.published()).await.unwrap();
    assert_ne!(first, second);
}
