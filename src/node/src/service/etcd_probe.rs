//! The service `EtcdProbe`: which callers the etcd port admits, before the node has its address.

use std::collections::HashSet;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::StreamExt as _;
use futures::stream::{self, BoxStream};
use synod_proto::admin::v1::etcd_probe_server::EtcdProbe;
use synod_proto::admin::v1::{HandshakeRequest, HandshakeResponse, TrustRequest, TrustResponse};
use synod_proto::crypto;
use tokio::time::{Instant, timeout_at};
use tokio_rustls::rustls::{DistinguishedName, ServerConnection};
use tonic::{Request, Response, Status, Streaming};

use super::access::Authenticator;
use crate::host::Host;
use crate::net::tls::Tls;

/// Maximum size of a request.
pub(crate) const RECORDS_BYTES_MAX: usize = 64 << 10;

const TIMEOUT: Duration = Duration::from_secs(10);

/// What the etcd port checks when a client connects.
#[derive(Clone)]
pub(crate) struct Admission {
    pub(crate) tls: Arc<Tls>,
    pub(crate) authenticator: Authenticator,
}

pub(crate) struct EtcdProbeService(pub(crate) Arc<Host>);

impl EtcdProbeService {
    fn admission(&self) -> Result<Admission, Status> {
        let admission = self.0.gateway_notice.etcd_admission.get().cloned();
        admission.ok_or_else(|| Status::not_found("this node has no etcd port with TLS"))
    }
}

#[synod_proto::service]
impl EtcdProbe for EtcdProbeService {
    type HandshakeStream = BoxStream<'static, Result<HandshakeResponse, Status>>;

    async fn handshake(
        &self,
        request: Request<Streaming<HandshakeRequest>>,
    ) -> Result<Response<Self::HandshakeStream>, Status> {
        let admission = self.admission()?;
        let connection = ServerConnection::new(admission.tls.current().for_gateways.clone());
        let handshake = Handshake {
            connection: connection.map_err(|error| Status::internal(error.to_string()))?,
            admission,
            requests: request.into_inner(),
            deadline: Instant::now() + TIMEOUT,
        };
        let responses = stream::try_unfold(Some(handshake), async |handshake| {
            let Some(mut handshake) = handshake else { return Ok(None) };
            let response = handshake.next().await?;
            let continues = !response.is_admitted && response.rejection.is_empty();
            Ok(Some((response, continues.then_some(handshake))))
        });
        Ok(Response::new(responses.boxed()))
    }

    async fn trust(&self, request: Request<TrustRequest>) -> Result<Response<TrustResponse>, Status> {
        let credentials = self.admission()?.tls.current();
        // A file can have the same CA twice.
        let cas: HashSet<_> = credentials.anchors().iter().collect();
        let subjects = cas.into_iter().map(|ca| DistinguishedName::in_sequence(&ca.subject));
        let ca_subjects = subjects.map(|subject| Bytes::copy_from_slice(subject.as_ref())).collect();
        let mut unrevoked = request.into_inner().serials;
        if let Some(list) = credentials.revocation_list() {
            unrevoked.retain(|serial| !list.has_serial(serial));
        }
        Ok(Response::new(TrustResponse { ca_subjects, unrevoked }))
    }
}

struct Handshake {
    connection: ServerConnection,
    admission: Admission,
    requests: Streaming<HandshakeRequest>,
    deadline: Instant,
}

impl Handshake {
    async fn next(&mut self) -> Result<HandshakeResponse, Status> {
        let request = timeout_at(self.deadline, self.requests.message()).await.ok().transpose()?.flatten();
        let request = request.ok_or_else(|| Status::aborted("the client has not completed the handshake"))?;
        Ok(self
            .receive(&request.records)
            .unwrap_or_else(|rejection| HandshakeResponse { rejection, ..Default::default() }))
    }

    fn receive(&mut self, mut received: &[u8]) -> Result<HandshakeResponse, String> {
        while self.connection.is_handshaking() && !received.is_empty() {
            self.connection.read_tls(&mut received).map_err(|error| error.to_string())?;
            self.connection.process_new_packets().map_err(|error| crypto::explain(&error))?;
        }
        let mut records = Vec::new();
        while self.connection.wants_write() {
            self.connection.write_tls(&mut records).map_err(|error| error.to_string())?;
        }
        let is_complete = !self.connection.is_handshaking();
        if is_complete {
            let mut call = Request::new(());
            call.extensions_mut()
                .insert(self.admission.tls.peer(self.connection.peer_certificates(), ([0; 4], 0).into()));
            self.admission.authenticator.authenticate(&call).map_err(|error| error.message().to_owned())?;
        }
        Ok(HandshakeResponse { records: records.into(), is_admitted: is_complete, rejection: String::new() })
    }
}
