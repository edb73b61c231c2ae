//! `synod operator`: runs the Kubernetes operator until SIGTERM or SIGINT.

use std::net::SocketAddr;

use anyhow::Context as _;
use synod_operator::kubernetes::{self, AccessMode, ControllerTls, Settings};
use tokio::signal::unix::SignalKind;

use synod_signals::SignalReceiver;

/// The options of the operator.
#[derive(clap::Args)]
pub(crate) struct Arguments {
    /// Name of this operator, unique in the cluster. Use the name of its pod.
    #[arg(long, value_name = "NAME", env = "SYNOD_OPERATOR_NAME")]
    name: String,

    /// Namespace of this operator. The operators in a namespace elect one active operator.
    #[arg(long, value_name = "NAMESPACE", env = "SYNOD_OPERATOR_NAMESPACE")]
    namespace: String,

    /// Namespace whose groups and primitives are managed [default: all namespaces].
    #[arg(long, value_name = "NAMESPACE", env = "SYNOD_WATCHED_NAMESPACE")]
    watched_namespace: Option<String>,

    /// Container image for replicas of groups that do not set an image.
    #[arg(long, value_name = "IMAGE", env = "SYNOD_IMAGE")]
    image: String,

    /// Listen address of the controller service, at which clients look up groups.
    #[arg(long, value_name = "ADDRESS", env = "SYNOD_CONTROLLER_LISTEN", default_value = "[::]:5679")]
    controller_listen: SocketAddr,

    /// TLS mode of the controller service.
    #[arg(long, value_name = "MODE", env = "SYNOD_CONTROLLER_TLS", default_value = "auto")]
    controller_tls: Tls,

    /// Access control of the controller service.
    #[arg(long, value_name = "MODE", env = "SYNOD_ACCESS", default_value = "rbac")]
    access: Access,

    /// Listen address of the controller service for Atomix clients of 2019 [default: disabled].
    ///
    /// These clients use neither encryption nor authentication: every process that can connect can create and delete groups that serve
    /// Atomix clients.
    #[arg(long, value_name = "ADDRESS", env = "SYNOD_ATOMIX_2019_CONTROLLER_LISTEN")]
    atomix_2019_controller_listen: Option<SocketAddr>,

    /// Listen address for metrics and health checks over HTTP.
    #[arg(long, value_name = "ADDRESS", env = "SYNOD_HEALTH_LISTEN", default_value = "[::]:9090")]
    health_listen: SocketAddr,

    /// Maximum number of objects of each type that are reconciled at the same time, 1 to 1024.
    #[arg(long, value_name = "NUMBER", env = "SYNOD_CONCURRENCY", default_value_t = 32, value_parser = clap::value_parser!(u16).range(1..=1_024))]
    concurrency: u16,
}

#[derive(Clone, Copy, clap::ValueEnum)]
enum Access {
    /// Authenticate clients by ServiceAccount token, and authorize each request with RBAC
    Rbac,
    /// Deprecated name of `rbac`
    Reviewed,
    /// Accept all requests
    None,
}

#[derive(Clone, Copy, clap::ValueEnum)]
enum Tls {
    /// TLS with a certificate that the operator creates. Every pod can read the CA certificate from a ConfigMap
    Auto,
    /// Deprecated name of `auto`
    Made,
    /// Plain text, for development only
    None,
}

/// Runs the operator until SIGTERM or SIGINT.
pub(crate) fn run(arguments: Arguments) -> anyhow::Result<()> {
    let Arguments {
        name,
        namespace,
        watched_namespace,
        image,
        controller_listen,
        controller_tls,
        access,
        atomix_2019_controller_listen,
        health_listen,
        concurrency,
    } = arguments;
    let settings = Settings {
        identity: name,
        lease_namespace: namespace,
        watched_namespace: watched_namespace.filter(|namespace| !namespace.is_empty()),
        image,
        controller_listen,
        controller_tls: match controller_tls {
            Tls::Auto | Tls::Made => ControllerTls::Auto,
            Tls::None => ControllerTls::None,
        },
        access: match access {
            Access::Rbac | Access::Reviewed => AccessMode::Rbac,
            Access::None => AccessMode::None,
        },
        atomix_2019_controller_listen,
        health_listen,
        concurrency,
    };
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    runtime.block_on(async {
        let mut terminate =
            SignalReceiver::new(SignalKind::terminate()).context("cannot wait for SIGTERM")?;
        let mut interrupt = SignalReceiver::new(SignalKind::interrupt()).context("cannot wait for SIGINT")?;
        let stop = async move {
            tokio::select! {
                () = terminate.recv() => tracing::info!("received SIGTERM, stopping"),
                () = interrupt.recv() => tracing::info!("received SIGINT, stopping"),
            }
        };
        Ok(kubernetes::run(settings, Box::pin(stop)).await?)
    })
}
