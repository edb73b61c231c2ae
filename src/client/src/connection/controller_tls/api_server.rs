//! Reads the controller's CA certificate from the Kubernetes API server, as a pod can.

use std::collections::BTreeMap;
use std::env;
use std::path::PathBuf;
use std::time::Duration;

use http_body_util::{BodyExt as _, Empty, Limited};
use hyper::body::Bytes;
use hyper::client::conn::http1;
use hyper::header::{ACCEPT, AUTHORIZATION, HOST, HeaderValue, USER_AGENT};
use hyper::{Request, StatusCode};
use hyper_util::rt::TokioIo;
use serde::Deserialize;
use synod_types::{CONTROLLER_CA_CONFIG_MAP, CONTROLLER_CA_KEY, CONTROLLER_SERVICE, ErrorCode};
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_rustls::TlsConnector;
use tokio_rustls::rustls::pki_types::ServerName;

use super::{authority, tls_config};
use crate::connection::credentials::Credentials;
use crate::connection::trust::Trust;
use crate::error::{Error, Result};

/// Where Kubernetes mounts the ServiceAccount files of a pod: namespace, token and CA certificate of the API server.
pub(crate) const POD_DIRECTORY: &str = "/var/run/secrets/kubernetes.io/serviceaccount";

/// Time limit for a request to the API server.
const TIMEOUT: Duration = Duration::from_secs(5);

/// Maximum size of a response. A ConfigMap has at most 1 MiB, and JSON escapes make it larger.
const RESPONSE_BYTES_MAX: usize = 4 << 20;

/// The Kubernetes API server and the ServiceAccount files for it.
#[derive(Clone, Debug)]
pub struct ApiServer {
    host: String,
    port: u16,
    directory: PathBuf,
}

/// The fields of a ConfigMap that the client reads.
#[derive(Deserialize)]
struct ConfigMap {
    #[serde(default)]
    data: BTreeMap<String, String>,
}

/// The field of a Kubernetes `Status` object that the client reads.
#[derive(Default, Deserialize)]
struct Status {
    #[serde(default)]
    message: String,
}

impl ApiServer {
    /// An API server at a host name or IP address.
    ///
    /// `directory` contains `token` and `ca.crt`, as in a pod. Both are read for each request.
    pub fn new(host: impl Into<String>, port: u16, directory: impl Into<PathBuf>) -> Self {
        Self { host: host.into(), port, directory: directory.into() }
    }

    /// The API server of the cluster in which this pod runs.
    ///
    /// # Errors
    /// [`ErrorCode::Invalid`] outside a pod.
    pub fn in_cluster() -> Result<Self> {
        Self::from_variables(|name| env::var(name).ok())
    }

    fn from_variables(variable: impl Fn(&str) -> Option<String>) -> Result<Self> {
        let host = variable("KUBERNETES_SERVICE_HOST").filter(|host| !host.is_empty());
        let port = variable("KUBERNETES_SERVICE_PORT").and_then(|port| port.parse().ok());
        let (host, port) = host.zip(port).ok_or_else(|| {
            let message = "no CA certificate for the controller: set SYNOD_CONTROLLER_CA to a PEM file (only in a \
                           pod, where KUBERNETES_SERVICE_HOST and KUBERNETES_SERVICE_PORT are set, does the client \
                           read the certificate from the API server)";
            Error::new(ErrorCode::Invalid, message)
        })?;
        Ok(Self::new(host, port, POD_DIRECTORY))
    }

    /// The CA certificate that the operator in `namespace` publishes.
    ///
    /// # Errors
    /// The message says what to do.
    pub(super) async fn controller_ca(&self, namespace: &str) -> Result<Trust> {
        let response = timeout(TIMEOUT, self.get_config_map(namespace)).await;
        let response = response.unwrap_or_else(|_| Err(self.unreachable(&"no response in time")));
        let (status, body) = response?;
        let what = format!("ConfigMap \"{CONTROLLER_CA_CONFIG_MAP}\" in namespace \"{namespace}\"");
        if status != StatusCode::OK {
            return Err(rejection(status, &body, &what, namespace));
        }
        let invalid =
            |problem: String| Error::new(ErrorCode::Unavailable, format!("invalid {what}: {problem}"));
        let config_map: ConfigMap =
            serde_json::from_slice(&body).map_err(|error| invalid(format!("malformed response: {error}")))?;
        let pem = config_map.data.get(CONTROLLER_CA_KEY);
        let pem = pem.ok_or_else(|| invalid(format!("key \"{CONTROLLER_CA_KEY}\" is missing")))?;
        Trust::ca(pem.as_str()).map_err(|error| invalid(error.message().to_owned()))
    }

    async fn get_config_map(&self, namespace: &str) -> Result<(StatusCode, Bytes)> {
        let unreachable = |problem: &dyn std::fmt::Display| self.unreachable(problem);
        let token = Credentials::TokenFile(self.directory.join("token")).header()?;
        let ca = std::fs::read_to_string(self.directory.join("ca.crt"))
            .map_err(|error| unreachable(&format!("cannot read its CA certificate: {error}")))?;
        let config = tls_config(&Trust::ca(ca)?, b"http/1.1")?;
        let name = ServerName::try_from(self.host.clone()).map_err(|error| unreachable(&error))?;
        let stream = TcpStream::connect((self.host.as_str(), self.port)).await;
        let stream = stream.map_err(|error| unreachable(&error))?;
        let stream = TlsConnector::from(config).connect(name, stream).await;
        let stream = stream.map_err(|error| unreachable(&error))?;
        let (mut sender, connection) =
            http1::handshake(TokioIo::new(stream)).await.map_err(|error| unreachable(&error))?;
        let mut request =
            Request::get(format!("/api/v1/namespaces/{namespace}/configmaps/{CONTROLLER_CA_CONFIG_MAP}"))
                .header(HOST, self.authority())
                .header(ACCEPT, "application/json")
                .header(USER_AGENT, concat!("synod-client/", env!("CARGO_PKG_VERSION")));
        if let Some(token) = token {
            let mut value = HeaderValue::from_bytes(token.as_bytes()).map_err(|error| unreachable(&error))?;
            value.set_sensitive(true);
            request = request.header(AUTHORIZATION, value);
        }
        let request = request.body(Empty::<Bytes>::new()).map_err(|error| unreachable(&error))?;
        let response = async {
            let response = sender.send_request(request).await.map_err(|error| unreachable(&error))?;
            let status = response.status();
            let body = Limited::new(response.into_body(), RESPONSE_BYTES_MAX).collect().await;
            Ok((status, body.map_err(|error| unreachable(&error))?.to_bytes()))
        };
        tokio::pin!(response, connection);
        tokio::select! {
            response = &mut response => response,
            // The response might be complete although the connection has ended.
            _ = &mut connection => response.await,
        }
    }

    fn authority(&self) -> String {
        authority(&self.host, self.port)
    }

    fn unreachable(&self, problem: &dyn std::fmt::Display) -> Error {
        let at = self.authority();
        let message =
            format!("cannot read the controller's CA certificate from the API server at {at}: {problem}");
        Error::new(ErrorCode::Unavailable, message)
    }
}

/// The error for a response other than 200, with the next step.
fn rejection(status: StatusCode, body: &[u8], what: &str, namespace: &str) -> Error {
    let Status { message } = serde_json::from_slice(body).unwrap_or_default();
    let message = if message.is_empty() { status.to_string() } else { message };
    let problem = match status {
        StatusCode::NOT_FOUND => format!(
            "{what}, which contains the controller's CA certificate, does not exist: wait until the operator has \
             created it; if the operator runs in another namespace, set \
             SYNOD_CONTROLLER=https://{CONTROLLER_SERVICE}.NAMESPACE:5679; if it serves plain text, set \
             SYNOD_CONTROLLER=http://{CONTROLLER_SERVICE}.{namespace}:5679"
        ),
        StatusCode::FORBIDDEN => format!(
            "permission denied to read {what}: run `kubectl create rolebinding {CONTROLLER_CA_CONFIG_MAP} \
             --role={CONTROLLER_CA_CONFIG_MAP} --group=system:serviceaccounts --namespace={namespace}` ({message})"
        ),
        StatusCode::UNAUTHORIZED => {
            format!("cannot read {what}: the API server rejected the ServiceAccount token ({message})")
        }
        _ => format!("cannot read {what}: {message}"),
    };
    Error::new(ErrorCode::Unavailable, problem)
}
