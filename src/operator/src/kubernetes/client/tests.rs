//! Tests of the ledger and of the Secret of a client.

use std::collections::{BTreeMap, BTreeSet};

use proptest::prelude::*;
use synod_api::v1alpha1::{ClientAccess, CommonMetadata};
use synod_proto::access::v1::{CallerKind, Revocation};

use super::ledger::{DELIVERY_SECONDS, Facts, SKEW_SECONDS};
use super::*;
use crate::kubernetes::certificates::{CERTIFICATE_SECONDS, PROPAGATION_SECONDS};

const NOW: i64 = 1_800_000_000;
const DAY: i64 = 24 * 3_600;
const NAME: &str = "cart";

fn permissions(access: Option<ClientAccess>, orders: Option<ClientAccess>) -> Permissions {
    Permissions::new(access, BTreeMap::from_iter(orders.map(|level| ("orders".to_owned(), level))))
}

fn all(access: ClientAccess) -> Permissions {
    permissions(Some(access), None)
}

#[test]
fn etcd_permission_is_in_the_certificate_and_no_other_permission_includes_it() {
    let mut spec = synod_api::v1alpha1::GroupClientSpec::default();
    (spec.access, spec.etcd) = (Some(ClientAccess::Read), Some(ClientAccess::Write));
    let with_etcd = Permissions::of(&spec);
    assert_eq!(with_etcd.identity("shop/main", NAME, 0).etcd, Some(synod_types::AccessLevel::Write));
    assert!(with_etcd.includes(&all(ClientAccess::Read)));
    assert!(!all(ClientAccess::Delete).includes(&with_etcd));
}

/// One name of a client, with every certificate that it has had.
#[derive(Default)]
struct World {
    now: i64,
    ledger: Ledger,
    client: Option<Declared>,
    deleted: BTreeSet<String>,
    lacks_policy: bool,
    is_secret_blocked: bool,
    of_spec: Vec<Revocation>,
    of_nodes: Vec<Revocation>,
    certificates: Vec<Entry>,
}

impl World {
    fn with(permissions: Permissions) -> Self {
        let mut world = Self { now: NOW, ..Self::default() };
        world.declare(permissions);
        world.reconcile();
        world
    }

    fn declare(&mut self, permissions: Permissions) {
        let (name, uid) = (NAME.to_owned(), format!("uid-{}", self.deleted.len()));
        let new = Declared {
            name,
            uid,
            generation: 0,
            permissions: permissions.clone(),
            is_valid: true,
            delivered: None,
        };
        let client = self.client.get_or_insert(new);
        (client.generation, client.permissions) = (client.generation + 1, permissions);
    }

    fn delete(&mut self) {
        self.deleted.extend(self.client.take().map(|client| client.uid));
    }

    /// Reconciles the group and the client until nothing changes.
    fn reconcile(&mut self) {
        for _ in 0..3 {
            self.ledger = self.next();
            self.of_nodes = self.ledger.revocations().collect();
            let entry = self.ledger.clients.get(NAME).filter(|_| !self.is_secret_blocked);
            if let Some((client, entry)) = self.client.as_mut().zip(entry)
                && client.delivered.replace(entry.issued_at) != Some(entry.issued_at)
            {
                self.certificates.push(entry.clone());
            }
        }
        assert_eq!(self.next(), self.ledger, "a settled ledger is not written");
        let mut secret = Secret::default();
        self.ledger.write(&mut secret).unwrap();
        assert_eq!(Ledger::read(&secret), self.ledger);
    }

    fn next(&self) -> Ledger {
        let Self { deleted, of_spec, of_nodes, now, .. } = self;
        let (declared, has_policy) = (self.client.as_slice(), !self.lacks_policy);
        self.ledger.next(&Facts { declared, deleted, has_policy, of_spec, of_nodes, now: *now })
    }

    fn wait(&mut self, seconds: i64) {
        self.now += seconds;
        self.reconcile();
    }

    fn accepted(&self) -> Vec<&Entry> {
        let list = [&self.of_nodes[..], &self.of_spec].concat();
        let is_accepted = |it: &&Entry| {
            self.now <= it.issued_at + CERTIFICATE_SECONDS && !is_revoked(NAME, it.issued_at, &list)
        };
        self.certificates.iter().filter(is_accepted).collect()
    }
}

#[derive(Clone, Debug)]
enum Event {
    Declare(Permissions),
    Delete,
    /// Without an operator. A negative time is an operator with another clock.
    Pass(i64),
    Reconcile,
    SetPolicy(bool),
    BlockSecret(bool),
}

fn event() -> impl Strategy<Value = Event> {
    let level = || {
        prop::option::of(prop::sample::select(
            &[ClientAccess::Read, ClientAccess::Write, ClientAccess::Delete][..],
        ))
    };
    prop_oneof![
        3 => (level(), level()).prop_map(|(access, orders)| Event::Declare(permissions(access, orders))),
        1 => Just(Event::Delete),
        3 => prop::sample::select(&[-20, 1, 400, 4_000, 14 * DAY, 70 * DAY][..]).prop_map(Event::Pass),
        5 => Just(Event::Reconcile),
        1 => any::<bool>().prop_map(Event::SetPolicy),
        1 => any::<bool>().prop_map(Event::BlockSecret),
    ]
}

proptest! {
    #[test]
    fn only_the_declared_permissions_are_accepted_after_any_history(events in prop::collection::vec(event(), 0..40)) {
        let mut world = World { now: NOW, ..World::default() };
        for event in events {
            match event {
                Event::Declare(permissions) => world.declare(permissions),
                Event::Delete => world.delete(),
                Event::Pass(seconds) => world.now += seconds,
                Event::SetPolicy(exists) => world.lacks_policy = !exists,
                Event::BlockSecret(is_blocked) => world.is_secret_blocked = is_blocked,
                Event::Reconcile => {
                    world.reconcile();
                    prop_assert!(world.accepted().iter().all(|it| !world.deleted.contains(&it.uid)));
                    if let Some(entry) = world.ledger.clients.get(NAME) {
                        prop_assert!(!is_revoked(NAME, entry.issued_at, &world.of_nodes));
                        prop_assert!(entry.issued_at + CERTIFICATE_SECONDS >= world.now + 30 * DAY);
                    }
                }
            }
        }
        for seconds in [0, DELIVERY_SECONDS + SKEW_SECONDS, PROPAGATION_SECONDS, PROPAGATION_SECONDS] {
            world.wait(seconds);
        }
        let declared = world.client.as_ref().map(|client| client.permissions.clone()).unwrap_or_default();
        prop_assert!(world.accepted().iter().all(|it| declared.includes(&it.permissions)));
        world.delete();
        world.reconcile();
        prop_assert!(world.accepted().is_empty());
        world.wait(CERTIFICATE_SECONDS + DAY);
        prop_assert_eq!(world.ledger, Ledger::default());
    }
}

#[test]
fn removed_permission_is_revoked_ten_minutes_after_the_secret_was_written() {
    let mut world = World::with(all(ClientAccess::Read));
    world.declare(all(ClientAccess::Delete));
    world.reconcile();
    world.wait(DAY);
    assert_eq!(world.accepted().len(), 2, "an added permission revokes nothing");

    world.declare(all(ClientAccess::Write));
    // The operator stops before it writes the Secret.
    world.ledger = world.next();
    world.wait(DAY);
    world.wait(PROPAGATION_SECONDS - 1);
    assert_eq!(world.accepted().len(), 3);
    world.declare(all(ClientAccess::Read));
    world.wait(1);
    let accepted = Vec::from_iter(world.accepted().iter().map(|it| it.permissions.clone()));
    assert_eq!(accepted, [all(ClientAccess::Write), all(ClientAccess::Read)]);
    world.wait(PROPAGATION_SECONDS);
    assert_eq!(world.accepted().len(), 1);
}

#[test]
fn client_is_kept_while_the_cache_lacks_it_or_has_an_earlier_version() {
    let mut world = World::with(all(ClientAccess::Delete));
    let earlier = world.client.clone();
    world.declare(all(ClientAccess::Read));
    world.reconcile();
    for cached in [None, earlier] {
        world.client = cached;
        assert_eq!(world.next(), world.ledger);
    }
}

#[test]
fn without_the_policy_a_change_only_removes_permissions() {
    let mut world = World::with(all(ClientAccess::Write));
    world.lacks_policy = true;
    world.declare(permissions(None, Some(ClientAccess::Delete)));
    world.reconcile();
    assert_eq!(world.ledger.clients[NAME].permissions, permissions(None, Some(ClientAccess::Write)));
    world.delete();
    world.declare(all(ClientAccess::Read));
    world.reconcile();
    assert!(world.accepted().is_empty());
}

#[test]
fn revocation_in_the_spec_gives_a_new_certificate_as_soon_as_one_is_accepted() {
    for (before, expected) in [(0, 0), ((NOW + 100).cast_unsigned() * 1_000, 1)] {
        let mut world = World::with(all(ClientAccess::Read));
        let kind = CallerKind::Certificate.into();
        world.of_spec =
            vec![Revocation { kind, name: NAME.to_owned(), issued_before_ms: before, since_ms: 0 }];
        world.wait(99);
        assert_eq!(world.certificates.len(), 1);
        world.wait(1);
        assert_eq!(world.accepted().len(), expected);
    }
}

#[test]
fn revocation_outlasts_the_loss_of_the_ledger() {
    let mut world = World::with(all(ClientAccess::Read));
    world.delete();
    world.reconcile();
    world.ledger = Ledger::default();
    world.wait(DAY);
    assert!(world.accepted().is_empty());
}

#[test]
fn full_ledger_fits_a_secret_and_the_list_of_a_node() {
    let client = |number: usize| {
        let applications = BTreeMap::from([("\"".repeat(120), ClientAccess::Delete)]);
        let (name, uid, permissions) =
            (format!("{number:063}"), format!("{number:036}"), Permissions::new(None, applications));
        Declared { name, uid, generation: 1, permissions, is_valid: true, delivered: None }
    };
    let revoked = (0..NAMES_MAX - CLIENTS_MAX).map(|number| (format!("r{number:062}"), NOW)).collect();
    let declared = Vec::from_iter((0..CLIENTS_MAX + 5).map(client));
    let deleted = &BTreeSet::new();
    let facts =
        Facts { declared: &declared, deleted, has_policy: true, of_spec: &[], of_nodes: &[], now: NOW };
    let ledger = Ledger { revoked, ..Ledger::default() }.next(&facts);
    assert_eq!(ledger.clients.len(), CLIENTS_MAX);
    assert!(serde_json::to_vec(&ledger).unwrap().len() < 900 << 10);
    let entry = |bytes| Revocation {
        kind: CallerKind::User.into(),
        name: "a".repeat(bytes),
        ..Revocation::default()
    };
    revocations::check(&[vec![entry(63); NAMES_MAX], vec![entry(512); 256]].concat()).unwrap();
}

fn wanted<'a>(
    client: &'a GroupClient,
    ca: &'a CertificateAuthority,
    trusted: &'a CaBundle,
    entry: &Entry,
) -> Wanted<'a> {
    static COMMON: std::sync::LazyLock<CommonMetadata> = std::sync::LazyLock::new(CommonMetadata::default);
    let identity = entry.identity("shop/sample", NAME);
    Wanted { client, identity, ca, trusted, addresses: "sample.shop.svc:5678\n".to_owned(), common: &COMMON }
}

fn client() -> GroupClient {
    let spec = serde_json::from_value(json!({"group": "sample", "access": "Write"})).unwrap();
    let mut client = GroupClient::new(NAME, spec);
    client.metadata.uid = Some("1".to_owned());
    client
}

#[test]
fn secret_is_valid_for_four_weeks_without_an_operator_on_each_day_of_two_years() {
    let (client, mut world) = (client(), World::with(all(ClientAccess::Write)));
    let mut ca = CertificateAuthority::generate("sample", NOW).unwrap();
    let (mut secret, mut copies) = (None, Vec::new());
    for _ in 0..730 / 5 {
        world.wait(5 * DAY);
        ca = CertificateAuthority::at(Some(&ca), "sample", world.now).unwrap();
        let trusted = ca.trusted();
        let wanted = wanted(&client, &ca, &trusted, &world.ledger.clients[NAME]);
        secret = wanted.next(secret.as_ref(), world.now).unwrap().or(secret);
        assert!(wanted.next(secret.as_ref(), world.now).unwrap().is_none());
        let credentials = TlsCredentials::read(secret.as_ref().unwrap()).unwrap();
        assert!(credentials.is_client_of(&trusted.pem(), world.now + 28 * DAY));
        copies.push(credentials);
        // A copy of the files works for as long, even if the operator continues.
        let copy = &copies[copies.len().saturating_sub(6)];
        assert!(copy.is_client_of(&trusted.pem(), world.now));
        assert!(CaBundle::of(&copy.ca).contains(&CaBundle::of(&ca.certificate)));
    }
}

#[test]
fn certificate_changes_to_an_unannounced_ca_after_that_has_reached_the_replicas() {
    let (client, world) = (client(), World::with(all(ClientAccess::Write)));
    let [old, new] = [0, 1].map(|_| CertificateAuthority::generate("sample", NOW).unwrap());
    let (entry, both) = (&world.ledger.clients[NAME], old.trusted().with(&new.trusted()));
    let first = wanted(&client, &old, &old.trusted(), entry).next(None, NOW).unwrap().unwrap();
    let wanted = wanted(&client, &new, &both, entry);
    let second = wanted.next(Some(&first), NOW + DAY).unwrap().unwrap();
    assert!(!wanted.is_settled(&second, NOW + DAY));
    assert!(wanted.next(Some(&second), NOW + DAY + PROPAGATION_SECONDS - 1).unwrap().is_none());
    let third = wanted.next(Some(&second), NOW + DAY + PROPAGATION_SECONDS).unwrap().unwrap();
    assert!(wanted.is_settled(&third, NOW + DAY));
}
