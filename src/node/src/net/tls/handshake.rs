//! TLS handshakes of incoming and outgoing connections.
//!
//! Incoming handshakes run concurrently and have a timeout, so that a silent client does not delay others.

use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use futures::StreamExt as _;
use futures::stream::{BoxStream, FuturesUnordered};
use synod_proto::crypto;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, ReadBuf};
use tokio::net::{TcpStream, lookup_host};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::timeout;
use tokio_rustls::rustls::pki_types::{CertificateDer, ServerName};
use tokio_rustls::{TlsAcceptor, TlsConnector};
use tonic::transport::server::Connected;

use super::connections::Watched;
use super::{Credentials, LogThrottle, Memberships, Peer, PeerCertificate, PeerIdentity, Tls, unix_time};
use crate::net::accept::{Acceptor, Connection, REJECTION_TIMEOUT, reject};
use crate::net::dialer::CONNECT_TIMEOUT;
use crate::net::forwarding_mark::read_marked;
use crate::telemetry::audit;
use crate::telemetry::metrics::Counter;

/// Maximum duration of a handshake.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(5);

/// A port of the node, which determines who can connect.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Port {
    /// For any client. Clients can have a certificate.
    Clients,
    /// As `Clients`, for another protocol.
    Gateway,
    /// For members of this node's partitions.
    Nodes,
    /// For administrators of this node's groups.
    Administrators,
}

impl Port {
    const fn name(self) -> &'static str {
        match self {
            Self::Clients => "clients",
            Self::Gateway => "gateway",
            Self::Nodes => "nodes",
            Self::Administrators => "administrators",
        }
    }
}

/// An endless stream of the connections to a port, after their handshake. `failures` counts failed handshakes.
pub(crate) fn serve(
    acceptor: Acceptor,
    tls: Option<Arc<Tls>>,
    port: Port,
    failures: Counter,
) -> BoxStream<'static, io::Result<ServerConnection>> {
    let reserve = acceptor.reserve.clone();
    let handshaker = Arc::new(Handshaker { tls, port, reserve, failures, throttle: LogThrottle::default() });
    futures::stream::unfold((acceptor, FuturesUnordered::new()), move |(mut acceptor, mut handshakes)| {
        let handshaker = handshaker.clone();
        async move {
            loop {
                tokio::select! {
                    (connection, from) = acceptor.next() => handshakes.push(handshaker.clone().accept(connection, from)),
                    Some(connection) = handshakes.next(), if !handshakes.is_empty() => {
                        if let Some(connection) = connection {
                            return Some((Ok(connection), (acceptor, handshakes)));
                        }
                    }
                }
            }
        }
    }).boxed()
}

/// Performs the handshakes of the connections to a port.
struct Handshaker {
    tls: Option<Arc<Tls>>,
    port: Port,
    reserve: Option<Arc<Semaphore>>,
    failures: Counter,
    throttle: LogThrottle,
}

impl Handshaker {
    async fn accept(
        self: Arc<Self>,
        mut connection: Connection,
        from: SocketAddr,
    ) -> Option<ServerConnection> {
        let rejection = connection.take_rejection();
        let mut connection = self.secure(connection, from).await?;
        if rejection.is_none() {
            return Some(connection);
        }
        let Some((start, permit)) = self.reserve_for_node(&mut connection).await else {
            reject(connection).await;
            return None;
        };
        let (reader, writer) = tokio::io::split(connection.transport);
        let transport = Box::new(tokio::io::join(io::Cursor::new(start).chain(reader), writer));
        Some(ServerConnection {
            transport,
            peer: connection.peer,
            watched: connection.watched,
            _reserved: Some(permit),
        })
    }

    /// If a connection is from a node and the reserve has space: what was read from it, and its place.
    async fn reserve_for_node(
        &self,
        connection: &mut ServerConnection,
    ) -> Option<(Vec<u8>, OwnedSemaphorePermit)> {
        let reserve = self.reserve.clone().filter(|_| connection.peer.can_be_node())?;
        let start = timeout(REJECTION_TIMEOUT, read_marked(connection)).await.ok()?.ok()??;
        Some((start, reserve.try_acquire_owned().ok()?))
    }

    async fn secure(&self, connection: Connection, from: SocketAddr) -> Option<ServerConnection> {
        let Some(tls) = &self.tls else {
            let peer = Peer { identity: PeerIdentity::Unchecked, address: from, certificate: None };
            return Some(ServerConnection::new(connection, peer));
        };
        match timeout(HANDSHAKE_TIMEOUT, self.handshake(tls, connection, from)).await {
            Ok(Ok(connection)) => Some(connection),
            Ok(Err(error)) => {
                let error = io::Error::new(error.kind(), crypto::explain_io(&error));
                // The other kinds are those of connections that end early, such as the probes of a load balancer.
                if matches!(error.kind(), io::ErrorKind::InvalidData | io::ErrorKind::PermissionDenied) {
                    audit::calls::handshake_failed(tls.audit, self.port.name(), from, &error);
                }
                self.fail(from, &error)
            }
            Err(_) => self.fail(from, &"timeout"),
        }
    }

    async fn handshake(
        &self,
        tls: &Tls,
        connection: Connection,
        address: SocketAddr,
    ) -> io::Result<ServerConnection> {
        let current = tls.current();
        let config = match self.port {
            Port::Clients => &current.for_clients,
            Port::Gateway => &current.for_gateways,
            Port::Nodes | Port::Administrators => &current.with_client_certificates,
        };
        let stream = TlsAcceptor::from(config.clone()).accept(connection).await?;
        let (own, chain) = (current.memberships(), stream.get_ref().1.peer_certificates());
        let mut peer = tls.peer(chain, address);
        match self.port {
            Port::Clients | Port::Gateway => {}
            Port::Nodes => {
                peer.check_certificate()?;
                peer.identity = PeerIdentity::Certified(verify_peer(own, chain)?);
            }
            Port::Administrators => {
                peer.identity = PeerIdentity::Certified(verify_administrator(own, chain)?)
            }
        }
        let watched = tls.watch_peer(&peer, chain, &current);
        Ok(ServerConnection { watched, ..ServerConnection::new(stream, peer) })
    }

    fn fail(&self, from: SocketAddr, error: &dyn std::fmt::Display) -> Option<ServerConnection> {
        self.failures.inc();
        if self.throttle.is_due() {
            tracing::warn!(%from, port = ?self.port, %error, "TLS handshake failed");
        }
        None
    }
}

impl Tls {
    /// A client that has presented this chain of certificates.
    pub(crate) fn peer(&self, chain: Option<&[CertificateDer<'_>]>, address: SocketAddr) -> Peer {
        let identity =
            chain.map_or(PeerIdentity::Missing, |_| PeerIdentity::Certified(Arc::new(memberships(chain))));
        let certificate = chain
            .map(|chain| Arc::new(PeerCertificate::of(chain).judged(&self.revoked.borrow(), unix_time())));
        Peer { identity, address, certificate }
    }

    fn watch_peer(
        &self,
        peer: &Peer,
        chain: Option<&[CertificateDer<'static>]>,
        credentials: &Arc<Credentials>,
    ) -> Option<Arc<Watched>> {
        Some(self.watch(peer.certificate.clone()?, chain?, credentials))
    }
}

impl Peer {
    /// Fails if the certificate of another node is revoked by its name.
    fn check_certificate(&self) -> io::Result<()> {
        let checked = self.certificate.as_deref().map_or(Ok(()), PeerCertificate::check);
        checked.map_err(|error| io::Error::new(io::ErrorKind::PermissionDenied, error.message()))
    }
}

/// The partitions that the peer's certificate is for. Fails if this node is not a member of any of them.
fn verify_peer(own: &Memberships, chain: Option<&[CertificateDer<'_>]>) -> io::Result<Arc<Memberships>> {
    let other = memberships(chain);
    if own.overlaps(&other) {
        return Ok(Arc::new(other));
    }
    let problem = format!("the peer's certificate is for {other}, but this node's certificate is for {own}");
    Err(io::Error::new(io::ErrorKind::PermissionDenied, problem))
}

/// The permissions in an administrator's certificate. Fails if it is not for the administration of a group on this
/// node.
fn verify_administrator(
    own: &Memberships,
    chain: Option<&[CertificateDer<'_>]>,
) -> io::Result<Arc<Memberships>> {
    let other = memberships(chain);
    if own.groups().any(|group| other.can_administer(group)) {
        return Ok(Arc::new(other));
    }
    let problem = format!(
        "the certificate is for {other}, but administrators need one with the URI \
         synod://<namespace>/<group>/admin, and this node's certificate is for {own}"
    );
    Err(io::Error::new(io::ErrorKind::PermissionDenied, problem))
}

fn memberships(chain: Option<&[CertificateDer<'_>]>) -> Memberships {
    chain.and_then(|chain| chain.first()).map(Memberships::of).unwrap_or_default()
}

/// Fails if the peer's certificate is not for this partition.
fn verify_replica(group: &str, partition: u32, chain: Option<&[CertificateDer<'_>]>) -> io::Result<()> {
    let other = memberships(chain);
    if other.contains(group, partition) {
        return Ok(());
    }
    let problem =
        format!("the peer's certificate is for {other}, not for partition {partition} of group \"{group}\"");
    Err(io::Error::new(io::ErrorKind::PermissionDenied, problem))
}

/// Connects to another node at `host:port`. It must host the group and partition in `replica_of`, or else a partition of this
/// node.
///
/// # Errors
/// If the connection fails, or the peer's certificate is invalid or not for that partition.
pub(crate) async fn dial(
    tls: &Tls,
    host: &str,
    port: u16,
    replica_of: Option<&(String, u32)>,
) -> io::Result<ServerConnection> {
    let name = ServerName::try_from(host.to_owned())
        .map_err(|_| io::Error::new(io::ErrorKind::InvalidInput, format!("invalid host name \"{host}\"")))?;
    let connected = async {
        let addresses: Vec<_> = lookup_host((host, port)).await?.collect();
        let stream = timeout(CONNECT_TIMEOUT, TcpStream::connect(addresses.as_slice())).await??;
        stream.set_nodelay(true)?;
        let address = stream.peer_addr()?;
        let current = tls.current();
        let stream = TlsConnector::from(current.outbound.clone()).connect(name, stream).await?;
        let chain = stream.get_ref().1.peer_certificates();
        let revoked = current.check_not_revoked(chain.unwrap_or_default());
        revoked.map_err(|error| io::Error::new(io::ErrorKind::InvalidData, error))?;
        match replica_of {
            Some((group, partition)) => verify_replica(group, *partition, chain)?,
            None => drop(verify_peer(current.memberships(), chain)?),
        }
        // A node sends its log over this connection, so a revocation must end it, too.
        let peer = tls.peer(chain, address);
        peer.check_certificate()?;
        let watched = tls.watch_peer(&peer, chain, &current);
        Ok(ServerConnection { watched, ..ServerConnection::new(stream, peer) })
    };
    let connected = timeout(HANDSHAKE_TIMEOUT, connected).await.map_err(|_| io::ErrorKind::TimedOut)?;
    connected.inspect_err(|error: &io::Error| {
        let is_rejected =
            matches!(error.kind(), io::ErrorKind::InvalidData | io::ErrorKind::PermissionDenied);
        if is_rejected && tls.throttle.is_due() {
            tracing::warn!(host, port, error = %crypto::explain_io(error), "TLS handshake with peer failed");
        }
    })
}

/// A connection after its handshake.
pub(crate) struct ServerConnection {
    transport: Box<dyn Transport>,
    peer: Peer,
    /// Ends the connection when its certificate is no longer valid.
    watched: Option<Arc<Watched>>,
    /// The place of this connection in the reserve for other nodes.
    _reserved: Option<OwnedSemaphorePermit>,
}

impl ServerConnection {
    pub(crate) fn new(transport: impl AsyncRead + AsyncWrite + Send + Unpin + 'static, peer: Peer) -> Self {
        Self { transport: Box::new(transport), peer, watched: None, _reserved: None }
    }

    fn check_open(&self, reader: Option<&Context<'_>>) -> io::Result<()> {
        self.watched.as_ref().map_or(Ok(()), |watched| watched.check_open(reader))
    }

    /// The connection for a server of HTTP/2.
    pub(crate) fn corked(self) -> Self {
        Self { transport: Box::new(synod_proto::Corked::new(self.transport)), ..self }
    }
}

trait Transport: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> Transport for T {}

impl AsyncRead for ServerConnection {
    fn poll_read(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        self.check_open(Some(context))?;
        Pin::new(&mut self.get_mut().transport).poll_read(context, buffer)
    }
}

impl AsyncWrite for ServerConnection {
    fn poll_write(self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        self.check_open(None)?;
        Pin::new(&mut self.get_mut().transport).poll_write(context, bytes)
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        parts: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.check_open(None)?;
        Pin::new(&mut self.get_mut().transport).poll_write_vectored(context, parts)
    }

    fn is_write_vectored(&self) -> bool {
        self.transport.is_write_vectored()
    }

    fn poll_flush(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.get_mut().transport).poll_flush(context)
    }

    fn poll_shutdown(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.get_mut().transport).poll_shutdown(context)
    }
}

impl Connected for ServerConnection {
    type ConnectInfo = Peer;

    fn connect_info(&self) -> Peer {
        self.peer.clone()
    }
}
