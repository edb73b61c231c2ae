//! Which grants are valid.

use std::time::Duration;

use prost::Message as _;
use rcgen::{
    BasicConstraints, CertificateParams, CertifiedIssuer, ExtendedKeyUsagePurpose, IsCa, KeyPair,
    PKCS_ECDSA_P384_SHA384, PKCS_ED25519, SanType,
};
use synod_proto::access::v1::{ApplicationGrant, Grant, SignedGrant};
use synod_types::ErrorCode;
use time::OffsetDateTime;
use tokio_rustls::rustls::pki_types::TrustAnchor;

use crate::{CLOCK_SKEW, Signer, verify};

type Ca = CertifiedIssuer<'static, KeyPair>;

const HOUR: Duration = Duration::from_secs(3_600);

fn ca() -> Ca {
    let mut params = CertificateParams::default();
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    CertifiedIssuer::self_signed(params, KeyPair::generate().unwrap()).unwrap()
}

fn signer_with(ca: &Ca, uri: &str, key: &KeyPair) -> Signer {
    let mut params = CertificateParams::default();
    params.subject_alt_names.push(SanType::URI(uri.try_into().unwrap()));
    params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ClientAuth];
    Signer::from_pem(&params.signed_by(key, ca).unwrap().pem(), &key.serialize_pem()).unwrap()
}

fn signer(ca: &Ca, uri: &str) -> Signer {
    signer_with(ca, uri, &KeyPair::generate().unwrap())
}

/// The same time for each call, so that two grants are equal.
fn now() -> Duration {
    static START: std::sync::LazyLock<OffsetDateTime> = std::sync::LazyLock::new(OffsetDateTime::now_utc);
    Duration::from_secs(START.unix_timestamp().try_into().unwrap())
}

fn grant() -> Grant {
    Grant {
        group: "shop/main".into(),
        user: "system:serviceaccount:shop:cart".into(),
        not_before_s: now().as_secs(),
        expires_s: (now() + HOUR).as_secs(),
        level: 1,
        applications: vec![ApplicationGrant { application: "orders".into(), level: 2 }],
        etcd_level: 3,
    }
}

fn check(ca: &Ca, signed: &[u8], at: Duration) -> Result<Grant, String> {
    let anchor: TrustAnchor<'_> = webpki::anchor_from_trusted_cert(ca.der()).unwrap();
    verify(signed, &[anchor], at).map_err(|error| {
        assert_eq!(error.code(), ErrorCode::Unauthenticated);
        error.message().to_owned()
    })
}

#[test]
fn signed_grant_is_valid_with_every_type_of_key() {
    let ca = ca();
    for algorithm in [&rcgen::PKCS_ECDSA_P256_SHA256, &PKCS_ECDSA_P384_SHA384, &PKCS_ED25519] {
        let key = KeyPair::generate_for(algorithm).unwrap();
        let signed = signer_with(&ca, "synod://shop/main/grants", &key).sign(&grant()).unwrap();
        assert_eq!(check(&ca, &signed, now()), Ok(grant()), "{algorithm:?}");
    }
}

#[test]
fn grant_of_another_signer_or_group_is_invalid() {
    let (ca, other) = (ca(), ca());
    let without_uri = "does not contain the URI synod://shop/main/grants";
    let wrong = [
        (signer(&other, "synod://shop/main/grants"), "not trusted"),
        (signer(&ca, "synod://shop/other/grants"), without_uri),
        (signer(&ca, "synod://shop/main/0"), without_uri),
        // The certificate that administrators get from the controller.
        (signer(&ca, "synod://shop/main/admin"), without_uri),
        (signer(&ca, "synod://shop/main"), without_uri),
    ];
    for (signer, expected) in wrong {
        let problem = check(&ca, &signer.sign(&grant()).unwrap(), now()).unwrap_err();
        assert!(problem.contains(expected), "{problem}");
    }
}

#[test]
fn changed_grant_is_invalid() {
    let ca = ca();
    let signed = signer(&ca, "synod://shop/main/grants").sign(&grant()).unwrap();
    let signed = SignedGrant::decode(&*signed).unwrap();
    let more = Grant { level: 3, ..grant() }.encode_to_vec().into();
    let changed = SignedGrant { grant: more, ..signed.clone() };
    assert!(check(&ca, &changed.encode_to_vec(), now()).unwrap_err().contains("signature is wrong"));
    let without = SignedGrant { certificates: Vec::new(), ..signed };
    assert!(check(&ca, &without.encode_to_vec(), now()).unwrap_err().contains("no certificate"));
    for garbage in [&b""[..], b"garbage"] {
        assert!(check(&ca, garbage, now()).is_err());
    }
}

#[test]
fn grant_is_valid_within_its_time_and_the_clock_skew() {
    let ca = ca();
    let second = Duration::from_secs(1);
    // The certificates are valid for years.
    let grant = grant();
    let (from, until) = (Duration::from_secs(grant.not_before_s), Duration::from_secs(grant.expires_s));
    let signed = signer(&ca, "synod://shop/main/grants").sign(&grant).unwrap();
    for (at, expected) in [
        (from - CLOCK_SKEW - second, Err("not valid yet")),
        (from - CLOCK_SKEW, Ok(())),
        (until + CLOCK_SKEW - second, Ok(())),
        (until + CLOCK_SKEW, Err("has expired")),
    ] {
        match (check(&ca, &signed, at), expected) {
            (Ok(_), Ok(())) => {}
            (Err(problem), Err(expected)) => assert!(problem.contains(expected), "{problem}"),
            (outcome, expected) => panic!("{outcome:?} instead of {expected:?}"),
        }
    }
}
