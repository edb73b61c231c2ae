//! The policies of the port, and when the node takes it over from etcd.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use futures::{StreamExt as _, stream};
use synod_node::internal::{GatewayPort, LateBind, PortTls};

use super::caller::Gateway;
use super::life::State;

/// Interval between the attempts to bind the port. It adds to the pause of a move.
const BIND_INTERVAL: Duration = Duration::from_millis(50);

pub(super) async fn of(gateway: &Arc<Gateway>, address: SocketAddr) -> GatewayPort {
    let settings = &gateway.settings;
    let tls = match &settings.tls_dir {
        Some(dir) if settings.access.is_some() || !gateway.primitives.has_tls() => PortTls::Own(dir.clone()),
        None if settings.plain_text => PortTls::PlainText,
        _ => PortTls::OfNode,
    };
    let late = if settings.binds_late { Some(late_bind(gateway.clone()).await) } else { None };
    GatewayPort { address, name: "etcd", tls, access: settings.access, late }
}

/// Until the commit of a move, a member of etcd that restarts must get its port back.
async fn late_bind(gateway: Arc<Gateway>) -> LateBind {
    if gateway.settings.await_import
        && let Ok(keyspace) = gateway.open()
    {
        // After a restart, the replica might not have applied the start of a move. This waits briefly until it has caught up.
        let _ = gateway.gate().admit(keyspace).await;
    }
    let tries_now = gateway.state().await != State::CatchingUp;
    let attempts = stream::unfold(gateway, |gateway| async move {
        loop {
            tokio::time::sleep(BIND_INTERVAL).await;
            let state = gateway.state().await;
            if matches!(state, State::Serving | State::Frozen) {
                return Some(((), gateway));
            }
        }
    });
    LateBind { tries_now, attempts: attempts.boxed() }
}
