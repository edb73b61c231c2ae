//! Calls a replica as a program without permission: with no credentials, then with forged ones. The end-to-end tests
//! run it in a pod of another namespace.
//!
//! ```text
//! cargo run --package synod-client --example stranger -- HOST NAMESPACE/GROUP CA_CERTIFICATES_PEM
//! ```
//!
//! Prints a line for each port and kind of credentials, with the reason for which the call was denied.

#![expect(clippy::print_stdout, reason = "an example shows what it does")]

use std::error::Error;
use std::time::{Duration, SystemTime};

use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, IsCa, KeyPair, SanType};
use synod_grants::Signer;
use synod_proto::GRANT_METADATA;
use synod_proto::access::v1::Grant;
use synod_proto::admin::v1::StatusRequest;
use synod_proto::admin::v1::admin_client::AdminClient;
use synod_proto::map::v1::GetRequest;
use synod_proto::map::v1::map_client::MapClient;
use synod_proto::peer::v1::Frame;
use synod_proto::peer::v1::peer_client::PeerClient;
use synod_proto::primitive::v1::PrimitiveReference;
use synod_types::AccessLevel;
use tokio::net::TcpStream;
use tokio::time::timeout;
use tonic::metadata::MetadataValue;
use tonic::transport::{Certificate, Channel, ClientTlsConfig, Endpoint, Identity};
use tonic::{Request, Status};

/// The ports of a replica on Kubernetes.
const CLIENTS: u16 = 5678;
const NODES: u16 = 5680;
const ADMINISTRATORS: u16 = 5681;

/// Maximum time for connecting, and for a call.
const TIMEOUT: Duration = Duration::from_secs(10);

type Result<T = (), E = Box<dyn Error + Send + Sync>> = std::result::Result<T, E>;

/// Credentials like those of an administrator, but from another CA.
struct Forged {
    certificate: String,
    key: String,
    grant: Vec<u8>,
}

impl Forged {
    fn new(group: &str) -> Result<Self> {
        let mut params = CertificateParams::default();
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        let ca = CertifiedIssuer::self_signed(params, KeyPair::generate()?)?;
        let mut params = CertificateParams::default();
        params.subject_alt_names.push(SanType::URI(format!("synod://{group}").try_into()?));
        let key = KeyPair::generate()?;
        let (certificate, key) = (params.signed_by(&key, &ca)?.pem(), key.serialize_pem());
        let now = SystemTime::UNIX_EPOCH.elapsed()?.as_secs();
        let grant = Grant {
            group: group.to_owned(),
            user: "stranger".to_owned(),
            not_before_s: now,
            expires_s: now + 600,
            level: AccessLevel::Administer.number(),
            applications: Vec::new(),
            etcd_level: 0,
        };
        let grant = Signer::from_pem(&certificate, &key)?.sign(&grant)?;
        Ok(Self { certificate, key, grant })
    }
}

#[tokio::main]
async fn main() -> Result {
    let arguments: Vec<_> = std::env::args().skip(1).collect();
    let [host, group, ca] = arguments.as_slice() else {
        return Err("use these arguments: HOST NAMESPACE/GROUP CA_CERTIFICATES_PEM".into());
    };
    let forged = Forged::new(group)?;
    let credentials = [("without credentials", None), ("with forged credentials", Some(&forged))];
    for port in [CLIENTS, NODES, ADMINISTRATORS] {
        for (what, forged) in credentials {
            println!("{port} {what}: {}", call(host, port, ca, forged).await?);
        }
    }
    Ok(())
}

/// Calls the service of a port, and describes the result.
async fn call(host: &str, port: u16, ca: &str, forged: Option<&Forged>) -> Result<String> {
    match timeout(TIMEOUT, TcpStream::connect((host, port))).await {
        Ok(Ok(_)) => {}
        Ok(Err(error)) => return Ok(format!("unreachable: {error}")),
        Err(_) => return Ok("unreachable: timeout".to_owned()),
    }
    let mut config = ClientTlsConfig::new().ca_certificate(Certificate::from_pem(ca));
    // The port for clients requires no certificate.
    if let Some(forged) = forged.filter(|_| port != CLIENTS) {
        config = config.identity(Identity::from_pem(&forged.certificate, &forged.key));
    }
    let endpoint = Endpoint::from_shared(format!("https://{host}:{port}"))?.tls_config(config)?;
    let Ok(channel) = endpoint.connect_timeout(TIMEOUT).connect().await else {
        return Ok("connection closed".to_owned());
    };
    let result = timeout(TIMEOUT, send(channel, port, forged.map(|forged| &*forged.grant))).await;
    Ok(match result {
        Ok(Ok(())) => "accepted".to_owned(),
        Ok(Err(status)) if status.source().is_some() => "connection closed".to_owned(),
        Ok(Err(status)) => format!("{:?}: {}", status.code(), status.message()),
        Err(_) => "no response".to_owned(),
    })
}

async fn send(channel: Channel, port: u16, grant: Option<&[u8]>) -> Result<(), Status> {
    match port {
        NODES => {
            PeerClient::new(channel).stream(with_grant(tokio_stream::empty::<Frame>(), grant)).await?;
        }
        ADMINISTRATORS => {
            AdminClient::new(channel).status(with_grant(StatusRequest {}, grant)).await?;
        }
        _ => {
            let primitive = PrimitiveReference { name: "users".to_owned(), ..PrimitiveReference::default() };
            let request =
                GetRequest { primitive: Some(primitive), key: "alice".to_owned(), ..Default::default() };
            MapClient::new(channel).get(with_grant(request, grant)).await?;
        }
    }
    Ok(())
}

fn with_grant<T>(message: T, grant: Option<&[u8]>) -> Request<T> {
    let mut request = Request::new(message);
    if let Some(grant) = grant {
        request.metadata_mut().insert_bin(GRANT_METADATA, MetadataValue::from_bytes(grant));
    }
    request
}
