//! `synod operator`: runs the Kubernetes operator until SIGTERM or SIGINT.

use std::net::SocketAddr;

use anyhow::Context as _;
use synod_api::v1alpha1::PullPolicy;
use synod_operator::kubernetes::{
    self, AccessMode, ClusterSettings, ControllerTls, MetricsClients, Settings,
};
use tokio::signal::unix::SignalKind;

use synod_cli::signals::SignalReceiver;

/// The options of the operator.
#[derive(clap::Args)]
pub(crate) struct Arguments {
    /// Name of this operator, unique in the cluster. Use the name of its pod.
    #[arg(long, value_name = "NAME", env = "SYNOD_OPERATOR_NAME")]
    name: String,

    /// Namespace of this operator. The operators in a namespace elect one active operator.
    #[arg(long, value_name = "NAMESPACE", env = "SYNOD_OPERATOR_NAMESPACE")]
    namespace: String,

    /// Namespaces whose groups and primitives are managed, separated by commas [default: all namespaces].
    #[arg(long, value_name = "NAMESPACE", env = "SYNOD_WATCHED_NAMESPACE", value_parser = namespaces)]
    watched_namespace: Option<String>,

    /// Container image for replicas of groups that do not set an image.
    #[arg(long, value_name = "IMAGE", env = "SYNOD_IMAGE")]
    image: String,

    #[command(flatten)]
    cluster: Cluster,

    /// Listen address of the controller service, at which clients look up groups.
    #[arg(long, value_name = "ADDRESS", env = "SYNOD_CONTROLLER_LISTEN", default_value = "[::]:5679")]
    controller_listen: SocketAddr,

    /// TLS mode of the controller service.
    #[arg(long, value_name = "MODE", env = "SYNOD_CONTROLLER_TLS", default_value = "auto")]
    controller_tls: Tls,

    /// Access control of the controller service.
    #[arg(long, value_name = "MODE", env = "SYNOD_ACCESS", default_value = "rbac")]
    access: Access,

    /// Has no effect: administration always requires the verb `update`.
    #[arg(long = "admin-requires-update", hide = true)]
    _admin_requires_update: bool,

    /// Listen address of the controller service for Atomix clients of 2019 [default: disabled].
    ///
    /// These clients use neither encryption nor authentication: every process that can connect can create and delete groups that serve
    /// Atomix clients.
    #[arg(long, value_name = "ADDRESS", env = "SYNOD_ATOMIX_2019_CONTROLLER_LISTEN")]
    atomix_2019_controller_listen: Option<SocketAddr>,

    /// Listen address for metrics and health checks over HTTP.
    #[arg(long, value_name = "ADDRESS", env = "SYNOD_HEALTH_LISTEN", default_value = "[::]:9090")]
    health_listen: SocketAddr,

    /// Listen address of the web console [default: disabled].
    ///
    /// The console has the access control of the controller service, but no TLS. Use 127.0.0.1:5676 with `kubectl port-forward`, or
    /// another address behind a proxy with TLS.
    #[arg(long, value_name = "ADDRESS", env = "SYNOD_CONSOLE_LISTEN")]
    console_listen: Option<SocketAddr>,

    /// Maximum number of objects of each type that are reconciled at the same time, 1 to 1024.
    #[arg(long, value_name = "NUMBER", env = "SYNOD_CONCURRENCY", default_value_t = 32, value_parser = clap::value_parser!(u16).range(1..=1_024))]
    concurrency: u16,
}

/// The options that differ between clusters.
#[derive(clap::Args)]
struct Cluster {
    /// Pull policy of the image for replicas: Always, IfNotPresent or Never [default: that of Kubernetes].
    #[arg(long, value_name = "POLICY", env = "SYNOD_IMAGE_PULL_POLICY", value_parser = pull_policy)]
    image_pull_policy: Option<PullPolicy>,

    /// Pull secrets for replicas of groups that set none, separated by commas. They must be in the namespace of each group.
    #[arg(long, value_name = "NAMES", env = "SYNOD_IMAGE_PULL_SECRETS", value_delimiter = ',')]
    image_pull_secrets: Vec<String>,

    /// Give replicas no user and group IDs, because OpenShift assigns them.
    #[arg(long, env = "SYNOD_OPENSHIFT")]
    openshift: bool,

    /// DNS domain of the cluster, for the names in certificates [default: cluster.local].
    #[arg(long, value_name = "DOMAIN", env = "SYNOD_CLUSTER_DOMAIN", value_parser = dns_name)]
    cluster_domain: Option<String>,

    /// Additional DNS names in the certificate of the controller service, separated by commas.
    #[arg(long, value_name = "NAMES", env = "SYNOD_CONTROLLER_DNS_NAMES", value_delimiter = ',', value_parser = dns_name)]
    controller_dns_names: Vec<String>,

    /// Sources that can read the metrics of replicas, in JSON, as in `from` of a NetworkPolicy [default: the namespace "monitoring", and
    /// those with the label synod.dev/metrics=true].
    #[arg(long, value_name = "PEERS", env = "SYNOD_METRICS_CLIENTS")]
    metrics_clients: Option<MetricsClients>,
}

impl Cluster {
    fn settings(self) -> ClusterSettings {
        ClusterSettings {
            image_pull_policy: self.image_pull_policy,
            image_pull_secrets: self.image_pull_secrets.into_iter().filter(|name| !name.is_empty()).collect(),
            assigns_user_ids: self.openshift,
            domain: self.cluster_domain,
            controller_dns_names: self.controller_dns_names,
            metrics_clients: self.metrics_clients.unwrap_or_default(),
        }
    }
}

fn pull_policy(text: &str) -> Result<PullPolicy, &'static str> {
    let policies = [PullPolicy::Always, PullPolicy::IfNotPresent, PullPolicy::Never];
    policies.into_iter().find(|policy| policy.as_str() == text).ok_or("use Always, IfNotPresent or Never")
}

fn namespaces(list: &str) -> Result<String, synod_types::Error> {
    if !list.is_empty() {
        list.split(',').try_for_each(|name| synod_types::check_label("namespace", name))?;
    }
    Ok(list.to_owned())
}

fn dns_name(name: &str) -> Result<String, synod_types::Error> {
    name.split('.').try_for_each(|label| synod_types::check_label("part of the DNS name", label))?;
    Ok(name.to_owned())
}

#[derive(Clone, Copy, clap::ValueEnum)]
enum Access {
    /// Authenticate clients by ServiceAccount token, and authorize each request with RBAC
    Rbac,
    /// Accept all requests
    None,
}

#[derive(Clone, Copy, clap::ValueEnum)]
enum Tls {
    /// TLS with a certificate that the operator creates. Every pod can read the CA certificate from a ConfigMap
    Auto,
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
        cluster,
        controller_listen,
        controller_tls,
        access,
        _admin_requires_update: _,
        atomix_2019_controller_listen,
        health_listen,
        console_listen,
        concurrency,
    } = arguments;
    let settings = Settings {
        identity: name,
        lease_namespace: namespace,
        watched_namespace: watched_namespace.filter(|namespace| !namespace.is_empty()),
        image,
        controller_listen,
        controller_tls: match controller_tls {
            Tls::Auto => ControllerTls::Auto,
            Tls::None => ControllerTls::None,
        },
        access: match access {
            Access::Rbac => AccessMode::Rbac,
            Access::None => AccessMode::None,
        },
        atomix_2019_controller_listen,
        health_listen,
        console_listen,
        concurrency,
        cluster: cluster.settings(),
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
