//! Tests of the validation and rotation of certificates.

use rcgen::{ExtendedKeyUsagePurpose, SanType};
use synod_harness::{Certificates, Pair};
use time::OffsetDateTime;

use super::*;
use crate::kubernetes::ClusterSettings;

const NOW: i64 = 1_800_000_000;
const DAY: i64 = 24 * 3_600;

fn scope() -> Scope {
    Scope {
        namespace: "shop".into(),
        name: "sample".into(),
        uid: "1234".into(),
        data_of: "1234".into(),
        ..Scope::default()
    }
}

fn names_of(partitions: &[u32]) -> Names {
    Names::of(&scope(), partitions.iter().copied().map(PartitionId))
}

fn issued() -> Source {
    Source::Issued(CertificateAuthority::generate("sample", NOW).unwrap())
}

/// A certificate request for a CA of the user.
struct Request {
    dns: Vec<&'static str>,
    uris: Vec<&'static str>,
    usages: Vec<ExtendedKeyUsagePurpose>,
    days: (i64, i64),
}

impl Default for Request {
    fn default() -> Self {
        Self {
            dns: vec!["*.sample-p0-peers.shop.svc", "*.sample-p1-peers.shop.svc"],
            uris: vec!["synod://shop/sample"],
            usages: vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth],
            days: (-1, 90),
        }
    }
}

/// A CA of the user.
struct UserCa(Certificates);

impl UserCa {
    fn new() -> Self {
        Self(Certificates::default())
    }

    fn issue(&self, request: Request) -> TlsCredentials {
        let at = |days: i64| OffsetDateTime::from_unix_timestamp(NOW + days * DAY).unwrap();
        let names = request.dns.into_iter().map(|name| SanType::DnsName(name.try_into().unwrap()));
        let Pair { certificate, key } = self.0.issue_with(&request.uris, |params| {
            params.subject_alt_names.splice(..1, names);
            params.extended_key_usages = request.usages;
            (params.not_before, params.not_after) = (at(request.days.0), at(request.days.1));
        });
        TlsCredentials { certificate, key, ca: self.0.pem() }
    }
}

#[test]
fn issued_certificate_is_valid_for_90_days_and_only_for_its_partition() {
    let credentials = issued().next_version(None, 0, &names_of(&[0]), NOW).unwrap().unwrap();
    let validity = credentials.check(&names_of(&[0]), NOW).unwrap();
    assert_eq!((validity.not_after - NOW) / DAY, 90);
    assert!(!validity.needs_renewal(NOW + 59 * DAY) && validity.needs_renewal(NOW + 61 * DAY));
    assert!(credentials.check(&names_of(&[1]), NOW).unwrap_err().contains("*.sample-p1-peers.shop.svc"));
    assert!(credentials.check(&names_of(&[0]), NOW + 91 * DAY).unwrap_err().contains("expired at"));
    let other = Scope { namespace: "other".into(), ..scope() };
    assert!(credentials.check(&Names::of(&other, [PartitionId(0)]), NOW).is_err());
}

#[test]
fn certificate_of_the_operator_has_the_uris_for_the_group_and_for_grants() {
    let (source, operator) = (issued(), Client::operator(&scope()));
    let credentials = source.next_version(None, 0, &operator, NOW).unwrap().unwrap();
    credentials.check(&operator, NOW).unwrap();
    let of_user = UserCa::new().issue(Request::default());
    let problem = of_user.check(&operator, NOW).unwrap_err();
    assert!(problem.contains("lacks the URI synod://shop/sample/grants"), "{problem}");
    let next = source.next_version(Some(&of_user), NOW, &operator, NOW).unwrap().unwrap();
    assert!(next.certificate != of_user.certificate, "it is replaced at once");
}

#[test]
fn check_rejects_invalid_certificates_with_the_fix() {
    let ca = UserCa::new();
    let good = ca.issue(Request::default());
    good.check(&names_of(&[0, 1]), NOW).unwrap();
    let by_partition = vec!["synod://shop/sample/0", "synod://shop/sample/1"];
    ca.issue(Request { uris: by_partition, ..Request::default() }).check(&names_of(&[0, 1]), NOW).unwrap();
    let one_host = vec!["*.sample-p0-peers.shop.svc"];
    for (credentials, expected) in [
        (
            ca.issue(Request { days: (-9, -1), ..Request::default() }),
            "expired at 2027-01-14T08:00:00Z: renew it",
        ),
        (
            ca.issue(Request { days: (1, 9), ..Request::default() }),
            "not valid before 2027-01-16T08:00:00Z: wait",
        ),
        (
            TlsCredentials { key: ca.issue(Request::default()).key, ..good.clone() },
            "does not match the certificate",
        ),
        (TlsCredentials { key: String::new(), ..good.clone() }, "\"tls.key\" contains no valid private key"),
        (TlsCredentials { ca: UserCa::new().0.pem(), ..good.clone() }, "not signed by a CA in \"ca.crt\""),
        (TlsCredentials { ca: String::new(), ..good.clone() }, "\"ca.crt\" contains no certificate"),
        (
            TlsCredentials { certificate: "invalid".into(), ..good.clone() },
            "\"tls.crt\" contains no certificate",
        ),
        (
            ca.issue(Request { usages: vec![ExtendedKeyUsagePurpose::ServerAuth], ..Request::default() }),
            "both server auth and client auth",
        ),
        (
            ca.issue(Request { dns: one_host, ..Request::default() }),
            "lacks the DNS name *.sample-p1-peers.shop.svc: provide",
        ),
        (
            ca.issue(Request { uris: vec!["synod://shop/other"], ..Request::default() }),
            "lacks the URI synod://shop/sample or synod://shop/sample/0 and 1 more: provide",
        ),
    ] {
        let problem = credentials.check(&names_of(&[0, 1]), NOW).unwrap_err();
        assert!(problem.contains(expected), "{problem}");
    }
}

/// The versions that replicas might use at `now`: a change reaches all of them within the propagation time.
fn versions_in_use(history: &[(i64, TlsCredentials)], now: i64) -> &[(i64, TlsCredentials)] {
    let oldest = history.iter().rposition(|(at, _)| *at <= now - PROPAGATION_SECONDS).unwrap_or(0);
    &history[oldest..]
}

fn assert_mutual_trust(history: &[(i64, TlsCredentials)], names: &Names, now: i64) {
    for (_, one) in versions_in_use(history, now) {
        for (_, other) in versions_in_use(history, now) {
            let seen = TlsCredentials { ca: other.ca.clone(), ..one.clone() };
            seen.check(names, now)
                .unwrap_or_else(|problem| panic!("after {} days: {problem}", (now - NOW) / DAY));
        }
    }
}

#[test]
fn certificate_is_issued_again_when_its_additional_names_change() {
    let cluster = ClusterSettings { domain: Some("k8s.example".into()), ..ClusterSettings::default() };
    let spec = serde_json::json!({"partitions": 1, "service": {"dnsNames": ["synod.example.com"]}});
    let more = names_of(&[0]).in_cluster(&cluster, &serde_json::from_value(spec).unwrap());
    let source = Source::Issued(CertificateAuthority::generate("sample", NOW).unwrap());
    let next = |current: Option<&TlsCredentials>, names: &Names| {
        source.next_version(current, NOW, names, NOW + PROPAGATION_SECONDS).unwrap()
    };
    let first = next(None, &names_of(&[0])).unwrap();
    assert!(first.check(&more, NOW).is_ok(), "it stays valid until it is replaced");
    let second = next(Some(&first), &more).unwrap();
    for name in ["synod.example.com", "sample.shop.svc.k8s.example", "*.sample-p0-peers.shop.svc.k8s.example"]
    {
        assert!(more.dns().contains(&name.to_owned()), "{name}");
    }
    assert!(next(Some(&second), &more).is_none());
    assert!(next(Some(&second), &names_of(&[0])).is_some(), "a removed name");
}

#[test]
fn replicas_trust_each_other_during_two_years_of_renewals() {
    let names = names_of(&[0]);
    let mut ca = CertificateAuthority::generate("sample", NOW).unwrap();
    let mut history: Vec<(i64, TlsCredentials)> = Vec::new();
    let (mut cas, mut certificates) = (1, std::collections::BTreeSet::new());
    let mut now = NOW;
    while now < NOW + 800 * DAY {
        let next = CertificateAuthority::at(Some(&ca), "sample", now).unwrap();
        cas += usize::from(next.certificate != ca.certificate);
        ca = next;
        let source = Source::Issued(ca.clone());
        let (since, current) =
            history.last().map_or((0, None), |(since, credentials)| (*since, Some(credentials)));
        if let Some(credentials) = source.next_version(current, since, &names, now).unwrap() {
            certificates.insert(credentials.certificate.clone());
            history.push((now, credentials));
        }
        assert_mutual_trust(&history, &names, now);
        let (_, latest) = history.last().unwrap();
        latest.check(&names, now + 28 * DAY).expect("valid for four weeks without an operator");
        // Time advances in small steps after a change.
        let is_fresh = history.last().is_some_and(|(at, _)| now - at < 3 * PROPAGATION_SECONDS);
        now += if is_fresh { PROPAGATION_SECONDS / 3 } else { DAY / 2 };
    }
    assert!(cas >= 3, "{cas} CAs");
    assert!((12..=18).contains(&certificates.len()), "{} certificates", certificates.len());
    let last = &history.last().unwrap().1;
    assert_eq!(CaBundle::of(&last.ca), ca.trusted());
    assert!(!ca.trusted().contains(&CaBundle::of(&history[0].1.ca)), "old CAs are no longer trusted");
}

#[test]
fn etcd_client_and_replicas_trust_each_other_during_two_years_of_renewals() {
    let (names, client) = (names_of(&[0]), Client::etcd(&scope()));
    let of_user = UserCa::new().issue(Request { days: (-1, 900), ..Request::default() });
    for is_provided in [false, true] {
        let mut ca = CertificateAuthority::generate("sample", NOW).unwrap();
        // The operator, the replicas and the client.
        let mut histories: [Vec<(i64, TlsCredentials)>; 3] = Default::default();
        let mut now = NOW;
        while now < NOW + 800 * DAY {
            ca = CertificateAuthority::at(Some(&ca), "sample", now).unwrap();
            let mut step = |which: usize, source: Source, subject: &dyn Subject| {
                let history = &mut histories[which];
                let (since, current) = history.last().map_or((0, None), |(since, it)| (*since, Some(it)));
                let next = source.next_version(current, since, subject, now).unwrap();
                history.extend(next.map(|credentials| (now, credentials)));
                CaBundle::of(&history.last().unwrap().1.ca)
            };
            let own = step(0, Source::Issued(ca.clone()), &Client::operator(&scope()));
            let provided =
                TlsCredentials { ca: CaBundle::of(&of_user.ca).with(&own).pem(), ..of_user.clone() };
            let source = if is_provided { Source::Provided(provided) } else { Source::Issued(ca.clone()) };
            let trusted = step(1, source, &names);
            step(2, Source::IssuedForClient(ca.clone(), trusted), &client);
            for (_, of_replica) in versions_in_use(&histories[1], now) {
                for (_, of_client) in versions_in_use(&histories[2], now) {
                    TlsCredentials { ca: of_client.ca.clone(), ..of_replica.clone() }
                        .check(&names, now)
                        .unwrap();
                    TlsCredentials { ca: of_replica.ca.clone(), ..of_client.clone() }
                        .check(&client, now)
                        .unwrap();
                }
            }
            let is_fresh = histories.iter().flatten().any(|(at, _)| now - at < 3 * PROPAGATION_SECONDS);
            now += if is_fresh { PROPAGATION_SECONDS / 2 } else { 5 * DAY };
        }
        assert!(histories[2].len() < 40, "{} versions", histories[2].len());
        let last = &histories[2].last().unwrap().1;
        assert!(last.check(&Client::operator(&scope()), now).is_err() && last.check(&names, now).is_err());
        assert_eq!(CaBundle::of(&last.ca), CaBundle::of(&histories[1].last().unwrap().1.ca));
    }
}

#[test]
fn next_version_changes_the_ca_in_steps_unless_the_certificate_has_expired() {
    let names = names_of(&[0]);
    let (old, new) = (UserCa::new().issue(Request::default()), UserCa::new().issue(Request::default()));
    let source = Source::Provided(new.clone());
    let next = |current: &TlsCredentials, since, now| {
        source.next_version(Some(current), since, &names, now).unwrap()
    };
    let first = next(&old, NOW - DAY, NOW).unwrap();
    assert!(
        first.certificate == old.certificate && first.key == old.key,
        "the new CA is trusted before its certificate is used"
    );
    assert!(CaBundle::of(&first.ca) == CaBundle::of(&format!("{}{}", old.ca, new.ca)));
    assert!(next(&first, NOW, NOW + PROPAGATION_SECONDS - 1).is_none());
    let second = next(&first, NOW, NOW + PROPAGATION_SECONDS).unwrap();
    assert!(second.certificate == new.certificate && second.key == new.key && second.ca == first.ca);
    let third = next(&second, NOW, NOW + PROPAGATION_SECONDS).unwrap();
    assert!(third == new);
    assert!(next(&third, NOW, NOW + DAY).is_none());

    let expired = UserCa::new().issue(Request { days: (-9, -1), ..Request::default() });
    assert!(next(&expired, NOW, NOW).unwrap() == new, "no client accepts the old certificate anyway");
}

#[test]
fn bug_new_group_that_adopts_sets_gets_their_certificate_at_once() {
    let (source, shared) = (issued(), names_of(&[0]).in_set(&scope(), Some(2)));
    let before = source.next_version(None, 0, &names_of(&[0]), NOW).unwrap().unwrap();
    let after = source.next_version(Some(&before), NOW, &shared, NOW + 1).unwrap().unwrap();
    assert!(after.certificate != before.certificate && after.ca == before.ca);
    assert!(source.next_version(Some(&after), NOW + 1, &shared, NOW + 2).unwrap().is_none());
}
