//! An application with the name of its group. The Service and the ServiceAccount of the group then take another name.

use k8s_openapi::api::core::v1::{Service, ServicePort};
use k8s_openapi::apimachinery::pkg::util::intstr::IntOrString;
use kube::runtime::reflector::{ObjectRef, Store};
use kube::{Api, Resource as _, ResourceExt as _};
use synod_api::v1alpha1::PartitionGroup;
use synod_api::{labels, names};

use crate::kubernetes::apply::ManagedObject;
use crate::kubernetes::cache::Cache;
use crate::kubernetes::find::Find as _;
use crate::kubernetes::group::{Context, PORTS, Scope};

/// The scope of a group, with the names of its Service and its ServiceAccount.
pub(crate) async fn with_names(context: &Context, group: &PartitionGroup, mut scope: Scope) -> Scope {
    scope.service = match group.spec.service.as_ref().and_then(|service| service.name.clone()) {
        Some(name) => Some(name),
        None => alternative(context, &context.cache.services, &scope).await,
    };
    if group.spec.pod.as_ref().is_none_or(|pod| pod.service_account_name.is_none()) {
        scope.account = alternative(context, &context.cache.accounts, &scope).await;
    }
    scope
}

/// The other name, if the group uses it already, or its own name is taken. After an error, the write finds the conflict.
async fn alternative<K: ManagedObject + 'static>(
    context: &Context,
    cache: &Store<K>,
    scope: &Scope,
) -> Option<String> {
    // Also an object of an earlier group with this name, which is adopted or about to go.
    let is_own = |object: &K| {
        object.labels().get(labels::GROUP) == Some(&scope.name)
            || object
                .owner_references()
                .iter()
                .any(|it| it.kind == PartitionGroup::kind(&()) && it.name == scope.name)
    };
    let has =
        |name: &str| cache.get(&ObjectRef::new(name).within(&scope.namespace)).is_some_and(|it| is_own(&it));
    if has(&scope.name) {
        return None;
    }
    let (name, api) =
        (names::alternative(&scope.name), Api::<K>::namespaced(context.client.clone(), &scope.namespace));
    (has(&name) || api.find(&scope.name).await.ok()?.is_some_and(|it| !is_own(&it))).then_some(name)
}

/// The problem, with the fix, if the Service of an application was applied over that of the group.
pub(crate) fn shared_service(cache: &Cache, scope: &Scope) -> Option<String> {
    let (name, namespace) = (scope.service(), &scope.namespace);
    let port = foreign_port(&*cache.services.get(&ObjectRef::new(name).within(namespace))?)?;
    Some(format!(
        "port {port} of Service \"{name}\" leads to no port of Synod: if an application needs this Service, set \
         spec.service.name to another name, run `kubectl -n {namespace} delete service/{name}`, and apply the application again"
    ))
}

fn foreign_port(service: &Service) -> Option<i32> {
    let is_own = |port: &ServicePort| {
        PORTS.iter().any(|(name, number)| match &port.target_port {
            Some(IntOrString::String(target)) => target == name,
            Some(IntOrString::Int(target)) => *target == i32::from(*number),
            None => port.port == i32::from(*number),
        })
    };
    service.spec.as_ref()?.ports.as_ref()?.iter().find(|port| !is_own(port)).map(|port| port.port)
}
