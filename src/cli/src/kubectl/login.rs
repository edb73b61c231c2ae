//! The login to the operator as the user of kubectl. [`synod_api::login`] explains how the operator verifies it.

use std::time::{Duration, SystemTime};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde_json::{Value, json};
use synod_api::login::{self, LIFETIME};
use synod_client::{ClientBuilder, Credentials, tunnel};
use synod_types::{CONTROLLER_CA_CONFIG_MAP, CONTROLLER_CA_KEY, CONTROLLER_SERVICE};

use super::cluster::Cluster;
use super::tunnel::Forwards;
use crate::exit::{Exit, Failure};
use crate::progress::notice;

const CONTROLLER_PORT: u16 = 5679;

/// The API server requires a well-formed request for a certificate. The private key of this one does not exist.
const REQUEST: &[u8] = include_bytes!("request.pem");

/// Interval between checks whether the login must be extended.
const CHECK_INTERVAL: Duration = Duration::from_secs(60);

/// What a client needs for the controller of a cluster.
pub(super) struct Login {
    address: String,
    ca: Option<String>,
    /// `None` if the environment has a token.
    token: Option<String>,
}

impl Login {
    /// Logs in, and sends all later connections of this process into the cluster.
    pub(super) async fn to(cluster: Cluster) -> Result<Self, Failure> {
        let namespace = &cluster.operator_namespace;
        let explain = |failure: Failure| {
            match failure.exit {
            Exit::FORBIDDEN => failure.hint(format!(
                "ask an administrator to run `kubectl --namespace {namespace} create rolebinding synod-connect-USER \
                 --role=synod-connect --user=USER` and `kubectl create clusterrolebinding synod-login-USER \
                 --clusterrole=synod-login --user=USER`; `kubectl auth whoami` prints your USER"
            )),
            Exit::UNAVAILABLE => failure.hint(format!(
                "check that an operator and its node are running with `kubectl --namespace {namespace} get pods --output wide`, \
                 or set --operator-namespace"
            )),
            _ => failure,
        }
        };
        // This call is the first and runs alone, because kubectl might ask the user to log in.
        let ca = controller_ca(&cluster).await.map_err(explain)?;
        let (host, forwards) = (format!("{CONTROLLER_SERVICE}.{namespace}"), Forwards::new(cluster.clone()));
        forwards.open(&host, CONTROLLER_PORT).await.map_err(explain)?;
        let token = new_token(&cluster).await.map_err(explain)?;
        tunnel::install(forwards)?;
        let scheme = if ca.is_some() { "https" } else { "http" };
        Ok(Self { address: format!("{scheme}://{host}:{CONTROLLER_PORT}"), ca, token })
    }

    pub(super) fn configure(&self, mut builder: ClientBuilder) -> ClientBuilder {
        if let Some(ca) = &self.ca {
            builder = builder.controller_ca(ca);
        }
        if let Some(token) = &self.token {
            builder = builder.credentials(Credentials::Token(token.clone()));
        }
        builder.controller(&self.address)
    }
}

/// Returns the CA certificate of the controller, or `None` if it serves plain text.
async fn controller_ca(cluster: &Cluster) -> Result<Option<String>, Failure> {
    let namespace = format!("--namespace={}", cluster.operator_namespace);
    let get =
        [&namespace, "get", "configmap", CONTROLLER_CA_CONFIG_MAP, "--ignore-not-found", "--output=json"];
    let config_map: Value = serde_json::from_str(&cluster.run(&get, b"").await?).unwrap_or_default();
    let ca = config_map.get("data").and_then(|data| data.get(CONTROLLER_CA_KEY)?.as_str());
    Ok(ca.map(str::to_owned))
}

/// Returns a token that stays valid while this process runs, unless the environment has a token.
async fn new_token(cluster: &Cluster) -> Result<Option<String>, Failure> {
    let is_set = |name| std::env::var_os(name).is_some_and(|value| !value.is_empty());
    if is_set("SYNOD_TOKEN") || is_set("SYNOD_TOKEN_FILE") {
        return Ok(None);
    }
    let mut random = [0; 32];
    getrandom::fill(&mut random)
        .map_err(|error| Failure::new(Exit::FAULT, format!("cannot create a token: {error}")))?;
    let token = login::token(&random);
    register(cluster, &token).await?;
    tokio::spawn(extend(cluster.clone(), token.clone()));
    Ok(Some(token))
}

/// Has the API server record that a token belongs to the user.
async fn register(cluster: &Cluster, token: &str) -> Result<(), Failure> {
    let request = json!({
        "apiVersion": "certificates.k8s.io/v1",
        "kind": "CertificateSigningRequest",
        "metadata": {"generateName": "synod-login-"},
        "spec": {
            "signerName": login::signer_name(token),
            "request": STANDARD.encode(REQUEST),
            "usages": ["digital signature"],
        },
    });
    let create = ["create", "--raw=/apis/certificates.k8s.io/v1/certificatesigningrequests", "--filename=-"];
    cluster.run(&create, request.to_string().as_bytes()).await.map(drop)
}

/// Registers a token again after half of its lifetime. Uses the wall clock, which also runs while a laptop sleeps.
async fn extend(cluster: Cluster, token: String) {
    let mut registered = SystemTime::now();
    loop {
        tokio::time::sleep(CHECK_INTERVAL).await;
        if registered.elapsed().is_ok_and(|elapsed| elapsed < LIFETIME / 2) {
            continue;
        }
        match register(&cluster, &token).await {
            Ok(()) => registered = SystemTime::now(),
            Err(failure) => notice(&format!("cannot extend the login, will retry: {}", failure.message)),
        }
    }
}
