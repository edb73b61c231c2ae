//! Authentication and authorization of clients by the API server.

use std::time::Duration;

use k8s_openapi::api::authentication::v1::{TokenReview, TokenReviewSpec};
use k8s_openapi::api::authorization::v1::{ResourceAttributes, SubjectAccessReview, SubjectAccessReviewSpec};
use k8s_openapi::api::certificates::v1::CertificateSigningRequest;
use k8s_openapi::jiff::Timestamp;
use kube::api::{ListParams, PostParams};
use kube::{Api, Client, Resource as _};
use synod_api::login;
use synod_api::v1alpha1::PartitionGroup;
use synod_types::{CONTROLLER_TOKEN_AUDIENCE, Error, ErrorCode};

use synod_controller::service::{Permission, Reviews, User};

use super::logins;

/// Timeout of a review.
const TIMEOUT: Duration = Duration::from_secs(4);

/// Uses `TokenReview` or a login to authenticate clients, and `SubjectAccessReview` to authorize them.
pub(super) struct ClusterReviews {
    tokens: Api<TokenReview>,
    logins: Api<CertificateSigningRequest>,
    access: Api<SubjectAccessReview>,
}

impl ClusterReviews {
    pub(super) fn new(client: &Client) -> Self {
        Self {
            tokens: Api::all(client.clone()),
            logins: Api::all(client.clone()),
            access: Api::all(client.clone()),
        }
    }
}

#[tonic::async_trait]
impl Reviews for ClusterReviews {
    async fn identify(&self, token: &str) -> Result<Option<User>, Error> {
        if let Some(signer) = login::signer_name(token) {
            let parameters = ListParams::default().fields(&format!("spec.signerName={signer}"));
            let requests = within_timeout("authenticate the user", self.logins.list(&parameters)).await?;
            return Ok(logins::user_of(&signer, requests.items, Timestamp::now()));
        }
        let audience = CONTROLLER_TOKEN_AUDIENCE.to_owned();
        let spec = TokenReviewSpec { token: token.to_owned(), audiences: Some(vec![audience.clone()]) };
        let review = TokenReview { spec, ..TokenReview::default() };
        let parameters = PostParams::default();
        let review =
            within_timeout("authenticate the client", self.tokens.create(&parameters, &review)).await?;
        let status = review.status.unwrap_or_default();
        // An authenticator that ignores audiences returns none.
        let is_for_controller = status.audiences.is_some_and(|audiences| audiences.contains(&audience));
        let user = status.user.filter(|_| status.authenticated == Some(true) && is_for_controller);
        Ok(user.map(|user| User {
            name: user.username.unwrap_or_default(),
            uid: user.uid.unwrap_or_default(),
            groups: user.groups.unwrap_or_default(),
            extra: user.extra.unwrap_or_default(),
        }))
    }

    async fn allows(&self, user: &User, permission: &Permission) -> Result<bool, Error> {
        let (resource, subresource) = permission.resource.parts();
        let non_empty = |text: &str| Some(text.to_owned()).filter(|text| !text.is_empty());
        let spec = SubjectAccessReviewSpec {
            user: non_empty(&user.name),
            uid: non_empty(&user.uid),
            groups: Some(user.groups.clone()),
            extra: Some(user.extra.clone()),
            resource_attributes: Some(ResourceAttributes {
                group: Some(PartitionGroup::group(&()).into_owned()),
                version: Some(PartitionGroup::version(&()).into_owned()),
                resource: Some(resource.to_owned()),
                subresource: subresource.map(str::to_owned),
                verb: Some(permission.verb.as_str().to_owned()),
                namespace: non_empty(&permission.namespace),
                name: non_empty(&permission.name),
                ..ResourceAttributes::default()
            }),
            non_resource_attributes: None,
        };
        let review = SubjectAccessReview { spec, ..SubjectAccessReview::default() };
        let parameters = PostParams::default();
        let review = within_timeout("authorize the client", self.access.create(&parameters, &review)).await?;
        Ok(review.status.is_some_and(|status| status.allowed && status.denied != Some(true)))
    }
}

/// Awaits a review, with a timeout. `purpose` is for the error message.
async fn within_timeout<T>(
    purpose: &str,
    review: impl Future<Output = Result<T, kube::Error>> + Send,
) -> Result<T, Error> {
    let problem = match tokio::time::timeout(TIMEOUT, review).await {
        Ok(Ok(review)) => return Ok(review),
        Ok(Err(error)) => error.to_string(),
        Err(_) => format!("no response within {TIMEOUT:?}"),
    };
    tracing::warn!(purpose, error = problem, "review by the API server failed");
    let message = format!("cannot {purpose} with the API server: {problem}");
    Err(Error::new(ErrorCode::Unavailable, message))
}
