//! Who has sent a call: the user of its token, or of its client certificate.
//!
//! ```text
//!   Authenticate ──► token: user and index, signed ──► any node ──► Identity in the request ──► keyspace: permissions
//! ```
//!
//! A token is not stored anywhere: every node can verify it with a key from the keyspace. The keyspace rejects it if the
//! password was changed after that index. So while users are disabled, nothing is checked here either.

use std::collections::HashMap;
use std::sync::{Arc, OnceLock};
use std::time::{Duration, SystemTime};

use aws_lc_rs::hmac;
use axum::http::HeaderMap;
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use parking_lot::Mutex;
use synod_node::{Primitive, client_common_name};
use synod_proto::keyspace::v1::{GetCredentialsRequest, GetCredentialsResponse, Identity};
use synod_proto::primitive::v1::command::Operation as Write;
use synod_proto::primitive::v1::query::Operation as Read;
use synod_proto::primitive::v1::scan::Operation as Scan;
use synod_types::{Error, ErrorCode, Index};
use tonic::Request;
use tonic::metadata::{AsciiMetadataValue, MetadataMap};

/// How long a token is valid on every node.
const LIFETIME: Duration = Duration::from_secs(24 * 3_600);

/// How long each use keeps a token valid on one node, as in etcd. Some clients never authenticate again.
const EXTENSION: Duration = Duration::from_secs(300);

/// Maximum number of tokens that a node extends. Further ones expire.
const EXTENDED_MAX: usize = 65_536;

/// Size of a signature.
const TAG_BYTES: usize = 32;

/// What a node needs to verify tokens.
#[derive(Default)]
pub(super) struct TokenKey {
    /// The latest key that the keyspace had. Any node can have an older one.
    latest: Mutex<Option<hmac::Key>>,
    extended: Mutex<Extended>,
}

/// The tokens in use beyond their lifetime. Times are in seconds since 1970.
#[derive(Default)]
struct Extended {
    /// When each expires, by its signature.
    ends: HashMap<[u8; TAG_BYTES], u64>,
    pruned_at: u64,
}

impl Extended {
    /// Extends a token unless it has expired. Returns whether it is valid.
    fn accept(&mut self, tag: &[u8; TAG_BYTES], expires: u64, now: u64) -> bool {
        if now.abs_diff(self.pruned_at) >= EXTENSION.as_secs() {
            self.ends.retain(|_, end| now < *end);
            self.pruned_at = now;
        }
        let end = self.ends.get(tag).copied();
        let is_valid = now < end.unwrap_or(expires);
        if is_valid && (end.is_some() || self.ends.len() < EXTENDED_MAX) {
            self.ends.insert(*tag, now + EXTENSION.as_secs());
        }
        is_valid
    }
}

/// What a client has proven its identity with.
#[derive(Clone)]
pub(super) enum Credentials {
    Nothing,
    /// A client certificate with this common name.
    Certificate(Arc<str>),
    Token(Arc<Token>),
}

/// The token of a call.
pub(super) struct Token {
    text: String,
    key: Arc<TokenKey>,
    /// The keyspace, with all permissions.
    keyspace: Primitive,
    /// The identity, after the token was verified.
    verified: OnceLock<Identity>,
}

/// Reads the key for tokens, and the hash of a user's password.
pub(super) async fn credentials(
    keyspace: &Primitive,
    user: String,
) -> Result<(GetCredentialsResponse, Index), Error> {
    let request = Read::KeyspaceGetCredentials(GetCredentialsRequest { user });
    keyspace.with_new_deadline().read(request).await
}

fn now() -> u64 {
    SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default().as_secs()
}

/// Creates a token for a user whose password was checked at an index.
pub(super) fn sign(key: &[u8], user: &str, checked: Index) -> String {
    let content = format!("{}.{}.{user}", checked.get(), now().saturating_add(LIFETIME.as_secs()));
    let tag = hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, key), content.as_bytes());
    URL_SAFE_NO_PAD.encode([tag.as_ref(), content.as_bytes()].concat())
}

impl TokenKey {
    /// Verifies a token. Returns `None` if it is invalid or has expired.
    fn verify(&self, token: &str, now: u64) -> Option<Identity> {
        let key = self.latest.lock().clone()?;
        let token = URL_SAFE_NO_PAD.decode(token).ok()?;
        let (tag, content) = token.split_first_chunk::<TAG_BYTES>()?;
        hmac::verify(&key, content, tag).ok()?;
        let mut parts = std::str::from_utf8(content).ok()?.splitn(3, '.');
        let (checked_index, expires) = (parts.next()?.parse().ok()?, parts.next()?.parse::<u64>().ok()?);
        let user = parts.next()?.to_owned();
        let is_valid = now + EXTENSION.as_secs() <= expires || self.extended.lock().accept(tag, expires, now);
        is_valid.then_some(Identity { user, checked_index })
    }
}

/// A header that most calls lack, by its lowercase name. A pass over their few names costs less than parsing and hashing one.
pub(super) fn rare_header<'a>(metadata: &'a MetadataMap, name: &str) -> Option<&'a AsciiMetadataValue> {
    let headers: &HeaderMap = metadata.as_ref();
    if headers.keys().any(|key| key.as_str() == name) { metadata.get(name) } else { None }
}

impl Credentials {
    /// The credentials of a call.
    pub(super) fn of<T>(request: &Request<T>, keyspace: &Primitive, key: &Arc<TokenKey>) -> Self {
        let metadata = request.metadata();
        // Clients of the JSON gateway use the second name.
        let token = rare_header(metadata, "token").or_else(|| rare_header(metadata, "authorization"));
        if let Some(token) = token.and_then(|token| token.to_str().ok()).filter(|token| !token.is_empty()) {
            let text = token.strip_prefix("Bearer ").unwrap_or(token).to_owned();
            let (key, keyspace) = (key.clone(), keyspace.clone());
            return Self::Token(Arc::new(Token { text, key, keyspace, verified: OnceLock::new() }));
        }
        client_common_name(request.extensions()).map_or(Self::Nothing, Self::Certificate)
    }

    /// The identity for a request to the keyspace, which rejects it if users are enabled and it is not valid.
    pub(super) fn identity(&self) -> Identity {
        match self {
            Self::Nothing => Identity::default(),
            Self::Certificate(name) => Identity { user: name.as_ref().into(), checked_index: 0 },
            Self::Token(token) => token.identity(),
        }
    }

    /// Reads the key for tokens again after the keyspace has rejected an identity. Returns the new identity if it is another one.
    pub(super) async fn renewed(&self, rejected: &Identity) -> Result<Option<Identity>, Error> {
        let Self::Token(token) = self else { return Ok(None) };
        let (current, _) = credentials(&token.keyspace, String::new()).await?;
        // There is no key while users are disabled. Anyone could sign a token with an empty one.
        let key = Some(current.token_key).filter(|key| !key.is_empty());
        *token.key.latest.lock() = key.map(|key| hmac::Key::new(hmac::HMAC_SHA256, &key));
        Ok(Some(token.identity()).filter(|identity| identity != rejected))
    }
}

impl Token {
    fn identity(&self) -> Identity {
        if let Some(verified) = self.verified.get() {
            return verified.clone();
        }
        match self.key.verify(&self.text, now()) {
            Some(identity) => self.verified.get_or_init(|| identity).clone(),
            // Stands for an invalid token.
            None => Identity { user: String::new(), checked_index: 1 },
        }
    }
}

/// Adds the identity of the client to a write.
pub(super) fn add_to_write(write: &mut Write, identity: Identity) -> Result<(), Error> {
    let place = match write {
        Write::KeyspaceTransact(request) => &mut request.identity,
        Write::KeyspaceCompact(request) => &mut request.identity,
        Write::KeyspaceGrantLease(request) => &mut request.identity,
        Write::KeyspaceRenewLeases(request) => &mut request.identity,
        Write::KeyspaceRevokeLease(request) => &mut request.identity,
        Write::KeyspaceChangeUsers(request) => &mut request.identity,
        _ => return Err(unchecked()),
    };
    *place = Some(identity);
    Ok(())
}

/// Adds the identity of the client to a read.
pub(super) fn add_to_read(read: &mut Read, identity: Identity) -> Result<(), Error> {
    let place = match read {
        Read::KeyspaceRange(request) => &mut request.identity,
        Read::KeyspaceChanges(request) => &mut request.identity,
        Read::KeyspaceGetLease(request) => &mut request.identity,
        Read::KeyspaceListLeases(request) => &mut request.identity,
        Read::KeyspaceCheckIdentity(request) => &mut request.identity,
        Read::KeyspaceGetUser(request) => &mut request.identity,
        Read::KeyspaceGetRole(request) => &mut request.identity,
        Read::KeyspaceListUsers(request) => &mut request.identity,
        Read::KeyspaceExport(request) => &mut request.identity,
        _ => return Err(unchecked()),
    };
    *place = Some(identity);
    Ok(())
}

/// Adds the identity of the client to a scan.
pub(super) fn add_to_scan(scan: &mut Scan, identity: Identity) -> Result<(), Error> {
    let place = match scan {
        Scan::KeyspaceRange(request) => &mut request.identity,
        Scan::KeyspaceTransact(request) => &mut request.identity,
        Scan::MapList(_) | Scan::SetList(_) => return Err(unchecked()),
    };
    *place = Some(identity);
    Ok(())
}

/// The keyspace does not check the permissions of other operations, so clients must not use them.
fn unchecked() -> Error {
    Error::new(ErrorCode::NotSupported, "this operation is not supported for etcd clients")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn key(key: &[u8]) -> TokenKey {
        TokenKey { latest: Mutex::new(Some(hmac::Key::new(hmac::HMAC_SHA256, key))), ..Default::default() }
    }

    #[test]
    fn token_is_valid_only_with_its_key_and_unchanged() {
        let token = sign(b"one", "a.b", Index(7));
        let identity = Identity { user: "a.b".to_owned(), checked_index: 7 };
        assert_eq!(key(b"one").verify(&token, now()), Some(identity));
        assert_eq!(key(b"other").verify(&token, now()), None);
        let other = URL_SAFE_NO_PAD.encode(b"x".repeat(60));
        for invalid in ["", "x", &token[1..], &other] {
            assert_eq!(key(b"one").verify(invalid, now()), None, "{invalid}");
        }
    }

    #[test]
    fn rare_header_equals_the_plain_lookup() {
        let names = ["token", "authorization", "hasleader", "token", "tokens"];
        for subset in 0..1_u32 << names.len() {
            let mut metadata = MetadataMap::new();
            for (bit, name) in (0_u32..).zip(names).filter(|(bit, _)| (subset >> *bit) & 1 == 1) {
                metadata.append(name, AsciiMetadataValue::from(bit));
            }
            for name in names {
                assert_eq!(rare_header(&metadata, name), metadata.get(name), "{name} in {subset:b}");
            }
        }
    }

    #[test]
    fn token_expires() {
        let (token, day) = (sign(b"key", "alice", Index(7)), LIFETIME.as_secs());
        assert!(key(b"key").verify(&token, now() + day - 200).is_some());
        assert_eq!(key(b"key").verify(&token, now() + day), None);
    }

    #[test]
    fn bug_token_stays_valid_while_it_is_used() {
        let (key, token, mut time) = (key(b"key"), sign(b"key", "alice", Index(7)), now());
        for call in 0..1_000 {
            time += EXTENSION.as_secs() - 1;
            assert!(key.verify(&token, time).is_some(), "{call}");
        }
        for late in [0, 1] {
            assert_eq!(key.verify(&token, time + EXTENSION.as_secs() + late), None);
        }
    }

    #[test]
    fn full_table_keeps_the_tokens_in_use_and_frees_the_others() {
        let tag = |number: usize| <[u8; TAG_BYTES]>::try_from(format!("{number:032}").as_bytes()).unwrap();
        let mut extended = Extended::default();
        assert!((0..=EXTENDED_MAX).all(|number| extended.accept(&tag(number), 10, 9)));
        assert!(!extended.accept(&tag(EXTENDED_MAX), 10, 10));
        assert!(extended.accept(&tag(0), 10, 200) && extended.accept(&tag(0), 10, 400));
        assert_eq!(extended.ends.len(), 1);
    }
}
