//! Simulation of the cluster behind the API server: a controller for StatefulSets, kubelets, and thousands of replicas
//! in this process.
//!
//! Each pod has its own address on the loopback interface, so several simulations can run at the same time.

mod members;
mod membership;
mod primitives;
mod sets;

use std::path::Path;
use std::sync::Arc;

use kube::Client;
use kube::config::Kubeconfig;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use tokio::runtime::Runtime;

pub(crate) use self::members::{Fault, Members, Until};

/// A simulated cluster that runs until this is dropped.
pub(crate) struct Simulation {
    pub(crate) runtime: Runtime,
    pub(crate) client: Client,
    pub(crate) members: Arc<Members>,
}

impl Simulation {
    pub(crate) fn start(kubeconfig: &Path) -> Self {
        // Each pod has two listeners.
        let maximum = getrlimit(Resource::Nofile).maximum;
        setrlimit(Resource::Nofile, Rlimit { current: maximum, maximum }).unwrap();
        let runtime = Runtime::new().unwrap();
        let members = Arc::new(Members::default());
        let client = runtime.block_on(async {
            let client = client(kubeconfig).await;
            tokio::spawn(sets::run(client.clone(), members.clone()));
            client
        });
        Self { runtime, client, members }
    }
}

/// A client for the API server that does not retry failed requests.
pub(crate) async fn client(kubeconfig: &Path) -> Client {
    crate::objects::client(Kubeconfig::read_from(kubeconfig).unwrap()).await
}
