//! The options that select a group, and the connection to it.

pub(crate) mod credentials;
pub(crate) mod direct;

use std::str::FromStr;
use std::sync::Once;
use std::time::Duration;

use synod_client::controller::{self, Controller};
use synod_client::{Client, ClientBuilder, Consistency, ErrorCode, Group, Trust};
use synod_types::Reason;

use crate::exit::{Exit, Failure};
use crate::{input, kubectl, progress};

/// The options that locate a group.
#[derive(Clone, Debug, clap::Args)]
#[group(skip)]
#[command(next_help_heading = "Connection options")]
pub struct Target {
    #[command(flatten)]
    typed: credentials::Typed,

    #[command(flatten)]
    credentials: credentials::Credentials,

    /// Address of the controller [default: https://synod-controller.synod-system:5679 in a pod, otherwise
    /// http://127.0.0.1:5679]
    ///
    /// To authenticate, set SYNOD_TOKEN or SYNOD_TOKEN_FILE. In a pod, the default is /var/run/secrets/synod.dev/token.
    // `--help` prints this text as it is, so the URLs have no markup.
    #[allow(rustdoc::bare_urls)]
    #[arg(long, global = true, value_name = "URL", env = "SYNOD_CONTROLLER")]
    controller: Option<String>,

    /// PEM file of CA certificates for verifying the controller [default: in a pod, read from the Kubernetes API
    /// server].
    #[arg(long, global = true, value_name = "FILE", env = "SYNOD_CONTROLLER_CA", value_parser = input::text_of_file)]
    controller_ca: Option<String>,

    /// Namespace of the group [default: the pod's namespace, or "default"].
    #[arg(long, short, global = true, value_name = "NAME", env = "SYNOD_NAMESPACE")]
    namespace: Option<String>,

    /// Name of the group, or NAMESPACE/NAME, which overrides --namespace [default: the only group of the namespace].
    #[arg(long, short, global = true, value_name = "NAME", env = "SYNOD_GROUP")]
    group: Option<String>,

    /// PEM file of CA certificates for verifying replicas [default: the CA that the controller provides].
    #[arg(long, global = true, value_name = "FILE", env = "SYNOD_CA", value_parser = input::text_of_file)]
    ca: Option<String>,

    /// Maximum time for a request, including retries.
    #[arg(
        long,
        global = true,
        value_name = "DURATION",
        env = "SYNOD_TIMEOUT",
        default_value = "10s",
        value_parser = input::duration
    )]
    timeout: Duration,

    #[command(flatten)]
    direct: direct::Direct,
}

/// The option that selects an application.
#[derive(Clone, Debug, clap::Args)]
#[group(skip)]
#[command(next_help_heading = "Primitive options")]
pub struct Owner {
    /// Application that the primitive belongs to [default: "default"].
    #[arg(long, short, global = true, value_name = "NAME", env = "SYNOD_APPLICATION")]
    application: Option<String>,
}

/// The options that select a primitive and the consistency of reads.
#[derive(Clone, Debug, clap::Args)]
#[group(skip)]
#[command(next_help_heading = "Primitive options")]
pub(crate) struct Access {
    #[command(flatten)]
    pub(crate) owner: Owner,

    /// Fail if the primitive does not exist, instead of creating it.
    #[arg(long, global = true)]
    pub(crate) existing: bool,

    /// Read from any replica. This is faster, but can return older data.
    #[arg(long, global = true)]
    sequential: bool,

    /// Write only if no later holder of this lock has written to the primitive; otherwise exit with code 4.
    ///
    /// The lock itself is not checked, and each partition knows only the tokens of its own writes.
    /// Commands that `synod lock run` starts have the fencing token in SYNOD_FENCE, for example:
    /// --if-fence "deploy:$SYNOD_FENCE"
    #[arg(long, global = true, value_name = "LOCK:TOKEN")]
    pub(crate) if_fence: Option<LockFence>,
}

/// A lock and the fencing token of one of its holders.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct LockFence {
    pub(crate) lock: String,
    pub(crate) fence: synod_client::Fence,
}

impl FromStr for LockFence {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        // The name can contain colons.
        let parts = text.rsplit_once(':').filter(|(lock, _)| !lock.is_empty());
        let parsed =
            parts.and_then(|(lock, fence)| Some((lock.to_owned(), synod_client::Fence(fence.parse().ok()?))));
        let (lock, fence) =
            parsed.ok_or("use the name of a lock and a fencing token, for example \"deploy:17\"")?;
        Ok(Self { lock, fence })
    }
}

/// Returns a name, if it is set.
fn non_empty(name: String) -> Option<String> {
    Some(name).filter(|name| !name.is_empty())
}

impl Target {
    /// Returns the maximum time for a request.
    pub(crate) const fn timeout(&self) -> Duration {
        self.timeout
    }

    /// Returns the name of the group, or an empty string if none is set.
    pub(crate) fn group_name(&self) -> String {
        let group = self.group.as_deref().unwrap_or_default();
        self.qualified_group().map_or(group, |(_, name)| name).to_owned()
    }

    /// Returns the namespace and the name, if the group is given with both.
    fn qualified_group(&self) -> Option<(&str, &str)> {
        self.group
            .as_ref()?
            .split_once('/')
            .filter(|(namespace, name)| !namespace.is_empty() && !name.is_empty())
    }

    /// Replaces the name of the group, if there is one.
    pub(crate) fn with_group_name(mut self, name: Option<String>) -> Self {
        self.group = name.or(self.group);
        self
    }

    /// Returns the namespace, or an empty string if none is set.
    pub(crate) fn namespace_name(&self) -> String {
        let of_group = self.qualified_group().map(|(namespace, _)| namespace);
        of_group.or(self.namespace.as_deref()).unwrap_or_default().to_owned()
    }

    /// Returns a client builder with these options.
    pub(crate) fn builder(&self) -> ClientBuilder {
        let general = Client::builder().request_timeout(self.timeout).client_name(process_name());
        let mut builder = match self.credentials_dir() {
            Some(dir) => self.with_credentials(general, dir),
            None => self.with_controller_or_nodes(general),
        };
        if let Some(namespace) = non_empty(self.namespace_name()) {
            builder = builder.namespace(namespace);
        }
        if let Some(group) = non_empty(self.group_name()) {
            builder = builder.group(group);
        }
        builder
    }

    fn with_controller_or_nodes(&self, mut builder: ClientBuilder) -> ClientBuilder {
        if !self.ignores_addresses() {
            builder = self.direct.configure(builder);
        }
        if let Some(controller) = &self.controller {
            builder = builder.controller(controller);
        }
        if let Some(ca) = &self.controller_ca {
            builder = builder.controller_ca(ca);
        }
        if let Some(ca) = &self.ca {
            builder = builder.ca(ca);
        }
        builder
    }

    /// Returns a client builder with these options, for the primitives of an application.
    pub fn application_builder(&self, owner: &Owner) -> ClientBuilder {
        // `synod atomix` prefers the addresses to a controller.
        let builder = self.builder();
        owner.configure(if self.ignores_addresses() { self.direct.configure(builder) } else { builder })
    }

    /// Returns a client that is not connected yet.
    pub(crate) async fn client(&self) -> Result<Client, Failure> {
        self.connect(self.builder()).await
    }

    /// Builds a client. Under `kubectl synod`, it uses the controller of the cluster, unless the options name one.
    pub(crate) async fn connect(&self, builder: ClientBuilder) -> Result<Client, Failure> {
        static WARNED: Once = Once::new();
        self.check_one_source()?;
        if self.ignores_addresses() {
            let warning = "SYNOD_ADDRESSES is not used: this command must reach the nodes that the controller names; \
                           outside a cluster, use `kubectl synod`";
            WARNED.call_once(|| progress::notice(warning));
        }
        let has_address = self.controller.is_some() || self.is_direct();
        let builder = if has_address { builder } else { kubectl::attach(builder).await? };
        Ok(builder.build().await?)
    }

    /// Connects to the group, runs `action`, and closes the client.
    pub(crate) async fn with_group<T>(
        &self,
        owner: &Owner,
        session_timeout: Option<Duration>,
        action: impl AsyncFnOnce(Group) -> Result<T, Failure>,
    ) -> Result<T, Failure> {
        let mut builder = owner.configure(self.builder());
        if let Some(timeout) = session_timeout {
            builder = builder.session_timeout(timeout);
        }
        let client = self.connect(builder).await?;
        let result = async { action(self.find(&client).await?).await }.await;
        client.close().await;
        result
    }

    async fn find(&self, client: &Client) -> Result<Group, Failure> {
        let waiting =
            async || format!("waiting for the {}", if self.is_direct() { "nodes" } else { "controller" });
        let found = progress::with_messages(waiting, client.default_group()).await;
        found.map_err(|error| self.unreachable(error))
    }

    /// Sends one request to the controller. `request` gets the controller and the namespace.
    pub(crate) async fn query<T>(
        &self,
        request: impl AsyncFnOnce(&Controller, &str) -> synod_client::Result<T>,
    ) -> Result<T, Failure> {
        self.check_no_credentials()?;
        let client = self.client().await?;
        let Some(controller) = client.controller() else {
            return Err(Failure::usage(
                "this command needs a controller, and a group on plain machines has none",
            ));
        };
        let response = tokio::time::timeout(self.timeout, request(controller, client.namespace()));
        let waiting = async || "waiting for the controller".to_owned();
        match progress::with_messages(waiting, response).await {
            Ok(response) => response.map_err(|error| self.unreachable(error)),
            Err(_) => {
                let message = format!("no response from the controller within {:?}", self.timeout);
                Err(Failure::new(Exit::UNAVAILABLE, message).hint(self.controller_hint()))
            }
        }
    }

    /// Returns the description of the group from the controller. The option `--ca` replaces its CA certificates.
    pub(crate) async fn describe(&self) -> Result<controller::Group, Failure> {
        if self.is_direct() {
            return self.describe_nodes().await;
        }
        let name = self.group_name();
        let mut group =
            self.query(async |controller, namespace| controller.group(namespace, &name).await).await?;
        if let Some(ca) = &self.ca {
            group.ca_pem.clone_from(ca);
        }
        Ok(group)
    }

    /// Returns the description of the group, and how to connect to the admin service of its replicas.
    pub(crate) async fn administer(&self) -> Result<(controller::Group, Trust), Failure> {
        let group = self.describe().await?;
        if self.is_direct() {
            return Ok((group, self.node_trust()?));
        }
        let trust = self.query(async |controller, _| controller.admin_trust(&group).await).await?;
        Ok((group, trust))
    }

    /// Returns the groups of the namespace, or of all namespaces.
    pub(crate) async fn groups(&self, of_all_namespaces: bool) -> Result<Vec<controller::Group>, Failure> {
        if self.is_direct() {
            return Ok(vec![self.describe_nodes().await?]);
        }
        let list = async |controller: &Controller, namespace: &str| {
            controller.groups(if of_all_namespaces { "" } else { namespace }).await
        };
        self.query(list).await
    }

    /// Converts an error of the controller. Adds a hint if the controller is unavailable.
    fn unreachable(&self, error: synod_client::Error) -> Failure {
        let is_unavailable = matches!(error.code(), ErrorCode::Unavailable | ErrorCode::Timeout);
        let is_hibernated = synod_types::Error::from(error.clone()).reason() == Some(Reason::NoNodes);
        let hint = if is_hibernated {
            "start the group, and wait until it is ready".to_owned()
        } else {
            self.controller_hint()
        };
        let failure = Failure::from(error);
        if is_unavailable { failure.hint(hint) } else { failure }
    }

    fn controller_hint(&self) -> String {
        if let Some(dir) = self.credentials_dir() {
            return format!("check that the nodes in \"{}\" are running", dir.join("addresses").display());
        }
        match &self.controller {
            Some(address) => format!("check that the controller is running at {address}"),
            None if self.is_direct() => "check the nodes with `synod status`".to_owned(),
            None if kubectl::has_cluster() => "check that the operator is running".to_owned(),
            None if std::env::var_os("KUBERNETES_SERVICE_HOST").is_some() => {
                "check that the operator is running, and that the pod has the files of its ServiceAccount in \
                 /var/run/secrets/kubernetes.io/serviceaccount; or set the address with --controller"
                    .to_owned()
            }
            None => "start a local group with `synod dev`, or set the address with --controller".to_owned(),
        }
    }
}

impl Owner {
    fn configure(&self, builder: ClientBuilder) -> ClientBuilder {
        match &self.application {
            Some(application) => builder.application(application),
            None => builder,
        }
    }

    /// Returns the application, or an empty string if none is set.
    pub(crate) fn application_name(&self) -> String {
        self.application.clone().unwrap_or_default()
    }
}

/// Returns the name by which other users can identify this process: its ID and host.
pub fn process_name() -> String {
    let host = rustix::system::uname().nodename().to_string_lossy().into_owned();
    let mut name = format!("synod-{}@{host}", std::process::id());
    name.truncate(name.floor_char_boundary(200));
    name
}

impl Access {
    pub(crate) const fn consistency(&self) -> Consistency {
        if self.sequential { Consistency::Sequential } else { Consistency::Linearizable }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fencing_token_follows_the_last_colon() {
        let parsed = "team:deploy:17".parse::<LockFence>();
        assert_eq!(parsed, Ok(LockFence { lock: "team:deploy".into(), fence: synod_client::Fence(17) }));
        for invalid in ["deploy", "deploy:", ":17", "deploy:x", ""] {
            assert!(invalid.parse::<LockFence>().is_err(), "{invalid}");
        }
    }
}
