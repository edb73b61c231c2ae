//! The policies of the port, and when the node takes it over from etcd.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use futures::{StreamExt as _, stream};
use synod_node::{GatewayPort, LateBind, PortTls, describe_etcd_port};
use synod_proto::group::v1::EtcdPort;
use synod_proto::keyspace::v1::state_response::State as Stored;
use synod_proto::keyspace::v1::{StateRequest, StateResponse};
use synod_proto::primitive::v1::query::Operation as Read;
use tokio::time::{sleep, timeout};

use super::caller::Gateway;
use super::life::{READ_TIMEOUT, State};
use super::shortcut::KvShortcut;

/// Interval between the attempts to bind the port. It adds to the pause of a move.
const BIND_INTERVAL: Duration = Duration::from_millis(50);

pub(super) async fn of(
    gateway: &Arc<Gateway>,
    address: SocketAddr,
    history: Option<Duration>,
) -> GatewayPort {
    let settings = &gateway.settings;
    let tls = match &settings.tls_dir {
        Some(dir) if settings.access.is_some() || !gateway.primitives.has_tls() => PortTls::Own(dir.clone()),
        None if settings.plain_text => PortTls::PlainText,
        _ => PortTls::OfNode,
    };
    let port =
        GatewayPort { address, name: "etcd", tls, access: settings.access, late: None, shortcut: None };
    let millis = |duration: Duration| u64::try_from(duration.as_millis()).unwrap_or(u64::MAX);
    let described = EtcdPort {
        keyspace: gateway.name.clone(),
        awaits_import: settings.await_import,
        history_ms: history.map_or(0, millis),
        progress_interval_ms: millis(settings.progress_interval),
        allowed_origins: settings.allowed_origins.clone(),
        ..EtcdPort::default()
    };
    describe_etcd_port(&gateway.primitives, &port, described);
    let late = if settings.binds_late { Some(late_bind(gateway.clone()).await) } else { None };
    GatewayPort { late, shortcut: Some(Box::new(KvShortcut(gateway.clone()))), ..port }
}

/// Until the commit of a move, a member of etcd that restarts must get its port back. So with `await_import`, a node without data
/// tries only once.
async fn late_bind(gateway: Arc<Gateway>) -> LateBind {
    let state = gateway.state().await;
    // After a restart, the replica might not have applied the start of a move.
    let is_unsure = gateway.settings.await_import && state == State::AwaitingImport;
    let attempts = stream::unfold((gateway, is_unsure), |(gateway, mut is_unsure)| async move {
        // The other server might be an etcd that only restarts. Its clients must not find an empty, writable keyspace.
        gateway.gate().expect_import();
        loop {
            sleep(BIND_INTERVAL).await;
            let state = gateway.state().await;
            let mut tries = match state {
                State::Serving | State::Frozen => true,
                State::AwaitingImport => !gateway.settings.await_import,
                State::CatchingUp | State::Draining => false,
            };
            if !tries
                && is_unsure
                && let Some(stored) = state_of_leader(&gateway).await
            {
                (tries, is_unsure) = (stored != Stored::CatchingUp, false);
            }
            if tries {
                return Some((matches!(state, State::Serving | State::Frozen), (gateway, false)));
            }
        }
    });
    LateBind { tries_now: !is_unsure && state != State::CatchingUp, attempts: attempts.boxed() }
}

async fn state_of_leader(gateway: &Gateway) -> Option<Stored> {
    let keyspace = gateway.open().ok()?.with_new_deadline();
    let reading = keyspace.read::<StateResponse>(Read::KeyspaceState(StateRequest {}));
    let (response, _) = timeout(READ_TIMEOUT, reading).await.ok()?.ok()?;
    Some(response.state())
}
