//! The client: finds groups and shares their connections.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, PoisonError};

use synod_types::Application;

use crate::builder::ClientBuilder;
use crate::connection::lanes::Lane;
use crate::connection::pool::Connections;
use crate::connection::resolver::Resolver;
use crate::connection::runtime::Runtime;
use crate::controller::Controller;
use crate::error::Result;
use crate::group::{Environment, Group, Shared as SharedGroup};

/// Key of the only group of the namespace in the cache. No group has an empty name.
const DEFAULT_GROUP: &str = "";

/// A client for the groups of one namespace. Clones are cheap and share connections and sessions.
///
/// The client runs on the Tokio runtime on which it was built, and can be used from others. If that runtime shuts down,
/// later operations fail with an error that says so, and the sessions of the client expire. A client in a `static`
/// therefore needs [`ClientBuilder::build_static`]: the tests of `#[tokio::test]` each have their own runtime.
///
/// Locks, permits and candidacies are renewed on a thread of their own, which all clients of the process share. So the client
/// keeps them while the program blocks its runtime, until it releases or drops them.
///
/// Call [`Client::close`] before the program ends. If all clones and handles are dropped instead, the client closes its
/// sessions in the background, as far as the runtime still runs.
#[derive(Clone, Debug)]
pub struct Client {
    shared: Arc<Shared>,
}

#[derive(Debug)]
pub(crate) struct Shared {
    pub(crate) resolver: Arc<dyn Resolver>,
    pub(crate) controller: Option<Controller>,
    pub(crate) namespace: String,
    pub(crate) group: Option<String>,
    pub(crate) application: Application,
    pub(crate) environment: Environment,
    pub(crate) groups: Mutex<HashMap<String, Arc<SharedGroup>>>,
}

impl Client {
    /// Configures a client. These environment variables replace the defaults:
    ///
    /// | variable | setting | default |
    /// |---|---|---|
    /// | `SYNOD_CREDENTIALS` | directory with a certificate and addresses, instead of a controller | none |
    /// | `SYNOD_CONTROLLER` | address of the controller | `https://synod-controller.synod-system:5679` in a pod, else `http://127.0.0.1:5679` |
    /// | `SYNOD_CONTROLLER_CA` | PEM file of trusted CA certificates for the controller | in a pod, the CA certificate that the operator publishes |
    /// | `SYNOD_TOKEN`, `SYNOD_TOKEN_FILE` | token for the controller, or a file that contains it | in a pod, `/var/run/secrets/synod.dev/token`, if it exists |
    /// | `SYNOD_ADDRESSES` | nodes of a group without a controller, separated by commas | none |
    /// | `SYNOD_TLS_DIR` | directory with the certificates for these nodes | none |
    /// | `SYNOD_NAMESPACE` | namespace of the groups | the namespace of the pod, else `default` |
    /// | `SYNOD_GROUP` | the group of [`Client::default_group`] | the only group of the namespace |
    /// | `SYNOD_APPLICATION` | application of the primitives | `default` |
    /// | `SYNOD_CA` | PEM file of trusted CA certificates for the replicas | those that the controller provides |
    /// | `SYNOD_TIMEOUT` | request timeout, such as `5s` | 10 seconds |
    pub fn builder() -> ClientBuilder {
        ClientBuilder::new()
    }

    pub(crate) fn new(shared: Shared) -> Self {
        Self { shared: Arc::new(shared) }
    }

    /// Returns a group of the namespace.
    ///
    /// # Errors
    /// [`ErrorCode::NotFound`](synod_types::ErrorCode::NotFound) if the group does not exist. A retryable error if the
    /// controller cannot be reached within the request timeout.
    pub async fn group(&self, name: &str) -> Result<Group> {
        let known = self.groups().get(name).cloned();
        let shared = match known {
            Some(shared) => shared,
            None => self.resolve(Some(name)).await?,
        };
        Ok(Group::new(shared, self.shared.application.clone()))
    }

    /// Returns the configured group, or else the only group of the namespace.
    ///
    /// # Errors
    /// As [`Client::group`]. Also fails if no group is configured and the namespace has more than one.
    pub async fn default_group(&self) -> Result<Group> {
        match &self.shared.group {
            Some(name) => self.group(name).await,
            None => {
                let known = self.groups().get(DEFAULT_GROUP).cloned();
                let shared = match known {
                    Some(shared) => shared,
                    None => self.resolve(None).await?,
                };
                Ok(Group::new(shared, self.shared.application.clone()))
            }
        }
    }

    /// Returns a client with the same settings, but with connections and sessions of its own, like that of another process. Use
    /// this to test how processes exclude and replace each other.
    ///
    /// A group that was started with `Client::embedded` ends with its first client, and not with the others.
    ///
    /// ```
    /// # async fn example(client: synod_client::Client) -> synod_client::Result<()> {
    /// let other = client.another();
    /// let guard = client.default_group().await?.lock("deploy").acquire().await?;
    /// assert!(other.default_group().await?.lock("deploy").acquire().if_free().await?.is_none());
    /// # Ok(())
    /// # }
    /// ```
    pub fn another(&self) -> Self {
        let Shared { resolver, controller, namespace, group, application, environment, groups: _ } =
            &*self.shared;
        Self::new(Shared {
            resolver: resolver.clone(),
            controller: controller.clone(),
            namespace: namespace.clone(),
            group: group.clone(),
            application: application.clone(),
            environment: Environment {
                connections: Arc::new(Connections::new(Runtime::current())),
                #[cfg(any(test, feature = "embedded"))]
                embedded: None,
                ..environment.clone()
            },
            groups: Mutex::default(),
        })
    }

    /// The controller, or `None` if the client was built with a resolver, a directory of credentials or addresses.
    pub fn controller(&self) -> Option<&Controller> {
        self.shared.controller.as_ref()
    }

    /// The namespace of the groups.
    pub fn namespace(&self) -> &str {
        &self.shared.namespace
    }

    /// Completes pending requests, then closes all sessions. Takes at most a few seconds.
    ///
    /// The locks of this client are released and its candidates withdrawn right after that, not after the session timeout. So
    /// the next holder of a lock sees every write that was completed.
    /// Workers cancel their jobs, and return the messages.
    /// Tasks that still wait for a lock, for leadership or for events get an error. Later operations fail with
    /// [`ErrorCode::Cancelled`](synod_types::ErrorCode::Cancelled).
    pub async fn close(&self) {
        let groups: Vec<_> = self.groups().values().cloned().collect();
        // Locks protect writes, possibly in other groups.
        for lane in [Lane::Data, Lane::Ownership] {
            futures::future::join_all(groups.iter().map(|group| group.close(lane))).await;
        }
        #[cfg(any(test, feature = "embedded"))]
        if let Some(embedded) = self.shared.environment.embedded.clone() {
            // A panic of the thread is already logged.
            let _ = tokio::task::spawn_blocking(move || embedded.stop()).await;
        }
    }

    /// The data directory of the embedded group.
    #[cfg(test)]
    pub(crate) fn embedded_dir(&self) -> Option<std::path::PathBuf> {
        self.shared.environment.embedded.as_ref().and_then(|embedded| embedded.dir())
    }

    async fn resolve(&self, name: Option<&str>) -> Result<Arc<SharedGroup>> {
        let Shared { resolver, namespace, environment, .. } = &*self.shared;
        let found = SharedGroup::resolve(resolver.clone(), namespace, name, environment.clone()).await?;
        let mut groups = self.groups();
        // If another task resolved the group first, use its result.
        let found = groups.entry(found.short_name()).or_insert(found).clone();
        if name.is_none() {
            groups.insert(DEFAULT_GROUP.to_owned(), found.clone());
        }
        Ok(found)
    }

    fn groups(&self) -> std::sync::MutexGuard<'_, HashMap<String, Arc<SharedGroup>>> {
        self.shared.groups.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
