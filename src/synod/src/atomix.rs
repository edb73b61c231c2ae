//! `synod atomix`: runs a gateway for clients of Atomix v4 until SIGTERM or SIGINT.

use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use synod_client::{Client, Group};
use synod_gateways::atomix_v4;
use synod_types::without_ipv6;
use tokio::net::TcpListener;
use tokio::signal::unix::SignalKind;
use tokio::sync::watch;

use synod_cli::exit::{Exit, Failure};
use synod_cli::signals::SignalReceiver;
use synod_cli::target::{Owner, Target, process_name};

/// Time between attempts to find the group.
const RETRY: Duration = Duration::from_secs(2);

/// Run a gateway, so that clients of Atomix v4 can use a group.
///
/// The clients connect to 127.0.0.1:5678, or to the address in ATOMIX_RUNTIME_HOST and ATOMIX_RUNTIME_PORT. They need no
/// permissions: those of the gateway apply.
#[derive(clap::Args)]
pub(crate) struct Arguments {
    #[command(flatten)]
    target: Target,
    #[command(flatten)]
    owner: Owner,

    /// Listen address for clients of Atomix. Every program that can reach it can use the primitives.
    #[arg(long, value_name = "ADDRESS", env = "SYNOD_ATOMIX_LISTEN", default_value = "127.0.0.1:5678")]
    listen: SocketAddr,

    /// Listen address for health checks over HTTP [default: disabled].
    #[arg(long, value_name = "ADDRESS", env = "SYNOD_HEALTH_LISTEN")]
    health_listen: Option<SocketAddr>,
}

impl Arguments {
    /// Returns when the process receives SIGTERM or SIGINT.
    pub(crate) async fn run(self) -> Result<Exit, Failure> {
        let (stopping, stopped) = watch::channel(false);
        let stopped = || {
            let mut stopped = stopped.clone();
            async move { drop(stopped.wait_for(|stopped| *stopped).await) }
        };
        tokio::spawn(wait_for_signal(stopping).map_err(|error| fault("wait for signals", &error))?);
        let listener = bind(self.listen).await?;
        let address = listener.local_addr().map_err(|error| fault("listen", &error))?;
        let client = self.target.application_builder(&self.owner).build().await?;
        let group = tokio::select! {
            group = find_group(&client) => group?,
            () = stopped() => return Ok(Exit::SUCCESS),
        };
        if let Some(listen) = self.health_listen {
            tokio::spawn(atomix_v4::serve_health(bind(listen).await?));
        }
        let (name, application) = (group.name().to_owned(), group.application().to_owned());
        tracing::info!(%address, group = name, application, "serving clients of Atomix");
        let served = atomix_v4::serve(group, listener, process_name(), stopped()).await;
        // Releases all locks and withdraws all candidates.
        client.close().await;
        served.map_err(|error| Failure::new(Exit::FAULT, format!("the server failed: {error}")))?;
        Ok(Exit::SUCCESS)
    }
}

fn fault(action: &str, error: &io::Error) -> Failure {
    Failure::new(Exit::FAULT, format!("cannot {action}: {error}"))
}

/// Listens on an address, or on its replacement if the host has no IPv6.
async fn bind(address: SocketAddr) -> Result<TcpListener, Failure> {
    let listener = match (TcpListener::bind(address).await, without_ipv6(address)) {
        (Err(_), Some(ipv4)) => TcpListener::bind(ipv4).await,
        (listener, _) => listener,
    };
    listener.map_err(|error| {
        let hint = "`synod dev` uses port 5678, too: choose another port with --listen, and set ATOMIX_RUNTIME_PORT for clients";
        fault(&format!("listen on {address}"), &error).hint(hint)
    })
}

/// Finds the group, however long its controller is unavailable.
async fn find_group(client: &Client) -> synod_client::Result<Group> {
    loop {
        match client.default_group().await {
            Err(error) if error.code().is_retryable() => {
                tracing::warn!(%error, "cannot find the group, will retry");
                tokio::time::sleep(RETRY).await;
            }
            found => return found,
        }
    }
}

/// Sets `stopping` when the process receives SIGTERM or SIGINT.
fn wait_for_signal(stopping: watch::Sender<bool>) -> io::Result<impl Future<Output = ()> + Send> {
    let mut terminate = SignalReceiver::new(SignalKind::terminate())?;
    let mut interrupt = SignalReceiver::new(SignalKind::interrupt())?;
    Ok(async move {
        tokio::select! {
            () = terminate.recv() => tracing::info!("received SIGTERM, stopping"),
            () = interrupt.recv() => tracing::info!("received SIGINT, stopping"),
        }
        stopping.send_replace(true);
    })
}

#[cfg(test)]
mod tests {
    use std::net::{Ipv4Addr, Ipv6Addr};

    use clap::Args as _;
    use serde_yaml::Value;

    use super::*;

    /// The arguments of all containers in the first object of a manifest.
    fn arguments(manifest: &str) -> Vec<Vec<String>> {
        let first = manifest.split("\n---\n").next().unwrap();
        let object: Value = serde_yaml::from_str(first).unwrap();
        let pod = &object["spec"]["template"]["spec"];
        let containers = ["initContainers", "containers"].iter().filter_map(|list| pod[*list].as_sequence());
        let arguments = |container: &Value| serde_yaml::from_value(container.get("args")?.clone()).ok();
        containers.flatten().filter_map(arguments).collect()
    }

    #[tokio::test]
    async fn gateway_listens_on_ipv4_if_it_cannot_listen_on_ipv6() {
        // Either the host has no IPv6, or the port is in use there.
        let other = TcpListener::bind((Ipv6Addr::LOCALHOST, 0)).await;
        let port = other.as_ref().map_or(0, |other| other.local_addr().unwrap().port());
        let listener = bind((Ipv6Addr::UNSPECIFIED, port).into()).await.unwrap();
        assert_eq!(listener.local_addr().unwrap().ip(), Ipv4Addr::UNSPECIFIED);
    }

    #[test]
    fn samples_have_valid_arguments() {
        let command = Arguments::augment_args(clap::Command::new("atomix"));
        for manifest in [
            include_str!("../../../config/samples/atomix-service.yaml"),
            include_str!("../../../config/samples/atomix-sidecar.yaml"),
        ] {
            let found = arguments(manifest);
            assert_eq!(found.len(), 1, "{found:?}");
            command.clone().try_get_matches_from(&found[0]).unwrap();
        }
    }
}
