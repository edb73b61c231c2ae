//! What a port or a gateway adds to the status of a replica, and to the description of the group.

use std::sync::OnceLock;
use std::time::Duration;

use futures::future::BoxFuture;
use parking_lot::Mutex;
use synod_proto::admin::v1::{Replica, Role};
use synod_proto::group::v1::EtcdPort;
use tokio::net::TcpListener;
use tokio::time::timeout;

use super::Host;
use crate::net::accept::Acceptor;
use crate::net::places::Places;
use crate::node::gateways::{GatewayPort, PortTls};
use crate::service::Primitives;
use crate::service::access::ClientAccess;
use crate::service::etcd_probe::Admission;

/// Maximum time by which a gateway delays a status. After it, the previous notice applies.
const TIMEOUT: Duration = Duration::from_millis(200);

type Source = Box<dyn Fn(u32) -> Option<BoxFuture<'static, String>> + Send + Sync>;

/// Why a port or a gateway rejects calls, although its replica is ready.
#[derive(Default)]
pub(crate) struct GatewayNotice {
    source: OnceLock<Source>,
    last: Mutex<String>,
    ports: Mutex<Vec<(&'static str, Places)>>,
    pub(crate) etcd_port: OnceLock<EtcdPort>,
    pub(crate) etcd_admission: OnceLock<Admission>,
}

impl GatewayNotice {
    pub(crate) async fn of(&self, replica: &Replica, host: &Host) -> String {
        let of_gateway = Some(self.of_gateway(replica, host).await).filter(|it| !it.is_empty());
        let node = &host.config().name;
        let ports = self.ports.lock();
        let full = ports.iter().filter_map(|(port, places)| {
            Some(format!("port \"{port}\" of node {node} is full: {}", places.shortage()?))
        });
        Vec::from_iter(of_gateway.into_iter().chain(full)).join("; ")
    }

    /// Only a leader reports the state of the gateway, because a follower can be behind.
    async fn of_gateway(&self, replica: &Replica, host: &Host) -> String {
        let Some(notice) = self.source.get().and_then(|source| source(replica.partition)) else {
            return String::new();
        };
        if host.metrics.etcd_port_missing.get() > 0 {
            return format!(
                "node {} cannot open its etcd port: stop the program that has the port, such as an old etcd",
                host.config().name
            );
        }
        if replica.role() != Role::Leader {
            return String::new();
        }
        if let Ok(notice) = timeout(TIMEOUT, notice).await {
            *self.last.lock() = notice;
        }
        self.last.lock().clone()
    }
}

impl Host {
    /// Accepts at most `max` connections at a time. The metrics count them, and the status reports if all are in use.
    pub(crate) fn acceptor(&self, port: &'static str, listener: TcpListener, max: usize) -> Acceptor {
        let acceptor = Acceptor::new(listener, max, self.metrics.connections(port));
        self.gateway_notice.ports.lock().push((port, acceptor.places.clone()));
        acceptor
    }
}

/// Makes the status of a node ask `source` for the notice of a partition. It must return `None` for all partitions but one, and
/// must not own the node's [`Primitives`], which own it. Only the first call has an effect.
pub fn set_gateway_notice(
    primitives: &Primitives,
    source: impl Fn(u32) -> Option<BoxFuture<'static, String>> + Send + Sync + 'static,
) {
    let source: Source = Box::new(source);
    primitives.0.gateway_notice.source.get_or_init(|| source);
}

/// Makes the node report its etcd port, with the settings of the gateway in `described`. Only the first call has an effect.
pub fn describe_etcd_port(primitives: &Primitives, port: &GatewayPort, described: EtcdPort) {
    let has_own_certificates = matches!(port.tls, PortTls::Own(_));
    let of_clients = primitives.has_tls().then_some(primitives.0.config().client_access);
    primitives.0.gateway_notice.etcd_port.get_or_init(|| EtcdPort {
        has_tls: has_own_certificates || (matches!(port.tls, PortTls::OfNode) && primitives.has_tls()),
        has_own_certificates,
        requires_certificate: port.access.or(of_clients) == Some(ClientAccess::Restricted),
        listen_address: port.address.to_string(),
        client_port_is_open: of_clients != Some(ClientAccess::Restricted),
        ..described
    });
}
