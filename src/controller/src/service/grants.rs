//! Grants: the permissions of a caller for the data of a group, signed for its replicas.
//!
//! RBAC decides, with the resource `partitiongroups/data`. The name of the object is `GROUP` for all applications of a
//! group, and `GROUP/APPLICATION` for one. While etcd's Auth protects a keyspace, that also needs `partitiongroups/etcd`,
//! with the name `GROUP`.

use std::time::{Duration, SystemTime};

use synod_grants::Signer;
use synod_proto::access::v1::{ApplicationGrant, Grant};
use synod_proto::controller::v1::GetGrantResponse;
use synod_types::{AccessLevel, Application, Error, ErrorCode, EtcdPermission, PrimitiveKind};

use super::access::{Caller, Permission, Resource, Verb};
use super::catalog::GroupKey;
use super::directory::Directory;
use super::primitives::PrimitiveKey;
use crate::channel::ClientCertificate;

/// How long a grant is valid. A client keeps its access for half of this time if the controller is not available. A
/// revoked permission ends after this time, plus the clock skew that replicas accept.
const LIFETIME: Duration = Duration::from_secs(3_600);

/// Maximum number and total length of the applications in a grant. Clients send it in the metadata of each call.
const APPLICATIONS_MAX: usize = 32;
const APPLICATIONS_BYTES_MAX: usize = 4_096;

/// Signs a grant with all permissions that the caller has for a group and these applications.
///
/// # Errors
/// [`ErrorCode::Forbidden`] if the caller has no permission, with the command that grants it. A retryable error if the
/// permissions cannot be checked.
pub(super) async fn issue<D: Directory>(
    directory: &D,
    caller: &Caller,
    (namespace, name): &GroupKey,
    applications: Vec<String>,
) -> Result<GetGrantResponse, Error> {
    let level_of = async |object: &str| highest_level(caller, Resource::GroupData, namespace, object).await;
    let for_all = level_of(name).await?;
    let applications = match check(&applications) {
        Err(error) if for_all.is_none() => return Err(error),
        Err(_) => Vec::new(),
        Ok(()) => applications,
    };
    let mut additional = Vec::new();
    for application in applications.iter().filter(|_| for_all != Some(AccessLevel::Administer)) {
        let level = level_of(&format!("{name}/{application}")).await?;
        if level > for_all {
            let level = level.map_or(0, AccessLevel::number);
            additional.push(ApplicationGrant { application: application.clone(), level });
        }
    }
    let (group, user) = (format!("{namespace}/{name}"), caller.name().to_owned());
    if for_all.is_none() && additional.is_empty() {
        return Err(AccessLevel::Read.denial(&user, &group, applications.first().map(String::as_str)));
    }
    let etcd_level = highest_level(caller, Resource::GroupEtcd, namespace, name).await?;
    let now = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
    let grant = Grant {
        group,
        user,
        not_before_s: now.as_secs(),
        expires_s: (now + LIFETIME).as_secs(),
        level: for_all.map_or(0, AccessLevel::number),
        applications: additional,
        etcd_level: etcd_level.map_or(0, AccessLevel::number),
    };
    let ClientCertificate { certificate, key } = directory.operator_certificate(namespace, name).await?;
    let signed = Signer::from_pem(&certificate, &key)
        .and_then(|signer| signer.sign(&grant))
        .map_err(|error| Error::new(ErrorCode::Unavailable, error.to_string()))?;
    Ok(GetGrantResponse { grant: signed.into(), lifetime_ms: LIFETIME.as_millis() as u64 })
}

/// Checks a permission for a primitive on which the controller acts for a caller, with its own certificate. Returns the etcd
/// permission of the caller, which only the replica can check.
///
/// # Errors
/// As [`issue`].
pub(super) async fn check_primitive(
    caller: &Caller,
    (namespace, name): &GroupKey,
    primitive: &PrimitiveKey,
    level: AccessLevel,
) -> Result<EtcdPermission, Error> {
    let application = primitive.application.as_str();
    let allows = async |object: &str| {
        highest_level(caller, Resource::GroupData, namespace, object).await.map(|found| found >= Some(level))
    };
    if !allows(name).await? && !allows(&format!("{name}/{application}")).await? {
        return Err(level.denial(caller.name(), &format!("{namespace}/{name}"), Some(application)));
    }
    if primitive.kind != PrimitiveKind::Keyspace || caller.is_anonymous() {
        return Ok(EtcdPermission::Missing);
    }
    Ok(highest_level(caller, Resource::GroupEtcd, namespace, name).await?.into())
}

async fn highest_level(
    caller: &Caller,
    resource: Resource,
    namespace: &str,
    object: &str,
) -> Result<Option<AccessLevel>, Error> {
    for level in AccessLevel::ALL.into_iter().rev() {
        if caller.has(&Permission::new(verb(level), resource, namespace).named(object)).await? {
            return Ok(Some(level));
        }
    }
    Ok(None)
}

fn check(applications: &[String]) -> Result<(), Error> {
    for application in applications {
        Application::new(application.as_str())?;
    }
    let bytes: usize = applications.iter().map(String::len).sum();
    if applications.len() <= APPLICATIONS_MAX && bytes <= APPLICATIONS_BYTES_MAX {
        return Ok(());
    }
    let message = format!(
        "{} applications with {bytes} bytes: use at most {APPLICATIONS_MAX} with {APPLICATIONS_BYTES_MAX} bytes per \
         client, or get the permission for all applications of the group",
        applications.len()
    );
    Err(Error::new(ErrorCode::Invalid, message))
}

/// The verb that corresponds to [`AccessLevel::verb`].
const fn verb(level: AccessLevel) -> Verb {
    match level {
        AccessLevel::Read => Verb::Get,
        AccessLevel::Write => Verb::Update,
        AccessLevel::Administer => Verb::Delete,
    }
}
