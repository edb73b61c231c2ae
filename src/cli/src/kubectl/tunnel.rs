//! The tunnel into the cluster: leads the connections of clients to an operator, or to the pod of a replica.

use std::io;
use std::net::SocketAddr;
use std::sync::{Arc, Once};
use std::time::Duration;

use futures::FutureExt as _;
use futures::future::BoxFuture;
use synod_client::tunnel::Tunnel;

use super::cluster::{Cluster, failure_of};
use super::forward::{Destination, Processes};
use super::operators::Operators;
use crate::exit::{Exit, Failure};
use crate::progress::notice;

/// Time limit for reaching a server.
const OPEN_TIMEOUT: Duration = Duration::from_secs(30);

/// The forwarded ports of this process.
#[derive(Clone)]
pub(super) struct Forwards {
    processes: Arc<Processes>,
    operators: Arc<Operators>,
}

impl Forwards {
    pub(super) fn new(cluster: Cluster) -> Self {
        Self { processes: Arc::new(Processes::new(cluster)), operators: Arc::default() }
    }

    /// Returns the local address for a server, or `None` if its name is not one of the cluster.
    pub(super) async fn open(&self, host: &str, port: u16) -> Result<Option<SocketAddr>, Failure> {
        let Some(destination) = Destination::of(host, port) else { return Ok(None) };
        let Self { processes, operators } = self.clone();
        let open = async move {
            if destination.is_service() {
                operators.open(&processes, destination).await
            } else {
                processes.open(destination).await
            }
        };
        // A client can give up earlier. The task continues, so that the next attempt gets its result.
        match tokio::spawn(tokio::time::timeout(OPEN_TIMEOUT, open.boxed())).await {
            Ok(Ok(opened)) => opened.map(Some),
            _ => Err(failure_of("port forwarding did not start in time")),
        }
    }
}

impl Tunnel for Forwards {
    fn entrance(&self, host: &str, port: u16) -> BoxFuture<'static, io::Result<Option<SocketAddr>>> {
        static EXPLAINED: Once = Once::new();
        let (forwards, host) = (self.clone(), host.to_owned());
        let open = async move {
            forwards.open(&host, port).await.map_err(|mut failure| {
                if failure.exit == Exit::FORBIDDEN {
                    failure = failure
                        .hint("you need `get` for pods and `create` for pods/portforward in this namespace");
                }
                // The client retries until its timeout, which does not help here.
                if failure.exit != Exit::UNAVAILABLE {
                    let hint = failure.hint.as_ref().map(|hint| format!("; {hint}")).unwrap_or_default();
                    EXPLAINED
                        .call_once(|| notice(&format!("cannot reach {host}: {}{hint}", failure.message)));
                }
                io::Error::other(failure.message)
            })
        };
        open.boxed()
    }
}
