//! Reads objects as `kubectl get` does, but without a process: a test that polls with kubectl occupies a whole core.

use std::sync::{LazyLock, mpsc};

use axum::http::Request;
use kube::config::{KubeConfigOptions, Kubeconfig};
use kube::{Client, Config};
use serde_json::Value;
use tokio::runtime::Runtime;

pub(crate) struct Objects(Client);

impl Objects {
    pub(crate) fn connect(kubeconfig: Kubeconfig) -> Self {
        Self(complete(client(kubeconfig)))
    }

    /// Reads one object, such as `pod/first`, or all of a kind, such as `pods`.
    pub(crate) fn get(&self, namespace: &str, what: &str) -> Result<Value, String> {
        let (client, request) =
            (self.0.clone(), Request::get(path(namespace, what)).body(Vec::new()).unwrap());
        complete(async move { client.request(request).await.map_err(|error| error.to_string()) })
    }
}

/// A client for the API server that does not retry failed requests.
pub(crate) async fn client(kubeconfig: Kubeconfig) -> Client {
    let mut config = Config::from_custom_kubeconfig(kubeconfig, &KubeConfigOptions::default()).await.unwrap();
    config.default_retry = false;
    Client::try_from(config).unwrap()
}

/// Blocks until a future is complete. Unlike `block_on`, this also works inside another runtime.
pub(crate) fn complete<T: Send + 'static>(future: impl Future<Output = T> + Send + 'static) -> T {
    static RUNTIME: LazyLock<Runtime> = LazyLock::new(|| Runtime::new().unwrap());
    let (sender, result) = mpsc::channel();
    RUNTIME.spawn(async move { sender.send(future.await).is_ok() });
    result.recv().unwrap()
}

fn path(namespace: &str, what: &str) -> String {
    let what = what.replace("policy/", "policie/").replace('/', "s/");
    let api = match what.split('/').next().unwrap() {
        "nodes" | "persistentvolumes" => return format!("/api/v1/{what}"),
        "customresourcedefinitions" => return format!("/apis/apiextensions.k8s.io/v1/{what}"),
        "configmaps" | "events" | "persistentvolumeclaims" | "pods" | "resourcequotas" | "secrets" => {
            "api/v1"
        }
        "serviceaccounts" | "services" => "api/v1",
        "deployments" | "statefulsets" => "apis/apps/v1",
        "jobs" => "apis/batch/v1",
        "leases" => "apis/coordination.k8s.io/v1",
        "networkpolicies" => "apis/networking.k8s.io/v1",
        "groupclients" | "partitiongroups" | "primitives" => "apis/synod.dev/v1alpha1",
        "poddisruptionbudgets" => "apis/policy/v1",
        other => panic!("add the API group of {other} to this list"),
    };
    format!("/{api}/namespaces/{namespace}/{what}")
}
