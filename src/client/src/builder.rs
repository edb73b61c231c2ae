//! Client configuration.

use std::collections::HashMap;
use std::env;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use jiff::SpanRelativeTo;
use jiff::fmt::friendly::SpanParser;
use synod_types::{Application, DEFAULT_NAMESPACE, ErrorCode, check_label};

use crate::client::{Client, Shared};
use crate::connection::controller_tls::POD_DIRECTORY;
use crate::connection::credential_files::{Access, CredentialFiles, Location};
use crate::connection::credentials::{Credentials, POD_TOKEN};
use crate::connection::pool::Connections;
use crate::connection::resolver::{
    AddressResolver, ControllerResolver, Resolver, Source, TrustOverride, parse_listed,
};
use crate::connection::runtime::Runtime;
use crate::connection::trust::Trust;
use crate::controller::{Controller, ControllerCa};
use crate::error::{Error, Result};
use crate::group::Environment;
use crate::handle::propagation::Propagator;
use crate::handle::spans::TraceIdOf;
use crate::partition::pipeline::Settings;

/// The default controller outside a pod: `synod dev` on the same host.
const LOCAL_CONTROLLER: &str = "http://127.0.0.1:5679";
/// The default controller in a pod: the operator in its usual namespace.
const POD_CONTROLLER: &str = "https://synod-controller.synod-system:5679";

const CLIENT_NAME_BYTES_MAX: usize = 255;

/// Configures a [`Client`]. Created by [`Client::builder`].
///
/// All settings are optional. [`Client::builder`] lists the environment variables that replace the defaults.
#[derive(Clone, Debug)]
pub struct ClientBuilder {
    credentials_dir: Option<PathBuf>,
    controller: Option<String>,
    controller_ca_pem: Option<String>,
    credentials: Option<Credentials>,
    resolver: Option<Arc<dyn Resolver>>,
    addresses: Option<Vec<String>>,
    tls_dir: Option<PathBuf>,
    namespace: Option<String>,
    group: Option<String>,
    application: Option<String>,
    client_name: Option<String>,
    ca_pem: Option<String>,
    session_timeout: Duration,
    request_timeout: Option<Duration>,
    trace_id_of: Option<TraceIdOf>,
    propagator: Option<Propagator>,
    #[cfg(any(test, feature = "embedded"))]
    pub(crate) embedded: Option<Arc<crate::embedded::Embedded>>,
}

impl ClientBuilder {
    pub(crate) const fn new() -> Self {
        Self {
            credentials_dir: None,
            controller: None,
            controller_ca_pem: None,
            credentials: None,
            resolver: None,
            addresses: None,
            tls_dir: None,
            namespace: None,
            group: None,
            application: None,
            client_name: None,
            ca_pem: None,
            session_timeout: Duration::from_secs(15),
            request_timeout: None,
            trace_id_of: None,
            propagator: None,
            #[cfg(any(test, feature = "embedded"))]
            embedded: None,
        }
    }

    /// Sets the directory with `ca.crt`, `tls.crt`, `tls.key` and `addresses`, such as a mounted Secret. The client then needs no
    /// controller, token or group, and loads renewed files while it runs. [`ClientBuilder::addresses`] and [`ClientBuilder::ca`]
    /// replace their files.
    ///
    /// Defaults to `SYNOD_CREDENTIALS`, unless the program sets addresses, a controller, a token or [`ClientBuilder::tls_dir`].
    #[must_use]
    pub fn credentials_dir(mut self, dir: impl Into<PathBuf>) -> Self {
        self.credentials_dir = Some(dir.into());
        self
    }

    /// Sets the address of the controller: `https://host:port` for TLS, `http://host:port` for plain text.
    ///
    /// Over TLS, the client verifies the certificate of the controller before it sends anything. In a pod, it finds the
    /// CA certificate by itself if the address is `https://synod-controller.NAMESPACE:port`. For other addresses, set
    /// [`ClientBuilder::controller_ca`].
    ///
    /// Defaults to `SYNOD_CONTROLLER`, then to `https://synod-controller.synod-system:5679` in a pod and
    /// `http://127.0.0.1:5679` elsewhere.
    #[must_use]
    pub fn controller(mut self, address: impl Into<String>) -> Self {
        self.controller = Some(address.into());
        self
    }

    /// Sets the trusted CA certificates for the controller, in PEM. [`ClientBuilder::build`] fails if the controller
    /// address is plain text.
    ///
    /// Defaults to the file named by `SYNOD_CONTROLLER_CA`, then to the CA certificate that the operator publishes in
    /// the cluster.
    #[must_use]
    pub fn controller_ca(mut self, pem: impl Into<String>) -> Self {
        self.controller_ca_pem = Some(pem.into());
        self
    }

    /// Sets how the client authenticates to the controller.
    ///
    /// Defaults to `SYNOD_TOKEN` or `SYNOD_TOKEN_FILE`, then to [`Credentials::Pod`].
    #[must_use]
    pub fn credentials(mut self, credentials: Credentials) -> Self {
        self.credentials = Some(credentials);
        self
    }

    /// Connects to the nodes of a group on plain machines, instead of a controller. Each is `host` or `host:port`. One node that
    /// responds is enough.
    ///
    /// Defaults to `SYNOD_ADDRESSES`, separated by commas, unless a controller is set. Then the client logs a warning: it
    /// connects to each leader, so it cannot use a load balancer.
    #[must_use]
    pub fn addresses(mut self, addresses: impl IntoIterator<Item = impl Into<String>>) -> Self {
        self.addresses = Some(addresses.into_iter().map(Into::into).collect());
        self
    }

    /// Sets the directory with `ca.crt`, `tls.crt` and `tls.key` for the nodes at [`ClientBuilder::addresses`], instead of
    /// [`ClientBuilder::ca`]. The client loads renewed files while it runs.
    ///
    /// Defaults to `SYNOD_TLS_DIR`.
    #[must_use]
    pub fn tls_dir(mut self, dir: impl Into<PathBuf>) -> Self {
        self.tls_dir = Some(dir.into());
        self
    }

    /// Finds groups with this resolver instead of a controller. The controller settings then have no effect.
    #[must_use]
    pub fn resolver(mut self, resolver: impl Resolver) -> Self {
        self.resolver = Some(Arc::new(resolver));
        self
    }

    /// Sets the namespace of the groups.
    ///
    /// Defaults to `SYNOD_NAMESPACE`, then to the namespace of the pod, then to `default`.
    #[must_use]
    pub fn namespace(mut self, namespace: impl Into<String>) -> Self {
        self.namespace = Some(namespace.into());
        self
    }

    /// Sets the group that [`Client::default_group`] returns.
    ///
    /// Defaults to `SYNOD_GROUP`, then to the only group of the namespace.
    #[must_use]
    pub fn group(mut self, group: impl Into<String>) -> Self {
        self.group = Some(group.into());
        self
    }

    /// Sets the application, a separate set of primitive names within a group. Clients with the same application share
    /// primitives. 1 to 255 bytes.
    ///
    /// Defaults to `SYNOD_APPLICATION`, then to `default`.
    #[must_use]
    pub fn application(mut self, application: impl Into<String>) -> Self {
        self.application = Some(application.into());
        self
    }

    /// Sets the name of this client in server logs, at most 255 bytes [default: program name and process ID].
    #[must_use]
    pub fn client_name(mut self, name: impl Into<String>) -> Self {
        self.client_name = Some(name.into());
        self
    }

    /// Sets the trusted CA certificates for replicas, in PEM. The client then never connects to a replica in plain
    /// text.
    ///
    /// Defaults to the file named by `SYNOD_CA`, then to what the controller provides for the group.
    #[must_use]
    pub fn ca(mut self, pem: impl Into<String>) -> Self {
        self.ca_pem = Some(pem.into());
        self
    }

    /// Sets how long the server keeps locks and candidacies after it last heard from this client: 1 second to 24 hours
    /// [default: 15 seconds].
    ///
    /// With a shorter timeout, the locks of a crashed client become free sooner, but a shorter network interruption is
    /// enough to lose them.
    #[must_use]
    pub const fn session_timeout(mut self, timeout: Duration) -> Self {
        self.session_timeout = timeout;
        self
    }

    /// Sets how long an operation retries before it fails: 1 millisecond to 24 hours.
    ///
    /// Defaults to `SYNOD_TIMEOUT`, then to 10 seconds.
    #[must_use]
    pub const fn request_timeout(mut self, timeout: Duration) -> Self {
        self.request_timeout = Some(timeout);
        self
    }

    /// Gives each request a [`tracing::Span`] [default: no spans]. `trace_id` returns the ID of a span's trace, which the leader
    /// adds to its log of slow requests. With `tracing-opentelemetry`, that is
    /// `|span| Some(span.context().span().span_context().trace_id().to_bytes())`.
    #[must_use]
    pub const fn tracing(mut self, trace_id: fn(&tracing::Span) -> Option<[u8; 16]>) -> Self {
        self.trace_id_of = Some(trace_id);
        self
    }

    /// Passes the trace context from the producer of a message to its worker [default: no].
    ///
    /// `traceparent` returns the W3C header for a span, or `None` if the span has no valid context. Each message of a queue or stream gets the
    /// header of the current span. A worker calls `set_parent` with the new span of a job and the header of its message, which can be any text.
    #[must_use]
    pub const fn trace_propagation(
        mut self,
        traceparent: fn(&tracing::Span) -> Option<String>,
        set_parent: fn(&tracing::Span, &str),
    ) -> Self {
        self.propagator = Some(Propagator { traceparent, set_parent });
        self
    }

    /// Creates the client. It connects on first use, so this succeeds even if no server is running yet.
    ///
    /// # Errors
    /// [`ErrorCode::Invalid`] if a setting is out of bounds or malformed. The message names the setting and the allowed
    /// values.
    pub async fn build(self) -> Result<Client> {
        self.build_on_current_runtime()
    }

    /// As [`ClientBuilder::build`], for a client in a `static`. It needs no runtime yet, and outlives those of its callers, for example
    /// in tests. The connections of all such clients share one thread.
    ///
    /// ```
    /// use std::sync::LazyLock;
    /// use synod_client::{Client, Result};
    ///
    /// static CLIENT: LazyLock<Result<Client>> = LazyLock::new(|| Client::builder().build_static());
    /// ```
    ///
    /// # Errors
    /// As [`ClientBuilder::build`].
    pub fn build_static(self) -> Result<Client> {
        let runtime = Runtime::of_static_clients()?;
        let _current = runtime.enter();
        self.build_on_current_runtime()
    }

    fn build_on_current_runtime(mut self) -> Result<Client> {
        check_duration(
            "session_timeout",
            self.session_timeout,
            (Duration::from_secs(1), Duration::from_secs(86_400)),
        )?;
        self.read_variables(variable)?;
        let request_timeout = self.request_timeout.unwrap_or(Duration::from_secs(10));
        check_duration(
            "request_timeout",
            request_timeout,
            (Duration::from_millis(1), Duration::from_secs(86_400)),
        )?;
        let has_files = self.resolve_by_addresses()?;
        let client_name = self.client_name.unwrap_or_else(program_name);
        if client_name.len() > CLIENT_NAME_BYTES_MAX {
            let message =
                format!("client_name has {} bytes: use at most {CLIENT_NAME_BYTES_MAX}", client_name.len());
            return Err(Error::new(ErrorCode::Invalid, message));
        }
        let defaults = EnvironmentDefaults::read();
        let namespace = self.namespace.or(defaults.namespace).unwrap_or_else(|| DEFAULT_NAMESPACE.into());
        check_label("namespace", &namespace)?;
        let group = self.group;
        if let Some(group) = &group {
            check_label("group", group)?;
        }
        let application = self.application.map_or_else(|| Ok(Application::default()), Application::new)?;
        let (resolver, controller): (Arc<dyn Resolver>, _) = match self.resolver {
            Some(resolver) => (resolver, None),
            None => {
                let ca = match (self.controller_ca_pem, &defaults.controller_ca) {
                    (Some(pem), _) => Some(pem),
                    (None, Some(path)) => Some(read_ca(path, "SYNOD_CONTROLLER_CA")?),
                    (None, None) => None,
                };
                let address = self.controller.or(defaults.controller).ok_or_else(no_service_account)?;
                let credentials = self.credentials.unwrap_or(defaults.credentials);
                let controller = match ca.map(Trust::ca).transpose()? {
                    Some(trust) => Controller::with_ca(ControllerCa::Given(trust), &address, credentials)?,
                    None => Controller::new(&address, credentials)?,
                };
                (Arc::new(ControllerResolver::new(controller.clone())), Some(controller))
            }
        };
        let resolver = match self.ca_pem.map(Trust::ca).transpose()? {
            Some(trust) => Arc::new(TrustOverride::new(resolver, trust)),
            None => resolver,
        };
        // Short enough to find another leader before the session becomes unconfirmed.
        let stall_timeout =
            (self.session_timeout / 4).clamp(Duration::from_millis(500), Duration::from_secs(3));
        let settings = Settings::new(self.session_timeout, stall_timeout, client_name);
        let environment = Environment {
            settings,
            request_timeout,
            trace_id_of: self.trace_id_of,
            propagator: self.propagator,
            connections: Arc::new(Connections::new(Runtime::current())),
            // Locks need new grants, certificates and addresses also while the program blocks.
            resolver_runtime: (controller.is_some() || has_files).then(Runtime::background).transpose()?,
            #[cfg(any(test, feature = "embedded"))]
            embedded: self.embedded,
        };
        let groups = Mutex::new(HashMap::new());
        Ok(Client::new(Shared { resolver, controller, namespace, group, application, environment, groups }))
    }

    /// Applies the variables that do not depend on a pod to the settings that the program has left out.
    fn read_variables(&mut self, variable: impl Fn(&'static str) -> Option<String>) -> Result<()> {
        self.application = self.application.take().or_else(|| variable("SYNOD_APPLICATION"));
        if let (None, Some(group)) = (&self.group, variable("SYNOD_GROUP")) {
            let (namespace, name) = group.split_once('/').unzip();
            self.namespace = self.namespace.take().or(namespace.map(str::to_owned));
            self.group = Some(name.unwrap_or(&group).to_owned());
        }
        if let (None, Some(text)) = (self.request_timeout, variable("SYNOD_TIMEOUT")) {
            let span = SpanParser::new().parse_span(&text);
            let timeout = span.and_then(|span| span.to_duration(SpanRelativeTo::days_are_24_hours()));
            self.request_timeout = Some(timeout.and_then(Duration::try_from).map_err(|_| {
                Error::new(
                    ErrorCode::Invalid,
                    format!("SYNOD_TIMEOUT is {text:?}: use a duration such as 10s"),
                )
            })?);
        }
        if self.resolver.is_some() {
            return Ok(());
        }
        if self.credentials_dir.is_none() && self.addresses.is_none() && !self.has_other_access() {
            self.credentials_dir = variable("SYNOD_CREDENTIALS").map(PathBuf::from);
            self.addresses =
                variable("SYNOD_ADDRESSES").filter(|_| self.credentials_dir.is_some()).map(split);
        }
        if self.credentials_dir.is_some() {
            return Ok(());
        }
        if let (None, Some(path)) = (&self.ca_pem, variable("SYNOD_CA")) {
            self.ca_pem = Some(read_ca(Path::new(&path), "SYNOD_CA")?);
        }
        if let Some(warning) = self.unused_variable(|name| variable(name).is_some()) {
            tracing::warn!("{warning}");
        }
        Ok(())
    }

    /// The warning for a variable that names nodes, but has no effect.
    fn unused_variable(&self, is_set: impl Fn(&'static str) -> bool) -> Option<&'static str> {
        if self.addresses.is_some() {
            None
        } else if self.controller.is_some() || is_set("SYNOD_CONTROLLER") {
            is_set("SYNOD_ADDRESSES").then_some(
                "SYNOD_ADDRESSES is not used: this client must reach the nodes that the controller names",
            )
        } else {
            (is_set("SYNOD_CONFIG") && !is_set("SYNOD_ADDRESSES"))
                .then_some("only the command line reads SYNOD_CONFIG: set SYNOD_ADDRESSES and SYNOD_TLS_DIR")
        }
    }

    /// Whether the program has a setting that contradicts [`ClientBuilder::credentials_dir`].
    const fn has_other_access(&self) -> bool {
        self.controller.is_some()
            || self.controller_ca_pem.is_some()
            || self.credentials.is_some()
            || self.tls_dir.is_some()
    }

    /// Sets the resolver, if there are addresses of nodes. Returns whether it follows the files of a directory.
    fn resolve_by_addresses(&mut self) -> Result<bool> {
        let source = if self.resolver.is_some() { None } else { self.source_of_addresses()? };
        let Some(source) = source else { return Ok(false) };
        let has_files = matches!(source, Source::Directory(_));
        self.resolver = Some(Arc::new(AddressResolver { source, namespace: self.namespace.clone() }));
        Ok(has_files)
    }

    fn source_of_addresses(&mut self) -> Result<Option<Source>> {
        let directory = |location| Ok(Some(Source::Directory(Arc::new(CredentialFiles::open(location)?))));
        if let Some(dir) = self.credentials_dir.take() {
            if self.has_other_access() {
                let message = "credentials_dir replaces the controller, the token and tls_dir: set only one";
                return Err(Error::new(ErrorCode::Invalid, message));
            }
            let addresses = self.addresses.as_deref().map(parse_listed).transpose()?;
            return directory(Location { dir, ca_pem: self.ca_pem.take(), addresses });
        }
        let has_controller = self.controller.is_some() || variable("SYNOD_CONTROLLER").is_some();
        let listed = variable("SYNOD_ADDRESSES").filter(|_| !has_controller).map(split);
        let Some(listed) = self.addresses.take().or(listed) else { return Ok(None) };
        let trust = self.ca_pem.take().map(Trust::ca).transpose()?.unwrap_or_default();
        let addresses = parse_listed(&listed)?;
        match self.tls_dir.take().or_else(|| variable("SYNOD_TLS_DIR").map(PathBuf::from)) {
            Some(dir) => directory(Location { dir, ca_pem: None, addresses: Some(addresses) }),
            None => Ok(Some(Source::Fixed(Access { addresses, trust }))),
        }
    }
}

fn split(list: impl AsRef<str>) -> Vec<String> {
    list.as_ref().split(',').map(str::to_owned).collect()
}

fn variable(name: &'static str) -> Option<String> {
    env::var(name).ok().filter(|value| !value.is_empty())
}

fn check_duration(field: &str, given: Duration, (min, max): (Duration, Duration)) -> Result<()> {
    if (min..=max).contains(&given) {
        return Ok(());
    }
    let message = format!("{field} is {given:?}: use {min:?} to {max:?}");
    Err(synod_types::Error::new(ErrorCode::Invalid, message).with_field(field, None).into())
}

/// # Errors
/// [`ErrorCode::Invalid`] if the file cannot be read.
fn read_ca(path: &Path, variable: &str) -> Result<String> {
    std::fs::read_to_string(path).map_err(|error| {
        let message = format!("cannot read \"{}\" (set by {variable}): {error}", path.display());
        Error::new(ErrorCode::Invalid, message)
    })
}

fn no_service_account() -> Error {
    let message = format!(
        "cannot find the controller: the pod has a token for Synod, but not the files namespace, token and ca.crt in \
         {POD_DIRECTORY}: set automountServiceAccountToken to true, or set SYNOD_CONTROLLER, SYNOD_CONTROLLER_CA and \
         SYNOD_NAMESPACE"
    );
    Error::new(ErrorCode::Invalid, message)
}

/// The file name of the executable and the process ID.
fn program_name() -> String {
    let path = env::current_exe().ok();
    let name = path.as_deref().and_then(Path::file_name).map(|name| name.to_string_lossy().into_owned());
    let mut name = name.unwrap_or_else(|| "unknown".to_owned());
    name.truncate(name.floor_char_boundary(200));
    format!("{name} ({})", std::process::id())
}

/// Defaults from environment variables and from the pod.
struct EnvironmentDefaults {
    /// `None` in a pod that lacks the files with which a client finds and verifies the operator.
    controller: Option<String>,
    /// Path of a PEM file.
    controller_ca: Option<PathBuf>,
    credentials: Credentials,
    namespace: Option<String>,
}

impl EnvironmentDefaults {
    fn read() -> Self {
        let pod = std::fs::read_to_string(Path::new(POD_DIRECTORY).join("namespace"))
            .ok()
            .map(|namespace| namespace.trim().to_owned());
        Self::of(variable, pod, Path::new(POD_TOKEN).exists())
    }

    fn of(
        variable: impl Fn(&'static str) -> Option<String>,
        pod_namespace: Option<String>,
        has_pod_token: bool,
    ) -> Self {
        let default = match pod_namespace {
            Some(_) => Some(POD_CONTROLLER),
            None => (!has_pod_token).then_some(LOCAL_CONTROLLER),
        };
        Self {
            controller: variable("SYNOD_CONTROLLER").or_else(|| default.map(str::to_owned)),
            controller_ca: variable("SYNOD_CONTROLLER_CA").map(PathBuf::from),
            credentials: match (variable("SYNOD_TOKEN"), variable("SYNOD_TOKEN_FILE")) {
                (Some(token), _) => Credentials::Token(token),
                (None, Some(path)) => Credentials::TokenFile(path.into()),
                (None, None) => Credentials::Pod,
            },
            namespace: variable("SYNOD_NAMESPACE").or(pod_namespace).filter(|name| !name.is_empty()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn build_rejects_invalid_settings_and_names_them() {
        let second = Duration::from_secs(1);
        let rejected = [
            (ClientBuilder::new().session_timeout(second / 2), "session_timeout"),
            (ClientBuilder::new().request_timeout(Duration::ZERO), "request_timeout"),
            (ClientBuilder::new().namespace("Not A Label"), "namespace"),
            (ClientBuilder::new().group("-"), "group"),
            (ClientBuilder::new().application(""), "application"),
            (ClientBuilder::new().client_name("x".repeat(256)), "client_name"),
            (ClientBuilder::new().controller("no address"), "no address"),
            (ClientBuilder::new().addresses([""; 0]), "addresses is empty"),
            (ClientBuilder::new().addresses(["a", "[::1]:1", "https://b:1"]), "\"https://b:1\": use HOST"),
            (ClientBuilder::new().addresses(["a:99999"]), "use HOST or HOST:PORT"),
            (ClientBuilder::new().addresses(["a:1"]).tls_dir("missing"), "missing/ca.crt"),
            (ClientBuilder::new().credentials_dir("missing"), "missing/ca.crt"),
            (ClientBuilder::new().credentials_dir("a").controller("a:1"), "set only one"),
            (ClientBuilder::new().credentials(Credentials::Token("two words".into())), "token"),
            (ClientBuilder::new().ca("rubbish"), "provide PEM-encoded certificates"),
            (
                ClientBuilder::new().controller("https://a:1").controller_ca("rubbish"),
                "provide PEM-encoded certificates",
            ),
            (ClientBuilder::new().controller("https://a:1"), "SYNOD_CONTROLLER_CA"),
        ];
        for (builder, expected) in rejected {
            let error = builder.build().await.unwrap_err();
            assert_eq!(error.code(), ErrorCode::Invalid);
            assert!(error.to_string().contains(expected), "{error}");
        }
    }

    #[test]
    fn environment_variables_take_precedence_over_pod_and_local_defaults() {
        let unset = |_| None;
        let local = EnvironmentDefaults::of(unset, None, false);
        assert_eq!((local.controller.as_deref(), local.namespace), (Some(LOCAL_CONTROLLER), None));
        assert_eq!((local.credentials, local.controller_ca), (Credentials::Pod, None));
        let pod = EnvironmentDefaults::of(unset, Some("shop".into()), true);
        assert_eq!(
            (pod.controller.as_deref(), pod.namespace.as_deref()),
            (Some(POD_CONTROLLER), Some("shop"))
        );
        assert_eq!(
            EnvironmentDefaults::of(unset, None, true).controller,
            None,
            "a pod never uses its loopback"
        );
        let set = EnvironmentDefaults::of(|name| Some(name.to_lowercase()), Some("shop".into()), true);
        assert_eq!(set.controller.as_deref(), Some("synod_controller"));
        assert_eq!(set.controller_ca.as_deref(), Some(Path::new("synod_controller_ca")));
        assert_eq!(set.credentials, Credentials::Token("synod_token".into()));
        let file = EnvironmentDefaults::of(
            |name| (name == "SYNOD_TOKEN_FILE").then(|| "/token".into()),
            None,
            false,
        );
        assert_eq!(file.credentials, Credentials::TokenFile("/token".into()));
        assert_eq!(set.namespace.as_deref(), Some("synod_namespace"));
    }

    #[test]
    fn variable_without_effect_gets_a_warning() {
        let warning = |builder: ClientBuilder, set: &str| builder.unused_variable(|name| set.contains(name));
        let (new, both) = (ClientBuilder::new, "SYNOD_ADDRESSES SYNOD_CONTROLLER");
        assert!(warning(new(), both).unwrap().starts_with("SYNOD_ADDRESSES"));
        assert_eq!(warning(new().controller("a:1"), "SYNOD_ADDRESSES"), warning(new(), both));
        assert!(warning(new(), "SYNOD_CONFIG").unwrap().contains("SYNOD_CONFIG"));
        assert_eq!(warning(new().addresses(["a"]), both), None);
        assert_eq!(warning(new(), "SYNOD_ADDRESSES SYNOD_CONFIG"), None);
    }

    #[test]
    fn credentials_variable_overrides_other_variables_but_no_setting() {
        let read = |mut builder: ClientBuilder, set: &str| {
            builder.read_variables(|name| set.contains(name).then(|| "a".to_owned())).unwrap();
            (builder.credentials_dir.map(|dir| dir.display().to_string()), builder.addresses)
        };
        let new = ClientBuilder::new;
        let a = || "a".to_owned();
        assert_eq!(read(new(), "SYNOD_CREDENTIALS SYNOD_CONTROLLER SYNOD_CA"), (Some(a()), None));
        let both = "SYNOD_CREDENTIALS SYNOD_ADDRESSES";
        assert_eq!(read(new(), both), (Some(a()), Some(vec![a()])));
        assert_eq!(read(new().credentials_dir("b"), both), (Some("b".to_owned()), None));
        for builder in [new().controller("b:1"), new().addresses(["b"]), new().tls_dir("b")] {
            assert_eq!(read(builder, both).0, None);
        }
    }

    #[test]
    fn variables_apply_as_on_the_command_line_unless_the_program_has_a_setting() {
        let read = |mut builder: ClientBuilder, variables: &[(&str, &str)]| {
            let variable = |name| variables.iter().find(|it| it.0 == name).map(|it| it.1.to_owned());
            builder.read_variables(variable).map(|()| {
                let names = [builder.application, builder.namespace, builder.group];
                (names.map(Option::unwrap_or_default), builder.request_timeout.unwrap().as_secs())
            })
        };
        let all = [("SYNOD_APPLICATION", "a"), ("SYNOD_GROUP", "n/g"), ("SYNOD_TIMEOUT", "1m30s")];
        assert_eq!(read(ClientBuilder::new(), &all), Ok((["a", "n", "g"].map(String::from), 90)));
        let own = ClientBuilder::new().application("b").group("h").request_timeout(Duration::from_secs(1));
        assert_eq!(read(own, &all), Ok((["b", "", "h"].map(String::from), 1)));
        for invalid in [("SYNOD_TIMEOUT", "10"), ("SYNOD_CA", "missing")] {
            assert!(read(ClientBuilder::new(), &[invalid]).unwrap_err().message().contains(invalid.0));
        }
    }
}
