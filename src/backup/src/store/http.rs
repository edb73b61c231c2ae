//! The HTTP client for clouds. It has its own root certificates, follows no redirect, and reads no environment variable.

use std::error::Error as _;
use std::sync::Arc;
use std::time::Duration;

use http_body_util::BodyExt as _;
use hyper_rustls::{HttpsConnector, HttpsConnectorBuilder};
use hyper_util::client::legacy::connect::proxy::Tunnel;
use hyper_util::client::legacy::{Client, connect};
use hyper_util::rt::{TokioExecutor, TokioTimer};
use object_store::ClientOptions;
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpRequestBody, HttpResponse,
    HttpResponseBody, HttpService,
};
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject as _;
use rustls::{ClientConfig, RootCertStore};
use synod_proto::crypto;
use synod_types::{Error, ErrorCode, Result};

use super::objects::time_for;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);

/// Shorter than the time after which S3 closes an idle connection.
const IDLE_TIMEOUT: Duration = Duration::from_secs(15);

type Over<Connector> = Client<HttpsConnector<Connector>, HttpRequestBody>;

#[derive(Clone, Debug)]
pub(super) struct Http {
    direct: Over<connect::HttpConnector>,
    /// With [`Proxy::only_https`].
    proxied: Option<(Over<Tunnel<connect::HttpConnector>>, bool)>,
}

/// A proxy that accepts `CONNECT`.
pub(super) struct Proxy<'a> {
    pub(super) url: &'a str,
    /// The header `Proxy-Authorization`.
    pub(super) authorization: Option<String>,
    /// The metadata service of a cloud has no TLS, and must be reached directly.
    pub(super) only_https: bool,
}

impl Proxy<'_> {
    fn tunnel(&self, tcp: connect::HttpConnector) -> Result<Tunnel<connect::HttpConnector>> {
        let invalid = |what: &str| Error::new(ErrorCode::Invalid, format!("invalid {what}"));
        let tunnel = Tunnel::new(self.url.parse().map_err(|_| invalid("proxy: use http://HOST:PORT"))?, tcp);
        let Some(header) = &self.authorization else { return Ok(tunnel) };
        let header = header.parse().map_err(|_| invalid("PROXY_AUTHORIZATION in the backup credentials"))?;
        Ok(tunnel.with_auth(header))
    }
}

impl Http {
    /// A client that trusts the public authorities, and those in `ca`.
    pub(super) fn new(ca: Option<&str>, proxy: Option<&Proxy<'_>>) -> Result<Self> {
        let invalid = || Error::new(ErrorCode::Invalid, "invalid ca.crt in the backup credentials: use PEM");
        let mut roots = RootCertStore::empty();
        if let Some(ca) = ca {
            for certificate in CertificateDer::pem_slice_iter(ca.as_bytes()) {
                roots.add(certificate.map_err(|_| invalid())?).map_err(|_| invalid())?;
            }
            if roots.is_empty() {
                return Err(invalid());
            }
        }
        roots.add_parsable_certificates(webpki_root_certs::TLS_SERVER_ROOT_CERTS.iter().cloned());
        let tls = ClientConfig::builder_with_provider(Arc::new(crypto::provider()))
            .with_safe_default_protocol_versions()
            .map_err(|error| Error::new(ErrorCode::Internal, error.to_string()))?
            .with_root_certificates(roots)
            .with_no_client_auth();
        let mut tcp = connect::HttpConnector::new();
        tcp.enforce_http(false);
        tcp.set_nodelay(true);
        tcp.set_connect_timeout(Some(CONNECT_TIMEOUT));
        let connector =
            || HttpsConnectorBuilder::new().with_tls_config(tls.clone()).https_or_http().enable_http1();
        let mut client = Client::builder(TokioExecutor::new());
        client.pool_timer(TokioTimer::new()).pool_idle_timeout(IDLE_TIMEOUT);
        let mut proxied = None;
        if let Some(proxy) = proxy {
            let tunnel = connector().wrap_connector(proxy.tunnel(tcp.clone())?);
            proxied = Some((client.build(tunnel), proxy.only_https));
        }
        Ok(Self { direct: client.build(connector().wrap_connector(tcp)), proxied })
    }
}

/// Gives the library an existing client.
#[derive(Debug)]
pub(super) struct Connector(pub(super) HttpClient);

impl HttpConnector for Connector {
    fn connect(&self, _: &ClientOptions) -> object_store::Result<HttpClient> {
        Ok(self.0.clone())
    }
}

#[async_trait::async_trait]
impl HttpService for Http {
    async fn call(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let time = time_for(request.body().content_length() as u64);
        let response = match &self.proxied {
            Some((client, only_https)) if !only_https || request.uri().scheme_str() == Some("https") => {
                client.request(request)
            }
            _ => self.direct.request(request),
        };
        let response = tokio::time::timeout(time, response).await;
        let response = response.map_err(|error| HttpError::new(HttpErrorKind::Timeout, error))?;
        let response = response.map_err(|error| {
            let kind = if error.is_connect() { HttpErrorKind::Connect } else { HttpErrorKind::Request };
            let causes = std::iter::successors(error.source(), |cause| (*cause).source());
            let cause = causes.last().map_or_else(|| error.to_string(), ToString::to_string);
            HttpError::new_boxed(kind, cause.into())
        })?;
        let interrupted = |error| HttpError::new(HttpErrorKind::Interrupted, error);
        Ok(response.map(|body| HttpResponseBody::new(body.map_err(interrupted))))
    }
}
