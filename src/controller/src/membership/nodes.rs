//! Clients for the admin services of nodes.

use std::collections::BTreeMap;
use std::time::Duration;
use std::{io, iter};

use synod_proto::admin::v1::admin_client::AdminClient;
use synod_proto::admin::v1::{
    BeginEpochRequest, PlanRestoreRequest, RestorePlan, StatusRequest, StatusResponse,
};
use synod_proto::types::v1 as wire;
use synod_types::{Error, ErrorCode};
use tokio::time::timeout;
use tonic::Status;
use tonic::transport::Channel;

use crate::channel::{NodeTls, endpoint};

/// Maximum size of a status response. Sufficient for a node with thousands of replicas.
const STATUS_BYTES_MAX: usize = 64 << 20;

const EPOCH_TIMEOUT: Duration = Duration::from_secs(5);

/// A silent connection is replaced. After a network partition, TCP alone can take minutes to resume it.
const PING_INTERVAL: Duration = Duration::from_secs(2);
const PING_TIMEOUT: Duration = Duration::from_secs(5);

/// A client for the admin service of one node. It connects on first use and reconnects automatically.
#[derive(Clone, Debug)]
pub struct AdminChannel(AdminClient<Channel>);

impl AdminChannel {
    /// Creates a client for the node whose port for administrators is at `address` (host:port), without TLS. Must be
    /// called on a tokio runtime.
    ///
    /// # Errors
    /// [`ErrorCode::Invalid`] if the address is invalid.
    pub fn new(address: &str) -> Result<Self, Error> {
        Self::with_tls(address, None)
    }

    /// Like [`AdminChannel::new`], but over TLS if `tls` is set.
    pub fn with_tls(address: &str, tls: Option<&NodeTls>) -> Result<Self, Error> {
        let channel = endpoint(address, tls)?
            .http2_keep_alive_interval(PING_INTERVAL)
            .keep_alive_timeout(PING_TIMEOUT)
            .connect_lazy();
        Ok(Self(AdminClient::new(channel).max_decoding_message_size(STATUS_BYTES_MAX)))
    }

    /// Returns the status of the node and its replicas.
    ///
    /// # Errors
    /// If the node does not respond within `time_limit`, or returns an error.
    pub async fn status(&self, time_limit: Duration) -> Result<StatusResponse, Error> {
        let mut client = self.client();
        within(time_limit, client.status(StatusRequest {})).await
    }

    /// Lets the node select what to restore from its source of backups.
    ///
    /// # Errors
    /// As [`AdminChannel::status`].
    pub async fn plan_restore(
        &self,
        request: PlanRestoreRequest,
        time_limit: Duration,
    ) -> Result<RestorePlan, Error> {
        Ok(within(time_limit, self.client().plan_restore(request)).await?.plan.unwrap_or_default())
    }

    pub(crate) fn client(&self) -> AdminClient<Channel> {
        self.0.clone()
    }
}

/// Why a node has not returned its status.
#[derive(Debug)]
pub enum Unanswered {
    /// TLS has failed, for example because one side does not trust the certificate of the other.
    Tls(Error),
    /// The node is unreachable, or has returned an error.
    Other(Error),
}

/// As [`AdminChannel::status`], and tells the failures of TLS from others.
pub async fn probe(channel: &AdminChannel, time_limit: Duration) -> Result<StatusResponse, Unanswered> {
    let mut has_tls_failed = false;
    let call = async {
        channel
            .client()
            .status(StatusRequest {})
            .await
            .inspect_err(|status| has_tls_failed = is_of_tls(status))
    };
    within(time_limit, call).await.map_err(if has_tls_failed { Unanswered::Tls } else { Unanswered::Other })
}

/// `tokio-rustls` gives all errors of TLS the kind `InvalidData`, which no socket returns. After the handshake, HTTP/2 keeps
/// only the kind of an error, and not its type.
fn is_of_tls(status: &Status) -> bool {
    let causes = iter::successors(std::error::Error::source(status), |cause| cause.source());
    causes
        .filter_map(|cause| cause.downcast_ref::<io::Error>())
        .any(|error| error.kind() == io::ErrorKind::InvalidData)
}

/// Waits for the response to a call, with a timeout.
pub(crate) async fn within<T>(
    time_limit: Duration,
    call: impl Future<Output = Result<tonic::Response<T>, Status>>,
) -> Result<T, Error> {
    match timeout(time_limit, call).await {
        Ok(Ok(response)) => Ok(response.into_inner()),
        Ok(Err(status)) => Err(wire::Error::from_status(&status).into()),
        Err(_) => Err(Error::ambiguous(ErrorCode::Timeout, "the node did not respond in time")),
    }
}

/// Clients for the nodes of a group, by node name.
#[derive(Clone, Debug, Default)]
pub struct Nodes {
    channels: BTreeMap<String, AdminChannel>,
}

impl Nodes {
    /// Adds a node, or replaces the client of an existing one.
    pub fn insert(&mut self, name: impl Into<String>, channel: AdminChannel) {
        self.channels.insert(name.into(), channel);
    }

    /// Removes a node.
    pub fn remove(&mut self, name: &str) {
        self.channels.remove(name);
    }

    /// Lets the leader on a node begin an epoch.
    pub async fn begin_epoch(&self, leader: &str, request: BeginEpochRequest) -> Result<(), Error> {
        within(EPOCH_TIMEOUT, self.client(leader)?.begin_epoch(request)).await.map(drop)
    }

    pub(super) fn channels(&self) -> impl Iterator<Item = (&String, &AdminChannel)> {
        self.channels.iter()
    }

    pub(super) fn names(&self) -> impl Iterator<Item = &str> {
        self.channels.keys().map(String::as_str)
    }

    pub(crate) fn client(&self, name: &str) -> Result<AdminClient<Channel>, Error> {
        let channel = self.channels.get(name);
        channel
            .map(AdminChannel::client)
            .ok_or_else(|| Error::new(ErrorCode::NotFound, format!("unknown node \"{name}\"")))
    }
}

#[cfg(test)]
mod tests {
    use synod_harness::{Certificates, Group, Pair, eventually};

    use super::*;
    use crate::channel::ClientCertificate;

    #[tokio::test]
    async fn probe_tells_an_untrusted_certificate_of_either_side_from_a_stopped_node() {
        let mut group: Group = Group::default().with_tls("synod://default/sample").started(1).await;
        let channel = |trusted: &Certificates, issuer: &Certificates| {
            let Pair { certificate, key } = issuer.issue(&["synod://default/sample/admin"]);
            let tls = NodeTls {
                ca_pem: trusted.pem(),
                server_name: None,
                client: Some(ClientCertificate { certificate, key }),
            };
            AdminChannel::with_tls(&group.ports[&0].admin.to_string(), Some(&tls)).unwrap()
        };
        let (other, limit) = (Certificates::for_host("localhost"), Duration::from_secs(10));
        for channel in [channel(&other, group.ca()), channel(group.ca(), &other)] {
            // A reset of the connection can arrive instead of the alert of the node.
            eventually("TLS fails", async || matches!(probe(&channel, limit).await, Err(Unanswered::Tls(_))))
                .await;
        }
        let trusted = channel(group.ca(), group.ca());
        eventually("the node responds", async || probe(&trusted, limit).await.is_ok()).await;
        group.stop(0).await;
        assert!(matches!(probe(&trusted, limit).await, Err(Unanswered::Other(_))));
    }
}
