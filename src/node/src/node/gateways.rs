//! The ports of gateways: their certificates, who can use them, and when they open.

use std::convert::Infallible;
use std::future::{pending, ready};
use std::io;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use axum::middleware::{Next, from_fn};
use futures::future::BoxFuture;
use futures::stream::BoxStream;
use futures::{FutureExt as _, StreamExt as _};
use rustix::net::sockopt::{set_tcp_keepidle, set_tcp_keepintvl};
use tokio::net::TcpListener;
use tower::util::MapRequestLayer;

use super::dispatch::{Dispatch, Shortcut};
use super::guard::Guard;
use super::http2::{serve, server};
use super::{CLIENTS_MAX, Node, PORTS, StartError, bound, listen, listen_on, until_shutdown, within};
use crate::config::ListenError;
use crate::memory::requests;
use crate::net::accept::connection_limit;
use crate::net::gateway_server;
use crate::net::tls::{self, ETCD, Port, Tls};
use crate::service::access::{Authenticator, ClientAccess};
use crate::service::etcd_probe::Admission;
use crate::service::{GatewayRoutes, Primitives};
use crate::telemetry::audit::calls::PortAudit;
use crate::telemetry::metrics::IntGauge;

/// Flow control window of a gateway's stream. Go clients send one frame per message, and the HTTP/2 library closes a
/// connection with about 33,000 unread small frames. So a client must have to wait before that.
const GATEWAY_WINDOW_BYTES: u32 = 128 << 10;

/// How long etcd keeps a silent connection by default. A client that is paused, or reads only during its calls, answers no ping.
/// The pings themselves stay frequent, because they keep connections open through proxies.
const ETCD_PING_TIMEOUT: Duration = Duration::from_secs(2 * 3_600 + 20);
const TCP_PROBE_INTERVAL: Duration = Duration::from_secs(30);

/// The port of a gateway. Nothing here affects another port.
pub struct GatewayPort {
    /// The listen address.
    pub address: SocketAddr,
    /// The name of the protocol.
    pub name: &'static str,
    /// Its certificates.
    pub tls: PortTls,
    /// Who can use it. `None` follows the port for clients.
    pub access: Option<ClientAccess>,
    /// Without this, an address in use is an error.
    pub late: Option<LateBind>,
    /// Serves some calls instead of the routes.
    pub shortcut: Option<Box<dyn Shortcut>>,
}

/// The certificates of a port.
pub enum PortTls {
    /// Those of the node, if it has any.
    OfNode,
    /// Those in a directory. With restricted access, a client needs any certificate of its CA.
    Own(PathBuf),
    /// No encryption.
    PlainText,
}

/// When to bind an address that another server might have.
pub struct LateBind {
    /// Whether to try at the start.
    pub tries_now: bool,
    /// Has an item for each later attempt: whether clients already depend on the port.
    pub attempts: BoxStream<'static, bool>,
}

impl Node {
    /// As [`Node::add_gateway`], for clients without encryption: everyone who can reach the port has all permissions,
    /// except for web pages.
    /// Several processes can share the port, which then distributes the connections between them.
    ///
    /// The current runtime serves this port. On a single thread, calls reach the replica in the order in which they start.
    ///
    /// # Errors
    /// [`StartError::Listen`].
    pub async fn add_plain_text_gateway(
        &mut self,
        address: SocketAddr,
        name: &'static str,
        routes: impl FnOnce(Primitives) -> GatewayRoutes,
    ) -> Result<SocketAddr, StartError> {
        let listener = listen_on(address, name, true)?;
        let (address, everyone) = (bound(&listener), Authenticator::new(None, ClientAccess::Open));
        let routes = self.guarded(routes(self.primitives()), self.guard(everyone));
        let routes = gateway_server::without_web_pages(routes);
        self.serve_gateway(ready(listener).boxed(), name, None, routes, None);
        Ok(address)
    }

    fn guard(&self, authenticator: Authenticator) -> Guard {
        Guard { authenticator, buffers: self.host.buffers.clone() }
    }

    /// Adds the authentication, the limits of memory, and the health service.
    fn guarded(&self, routes: GatewayRoutes, guard: Guard) -> axum::Router {
        let GatewayRoutes { authenticated, open } = routes;
        let limit = MapRequestLayer::new(requests::limit(self.host.buffers.clone()));
        guard.layer(authenticated).merge(open.merge(self.health.clone()).layer(limit))
    }

    fn serve_gateway(
        &mut self,
        listener: BoxFuture<'static, TcpListener>,
        name: &'static str,
        tls: Option<Arc<Tls>>,
        routes: axum::Router,
        shortcut: Option<(Guard, Box<dyn Shortcut>)>,
    ) {
        let connections = CLIENTS_MAX.min(connection_limit() / PORTS);
        // The metrics have the port before it is open.
        self.host.metrics.connections(name);
        let failures = self.host.metrics.handshake_failures(name);
        let host = self.host.clone();
        let incoming = listener.map(move |listener| {
            // Connections inherit these options. After a failure, those of the system apply.
            let _ = set_tcp_keepidle(&listener, TCP_PROBE_INTERVAL);
            let _ = set_tcp_keepintvl(&listener, TCP_PROBE_INTERVAL);
            tls::serve(host.acceptor(name, listener, connections), tls, Port::Gateway, failures)
        });
        let incoming = incoming.flatten_stream().boxed();
        let (mut server, mut keeps_idle) = (server(), None);
        server.initial_stream_window_size(GATEWAY_WINDOW_BYTES);
        if name == ETCD {
            server.keep_alive_timeout(ETCD_PING_TIMEOUT);
            keeps_idle = Some(self.host.responses.clone());
        }
        let audit = PortAudit::new(name, self.host.config().audit);
        let of_http1 = audit.into_iter().fold(routes.clone(), |routes, audit| {
            routes.layer(from_fn(move |request, next: Next| {
                audit.serve(request, |it| next.run(it).map(Ok::<_, Infallible>))
            }))
        });
        let (incoming, http1) =
            gateway_server::split(incoming, of_http1, keeps_idle, self.shutdown.subscribe());
        self.servers.spawn(http1);
        serve(
            &mut self.servers,
            server,
            Dispatch::new(routes, shortcut).audited(audit),
            incoming,
            self.shutdown.subscribe(),
        );
    }

    /// The primitives of the group, for a gateway.
    pub fn primitives(&self) -> Primitives {
        Primitives(self.host.clone())
    }

    /// Serves another protocol on a port of its own, and returns its address. The port might not be bound yet.
    ///
    /// `front` adds layers to all routes. They come before the authentication, so they also see the calls that it rejects.
    ///
    /// # Errors
    /// [`StartError::Tls`], and [`StartError::Listen`], also for restricted access without TLS.
    pub fn add_gateway(
        &mut self,
        port: GatewayPort,
        routes: impl FnOnce(Primitives) -> GatewayRoutes,
        front: impl FnOnce(axum::Router) -> axum::Router,
    ) -> Result<SocketAddr, StartError> {
        let GatewayPort { address, name, tls, access, late, shortcut } = port;
        let of_clients =
            if self.tls.is_some() { self.host.config().client_access } else { ClientAccess::Open };
        let (access, is_own) = (access.unwrap_or(of_clients), matches!(tls, PortTls::Own(_)));
        let tls = match tls {
            PortTls::OfNode => self.tls.clone(),
            PortTls::Own(dir) => Some(
                Tls::open_for_gateway(&dir)?.for_node(self.revocations.follow(), self.host.config().audit),
            ),
            PortTls::PlainText => None,
        };
        if tls.is_none() && access == ClientAccess::Restricted {
            let source = io::Error::new(io::ErrorKind::InvalidInput, "restricted access requires TLS");
            return Err(ListenError { address, purpose: name, source }.into());
        }
        let runtime = self.connections.clone();
        let (address, listener) =
            within(&runtime, || bind(address, name, late, self.host.metrics.etcd_port_missing.clone()))?;
        if let Some(own) = tls.clone().filter(|_| is_own) {
            self.host.metrics.tls_files.add(own.clone());
            self.servers.spawn(until_shutdown(own.watch_files(), self.shutdown.subscribe()));
        }
        let guard = self.guard(Authenticator::new(tls.as_ref(), access).for_gateway(name, is_own));
        if let Some(tls) = tls.clone().filter(|_| name == ETCD) {
            let authenticator = guard.authenticator.clone();
            self.host.gateway_notice.etcd_admission.get_or_init(|| Admission { tls, authenticator });
        }
        within(&runtime, || {
            let shortcut = shortcut.map(|shortcut| (guard.clone(), shortcut));
            let routes = front(self.guarded(routes(self.primitives()), guard));
            self.serve_gateway(listener, name, tls, routes, shortcut);
        });
        Ok(address)
    }
}

/// Returns the address, and the listener as soon as it is bound. `is_missing` is 1 while a port that is needed is not bound.
fn bind(
    address: SocketAddr,
    name: &'static str,
    late: Option<LateBind>,
    is_missing: IntGauge,
) -> Result<(SocketAddr, BoxFuture<'static, TcpListener>), ListenError> {
    let now = |listener: TcpListener| (bound(&listener), ready(listener).boxed());
    let Some(LateBind { tries_now, mut attempts }) = late else { return listen(address, name).map(now) };
    if tries_now {
        match listen(address, name) {
            Err(error) if error.source.kind() == io::ErrorKind::AddrInUse => {}
            result => return result.map(now),
        }
    }
    tracing::warn!(%address, gateway = name, "port stays closed until it is free and the gateway serves");
    let listener = async move {
        let mut last_error = io::ErrorKind::AddrInUse;
        while let Some(is_needed) = attempts.next().await {
            let attempt = listen(address, name);
            is_missing.set(i64::from(is_needed && attempt.is_err()));
            match attempt {
                Ok(listener) => {
                    tracing::info!(%address, gateway = name, "port opened");
                    return listener;
                }
                Err(ListenError { source, .. }) if source.kind() != last_error => {
                    tracing::warn!(%address, gateway = name, error = %source, "cannot open port, will retry");
                    last_error = source.kind();
                }
                Err(_) => {}
            }
        }
        pending().await
    };
    Ok((address, listener.boxed()))
}
