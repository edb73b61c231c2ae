//! What must change before the pods of a group get a new image.
//!
//! A finding that would stop the pods or [old members](old_members), or take a keyspace away from its callers, holds the group: its spec counts as rejected, so
//! no object changes. The other findings are only reported, until no pod has an earlier release.

use std::time::Duration;

use k8s_openapi::api::core::v1::Secret;
use kube::runtime::reflector::ObjectRef;
use kube::{Api, ResourceExt as _};
use semver::Version;
use synod_api::conditions::{self, reasons};
use synod_api::v1alpha1::{AccessType, GroupClient, NetworkPolicyMode, PartitionGroupSpec, TlsType};
use synod_api::{labels, names};
use synod_controller::service::is_etcd_auth_enabled;
use synod_types::DEFAULT_APPLICATION;
use tokio::time::timeout;

use super::old_members::{self, Hold};
use super::pod_state::gets_other_image;
use crate::kubernetes::apply::api_message;
use crate::kubernetes::certificates::{check_revocation_list, revocation_list, revokes_own_certificate};
use crate::kubernetes::condition::NewCondition;
use crate::kubernetes::find::Find as _;
use crate::kubernetes::group::Context;
use crate::kubernetes::group::plan::hibernation;
use crate::kubernetes::group::state::GroupState;
use crate::kubernetes::group::status::truncated;

/// The first release that admits only monitoring to the metrics, no web page to the etcd port, and only named callers to a keyspace
/// with etcd's Auth.
const STRICT: Version = Version::new(0, 2, 0);

/// The request follows the leaders in the status, which stays as it is meanwhile.
const AUTH_TIMEOUT: Duration = Duration::from_secs(2);

/// The findings about a group, each with its fix.
#[derive(Debug, Default)]
pub(crate) struct UpgradeCheck {
    /// The finding that holds the group.
    pub(crate) blocker: Option<String>,
    /// Why the operator replaces no pod, although the StatefulSets have the new image.
    pub(crate) awaited_restart: Option<String>,
    has_old_members: bool,
    /// Set if `spec.featureLevel` is too low to hold its level.
    level_warning: Option<String>,
    warnings: Vec<String>,
}

impl UpgradeCheck {
    /// The findings about versions and feature levels. `default_image` is the image of the operator. Pure.
    pub(crate) fn of_versions(state: &GroupState<'_>, default_image: &str) -> Self {
        let hold = old_members::hold(state, default_image);
        let level_warning = state.group.spec.feature_level_warning();
        let mut check = Self {
            has_old_members: hold.is_some(),
            level_warning: level_warning.map(|warning| format!("spec.featureLevel: {warning}")),
            ..Self::default()
        };
        match hold {
            Some(Hold::Image(finding)) => check.add(Some(finding), true),
            Some(Hold::Pods(finding)) => check.awaited_restart = Some(finding),
            None => {}
        }
        check
    }

    pub(crate) async fn of(state: &GroupState<'_>, context: &Context) -> Self {
        let spec = &state.group.spec;
        // The pods of a hibernated group resume as they were.
        let mut updated = state.sets.iter().filter(|set| !hibernation::holds(state, set));
        let begins = updated.any(|set| gets_other_image(spec, set, &context.image));
        let reported = state.partitions.iter().flat_map(|partition| partition.versions.values());
        let mut versions = reported.chain(state.group.status.iter().flat_map(|status| &status.version));
        let is_earlier =
            versions.any(|version| Version::parse(version).is_ok_and(|version| version < STRICT));
        let mut check = Self::of_versions(state, &context.image);
        if begins || is_earlier {
            check.add(unusable_list(state, context).await, begins);
        }
        if is_earlier {
            let accepted = state.group.annotations().get(labels::ACCEPT_UPGRADE);
            let is_accepted = accepted.is_some_and(|version| *version == STRICT.to_string());
            if let Some((finding, needs_consent)) = etcd_auth(state, context, begins).await {
                check.add(Some(finding), begins && needs_consent && !is_accepted);
            }
            check.warnings.extend(origins(spec).into_iter().chain(metrics(spec, context)));
        }
        check
    }

    fn add(&mut self, finding: Option<String>, holds: bool) {
        if holds && self.blocker.is_none() {
            self.blocker = finding.map(|finding| format!("the pods keep their image: {finding}"));
        } else {
            self.warnings.extend(finding);
        }
    }

    /// Absent without findings.
    pub(crate) fn condition(&self) -> Option<NewCondition> {
        let findings = self.blocker.iter().chain(&self.awaited_restart).chain(&self.level_warning);
        let findings = Vec::from_iter(findings.chain(&self.warnings).map(String::as_str));
        let reason = if self.has_old_members {
            reasons::VERSION_TOO_OLD
        } else if self.blocker.is_some() {
            reasons::UPGRADE_HELD
        } else if self.level_warning.is_some() {
            reasons::LEVEL_NOT_HELD
        } else {
            reasons::ACCESS_CHANGES
        };
        (!findings.is_empty()).then(|| {
            NewCondition::new(conditions::UPGRADE_WARNING, true, reason, truncated(&findings.join("; ")))
        })
    }
}

/// A node does not start with a revocation list that it cannot use, and its peers reject it if the list names its certificate.
async fn unusable_list(state: &GroupState<'_>, context: &Context) -> Option<String> {
    let GroupState { scope, group, sets, .. } = state;
    let problem = |secret: &Secret| {
        let problem = check_revocation_list(&revocation_list(secret)?.0).err()?;
        Some(format!("a new pod cannot start with Secret \"{}\": {problem}", secret.name_any()))
    };
    let of_sets = sets.iter().find_map(|set| {
        let name =
            ObjectRef::new(&names::tls_secret(&scope.name, set.id.namesake())).within(&scope.namespace);
        let secret = context.cache.secrets.get(&name)?;
        if revokes_own_certificate(&secret) {
            let name = secret.name_any();
            return Some(format!(
                "ca.crl in Secret \"{name}\" revokes the certificate of the replicas: issue a new one"
            ));
        }
        problem(&secret)
    });
    if of_sets.is_some() {
        return of_sets;
    }
    let name = group.spec.etcd.as_ref()?.tls_secret_name.as_ref()?;
    match Api::<Secret>::namespaced(context.client.clone(), &scope.namespace).find(name).await {
        Ok(secret) => problem(&secret?),
        Err(error) => Some(format!("cannot check Secret \"{name}\": {}", api_message(&error))),
    }
}

/// The finding about a keyspace with etcd's Auth, and whether the user must confirm it. The operator cannot know the callers with tokens.
async fn etcd_auth(state: &GroupState<'_>, context: &Context, begins: bool) -> Option<(String, bool)> {
    let GroupState { scope, group, .. } = state;
    let keyspace = &group.spec.etcd.as_ref()?.keyspace;
    let key = (scope.namespace.clone(), scope.name.clone());
    let is_known =
        match timeout(AUTH_TIMEOUT, is_etcd_auth_enabled(&*context.directory, &key, keyspace)).await {
            Ok(Ok(false)) => return None,
            Ok(Ok(true)) => true,
            _ if begins => false,
            _ => return None,
        };
    let cause = if is_known { "has" } else { "does not respond, and might have" };
    let clients = context.cache.clients.state_filter(|client| {
        client.metadata.namespace == group.metadata.namespace
            && client.spec.group == scope.name
            && loses_keyspace(client)
    });
    let security = &group.spec.security;
    let fix = if security.access == AccessType::Open || security.tls.tls_type == TlsType::PlainText {
        Some("move its Synod clients without credentials to the etcd port".to_owned())
    } else {
        let first = clients.iter().map(|client| client.name_any()).min();
        first.map(|first| {
            format!(
                "set spec.etcd in the GroupClients that use it (up to {}, such as \"{first}\")",
                clients.len()
            )
        })
    };
    let finding = format!(
        "the keyspace \"{keyspace}\" {cause} etcd's Auth, so Synod clients need a permission for it in {STRICT}: grant \
         partitiongroups/etcd to those with tokens"
    );
    // A new image can be the repair of a group that does not respond.
    if !is_known && fix.is_none() {
        return Some((finding, false));
    }
    let fix = fix.map(|fix| format!(", {fix}")).unwrap_or_default();
    let accept = format!(
        "kubectl -n {} annotate pgroup/{} {}={STRICT}",
        scope.namespace,
        scope.name,
        labels::ACCEPT_UPGRADE
    );
    Some((format!("{finding}{fix}, and confirm with `{accept}`"), true))
}

/// Whether a client can use the keyspaces of etcd clients only until their Auth applies to it.
fn loses_keyspace(GroupClient { spec, .. }: &GroupClient) -> bool {
    let mut applications = spec.applications.iter();
    spec.etcd.is_none()
        && (spec.access.is_some() || applications.any(|application| application.name == DEFAULT_APPLICATION))
}

fn origins(spec: &PartitionGroupSpec) -> Option<String> {
    spec.etcd.as_ref()?.allowed_origins.is_none().then(|| {
        "if web pages or WebSocket clients use the etcd port, list their origins in spec.etcd.allowedOrigins".to_owned()
    })
}

fn metrics(spec: &PartitionGroupSpec, context: &Context) -> Option<String> {
    let is_default = context.cluster.metrics_clients.0.is_empty();
    (is_default && spec.security.network_policy == NetworkPolicyMode::Enabled).then(|| {
        format!(
            "if a namespace other than \"monitoring\" reads the metrics, give it the label {}=true",
            labels::METRICS
        )
    })
}
