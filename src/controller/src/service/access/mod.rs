//! Authentication and authorization. Every call is checked before anything is looked up.
//!
//! ```text
//!   authorization: Bearer … ──► identify ──► Caller ──► check(Permission) ──► the call
//!                                  │                        │
//!                                  └─────── TtlCache ◄──────┘
//!                                              │
//!                                           Reviews: TokenReview, SubjectAccessReview
//! ```
//!
//! Invariants:
//! - Access requires a positive review. If a review fails, the caller gets a retryable error.
//! - Positive results are cached for at most 30 seconds, negative ones for 5 seconds. The number of entries is
//!   limited.
//! - Tokens are cached as SHA-256 hashes and never appear in logs or errors.
//! - The number of concurrent reviews is limited, in total and for each token.
//!
//! Out of scope: how reviews are made ([`Reviews`]), and which permission a call requires.

mod permission;
mod ttl_cache;

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, HashMap};
use std::sync::{Arc, Weak};
use std::time::Duration;

use parking_lot::Mutex;
use synod_types::{Error, ErrorCode};
use tokio::sync::Semaphore;
use tonic::metadata::MetadataMap;

pub use self::permission::{Permission, Resource, Verb};
pub use self::ttl_cache::TtlCache;

/// How long valid tokens and granted permissions are cached.
const GRANTED_TTL: Duration = Duration::from_secs(30);

/// How long invalid tokens and denied permissions are cached. Short, so that new permissions take effect quickly.
const DENIED_TTL: Duration = Duration::from_secs(5);

/// Maximum number of cached tokens, and of cached permissions.
const ENTRIES_MAX: usize = 8_192;

/// Maximum number of concurrent reviews. Further ones wait.
const REVIEWS_MAX: usize = 32;

/// Maximum number of concurrent reviews for one token, so that a caller cannot delay others.
const TOKEN_REVIEWS_MAX: usize = 4;

/// How often the permission of an open watch is checked again. Each check takes two reviews per token. So 1,000 pods
/// with open watches cause about 30 requests per second to the API server.
const RECHECK_INTERVAL: Duration = Duration::from_secs(60);

/// The user of a token.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct User {
    /// The name, for example `system:serviceaccount:NAMESPACE:NAME`.
    pub name: String,
    /// Distinguishes users with the same name.
    pub uid: String,
    /// The groups of the user.
    pub groups: Vec<String>,
    /// Additional attributes from the authenticator.
    pub extra: BTreeMap<String, Vec<String>>,
}

/// Authenticates tokens and authorizes users.
#[tonic::async_trait]
pub trait Reviews: Send + Sync + 'static {
    /// Returns the user of a token, or `None` if the token is invalid.
    ///
    /// # Errors
    /// A retryable error if the review fails.
    async fn identify(&self, token: &str) -> Result<Option<User>, Error>;

    /// Returns whether a user has a permission.
    ///
    /// # Errors
    /// As [`Reviews::identify`].
    async fn allows(&self, user: &User, permission: &Permission) -> Result<bool, Error>;
}

/// Access control for the controller service. Cloning is cheap, and clones share their caches.
#[derive(Clone)]
pub struct Access {
    reviewed: Option<Arc<Reviewed>>,
}

type TokenHash = [u8; 32];

struct Reviewed {
    reviews: Box<dyn Reviews>,
    review_slots: Semaphore,
    /// The slots of the tokens with reviews in progress.
    token_slots: Mutex<HashMap<TokenHash, Weak<Semaphore>>>,
    users: TtlCache<TokenHash, Option<Arc<User>>>,
    permissions: TtlCache<(TokenHash, Permission), bool>,
}

/// The client that sent a request.
#[derive(Clone)]
pub struct Caller {
    /// `None` if access control is disabled.
    authenticated: Option<Authenticated>,
}

#[derive(Clone)]
struct Authenticated {
    reviewed: Arc<Reviewed>,
    token: Arc<str>,
    hash: TokenHash,
    user: Arc<User>,
}

impl Access {
    /// Disables access control: every call is allowed, without authentication.
    pub const fn open() -> Self {
        Self { reviewed: None }
    }

    /// Requires a valid token and allows what `reviews` permits.
    pub fn reviewed(reviews: impl Reviews) -> Self {
        let reviewed = Reviewed {
            reviews: Box::new(reviews),
            review_slots: Semaphore::new(REVIEWS_MAX),
            token_slots: Mutex::default(),
            users: TtlCache::new(ENTRIES_MAX),
            permissions: TtlCache::new(ENTRIES_MAX),
        };
        Self { reviewed: Some(Arc::new(reviewed)) }
    }

    /// Whether access control is disabled.
    pub const fn is_open(&self) -> bool {
        self.reviewed.is_none()
    }

    /// Authenticates the caller.
    ///
    /// # Errors
    /// [`ErrorCode::Unauthenticated`] if the token is missing or invalid. A retryable error if the review fails.
    pub async fn identify(&self, metadata: &MetadataMap) -> Result<Caller, Error> {
        let Some(reviewed) = &self.reviewed else { return Ok(Caller { authenticated: None }) };
        let token: Arc<str> = bearer(metadata)?.into();
        let hash = hash(&token);
        let user = reviewed.identify(&token, hash).await?;
        Ok(Caller { authenticated: Some(Authenticated { reviewed: reviewed.clone(), token, hash, user }) })
    }
}

impl Caller {
    /// Checks that the caller has a permission.
    ///
    /// # Errors
    /// [`ErrorCode::Forbidden`], with the missing permission and the command that grants it. A retryable error if the
    /// review fails.
    pub async fn check(&self, permission: &Permission) -> Result<(), Error> {
        if self.has(permission).await? {
            return Ok(());
        }
        Err(Error::new(ErrorCode::Forbidden, permission.denial_message(self.name())))
    }

    /// Whether the caller has a permission.
    ///
    /// # Errors
    /// A retryable error if the review fails.
    pub(super) async fn has(&self, permission: &Permission) -> Result<bool, Error> {
        match &self.authenticated {
            Some(Authenticated { reviewed, hash, user, .. }) => {
                reviewed.allows(*hash, user, permission).await
            }
            None => Ok(true),
        }
    }

    /// Whether access control is disabled, so that the caller has not authenticated.
    pub(super) const fn is_anonymous(&self) -> bool {
        self.authenticated.is_none()
    }

    /// The name of the user.
    pub(super) fn name(&self) -> &str {
        self.authenticated.as_ref().map_or("anonymous", |authenticated| &authenticated.user.name)
    }

    /// Returns when the permission is revoked or the token is no longer valid. Failed reviews are ignored.
    pub async fn until_revoked(self, permission: Permission) {
        loop {
            let Some(Authenticated { reviewed, token, hash, .. }) = &self.authenticated else {
                return std::future::pending().await;
            };
            tokio::time::sleep(RECHECK_INTERVAL).await;
            let checked = async {
                let user = reviewed.identify(token, *hash).await?;
                reviewed.allows(*hash, &user, &permission).await
            };
            match checked.await {
                Ok(false) => return,
                Err(error) if error.code() == ErrorCode::Unauthenticated => return,
                Ok(true) | Err(_) => {}
            }
        }
    }
}

impl Reviewed {
    /// Waits until a review for a token can start. Drop the result when the review is done.
    async fn slots(&self, hash: TokenHash) -> impl Send {
        // The slot of the token comes first: otherwise its waiting calls would use all other slots.
        let of_token = self.slots_of(hash).acquire_owned().await;
        (of_token, self.review_slots.acquire().await)
    }

    fn slots_of(&self, hash: TokenHash) -> Arc<Semaphore> {
        let mut known = self.token_slots.lock();
        if let Some(slots) = known.get(&hash).and_then(Weak::upgrade) {
            return slots;
        }
        known.retain(|_, slots| slots.strong_count() > 0);
        let slots = Arc::new(Semaphore::new(TOKEN_REVIEWS_MAX));
        known.insert(hash, Arc::downgrade(&slots));
        slots
    }

    async fn identify(&self, token: &str, hash: TokenHash) -> Result<Arc<User>, Error> {
        let user = match self.users.get(&hash) {
            Some(user) => user,
            None => {
                let _slots = self.slots(hash).await;
                let user = self.reviews.identify(token).await?.map(Arc::new);
                self.users.put(hash, user.clone(), if user.is_some() { GRANTED_TTL } else { DENIED_TTL });
                user
            }
        };
        let invalid = "the token is invalid or has expired: create a new one, for example with \
                       SYNOD_TOKEN=$(kubectl create token NAME --audience=synod.dev)";
        user.ok_or_else(|| Error::new(ErrorCode::Unauthenticated, invalid))
    }

    async fn allows(&self, hash: TokenHash, user: &User, permission: &Permission) -> Result<bool, Error> {
        let key = (hash, permission.clone());
        if let Some(allowed) = self.permissions.get(&key) {
            return Ok(allowed);
        }
        let _slots = self.slots(hash).await;
        let allowed = self.reviews.allows(user, permission).await?;
        self.permissions.put(key, allowed, if allowed { GRANTED_TTL } else { DENIED_TTL });
        Ok(allowed)
    }
}

/// The bearer token of a request.
fn bearer(metadata: &MetadataMap) -> Result<&str, Error> {
    let missing = "the request has no token: send the token of a ServiceAccount as \"authorization: Bearer \
                   TOKEN\". In a pod, the client does this automatically if a token with the audience synod.dev is \
                   mounted at /var/run/secrets/synod.dev. Elsewhere, set SYNOD_TOKEN=$(kubectl create token NAME \
                   --audience=synod.dev)";
    let header = metadata.get("authorization").and_then(|header| header.to_str().ok()).unwrap_or_default();
    let (scheme, token) = header.split_once(' ').unwrap_or((header, ""));
    match token.trim() {
        token if !token.is_empty() && scheme.eq_ignore_ascii_case("bearer") => Ok(token),
        _ => Err(Error::new(ErrorCode::Unauthenticated, missing)),
    }
}

fn hash(token: &str) -> TokenHash {
    let digest = aws_lc_rs::digest::digest(&aws_lc_rs::digest::SHA256, token.as_bytes());
    digest.as_ref().try_into().unwrap_or_default()
}
