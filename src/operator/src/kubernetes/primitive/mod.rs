//! Reconciliation of `Primitive` resources: creates and deletes the primitives in their group.
//!
//! Creating a primitive is idempotent, so the operator does it without checking first. The object has a finalizer only
//! while it is in effect and its deletion policy is `Delete`. A primitive is never deleted while another object declares it.
//! An object that has changed to `Retain` keeps its finalizer until the others have recorded that in their status.
//!
//! The operator acts with all permissions, so an admission [policy] checks the author. Without it, no change and no deletion takes effect.

pub(super) mod standing;

use std::sync::Arc;
use std::time::Duration;

use k8s_openapi::jiff::Timestamp;
use kube::api::{ListParams, Patch, PatchParams};
use kube::runtime::controller::Action as Next;

use kube::runtime::reflector::ObjectRef;
use kube::{Api, Client, Resource as _, ResourceExt as _};
use serde_json::json;
use synod_api::conditions::{READY, RETAINED, reasons};
use synod_api::names;
use synod_api::v1alpha1::{Primitive, PrimitiveStatus};
use synod_types::{Error, ErrorCode, EtcdPermission, Reason};

use self::standing::{Obstacle, declares_too, overlooks, overrules, retains_too};
use super::backoff::jittered;
use super::cache::Cache;
use super::condition::{find, merge};
use super::directory::ClusterDirectory;
use super::group::guard::{Destruction, permit};
use super::{finalizer, policy};
use crate::kubernetes::find::Find as _;
use synod_controller::service::{GroupKey, PrimitiveKey, create_primitive, delete_primitive, options_of};

/// Finalizer that keeps the object until its primitive is deleted.
pub(super) const FINALIZER: &str = "synod.dev/delete-primitive";

/// Delay until the next reconciliation if the group is not available or the status could not be written.
const RETRY_INTERVAL: Duration = Duration::from_secs(2);

/// Delay after a write, until the cache usually has it.
const CACHE_DELAY: Duration = Duration::from_millis(100);

/// Delay until the next reconciliation of a ready primitive, which a client might have deleted.
const RESYNC_INTERVAL: Duration = Duration::from_secs(3_600);

/// Number of objects that one request lists.
const PAGE: u32 = 500;

/// Shared by the reconciliations of all primitives.
pub(super) struct Context {
    pub(super) client: Client,
    pub(super) cache: Arc<Cache>,
    pub(super) directory: Arc<ClusterDirectory>,
}

/// A reconciliation failed and must be retried.
#[derive(Debug, thiserror::Error)]
pub(super) enum PrimitiveError {
    /// The status could not be written.
    #[error("cannot write the status: {0}")]
    Status(#[source] kube::Error),
    /// The finalizers could not be written.
    #[error("cannot write the finalizers: {0}")]
    Finalizer(#[source] kube::Error),
    /// The other objects of the namespace could not be read.
    #[error("cannot check whether another object declares the primitive: {0}")]
    List(#[source] kube::Error),
    /// The primitive could not be deleted from its group.
    #[error("cannot delete the primitive: {0}")]
    Delete(#[source] Error),
}

/// Reconciles a primitive once.
///
/// # Errors
/// [`PrimitiveError`] if the reconciliation must be retried.
pub(super) async fn reconcile(
    primitive: Arc<Primitive>,
    context: Arc<Context>,
) -> Result<Next, PrimitiveError> {
    let key = (primitive.namespace().unwrap_or_default(), primitive.spec.group.clone());
    if primitive.metadata.deletion_timestamp.is_some() {
        return delete(&context, &primitive, &key).await;
    }
    if !standing::was_admitted(&primitive)
        && let Err(problem) = policy::check::<Primitive>(&context.client).await
    {
        return wait_for_policy(&context, &primitive, problem).await;
    }
    let now = Timestamp::now();
    let older = context.cache.primitives.find(|other| overrules(other, &primitive));
    let rejection = standing::rejection(&primitive, older.as_deref(), now);
    let retainer = context.cache.primitives.find(|other| retains_too(other, &primitive));
    let retention = standing::retention(&primitive, retainer.as_deref(), now).filter(|_| rejection.is_none());
    if retention.is_some() && retainer.as_ref().is_some_and(|it| overlooks(&primitive, it)) {
        // The group can be slow to respond, and the other object can be gone by then.
        let mut status = primitive.status.clone().unwrap_or_default();
        status.conditions.retain(|it| it.type_ != RETAINED);
        status.conditions.extend(merge(&[], Vec::from_iter(retention), primitive.metadata.generation, now));
        write_status(&context, &primitive, status).await?;
        return Ok(Next::requeue(CACHE_DELAY));
    }
    let created = match rejection {
        Some(rejection) => Err(rejection),
        None if let Some(partitions) = hibernated_on(&context, &primitive) => Ok(partitions),
        None => {
            let (name, options) = (PrimitiveKey::from(&*primitive), options_of(&primitive));
            let created = create_primitive(&*context.directory, &key, &name, options, ETCD_PERMISSION).await;
            created.map_err(|error| Obstacle::of_group(&primitive, reason(&error), error.to_string(), now))
        }
    };
    if let Some(is_needed) = standing::needs_finalizer(&primitive, created.as_ref().err())
        && is_needed != finalizer::has(&*primitive, FINALIZER)
    {
        return set_finalizer(&context, &primitive, is_needed).await;
    }
    // A retention without its object ends with time alone.
    let is_settled =
        created.is_ok() && (retention.is_none() || retainer.is_some()) || !primitive.validate().is_empty();
    let partitions = created.as_ref().cloned().unwrap_or_default();
    let conditions = standing::conditions(created.err()).into_iter().chain(retention).collect();
    let before = primitive.status.as_ref().map_or(&[][..], |status| &status.conditions);
    let generation = primitive.metadata.generation;
    let conditions = merge(before, conditions, generation, Timestamp::now());
    let status = PrimitiveStatus { observed_generation: generation, conditions, partitions };
    let is_written = write_status(&context, &primitive, status).await?;
    Ok(Next::requeue(jittered(if is_written && is_settled { RESYNC_INTERVAL } else { RETRY_INTERVAL })))
}

async fn wait_for_policy(
    context: &Context,
    primitive: &Primitive,
    problem: String,
) -> Result<Next, PrimitiveError> {
    let now = Timestamp::now();
    let generation = primitive.metadata.generation;
    let obstacle = Obstacle::of_group(primitive, reasons::POLICY_MISSING, problem, now);
    let mut status = primitive.status.clone().unwrap_or_default();
    let retained = standing::retained(primitive).cloned();
    status.conditions = merge(&status.conditions, standing::conditions(Some(obstacle)), generation, now);
    status.conditions.extend(retained);
    status.observed_generation = generation;
    write_status(context, primitive, status).await?;
    Ok(Next::requeue(jittered(RETRY_INTERVAL)))
}

/// The partitions of a primitive that exists as declared, if its group hibernates. It stays ready until the group can be asked again.
fn hibernated_on(context: &Context, primitive: &Primitive) -> Option<Vec<u32>> {
    let group =
        context.cache.groups.get(&ObjectRef::new(&primitive.spec.group).within(&primitive.namespace()?))?;
    let status = primitive.status.as_ref()?;
    let ready = find(&status.conditions, READY)
        .filter(|it| it.observed_generation == primitive.metadata.generation)?;
    (group.spec.hibernated && ready.status == "True").then(|| status.partitions.clone())
}

/// The operator does not know the author of a Primitive, so it never changes a keyspace that etcd's Auth protects.
const ETCD_PERMISSION: EtcdPermission = EtcdPermission::Missing;

fn reason(error: &Error) -> &'static str {
    match error.code() {
        ErrorCode::NotFound => reasons::GROUP_NOT_FOUND,
        ErrorCode::Forbidden if error.reason() == Some(Reason::PermissionDenied) => {
            reasons::PROTECTED_BY_ETCD_AUTH
        }
        ErrorCode::Forbidden => reasons::NAME_TAKEN,
        ErrorCode::Invalid => reasons::INVALID_SPEC,
        _ => reasons::GROUP_NOT_READY,
    }
}

/// Deletes the primitive if the deletion policy says so, then removes the finalizer. If the group is gone, so is the
/// primitive.
async fn delete(context: &Context, primitive: &Primitive, key: &GroupKey) -> Result<Next, PrimitiveError> {
    if !finalizer::has(primitive, FINALIZER) {
        return Ok(Next::await_change());
    }
    if context.cache.freshness.stale(&key.0).is_some() {
        return Ok(Next::requeue(jittered(RETRY_INTERVAL)));
    }
    // The cache might have an earlier policy.
    let current = api(context, primitive).find(&primitive.name_any()).await.map_err(PrimitiveError::List)?;
    let Some(primitive) = &current.filter(|current| current.uid() == primitive.uid()) else {
        return Ok(Next::await_change());
    };
    let is_declared_by_another = is_declared_by_another(context, primitive).await?;
    if permit(Destruction::Primitive { primitive, is_declared_by_another }).is_ok() {
        // The policy goes first when Synod is uninstalled, and then the group.
        let has_group = context.cache.groups.get(&ObjectRef::new(&key.1).within(&key.0)).is_some();
        if has_group && let Err(problem) = policy::check::<Primitive>(&context.client).await {
            return wait_for_policy(context, primitive, problem).await;
        }
        let deleted =
            delete_primitive(&*context.directory, key, &PrimitiveKey::from(primitive), ETCD_PERMISSION).await;
        match deleted {
            Ok(()) => {}
            Err(error) if error.code() == ErrorCode::NotFound => {}
            // A deletion that waited would take effect whenever Auth is disabled, even for a moment.
            Err(error) if error.reason() == Some(Reason::PermissionDenied) => {
                tracing::warn!(primitive = primitive.name_any(), %error, "keyspace kept, although its Primitive is deleted");
            }
            Err(error) => return Err(PrimitiveError::Delete(error)),
        }
    }
    set_finalizer(context, primitive, false).await
}

/// Asks the API server: the cache might lack an object that was just created, for example by a rename.
async fn is_declared_by_another(context: &Context, primitive: &Primitive) -> Result<bool, PrimitiveError> {
    let (api, mut page) = (api(context, primitive), ListParams::default().limit(PAGE));
    loop {
        let listed = api.list(&page).await.map_err(PrimitiveError::List)?;
        if listed.iter().any(|other| declares_too(other, primitive) || retains_too(other, primitive)) {
            return Ok(true);
        }
        page.continue_token = listed.metadata.continue_.filter(|token| !token.is_empty());
        if page.continue_token.is_none() {
            return Ok(false);
        }
    }
}

async fn set_finalizer(
    context: &Context,
    primitive: &Primitive,
    is_present: bool,
) -> Result<Next, PrimitiveError> {
    if !is_present && context.cache.primitives.find(|other| overlooks(other, primitive)).is_some() {
        return Ok(Next::requeue(jittered(RETRY_INTERVAL)));
    }
    let names = (names::PRIMITIVE_FIELD_MANAGER, FINALIZER);
    let is_set = finalizer::set(&api(context, primitive), primitive, names, is_present).await;
    let is_set = is_set.map_err(PrimitiveError::Finalizer)?;
    Ok(Next::requeue(if is_set { Duration::ZERO } else { jittered(RETRY_INTERVAL) }))
}

/// Writes the status if it has changed. Returns false, without writing, if the primitive was changed or deleted since
/// it was read. The caller must then retry: a change that does not affect the spec triggers no reconciliation.
async fn write_status(
    context: &Context,
    primitive: &Primitive,
    status: PrimitiveStatus,
) -> Result<bool, PrimitiveError> {
    if primitive.status.as_ref() == Some(&status) {
        return Ok(true);
    }
    let patch = json!({
        "apiVersion": synod_api::API_VERSION,
        "kind": Primitive::kind(&()),
        "metadata": {"resourceVersion": primitive.resource_version()},
        "status": status,
    });
    let api = api(context, primitive);
    match api.patch_status(&primitive.name_any(), &parameters().force(), &Patch::Apply(&patch)).await {
        Ok(_) => Ok(true),
        Err(kube::Error::Api(status)) if matches!(status.code, 404 | 409) => Ok(false),
        Err(error) => Err(PrimitiveError::Status(error)),
    }
}

fn api(context: &Context, primitive: &Primitive) -> Api<Primitive> {
    Api::namespaced(context.client.clone(), &primitive.namespace().unwrap_or_default())
}

fn parameters() -> PatchParams {
    PatchParams::apply(names::PRIMITIVE_FIELD_MANAGER)
}
