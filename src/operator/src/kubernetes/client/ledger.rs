//! The ledger of a group: which certificate each client has, and which earlier ones are revoked. Pure.
//!
//! It is an entry of the Secret with the CA, so it lasts as long as the certificates. A client needs no finalizer: the ledger
//! shows that it is gone, also to an operator that was down at the time.
//!
//! Invariants:
//! - A certificate is signed only with a time of issue and a scope that the stored ledger has.
//! - The times of issue of a name increase, and revocations refer to these times. So they do not depend on clocks.
//! - A revocation ends only when its certificates have expired.

use std::collections::{BTreeMap, BTreeSet};

use k8s_openapi::ByteString;
use k8s_openapi::api::core::v1::Secret;
use serde::{Deserialize, Serialize};
use synod_controller::revocations::Credential;
use synod_grants::ClientIdentity;
use synod_proto::access::v1::{CallerKind, Revocation};

use super::permissions::Permissions;
use crate::kubernetes::certificates::{CERTIFICATE_SECONDS, PROPAGATION_SECONDS};

/// The entry of the Secret. PERSISTED.
pub(crate) const LEDGER: &str = "clients.json";

/// Maximum number of clients of a group.
pub(super) const CLIENTS_MAX: usize = 1_000;

/// Maximum number of names of clients and of revoked clients. The list of a node also needs space for those in the spec.
pub(super) const NAMES_MAX: usize = 3_500;

/// Maximum size of the permissions of all clients. A Secret has at most 1 MiB.
const PERMISSIONS_BYTES_MAX: usize = 256 << 10;

/// Age at which a certificate is renewed.
pub(super) const RENEWAL_SECONDS: i64 = CERTIFICATE_SECONDS / 3 * 2;

/// By how much clocks can differ.
pub(super) const SKEW_SECONDS: i64 = 3_600;

/// How long a Secret that cannot be written can delay the revocation of removed permissions.
pub(super) const DELIVERY_SECONDS: i64 = 3_600;

/// All times are seconds since 1970.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Ledger {
    pub(crate) clients: BTreeMap<String, Entry>,
    /// For each name, the certificates that were issued before this time are revoked.
    pub(super) revoked: BTreeMap<String, i64>,
}

/// The current certificate of a client.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Entry {
    pub(crate) uid: String,
    generation: i64,
    pub(super) permissions: Permissions,
    pub(super) issued_at: i64,
    /// Certificates from before this time have removed permissions. Their revocation waits until the Secret has a later one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    wider_before: Option<i64>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    scheduled: Option<Scheduled>,
}

/// A revocation that waits until the pods have a new Secret.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Scheduled {
    before: i64,
    at: i64,
}

/// A `GroupClient` in the cache.
#[derive(Clone, Debug)]
pub(crate) struct Declared {
    pub(crate) name: String,
    pub(crate) uid: String,
    pub(super) generation: i64,
    pub(super) permissions: Permissions,
    /// Whether a certificate can have these permissions.
    pub(super) is_valid: bool,
    /// When the certificate in its Secret was issued.
    pub(super) delivered: Option<i64>,
}

/// What the next version of a ledger follows from.
pub(crate) struct Facts<'a> {
    pub(crate) declared: &'a [Declared],
    /// The UIDs of the clients whose deletion the API server has confirmed.
    pub(crate) deleted: &'a BTreeSet<String>,
    /// Whether admission checks the authors of clients.
    pub(crate) has_policy: bool,
    /// The revocations in the spec of the group.
    pub(crate) of_spec: &'a [Revocation],
    /// The revocations that nodes have. The ledger lacks some if its Secret was deleted, or restored from a backup.
    pub(crate) of_nodes: &'a [Revocation],
    pub(crate) now: i64,
}

impl Ledger {
    /// The ledger in the Secret with the CA. Empty if it is missing or invalid.
    pub(crate) fn read(secret: &Secret) -> Self {
        let bytes = secret.data.as_ref().and_then(|data| data.get(LEDGER));
        bytes.and_then(|bytes| serde_json::from_slice(&bytes.0).ok()).unwrap_or_default()
    }

    pub(crate) fn write(&self, secret: &mut Secret) -> serde_json::Result<()> {
        secret.data.get_or_insert_default().insert(LEDGER.to_owned(), ByteString(serde_json::to_vec(self)?));
        Ok(())
    }

    /// The entries for the list of the nodes.
    pub(crate) fn revocations(&self) -> impl Iterator<Item = Revocation> {
        self.revoked.iter().map(|(name, before)| Revocation {
            kind: CallerKind::Client.into(),
            name: name.clone(),
            issued_before_ms: milliseconds(*before),
            since_ms: 0,
        })
    }

    /// Whether a client asks for a permission that its certificate lacks.
    pub(crate) fn is_exceeded_by(&self, client: &Declared) -> bool {
        let entry = self.clients.get(&client.name).filter(|entry| entry.uid == client.uid);
        entry.is_none_or(|entry| !entry.permissions.includes(&client.permissions))
    }

    /// Whether a client can get these permissions within the limits of a group.
    pub(super) fn has_room(&self, name: &str, permissions: &Permissions) -> bool {
        let others = || self.clients.iter().filter(|(other, _)| *other != name);
        let bytes: usize = others().map(|(_, entry)| entry.permissions.bytes()).sum();
        let has_place =
            self.clients.len() < CLIENTS_MAX && self.clients.len() + self.revoked.len() < NAMES_MAX;
        (has_place || self.clients.contains_key(name)) && bytes + permissions.bytes() <= PERMISSIONS_BYTES_MAX
    }

    pub(crate) fn next(&self, facts: &Facts<'_>) -> Self {
        let (mut next, now) = (self.clone(), facts.now);
        for (name, entry) in self.clients.iter().filter(|(_, entry)| facts.deleted.contains(&entry.uid)) {
            next.clients.remove(name);
            next.revoke(name, entry.issued_at + 1);
        }
        for entry in facts.of_nodes.iter().filter(|entry| entry.kind() == CallerKind::Client) {
            let before = (entry.issued_before_ms / 1_000).cast_signed();
            let has_place = next.revoked.len() < NAMES_MAX || next.revoked.contains_key(&entry.name);
            if has_place && before <= now + SKEW_SECONDS {
                next.revoke(&entry.name, before);
            }
        }
        for client in facts.declared.iter().filter(|client| !facts.deleted.contains(&client.uid)) {
            next.follow(client, facts);
        }
        for (name, entry) in &mut next.clients {
            let delivered = || facts.declared.iter().find(|it| it.uid == entry.uid)?.delivered;
            let delivered = entry.wider_before.and_then(|_| delivered());
            if let Some(before) = entry.due_revocation(delivered, now) {
                let revoked = next.revoked.entry(name.clone()).or_default();
                *revoked = before.max(*revoked);
            }
        }
        next.revoked.retain(|_, before| now <= *before + CERTIFICATE_SECONDS + SKEW_SECONDS);
        next
    }

    fn revoke(&mut self, name: &str, before: i64) {
        let revoked = self.revoked.entry(name.to_owned()).or_default();
        *revoked = before.max(*revoked);
    }

    /// Records a new certificate for a client if it needs one.
    fn follow(&mut self, client: &Declared, facts: &Facts<'_>) {
        let Declared { name, uid, generation, permissions: declared, .. } = client;
        let current = self.clients.get(name);
        // The cache is out of date.
        if current.is_some_and(|entry| entry.uid != *uid || entry.generation > *generation) {
            return;
        }
        let may_get = || client.is_valid && facts.has_policy && self.has_room(name, declared);
        let permissions = match current {
            _ if self.is_exceeded_by(client) && may_get() => declared.clone(),
            // Also a change that cannot add permissions removes some.
            Some(entry) => entry.permissions.intersection(declared),
            None => return,
        };
        let revoked_before = self.revoked.get(name).copied().unwrap_or(0);
        let issued_at = facts.now.max(revoked_before).max(current.map_or(0, |entry| entry.issued_at + 1));
        let (uid, generation) = (uid.clone(), *generation);
        let mut next = Entry { uid, generation, permissions, issued_at, wider_before: None, scheduled: None };
        if let Some(entry) = current {
            let is_due = entry.permissions != next.permissions
                || facts.now >= entry.issued_at + RENEWAL_SECONDS
                || entry.issued_at < revoked_before
                || is_revoked(name, entry.issued_at, facts.of_spec)
                    && !is_revoked(name, issued_at, facts.of_spec);
            let is_narrowed = !next.permissions.includes(&entry.permissions);
            next.issued_at = if is_due { issued_at } else { entry.issued_at };
            next.wider_before = is_narrowed.then_some(issued_at).or(entry.wider_before);
            next.scheduled = entry.scheduled;
        }
        self.clients.insert(name.clone(), next);
    }
}

impl Entry {
    pub(super) fn identity(&self, group: &str, name: &str) -> ClientIdentity {
        self.permissions.identity(group, name, milliseconds(self.issued_at))
    }

    /// Whether earlier certificates with removed permissions are still valid.
    pub(super) const fn has_wider_certificates(&self) -> bool {
        self.wider_before.is_some() || self.scheduled.is_some()
    }

    /// Schedules the revocation of certificates with removed permissions, and returns one that is due. A further change does not
    /// postpone one that is scheduled.
    fn due_revocation(&mut self, delivered: Option<i64>, now: i64) -> Option<i64> {
        let due = self.scheduled.take_if(|scheduled| scheduled.at <= now);
        let is_delivered = |before: &mut i64| delivered >= Some(*before) || now >= *before + DELIVERY_SECONDS;
        if self.scheduled.is_none() {
            let before = self.wider_before.take_if(is_delivered);
            self.scheduled = before.map(|before| Scheduled { before, at: now + PROPAGATION_SECONDS });
        }
        due.map(|scheduled| scheduled.before)
    }
}

/// Whether a list revokes a certificate of a client.
pub(super) fn is_revoked(name: &str, issued_at: i64, list: &[Revocation]) -> bool {
    let credential = Credential { kind: CallerKind::Client, name, issued_ms: milliseconds(issued_at) };
    list.iter().any(|entry| credential.is_revoked_by(entry))
}

const fn milliseconds(seconds: i64) -> u64 {
    seconds.cast_unsigned().saturating_mul(1_000)
}
