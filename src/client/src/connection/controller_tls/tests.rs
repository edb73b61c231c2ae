//! TLS connections to controllers and to a fake API server, on real sockets.

use std::net::SocketAddr;
use std::sync::{Arc, Mutex};

use synod_harness::{Certificates, Pair, eventually};
use synod_proto::controller::v1 as wire;
use synod_proto::controller::v1::controller_server::ControllerServer;
use synod_proto::crypto;
use tempfile::TempDir;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpListener;
use tokio::sync::{oneshot, watch};
use tokio_rustls::TlsAcceptor;
use tokio_rustls::rustls::ServerConfig;
use tokio_rustls::rustls::pki_types::PrivateKeyDer;
use tokio_stream::wrappers::TcpListenerStream;
use tonic::transport::{Identity, Server, ServerTlsConfig};

use super::*;
use crate::connection::credentials::Credentials;
use crate::controller::Controller;
use crate::tests::resolver::FakeController;

const NAMESPACE: &str = "synod-system";

type Recorded = Arc<Mutex<Vec<String>>>;

/// A controller. Dropping it closes its connections.
struct RunningController {
    address: SocketAddr,
    _stop: oneshot::Sender<()>,
}

fn any() -> SocketAddr {
    SocketAddr::from(([127, 0, 0, 1], 0))
}

/// An API server with one configurable response, and the ServiceAccount files of a pod.
struct Cluster {
    address: SocketAddr,
    pod: TempDir,
    response: Arc<Mutex<(u16, String)>>,
    requests: Recorded,
}

impl Cluster {
    async fn start() -> Self {
        let ca = Certificates::default();
        let pod = tempfile::tempdir().unwrap();
        std::fs::write(pod.path().join("token"), "of-the-pod\n").unwrap();
        std::fs::write(pod.path().join("ca.crt"), ca.pem()).unwrap();
        let Pair { certificate, key } = ca.issue(&[]);
        let key = PrivateKeyDer::from_pem_slice(key.as_bytes()).unwrap();
        let config = ServerConfig::builder_with_provider(Arc::new(crypto::provider()))
            .with_safe_default_protocol_versions()
            .unwrap()
            .with_no_client_auth()
            .with_single_cert(vec![CertificateDer::from_pem_slice(certificate.as_bytes()).unwrap()], key)
            .unwrap();
        let acceptor = TlsAcceptor::from(Arc::new(config));
        let (response, requests) = (Arc::new(Mutex::new((404, "{}".to_owned()))), Recorded::default());
        let listener = TcpListener::bind(any()).await.unwrap();
        let address = listener.local_addr().unwrap();
        tokio::spawn(serve(listener, acceptor, response.clone(), requests.clone()));
        Self { address, pod, response, requests }
    }

    fn respond_with(&self, status: u16, body: impl Into<String>) {
        *self.response.lock().unwrap() = (status, body.into());
    }

    fn publish(&self, ca: &Certificates) {
        self.respond_with(
            200,
            serde_json::json!({"kind": "ConfigMap", "data": {"ca.crt": ca.pem()}}).to_string(),
        );
    }

    fn requests(&self) -> Vec<String> {
        self.requests.lock().unwrap().clone()
    }

    /// A client in a pod, without any configuration except the address of the controller.
    fn client(&self, controller: SocketAddr) -> Controller {
        let api_server = ApiServer::new("127.0.0.1", self.address.port(), self.pod.path());
        let ca = ControllerCa::Published { api_server, namespace: NAMESPACE.to_owned() };
        let credentials = Credentials::Token("of-the-client".to_owned());
        Controller::with_ca(ca, &format!("https://{controller}"), credentials).unwrap()
    }
}

async fn serve(
    listener: TcpListener,
    acceptor: TlsAcceptor,
    response: Arc<Mutex<(u16, String)>>,
    requests: Recorded,
) {
    loop {
        let (stream, _) = listener.accept().await.unwrap();
        let Ok(mut stream) = acceptor.accept(stream).await else { continue };
        let mut request = Vec::new();
        while !request.ends_with(b"\r\n\r\n") {
            match stream.read_u8().await {
                Ok(byte) => request.push(byte),
                Err(_) => break,
            }
        }
        requests.lock().unwrap().push(String::from_utf8(request).unwrap());
        let (status, body) = response.lock().unwrap().clone();
        let head = format!("HTTP/1.1 {status} Said\r\ncontent-length: {}\r\n\r\n", body.len());
        stream.write_all((head + &body).as_bytes()).await.unwrap();
        stream.flush().await.unwrap();
    }
}

/// A controller with one group, which records the tokens that it receives.
async fn controller(address: SocketAddr, ca: Option<&Certificates>, tokens: &Recorded) -> RunningController {
    let group = wire::Group { namespace: "default".into(), name: "sample".into(), ..Default::default() };
    // The group never changes.
    let groups = watch::channel(vec![group]).1;
    let tokens = tokens.clone();
    let service =
        ControllerServer::with_interceptor(FakeController { groups }, move |request: tonic::Request<()>| {
            let token = request.metadata().get("authorization").unwrap().to_str().unwrap();
            tokens.lock().unwrap().push(token.to_owned());
            Ok(request)
        });
    let mut server = Server::builder();
    if let Some(ca) = ca {
        let Pair { certificate, key } = ca.issue(&[]);
        let identity = Identity::from_pem(certificate, key);
        server = server.tls_config(ServerTlsConfig::new().identity(identity)).unwrap();
    }
    let listener = TcpListener::bind(address).await.unwrap();
    let address = listener.local_addr().unwrap();
    let (stop, stopped) = oneshot::channel::<()>();
    let incoming = TcpListenerStream::new(listener);
    let running = server.add_service(service).serve_with_incoming_shutdown(incoming, async {
        // Resolves when the sender is dropped.
        let _ = stopped.await;
    });
    tokio::spawn(async move { running.await.unwrap() });
    RunningController { address, _stop: stop }
}

async fn find(client: &Controller) -> Result<String> {
    client.group("default", "sample").await.map(|group| group.name)
}

#[tokio::test]
async fn pod_verifies_the_controller_with_the_ca_from_its_api_server() {
    let (cluster, ca, tokens) = (Cluster::start().await, Certificates::default(), Recorded::default());
    let running = controller(any(), Some(&ca), &tokens).await;
    cluster.publish(&ca);
    let client = cluster.client(running.address);
    for _ in 0..3 {
        assert_eq!(find(&client).await, Ok("sample".to_owned()));
    }
    assert_eq!(*tokens.lock().unwrap(), ["Bearer of-the-client"; 3]);
    let requests = cluster.requests();
    let [requests] = requests.as_slice() else { panic!("expected one request: {requests:?}") };
    assert!(
        requests
            .starts_with("GET /api/v1/namespaces/synod-system/configmaps/synod-controller-ca HTTP/1.1\r\n")
    );
    assert!(requests.contains("authorization: Bearer of-the-pod\r\n"), "{requests}");
}

#[tokio::test]
async fn replaced_ca_is_read_again_with_few_requests_to_the_api_server() {
    let (cluster, old, new) = (Cluster::start().await, Certificates::default(), Certificates::default());
    // The old controller can still answer calls while it stops, so only the tokens of the new one are counted.
    let tokens = Recorded::default();
    let running = controller(any(), Some(&old), &Recorded::default()).await;
    let address = running.address;
    cluster.publish(&old);
    let (client, begun) = (cluster.client(address), std::time::Instant::now());
    find(&client).await.unwrap();
    drop(running);
    let _serving = eventually("the port is free again", async || {
        TcpListener::bind(address).await.ok().map(drop)?;
        Some(controller(address, Some(&new), &tokens).await)
    })
    .await;
    // The controller uses the new certificate shortly before its CA certificate is published.
    let error = eventually("the old connection is lost", async || find(&client).await.err()).await;
    assert!(error.is_retryable(), "{error}");
    assert_eq!(*tokens.lock().unwrap(), [""; 0], "only verified controllers receive the token");
    cluster.publish(&new);
    let mut attempts = 0;
    eventually("the new CA is known", async || {
        attempts += 1;
        find(&client).await.ok()
    })
    .await;
    assert_eq!(*tokens.lock().unwrap(), ["Bearer of-the-client"]);
    let requests = u64::try_from(cluster.requests().len()).unwrap();
    assert!(requests <= 3 + begun.elapsed().as_secs() / 2, "{requests} requests for {attempts} attempts");
}

#[tokio::test]
async fn client_sends_nothing_to_a_controller_with_an_invalid_certificate() {
    let (cluster, ca) = (Cluster::start().await, Certificates::default());
    cluster.publish(&ca);
    let tokens = Recorded::default();
    let impostor = controller(any(), Some(&Certificates::default()), &tokens).await;
    let client = cluster.client(impostor.address);
    for _ in 0..20 {
        let error = find(&client).await.unwrap_err();
        assert!(
            error.message().contains("the certificate verification failed, so nothing was sent"),
            "{error}"
        );
    }
    assert!(
        cluster.requests().len() <= 3,
        "expected fewer requests than attempts: {}",
        cluster.requests().len()
    );

    let plain = controller(any(), None, &tokens).await;
    let error = find(&cluster.client(plain.address)).await.unwrap_err();
    assert!(error.message().contains(&format!("use http://{}", plain.address)), "{error}");
    assert_eq!(*tokens.lock().unwrap(), [""; 0]);
}

#[tokio::test]
async fn client_sends_nothing_to_an_unverified_api_server() {
    let (cluster, ca, tokens) = (Cluster::start().await, Certificates::default(), Recorded::default());
    cluster.publish(&ca);
    let running = controller(any(), Some(&ca), &tokens).await;
    std::fs::write(cluster.pod.path().join("ca.crt"), Certificates::default().pem()).unwrap();
    let error = find(&cluster.client(running.address)).await.unwrap_err();
    assert!(error.message().contains("cannot read the controller's CA certificate"), "{error}");
    std::fs::remove_file(cluster.pod.path().join("token")).unwrap();
    let error = find(&cluster.client(running.address)).await.unwrap_err();
    assert!(error.message().contains("token"), "{error}");
    assert_eq!((cluster.requests().len(), tokens.lock().unwrap().len()), (0, 0));
}

#[tokio::test]
async fn errors_of_the_api_server_tell_what_to_do() {
    let cluster = Cluster::start().await;
    let status_object = r#"{"kind": "Status", "message": "no way"}"#;
    for (status, body, expected) in [
        (404, status_object, "wait until the operator has created it"),
        (403, status_object, "`kubectl create rolebinding synod-controller-ca --role=synod-controller-ca"),
        (403, "no JSON", "403"),
        (401, status_object, "rejected the ServiceAccount token (no way)"),
        (500, status_object, "in namespace \"synod-system\": no way"),
        (200, "no JSON", "malformed response"),
        (200, r#"{"data": {}}"#, "key \"ca.crt\" is missing"),
        (200, r#"{"data": {"ca.crt": "invalid"}}"#, "provide PEM-encoded certificates"),
    ] {
        cluster.respond_with(status, body);
        let error = find(&cluster.client(any())).await.unwrap_err();
        assert!(error.message().contains(expected), "{status} {body}: {error}");
        assert!(error.is_retryable(), "{status}: {error}");
    }
}

#[tokio::test]
async fn program_can_provide_the_controller_ca() {
    let (ca, tokens) = (Certificates::default(), Recorded::default());
    let running = controller(any(), Some(&ca), &tokens).await;
    let trusting = |ca: &Certificates| {
        let ca = ControllerCa::Given(Trust::ca(ca.pem()).unwrap());
        let credentials = Credentials::Token("of-the-client".to_owned());
        Controller::with_ca(ca, &format!("https://{}", running.address), credentials).unwrap()
    };
    assert_eq!(find(&trusting(&ca)).await, Ok("sample".to_owned()));
    find(&trusting(&Certificates::default())).await.unwrap_err();
    assert_eq!(tokens.lock().unwrap().len(), 1);
}

#[test]
fn namespace_of_operator_is_derived_from_the_service_name() {
    for (host, namespace) in [
        ("synod-controller.synod-system", Some("synod-system")),
        ("synod-controller.other.svc", Some("other")),
        ("synod-controller.other.svc.cluster.local", Some("other")),
        ("synod-controller.example.org", None),
        ("synod-controller.", None),
        ("synod-controller", None),
        ("else.synod-system.svc", None),
        ("10.0.0.1", None),
        ("localhost", None),
    ] {
        assert_eq!(namespace_of(host), namespace, "{host}");
    }
}
