//! Authentication of users of `kubectl synod`. [`synod_api::login`] explains how they log in. Pure.

use k8s_openapi::api::certificates::v1::CertificateSigningRequest;
use k8s_openapi::jiff::Timestamp;
use synod_api::login::LIFETIME;
use synod_controller::service::User;

/// The user who has logged in with this signer name, unless the login has expired.
///
/// A user who can read requests can copy a signer name, but does not know its token. So requests of several users
/// authenticate none of them.
pub(super) fn user_of(
    signer: &str,
    requests: Vec<CertificateSigningRequest>,
    now: Timestamp,
) -> Option<User> {
    let created =
        |request: &CertificateSigningRequest| request.metadata.creation_timestamp.as_ref().map(|it| it.0);
    let name = requests.first()?.spec.username.clone()?;
    if requests.iter().any(|it| it.spec.signer_name != signer || it.spec.username.as_ref() != Some(&name)) {
        return None;
    }
    let newest = requests.into_iter().max_by_key(created)?;
    let is_current = now < created(&newest)?.checked_add(LIFETIME).ok()?;
    is_current.then(|| User {
        name,
        uid: newest.spec.uid.unwrap_or_default(),
        groups: newest.spec.groups.unwrap_or_default(),
        extra: newest.spec.extra.unwrap_or_default(),
    })
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    /// The groups of the user at noon, for requests with this user and time.
    fn groups(signer: &str, requests: &[(&str, &str)]) -> Option<Vec<String>> {
        let request = |(user, time): &(&str, &str)| {
            let spec = json!({"signerName": "s", "request": "", "username": user, "groups": [time]});
            let metadata = json!({"creationTimestamp": format!("2026-01-01T{time}:00Z")});
            serde_json::from_value(json!({"metadata": metadata, "spec": spec})).unwrap()
        };
        let noon = "2026-01-01T12:00:00Z".parse().unwrap();
        user_of(signer, requests.iter().map(request).collect(), noon).map(|user| user.groups)
    }

    #[test]
    fn login_requires_a_current_request_of_exactly_one_user() {
        assert_eq!(groups("s", &[("a", "11:01")]).unwrap(), ["11:01"]);
        assert_eq!(groups("s", &[("a", "11:30"), ("a", "09:00")]).unwrap(), ["11:30"]);
        assert_eq!(groups("s", &[]), None);
        assert_eq!(groups("s", &[("a", "11:00")]), None);
        assert_eq!(groups("s", &[("a", "09:00"), ("b", "11:59")]), None);
        assert_eq!(groups("other", &[("a", "11:59")]), None);
    }
}
