//! Reconciliation of `GroupClient` resources: keeps the Secret and the status of each.
//!
//! ```text
//!   GroupClients ──► reconciliation of their group ──► ledger ──► this module ──► a Secret for each client
//!                                                        └──────► revocations ──► nodes
//! ```
//!
//! The [ledger] decides which certificate a client has. This module only signs it, and never changes a Secret of another owner.

pub(super) mod changes;
pub(super) mod ledger;
mod permissions;
mod secret;

#[cfg(test)]
mod tests;

use std::sync::Arc;
use std::time::Duration;

use k8s_openapi::api::core::v1::Secret;
use k8s_openapi::jiff::Timestamp;
use kube::api::{Patch, PatchParams, PostParams};
use kube::runtime::controller::Action as Next;
use kube::runtime::reflector::ObjectRef;
use kube::{Api, Client, Resource as _, ResourceExt as _};
use serde_json::json;
use synod_api::conditions::{READY, reasons};
use synod_api::names;
use synod_api::v1alpha1::{GroupClient, GroupClientStatus, PartitionGroup, TlsType};
use synod_controller::{message, revocations};
use synod_types::PartitionId;

use self::ledger::{CLIENTS_MAX, Declared, Entry, Ledger, NAMES_MAX, is_revoked};
use self::permissions::Permissions;
use self::secret::Wanted;
use super::apply::api_message;
use super::backoff::jittered;
use super::cache::Cache;
use super::certificates::{CaBundle, CertificateAuthority, TlsCredentials, Validity};
use super::condition::{NewCondition, PROGRESS_DEADLINE, Verdict, find, merge, whole_seconds};
use super::group::{CLIENT_PORT, belongs_to};
use super::policy;
use crate::kubernetes::find::Find as _;

/// Delay until the next reconciliation after a conflict.
const RETRY_INTERVAL: Duration = Duration::from_secs(2);

/// Delay while a client waits for something that no watch reports.
const WAITING_INTERVAL: Duration = Duration::from_secs(30);

/// Delay until the next reconciliation of a ready client.
const RESYNC_INTERVAL: Duration = Duration::from_secs(3_600);

/// Shared by the reconciliations of all clients.
pub(super) struct Context {
    pub(super) client: Client,
    pub(super) cache: Arc<Cache>,
}

/// The status could not be written.
#[derive(Debug, thiserror::Error)]
#[error("cannot write the status: {0}")]
pub(super) struct StatusError(#[source] kube::Error);

/// Why a client is not ready.
#[derive(Debug)]
struct Obstacle {
    reason: &'static str,
    /// For users, with the fix.
    message: String,
}

impl Obstacle {
    fn new(reason: &'static str, message: impl Into<String>) -> Self {
        Self { reason, message: message.into() }
    }

    fn issuing() -> Self {
        Self::new(reasons::ISSUING, "waiting for the operator to issue the certificate")
    }

    fn needs_help(&self) -> bool {
        use reasons::{INVALID_SPEC, PLAIN_TEXT, REVOKED, SECRET_TAKEN, TOO_MANY_CLIENTS};
        [INVALID_SPEC, PLAIN_TEXT, REVOKED, SECRET_TAKEN, TOO_MANY_CLIENTS].contains(&self.reason)
    }
}

/// The state of a ready client.
struct Ready {
    message: &'static str,
    /// Whether only a change of an object needs another reconciliation.
    is_settled: bool,
}

/// The clients of a group in the cache, without those that are being deleted.
pub(super) fn declared(cache: &Cache, group: &PartitionGroup) -> Vec<Declared> {
    let (namespace, name) = (group.namespace(), group.name_any());
    let clients = cache.clients.state_filter(|it| {
        it.metadata.namespace == namespace
            && it.spec.group == name
            && it.metadata.deletion_timestamp.is_none()
    });
    let declare = |client: &Arc<GroupClient>| Declared {
        name: client.name_any(),
        uid: client.uid().unwrap_or_default(),
        generation: client.metadata.generation.unwrap_or_default(),
        permissions: Permissions::of(&client.spec),
        is_valid: validate(client).is_ok(),
        delivered: credentials(cache, client)
            .and_then(|it| it.client())
            .map(|identity| (identity.issued_ms / 1_000).cast_signed()),
    };
    let mut declared: Vec<_> = clients.iter().map(declare).collect();
    declared.sort_by(|a, b| a.name.cmp(&b.name));
    declared
}

/// Checks that a certificate has space for the declared permissions.
fn validate(client: &GroupClient) -> Result<(), Obstacle> {
    let identity = Permissions::of(&client.spec).identity(&group_of(client), &client.name_any(), u64::MAX);
    identity.check().map_err(|error| Obstacle::new(reasons::INVALID_SPEC, error.message()))
}

/// `namespace/name`.
fn group_of(client: &GroupClient) -> String {
    format!("{}/{}", client.namespace().unwrap_or_default(), client.spec.group)
}

/// A Secret in the namespace of a client.
fn cached(cache: &Cache, client: &GroupClient, name: &str) -> Option<Arc<Secret>> {
    cache.secrets.get(&ObjectRef::new(name).within(&client.namespace()?))
}

/// The credentials in the Secret of a client.
fn credentials(cache: &Cache, client: &GroupClient) -> Option<TlsCredentials> {
    let secret = cached(cache, client, client.secret_name()).filter(|it| secret::is_for(it, client))?;
    TlsCredentials::read(&secret).ok()
}

/// Reconciles a client once.
///
/// # Errors
/// [`StatusError`] if the reconciliation must be retried.
pub(super) async fn reconcile(client: Arc<GroupClient>, context: Arc<Context>) -> Result<Next, StatusError> {
    if client.metadata.deletion_timestamp.is_some() {
        return Ok(Next::await_change());
    }
    if !context.cache.freshness.is_listed(&client.namespace().unwrap_or_default()) {
        return Ok(Next::requeue(jittered(RETRY_INTERVAL)));
    }
    let now = Timestamp::now();
    let outcome = keep_secret(&context, &client, now.as_second()).await;
    let is_settled = outcome.as_ref().is_ok_and(|ready| ready.is_settled);
    let status = status(&client, credentials(&context.cache, &client).as_ref(), outcome, now);
    Ok(Next::requeue(jittered(match write_status(&context, &client, status).await? {
        true if is_settled => RESYNC_INTERVAL,
        true => WAITING_INTERVAL,
        false => RETRY_INTERVAL,
    })))
}

/// Writes the Secret if it differs from the ledger.
async fn keep_secret(context: &Context, client: &GroupClient, now: i64) -> Result<Ready, Obstacle> {
    let Context { cache, .. } = context;
    let group = find_group(cache, client)?;
    let (ca, ledger, trusted) = authority(cache, client, &group)?;
    let (name, declared) = (client.name_any(), Permissions::of(&client.spec));
    let Some(entry) =
        ledger.clients.get(&name).filter(|entry| Some(&entry.uid) == client.metadata.uid.as_ref())
    else {
        return Err(refusal(context, client, &ledger).await);
    };
    let wanted = Wanted {
        client,
        identity: entry.identity(&group_of(client), &name),
        ca: &ca,
        trusted: &trusted,
        addresses: addresses(cache, client, &group),
        common: &group.spec.common_metadata.clone().unwrap_or_default(),
    };
    let is_settled = write_secret(context, &wanted, now).await?;
    if entry.permissions != declared {
        return Err(refusal(context, client, &ledger).await);
    }
    check_acceptance(&group, &name, entry)?;
    let message = match entry.has_wider_certificates() {
        true => {
            "the Secret is up to date; earlier certificates keep the removed permissions for about 10 minutes"
        }
        false => "the Secret is up to date",
    };
    Ok(Ready { message, is_settled })
}

fn find_group(cache: &Cache, client: &GroupClient) -> Result<Arc<PartitionGroup>, Obstacle> {
    let name = &client.spec.group;
    let group = cache.groups.get(&ObjectRef::new(name).within(&client.namespace().unwrap_or_default()));
    let group = group.filter(|group| group.metadata.deletion_timestamp.is_none()).ok_or_else(|| {
        let message =
            format!("PartitionGroup \"{name}\" not found: create it in the namespace of the client");
        Obstacle::new(reasons::GROUP_NOT_FOUND, message)
    })?;
    if group.spec.security.tls.tls_type == TlsType::PlainText {
        let message = format!(
            "group \"{name}\" has no TLS, so it cannot authenticate clients: delete this GroupClient and set \
             SYNOD_ADDRESSES to the Service of the group, or use a group with TLS"
        );
        return Err(Obstacle::new(reasons::PLAIN_TEXT, message));
    }
    Ok(group)
}

/// The CA of a group, its ledger, and the CAs that its replicas trust.
fn authority(
    cache: &Cache,
    client: &GroupClient,
    group: &PartitionGroup,
) -> Result<(CertificateAuthority, Ledger, CaBundle), Obstacle> {
    let name = &client.spec.group;
    let found = || {
        let secret = cached(cache, client, &names::ca_secret(name))?;
        let ca = CertificateAuthority::read(&secret)?;
        let trusted = CaBundle::of(group.status.as_ref()?.ca_pem.as_ref()?);
        let is_trusted =
            belongs_to(&*secret, &group.uid()?) && trusted.contains(&CaBundle::of(&ca.certificate));
        is_trusted.then(|| (ca, Ledger::read(&secret), trusted))
    };
    found().ok_or_else(|| {
        let message =
            format!("waiting for the certificates of group \"{name}\": see its condition CertificatesReady");
        Obstacle::new(reasons::GROUP_NOT_READY, message)
    })
}

/// Why the ledger lacks the declared permissions.
async fn refusal(context: &Context, client: &GroupClient, ledger: &Ledger) -> Obstacle {
    if let Err(obstacle) = validate(client) {
        return obstacle;
    }
    if !ledger.has_room(&client.name_any(), &Permissions::of(&client.spec)) {
        let message = format!(
            "a group can have {CLIENTS_MAX} clients, {NAMES_MAX} with those that were revoked within 90 days, and about \
             100 kB of names of applications: delete clients, or let programs share one"
        );
        return Obstacle::new(reasons::TOO_MANY_CLIENTS, message);
    }
    let missing = policy::check::<GroupClient>(&context.client).await.err();
    missing.map_or_else(Obstacle::issuing, |problem| Obstacle::new(reasons::POLICY_MISSING, problem))
}

/// Checks that the replicas accept the certificate.
fn check_acceptance(group: &PartitionGroup, name: &str, entry: &Entry) -> Result<(), Obstacle> {
    if is_revoked(name, entry.issued_at, &revocations::entries(&group.spec.security.revoked)) {
        let message = "spec.security.revoked of the group names this client: set issuedBefore in its entry to the current \
                       time, so that the client gets a new certificate";
        return Err(Obstacle::new(reasons::REVOKED, message));
    }
    Ok(())
}

/// The Service of the group. A certificate of the user might lack its name, but always has those of the pods.
fn addresses(cache: &Cache, client: &GroupClient, group: &PartitionGroup) -> String {
    let (name, namespace, first) =
        (&client.spec.group, group.namespace().unwrap_or_default(), PartitionId(0));
    let service = group.status.as_ref().and_then(|status| status.service.as_ref()).unwrap_or(name);
    let service = format!("{service}.{namespace}.svc");
    let of_replicas = cached(cache, client, &names::tls_secret(name, first));
    let of_replicas = of_replicas.and_then(|secret| TlsCredentials::read(&secret).ok());
    let is_provided = group.spec.security.tls.tls_type == TlsType::Secret;
    if !is_provided || of_replicas.is_some_and(|it| it.is_valid_for(&service)) {
        return format!("{service}:{CLIENT_PORT}\n");
    }
    let domain = format!("{}.{namespace}.svc", names::headless_service(name, first));
    let pods = (0..group.spec.replicas).map(|ordinal| names::pod(name, first, ordinal));
    pods.map(|pod| format!("{pod}.{domain}:{CLIENT_PORT}\n")).collect::<Vec<_>>().concat()
}

/// Returns whether the Secret needs no further change. After a write, the watch of the Secret queues the client again.
async fn write_secret(context: &Context, wanted: &Wanted<'_>, now: i64) -> Result<bool, Obstacle> {
    let (client, name) = (wanted.client, wanted.client.secret_name());
    let api: Api<Secret> = Api::namespaced(context.client.clone(), &client.namespace().unwrap_or_default());
    let failed = |cause: String| {
        Obstacle::new(reasons::CANNOT_WRITE, format!("cannot write Secret \"{name}\": {cause}"))
    };
    let existing = match cached(&context.cache, client, name) {
        Some(secret) => Some(secret),
        // It might exist without the labels that the cache selects.
        None => api.find(name).await.map_err(|error| failed(api_message(&error)))?.map(Arc::new),
    };
    if existing.as_ref().is_some_and(|secret| !secret::is_for(secret, client)) {
        let message = format!(
            "Secret \"{name}\" exists and does not belong to this client: delete the GroupClient, and create it with \
             another spec.secretName"
        );
        return Err(Obstacle::new(reasons::SECRET_TAKEN, message));
    }
    let Some(next) = wanted.next(existing.as_deref(), now).map_err(|error| failed(error.to_string()))? else {
        return Ok(existing.is_some_and(|secret| wanted.is_settled(&secret, now)));
    };
    let field_manager = Some(names::GROUP_CLIENT_FIELD_MANAGER.to_owned());
    let parameters = PostParams { field_manager, ..PostParams::default() };
    let written = match existing {
        Some(_) => api.replace(name, &parameters, &next).await,
        None => api.create(&parameters, &next).await,
    };
    match written {
        Ok(_) => Ok(false),
        Err(kube::Error::Api(status)) if matches!(status.code, 404 | 409) => Err(Obstacle::issuing()),
        Err(error) => Err(failed(api_message(&error))),
    }
}

fn status(
    client: &GroupClient,
    credentials: Option<&TlsCredentials>,
    outcome: Result<Ready, Obstacle>,
    now: Timestamp,
) -> GroupClientStatus {
    let before = client.status.as_ref().map_or(&[][..], |status| &status.conditions);
    let unready = find(before, READY).filter(|ready| ready.status != "True");
    let is_overdue =
        unready.is_some_and(|it| now.duration_since(it.last_transition_time.0) >= PROGRESS_DEADLINE);
    let (verdict, reason, message) = match outcome {
        Ok(ready) => (Verdict::Ready, reasons::RECONCILED, ready.message.to_owned()),
        Err(obstacle) => {
            let verdict =
                if is_overdue || obstacle.needs_help() { Verdict::Stalled } else { Verdict::Reconciling };
            (verdict, obstacle.reason, message::truncated(&obstacle.message, message::BYTES_MAX))
        }
    };
    let mut conditions = vec![NewCondition::new(READY, verdict == Verdict::Ready, reason, &message)];
    conditions.extend(verdict.conditions(reason, &message));
    let validity = credentials.and_then(|it| Validity::of(&it.certificate));
    let mut status = GroupClientStatus::default();
    status.observed_generation = client.metadata.generation;
    status.conditions = merge(before, conditions, client.metadata.generation, now);
    status.secret_name = credentials.map(|_| client.secret_name().to_owned());
    status.expires_at = validity.and_then(|it| Timestamp::from_second(it.not_after).ok()).map(whole_seconds);
    status
}

/// Writes the status if it has changed. Returns false, without writing, if the client was changed or deleted since it was read.
async fn write_status(
    context: &Context,
    client: &GroupClient,
    status: GroupClientStatus,
) -> Result<bool, StatusError> {
    if client.status.as_ref() == Some(&status) {
        return Ok(true);
    }
    let patch = json!({
        "apiVersion": synod_api::API_VERSION,
        "kind": GroupClient::kind(&()),
        "metadata": {"resourceVersion": client.resource_version()},
        "status": status,
    });
    let api: Api<GroupClient> =
        Api::namespaced(context.client.clone(), &client.namespace().unwrap_or_default());
    let parameters = PatchParams::apply(names::GROUP_CLIENT_FIELD_MANAGER).force();
    match api.patch_status(&client.name_any(), &parameters, &Patch::Apply(&patch)).await {
        Ok(_) => Ok(true),
        Err(kube::Error::Api(status)) if matches!(status.code, 404 | 409) => Ok(false),
        Err(error) => Err(StatusError(error)),
    }
}
