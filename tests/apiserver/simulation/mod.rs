//! Simulation of the cluster behind the API server: a controller for StatefulSets, kubelets, and thousands of replicas
//! in this process.
//!
//! Each pod has its own address in 127.64.0.0/10. These addresses all belong to the loopback interface, so all replicas
//! share one listener and are distinguished by the destination address of a request.

mod members;
mod membership;
mod primitives;
mod sets;

use std::net::{Ipv4Addr, SocketAddr};
use std::path::Path;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use kube::config::{KubeConfigOptions, Kubeconfig};
use kube::{Client, Config};
use tokio::net::TcpListener;
use tokio::runtime::Runtime;
use tonic::transport::server::TcpIncoming;

pub(crate) use self::members::Members;

/// Held by the running simulation. All pods share one port, so only one simulation can run at a time.
static RUNNING: Mutex<()> = Mutex::new(());

/// A simulated cluster that runs until this is dropped.
pub(crate) struct Simulation {
    pub(crate) runtime: Runtime,
    pub(crate) client: Client,
    pub(crate) members: Arc<Members>,
    // Dropped last, because the port is in use until then.
    _guard: MutexGuard<'static, ()>,
}

impl Simulation {
    pub(crate) fn start(kubeconfig: &Path) -> Self {
        let guard = RUNNING.lock().unwrap_or_else(PoisonError::into_inner);
        let runtime = Runtime::new().unwrap();
        let members = Arc::new(Members::default());
        let client = runtime.block_on(async {
            let client = client(kubeconfig).await;
            members::serve(members.clone()).await;
            tokio::spawn(sets::run(client.clone(), members.clone()));
            client
        });
        Self { runtime, client, members, _guard: guard }
    }
}

/// A client for the API server that does not retry failed requests.
pub(crate) async fn client(kubeconfig: &Path) -> Client {
    let kubeconfig = Kubeconfig::read_from(kubeconfig).unwrap();
    let options = KubeConfigOptions::default();
    let mut config = Config::from_custom_kubeconfig(kubeconfig, &options).await.unwrap();
    config.default_retry = false;
    Client::try_from(config).unwrap()
}

async fn incoming(port: u16) -> TcpIncoming {
    let listener = TcpListener::bind(SocketAddr::from((Ipv4Addr::UNSPECIFIED, port))).await;
    let listener = listener.unwrap_or_else(|error| panic!("cannot listen on port {port}: {error}"));
    TcpIncoming::from(listener).with_nodelay(Some(true))
}
